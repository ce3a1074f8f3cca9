//! Opens a store without changing its directory: recovery runs as usual, and what it writes stays in memory.

use std::{
    collections::HashMap,
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;

use super::{
    Embedded, EmbeddedOptions, OpenFile,
    data_dir::Folder,
    files::{FileSystem, LocalFiles, open_to_read},
    overlay::Overlay,
};
use crate::Error;

/// An interval that outlasts every reader.
const NEVER: Duration = Duration::from_secs(365 * 24 * 3600);

impl Embedded {
    /// Opens the store in a directory as [`Embedded::open`] would, without locking, creating or changing any file.
    /// Writes succeed and are lost on close. A directory without a store reads as an empty store.
    ///
    /// If another process writes to the store meanwhile, reads may fail with [`Error::Corrupt`].
    pub fn open_read_only(dir: &Path) -> Result<Arc<Embedded>, Error> {
        let files: Arc<dyn FileSystem> = Arc::new(OverlayFiles::default());
        let options = EmbeddedOptions {
            compaction_interval: Duration::ZERO,
            copy_check: NEVER,
            files: files.clone(),
            ..EmbeddedOptions::default()
        };
        Self::open_in(Folder::unlocked(dir, files), options)
    }
}

/// The local file system with all changes kept in memory. `None` marks a removed file.
#[derive(Default)]
pub(super) struct OverlayFiles(Mutex<HashMap<PathBuf, Option<OverlayFile>>>);

impl OverlayFiles {
    fn file(&self, path: &Path) -> io::Result<OverlayFile> {
        let mut files = self.0.lock();
        if !files.contains_key(path) {
            files.insert(path.to_owned(), Some(OverlayFile::over(path)?));
        }
        files[path].clone().ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

impl FileSystem for OverlayFiles {
    fn open(&self, path: &Path) -> io::Result<Box<dyn OpenFile>> {
        Ok(Box::new(self.file(path)?))
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn OpenFile>> {
        let file = OverlayFile::over(Path::new("/dev/null"))?;
        self.0.lock().insert(path.to_owned(), Some(file.clone()));
        Ok(Box::new(file))
    }

    fn len(&self, path: &Path) -> io::Result<Option<u64>> {
        match self.0.lock().get(path) {
            Some(file) => file.as_ref().map(OpenFile::len).transpose(),
            None => LocalFiles.len(path),
        }
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let file = self.file(from)?;
        self.0.lock().extend([(from.to_owned(), None), (to.to_owned(), Some(file))]);
        Ok(())
    }

    fn share(&self, _from: &Path, _to: &Path) -> io::Result<bool> {
        Ok(false)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.0.lock().insert(path.to_owned(), None);
        Ok(())
    }

    fn make_dir(&self, _dir: &Path) -> io::Result<bool> {
        Ok(false)
    }

    fn sync_dir(&self, _dir: &Path) -> io::Result<()> {
        Ok(())
    }

    fn used(&self, path: &Path) -> io::Result<u64> {
        Ok(self.len(path)?.unwrap_or(0))
    }

    fn free(&self, _dir: &Path) -> io::Result<u64> {
        Ok(u64::MAX)
    }
}

/// A handle to an overlay that grows when it is written past its end, like a file.
#[derive(Clone, Debug)]
struct OverlayFile(Arc<Overlay>);

impl OverlayFile {
    fn over(path: &Path) -> io::Result<Self> {
        let file = open_to_read(path)?;
        let len = file.len()?;
        Ok(OverlayFile(Arc::new(Overlay::new(file, len))))
    }
}

impl OpenFile for OverlayFile {
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.0.read(offset, out)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.0.set_len(self.0.len()?.max(offset + data.len() as u64))?;
        self.0.write(offset, data)
    }
}
