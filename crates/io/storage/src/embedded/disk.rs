//! The database file underlying redb, and its error reporting.

use std::{
    any::Any,
    cell::Cell,
    fmt, io,
    ops::Range,
    panic::{AssertUnwindSafe, catch_unwind},
    path::Path,
    sync::{Arc, Weak},
};

use parking_lot::Mutex;
use redb::Database;

use super::{OpenFile, engine_file::database_in, files::FileSystem, frozen::Frozen};
use crate::Error;

/// The ranges of a database file written since its last sync.
///
/// After a failed sync, the operating system treats the unwritten data as clean: reads return it, but no later sync
/// persists it. It is therefore rewritten before the file is used again.
///
/// Readers of a frozen view of the file are notified before each write.
#[derive(Default)]
pub(crate) struct Unsynced {
    ranges: Mutex<Vec<Range<u64>>>,
    frozen: Mutex<Vec<Weak<Frozen>>>,
}

impl fmt::Debug for Unsynced {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Unsynced").field("ranges", &self.ranges).finish_non_exhaustive()
    }
}

impl Unsynced {
    /// Preserves overwritten data for this reader until it is dropped.
    pub(crate) fn freeze(&self, frozen: &Arc<Frozen>) {
        self.frozen.lock().push(Arc::downgrade(frozen));
    }

    /// Returns whether a frozen view of the file has a reader.
    pub(crate) fn is_frozen(&self) -> bool {
        self.frozen.lock().iter().any(|frozen| frozen.strong_count() > 0)
    }

    /// Notifies readers that a range is about to be overwritten or truncated.
    fn changes(&self, range: &Range<u64>) {
        let mut frozen = self.frozen.lock();
        frozen.retain(|frozen| frozen.upgrade().inspect(|frozen| frozen.keep(range.clone())).is_some());
    }

    fn note(&self, range: Range<u64>) {
        self.ranges.lock().push(range);
    }

    /// Takes over the unsynced ranges of a file that may be this one.
    pub(crate) fn add(&self, other: &Unsynced) {
        let more = std::mem::take(&mut *other.ranges.lock());
        self.ranges.lock().extend(more);
    }

    /// Persists the data that reads of the file return.
    pub(crate) fn mend(&self, file: &dyn OpenFile) -> io::Result<()> {
        let ranges = self.ranges.lock().clone();
        if ranges.is_empty() {
            return Ok(());
        }
        let len = file.len()?;
        for range in ranges {
            for start in range.clone().step_by(MEND) {
                let mut content = vec![0; (range.end.min(len).saturating_sub(start) as usize).min(MEND)];
                file.read(start.min(len), &mut content)?;
                file.write(start.min(len), &content)?;
            }
        }
        file.sync_data()?;
        self.ranges.lock().clear();
        Ok(())
    }
}

/// The number of bytes rewritten at a time.
const MEND: usize = 1 << 20;

#[derive(Debug)]
struct Tracked(Box<dyn OpenFile>, Arc<Unsynced>);

impl OpenFile for Tracked {
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.0.read(offset, out)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.1.changes(&(len..u64::MAX));
        self.0.set_len(len)?;
        // What is cut off comes back as a hole, which a rewrite would need space for.
        for range in self.1.ranges.lock().iter_mut() {
            *range = range.start.min(len)..range.end.min(len);
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        // Concurrent writes may or may not be synced.
        let before = self.1.ranges.lock().len();
        self.0.sync_data()?;
        let mut ranges = self.1.ranges.lock();
        let synced = before.min(ranges.len());
        ranges.drain(..synced);
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let range = offset..offset + data.len() as u64;
        self.1.changes(&range);
        let written = self.0.write(offset, data);
        // Nothing links to a page that found no space, and its rewrite would find none either.
        let is_unwritten = offset > 0 && written.as_ref().is_err_and(is_out_of_space);
        if !is_unwritten {
            self.1.note(range);
        }
        written
    }

    fn close(&self) -> io::Result<()> {
        self.0.close()
    }
}

