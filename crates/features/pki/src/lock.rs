//! The lock that gives one process a data directory.

use std::{
    fs::{File, TryLockError},
    path::Path,
};

use super::store::{PkiError, make_dirs};

/// Exclusive use of a data directory, until it is dropped. A server on the embedded store holds it while it runs.
/// Servers on etcd do not, because replicas may share a directory.
///
/// It is a `flock` on the directory itself, so it leaves no file behind.
#[derive(Debug)]
#[must_use = "dropping it unlocks the directory"]
pub struct DataDirLock {
    _directory: File,
}

impl DataDirLock {
    /// Locks the directory without waiting, and creates it with mode 0700 if it is missing.
    pub fn acquire(data_dir: &Path) -> Result<Self, PkiError> {
        let failed = |error| PkiError::io(data_dir, &error);
        if !data_dir.exists() {
            make_dirs(data_dir).map_err(failed)?;
        }
        let try_lock = |file: &File| match file.try_lock() {
            Ok(()) => Ok(()),
            Err(TryLockError::Error(error)) => Err(failed(error)),
            Err(TryLockError::WouldBlock) => Err(PkiError::new(
                data_dir,
                "the data directory is in use by another process; stop that process, or use another --data-dir",
            )),
        };
        let directory = File::open(data_dir).map_err(failed)?;
        try_lock(&directory)?;
        // Servers of earlier releases hold only the store's own lock.
        if let Ok(store) = File::options().write(true).open(data_dir.join("store/LOCK")) {
            try_lock(&store)?;
        }
        Ok(DataDirLock { _directory: directory })
    }
}
