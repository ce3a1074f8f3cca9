//! Checks free disk space before writes, so the engine rarely encounters a full disk.

use std::path::Path;

use super::{Shared, files::FileSystem};
use crate::Error;

/// A commit's overhead in bytes: the pages on the paths to its values, and the engine's own records.
const COMMIT: u64 = 1 << 20;
/// The space that a copy leaves free for writes, in bytes.
const RESERVE: u64 = 8 << 20;
/// The disk space that each byte of a value may need while being written.
const FACTOR: u64 = 3;

/// Fails with [`Error::NoSpace`] if space is too low for `bytes` more of values on top of the journal's pending data.
pub(crate) fn check(shared: &Shared, bytes: u64) -> Result<(), Error> {
    let needed = COMMIT + FACTOR * (bytes + shared.memtable().bytes());
    // If the file system cannot report free space, assume there is some and let the write find out.
    let Ok(free) = shared.folder.files.free(&shared.folder.dir) else { return Ok(()) };
    if free >= needed {
        return Ok(());
    }
    let inside = on_disk(shared).saturating_sub(shared.index().stored.saturating_mul(3) / 2);
    if free.saturating_add(inside) >= needed {
        return Ok(());
    }
    Err(Error::NoSpace(format!("{} has {free} bytes left, a write needs {needed}", shared.folder.dir.display())))
}

/// Returns the database file's disk usage, in bytes.
pub(crate) fn on_disk(shared: &Shared) -> u64 {
    shared.folder.files.used(&shared.database_path()).unwrap_or(0)
}

/// Fails with [`Error::NoSpace`] if a new file of this size would leave too little space for writes.
pub(crate) fn check_file(files: &dyn FileSystem, dir: &Path, size: u64) -> Result<(), Error> {
    check_left(files, dir, RESERVE + size)
}

/// Fails with [`Error::NoSpace`] if this many more bytes of records and values in a new file would leave too little
/// space for writes.
pub(crate) fn check_copy(files: &dyn FileSystem, dir: &Path, bytes: u64) -> Result<(), Error> {
    // Pages are not full, and the engine grows a file in large steps.
    check_left(files, dir, RESERVE + bytes.saturating_mul(2))
}

fn check_left(files: &dyn FileSystem, dir: &Path, needed: u64) -> Result<(), Error> {
    match files.free(dir) {
        Ok(free) if free < needed => {
            Err(Error::NoSpace(format!("{} has {free} bytes left, a copy needs {needed}", dir.display())))
        }
        _ => Ok(()),
    }
}