/// Opens an existing database file after persisting its unsynced writes.
pub(crate) fn open_database(
    file: io::Result<Box<dyn OpenFile>>,
    path: &Path,
    cache: usize,
    unsynced: &Arc<Unsynced>,
) -> Result<Database, Error> {
    let open = || {
        let file = file?;
        unsynced.mend(&*file)?;
        Ok(file)
    };
    start_engine(path, cache, unsynced, open)
}

/// Creates an empty database in a new file.
pub(crate) fn make_database(files: &dyn FileSystem, path: &Path, cache: usize) -> Result<Database, Error> {
    start_engine(path, cache, &Arc::default(), || files.create(path))
}

fn start_engine(
    path: &Path,
    cache: usize,
    unsynced: &Arc<Unsynced>,
    open: impl FnOnce() -> io::Result<Box<dyn OpenFile>>,
) -> Result<Database, Error> {
    let file = open().map_err(|error| io_failed(&error, &format!("cannot open {}", path.display())))?;
    let backend = Tracked(file, unsynced.clone());
    let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    // The engine trusts a cleanly closed file, and may panic if it was modified since.
    sound(&name, || database_in(backend, cache)).map_err(|error| match error {
        Error::Corrupt(message) if !message.starts_with(&name) => Error::Corrupt(format!("{name}: {message}")),
        error => error,
    })
}

/// Closes a database. The engine does not need what it fails to write here: a panic either repeats the failure that
/// caused the close, or is reported when the file is next opened.
pub(crate) fn close(database: Option<Database>) {
    let closed = sound("store.redb", || {
        drop(database);
        Ok(())
    });
    if let Err(error) = closed {
        tracing::error!(%error, "failed to close the database cleanly; the next start recovers it");
    }
}

/// Runs an action on stored data, treating an engine panic as corruption of `what`.
pub(crate) fn sound<T>(what: &str, act: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
    let outer = HANDLES_PANICS.replace(true);
    let outcome = catch_unwind(AssertUnwindSafe(act));
    HANDLES_PANICS.set(outer);
    outcome.unwrap_or_else(|panic| {
        Err(Error::Corrupt(format!("{what}: {}", panic_text(&*panic).unwrap_or("the engine could not read it"))))
    })
}

thread_local! {
    static HANDLES_PANICS: Cell<bool> = const { Cell::new(false) };
}

/// Keeps the engine's panics at damaged data from the process's current panic hook, since the store reports them as
/// errors. The hook belongs to the program, so the store never calls this.
pub fn silence_handled_panics() {
    let hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if !HANDLES_PANICS.get() {
            hook(panic);
        }
    }));
}

/// Returns a panic's message.
pub(crate) fn panic_text(panic: &(dyn Any + Send)) -> Option<&str> {
    panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref::<&str>().copied())
}

/// Converts an engine error.
pub(crate) fn failed(error: impl Into<redb::Error>) -> Error {
    match error.into() {
        redb::Error::Io(error) => io_failed(&error, "store.redb"),
        redb::Error::Corrupted(message) => Error::Corrupt(message),
        redb::Error::TableDoesNotExist(table) => Error::Corrupt(format!("table {table} is missing")),
        redb::Error::TableTypeMismatch(mismatch) => {
            Error::Corrupt(format!("table {} has unexpected key or value types", mismatch.table()))
        }
        redb::Error::UpgradeRequired(version) => Error::Corrupt(format!("unsupported redb file format {version}")),
        redb::Error::RepairAborted => Error::Corrupt("the file was not closed cleanly".into()),
        redb::Error::DatabaseAlreadyOpen => Error::Locked("store.redb".into()),
        error => Error::Unavailable(error.to_string()),
    }
}

/// Returns whether a write failed for lack of space.
pub(crate) fn is_out_of_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::FileTooLarge)
}

/// Converts an I/O error.
pub(crate) fn io_failed(error: &io::Error, what: &str) -> Error {
    use io::ErrorKind::{InvalidData, UnexpectedEof};
    match error.kind() {
        _ if is_out_of_space(error) => Error::NoSpace(format!("{what}: {error}")),
        InvalidData | UnexpectedEof => Error::Corrupt(format!("{what}: {error}")),
        _ => Error::Unavailable(format!("{what}: {error}")),
    }
}
