//! Reads every current value of a snapshot in place, even if the snapshot is only part of a file, as in an archive.

use std::{
    io,
    ops::{ControlFlow, Range},
    path::Path,
};

use redb::{ReadableDatabase, StorageBackend};

use super::{
    data_dir::load,
    disk::{failed, io_failed},
    files,
    read::{Values, View},
    snapshot::open_snapshot_in,
};
use crate::{Error, KeyValue, Revision};

/// Passes each current key of the snapshot at the bytes `part` of a file to `visit`, until that breaks, and returns the
/// snapshot's revision. Verifies every record and each value that it reads, but not the checksum of the whole, which
/// [`verify`](super::verify) does. Blocks, and holds one value at a time.
///
/// Fails with [`Error::Corrupt`] or [`Error::NewerSnapshot`].
pub fn scan_snapshot(
    path: &Path,
    part: Range<u64>,
    visit: &mut dyn FnMut(&KeyValue) -> ControlFlow<()>,
) -> Result<Revision, Error> {
    let file = files::open_to_read(path).map_err(|error| io_failed(&error, &path.display().to_string()))?;
    let database = open_snapshot_in(Box::new(Part { file, part }), path)?;
    let index = load(&database)?.index;
    let values = Values::open(&View::of(database.begin_read().map_err(failed)?))?;
    let mut keys = index.all();
    // This is the order on disk.
    keys.sort_unstable_by_key(|key| key.revision);
    for key in keys {
        if visit(&values.key_value(key)?).is_break() {
            break;
        }
    }
    Ok(index.revision)
}

/// A read-only range of a file.
#[derive(Debug)]
struct Part {
    file: Box<dyn StorageBackend>,
    part: Range<u64>,
}

impl StorageBackend for Part {
    fn len(&self) -> io::Result<u64> {
        Ok(self.part.end.saturating_sub(self.part.start))
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.file.read(self.part.start.saturating_add(offset), out)
    }

    fn set_len(&self, _len: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, _offset: u64, _data: &[u8]) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
