//! Hands a file to the engine. It gets no byte-range locks, since the store locks its whole directory.

use redb::{BackendError, Database, StorageBackend};

use super::{OpenFile, disk::failed};
use crate::Error;

/// Opens the database in a file, or creates one if the file is empty. `cache` is the size of its page cache, in bytes.
pub(super) fn database_in(file: impl OpenFile, cache: usize) -> Result<Database, Error> {
    redb::Builder::new().set_cache_size(cache).create_with_backend(EngineFile(Box::new(file))).map_err(failed)
}

#[derive(Debug)]
struct EngineFile(Box<dyn OpenFile>);

impl StorageBackend for EngineFile {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.0.len()?)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.0.read(offset, out)?)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        Ok(self.0.set_len(len)?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(self.0.sync_data()?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        Ok(self.0.write(offset, data)?)
    }

    fn close(&self) -> Result<(), BackendError> {
        Ok(self.0.close()?)
    }
}
