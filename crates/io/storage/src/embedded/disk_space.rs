//! Counts the disk space that writes need and that the store has, so the engine rarely encounters a full disk.
//!
//! The engine's file is sparse, and the engine may well choose a hole over a free page that has disk space. So only a few
//! [free pages](super::free_pages) count, and the others once they are [trimmed](super::trim).

use std::path::Path;

use super::{Shared, files::FileSystem, format::Record, free_pages::KEPT, pages::PAGE};
use crate::{Error, growth::Demand};

/// The space that growth and copies leave for other writes, in bytes.
pub(crate) const RESERVE: u64 = 8 << 20;
/// The space that the store leaves for the other files of a start when it sets room aside, in bytes.
pub(crate) const SPARED: u64 = 1 << 20;
/// The free space below which the database holds room for its next commits, in bytes.
const SHORT: u64 = 256 << 20;
/// A commit's overhead in bytes: the pages on the paths to its values, and the engine's own records.
const COMMIT: u64 = 1 << 20;
/// The space that dropping one record may need until it is committed: a new leaf in each table, and part of a branch.
pub(crate) const DROP: u64 = 3 * PAGE as u64;
/// A leaf's overhead for one entry, in bytes.
const ENTRY: u64 = 32;

/// Returns the most disk space that a record and its value take, in bytes.
pub(crate) fn footprint(record: &Record<'_>) -> u64 {
    let value = u64::from(record.value_len);
    padded(record.stored() - value) + padded(value)
}

/// Small entries share pages, which are at least half full. A large one gets a page whose size is a power of two, and
/// leaves the rest of the previous page empty.
fn padded(bytes: u64) -> u64 {
    match bytes + ENTRY {
        small if small <= PAGE as u64 => 2 * small,
        large => large.next_power_of_two() + PAGE as u64,
    }
}

/// Returns a commit's overhead, in bytes. It includes a map of the file's pages.
fn commit_overhead(shared: &Shared) -> u64 {
    COMMIT + shared.index().stored / 2048
}

/// Returns whether the disk may soon be full.
pub(crate) fn is_short(files: &dyn FileSystem, dir: &Path) -> bool {
    files.free(dir).is_ok_and(|free| free < SHORT)
}

/// Returns whether the file system itself lacks the space to checkpoint the journal and this many more bytes.
pub(crate) fn is_exhausted(shared: &Shared, bytes: u64) -> bool {
    let needed = shared.memtable().bytes() + bytes + COMMIT;
    shared.folder.files.free(&shared.folder.dir).is_ok_and(|free| free < needed)
}

/// Returns the bytes that are left once the journal is checkpointed, with the reserve and the kept pages. If the file
/// system does not tell, a write must find out.
pub(crate) fn available(shared: &Shared) -> u64 {
    let Ok(free) = shared.folder.files.free(&shared.folder.dir) else { return u64::MAX };
    let pages = shared.room.pages.known().min(shared.room.pages.kept(free));
    let own = shared.folder.reserve.held().saturating_add(pages);
    let pending = shared.memtable().bytes();
    free.saturating_add(own).saturating_sub(pending + commit_overhead(shared))
}

/// Returns the bytes that a write must leave.
pub(crate) fn floor(demand: Demand) -> u64 {
    match demand {
        Demand::Growth => RESERVE + KEPT,
        Demand::Small => RESERVE / 2,
        // Deletions take the rest.
        Demand::Essential | Demand::Rewrite => RESERVE / 8,
    }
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
