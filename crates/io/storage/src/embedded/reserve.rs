//! Holds disk space in a file, for the pages of the database that find the disk full.
//!
//! Another program may take what this file gives up, so it gives up little, and only when a write has failed. Commits
//! rarely come to that, since the database holds [room of its own](super::free_pages).

use std::{
    fmt, io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use super::{
    OpenFile,
    disk::is_out_of_space,
    disk_space::{self, RESERVE, SPARED},
    files::FileSystem,
};

/// The name of the file, whose content is never read.
const FILE: &str = "store.reserve";
/// The steps in which the file gives up space, and takes what there is, in bytes.
const STEP: u64 = 64 << 10;

/// The file. Only the thread that writes to the database may change it.
pub(crate) struct Reserve {
    dir: PathBuf,
    files: Arc<dyn FileSystem>,
    /// The bytes that it holds, and the most that it has held.
    held: AtomicU64,
    most: AtomicU64,
}

impl Reserve {
    /// Takes over the file of the last run, if there is one.
    pub(crate) fn new(dir: &Path, files: Arc<dyn FileSystem>) -> Arc<Reserve> {
        let reserve = Reserve { dir: dir.into(), files, held: AtomicU64::new(0), most: AtomicU64::new(0) };
        reserve.measure();
        Arc::new(reserve)
    }

    /// Returns the disk space that the file holds, in bytes.
    pub(crate) fn held(&self) -> u64 {
        self.held.load(Relaxed)
    }

    /// Grows the file towards its full size. It takes the disk's last bytes only to get back what it has lent.
    pub(crate) fn fill(&self) {
        let held = self.held();
        if held >= RESERVE {
            return;
        }
        let there = held.saturating_add(self.files.free(&self.dir).unwrap_or(0));
        let mut wanted = there.saturating_sub(SPARED).max(there.min(self.most.load(Relaxed))).min(RESERVE);
        while wanted > held {
            match self.files.allocate(&self.dir.join(FILE), std::slice::from_ref(&(0..wanted))) {
                Err(error) if is_out_of_space(&error) => wanted = wanted.saturating_sub(STEP),
                // Without the file, the store still keeps its own writes from the reserve.
                _ => break,
            }
        }
        self.measure();
    }

    /// Opens a database file that draws on the reserve.
    pub(crate) fn open_database_file(self: &Arc<Self>, path: &Path) -> io::Result<Box<dyn OpenFile>> {
        let file = self.files.open(path)?;
        Ok(Box::new(Borrower { len: AtomicU64::new(file.len()?), file, reserve: self.clone() }))
    }

    /// Gives bytes to the file system. Returns whether there were any.
    fn lend(&self, bytes: u64) -> bool {
        let held = self.held();
        if held > 0 {
            // If this fails, so does the write, which reports it.
            let _ = self.files.open(&self.dir.join(FILE)).and_then(|file| file.set_len(held.saturating_sub(bytes)));
            self.measure();
        }
        self.held() < held
    }

    fn measure(&self) {
        let path = self.dir.join(FILE);
        // Its usage includes the file system's own records of it.
        let usage = || Some(self.files.used(&path).ok()?.min(self.files.len(&path).ok()??));
        let held = if path.exists() { usage().unwrap_or(0).min(RESERVE) } else { 0 };
        self.held.store(held, Relaxed);
        self.most.fetch_max(held, Relaxed);
    }
}

struct Borrower {
    file: Box<dyn OpenFile>,
    /// The length that the engine has set. The file may be longer, which the engine accepts only when it opens it.
    len: AtomicU64,
    reserve: Arc<Reserve>,
}

impl fmt::Debug for Borrower {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Borrower").field("file", &self.file).finish_non_exhaustive()
    }
}

impl OpenFile for Borrower {
    fn len(&self) -> io::Result<u64> {
        Ok(self.len.load(Relaxed))
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.file.read(offset, out)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        // On a disk that is short, the free pages at the end may never get their space back.
        if !disk_space::is_short(&*self.reserve.files, &self.reserve.dir) || len > self.file.len()? {
            self.file.set_len(len)?;
        }
        self.len.store(len, Relaxed);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data().inspect_err(|error| {
            // Some file systems find out only now. A sync cannot be repeated, so this is for the next commit.
            if is_out_of_space(error) {
                self.reserve.lend(RESERVE);
            }
        })
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        loop {
            match self.file.write(offset, data) {
                Err(error) if is_out_of_space(&error) && self.reserve.lend(STEP) => {}
                written => return written,
            }
        }
    }

    fn close(&self) -> io::Result<()> {
        self.file.close()
    }
}
