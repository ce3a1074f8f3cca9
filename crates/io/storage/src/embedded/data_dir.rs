//! The data directory: its lock, its format, and the state loaded at startup.

use std::{
    fs::{File, OpenOptions, TryLockError},
    io,
    ops::Range,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use parking_lot::Mutex;
use redb::{Database, ReadTransaction, ReadableDatabase, ReadableTable};

use super::{
    clock::written_micros,
    disk::{Unsynced, failed, io_failed, make_database, open_database, sound},
    files::{self, FileSystem},
    format::{
        LOG, Record, STATE, STATE_APPLIED, STATE_FLOOR, STATE_FORMAT, STATE_JOURNAL, STATE_OLDEST, VALUES, VERSION,
    },
    gaps,
    index::Index,
    integrity,
    journal::{self, Files},
    reserve::Reserve,
    snapshot::KEPT,
};
use crate::{Error, Revision};

/// The database file's name.
pub(crate) const DATABASE: &str = "store.redb";
/// The file name of an in-progress database copy, which is useless after a crash.
pub(crate) const COPY: &str = "store.redb.new";
pub(crate) const FORMAT: &str = "FORMAT";
const LOCK: &str = "LOCK";
const FORMAT_HEAD: &str = "kube-apiserver store, format ";
/// The revision of an empty store, as in etcd.
pub(crate) const FIRST: Revision = 1;

/// A data directory held exclusively by this process.
pub(crate) struct Folder {
    pub(crate) dir: PathBuf,
    pub(crate) files: Arc<dyn FileSystem>,
    pub(crate) reserve: Arc<Reserve>,
    /// Whether a power loss could undo a rename of the database file; see [`Self::sync`].
    unsynced: AtomicBool,
    /// Database writes that may not be on disk yet.
    unsynced_database: Mutex<Arc<Unsynced>>,
    /// The lock held while the directory is in use.
    lock: Mutex<Option<File>>,
}

/// Store-wide metadata.
pub(crate) struct State {
    /// The oldest revision that can be read.
    pub(crate) oldest: Revision,
    /// The highest revision that may have been issued.
    pub(crate) floor: Revision,
    /// The revision up to which the tables are complete.
    pub(crate) applied: Revision,
    /// The store ID in the journal's frames, if there is a journal.
    pub(crate) journal: Option<u64>,
}

/// The in-memory state loaded from a database.
pub(crate) struct Loaded {
    pub(crate) index: Index,
    /// The newest known write time, in microseconds.
    pub(crate) newest: u64,
    /// Whether the write times never decrease.
    pub(crate) is_ordered: bool,
    pub(crate) state: State,
}

/// The open files of a data directory.
pub(crate) struct Opened {
    pub(crate) database: Database,
    pub(crate) loaded: Loaded,
    pub(crate) journal: Files,
}

impl Drop for Folder {
    fn drop(&mut self) {
        self.release();
    }
}

impl Folder {
    /// Locks the directory, creating it if needed. Fails with [`Error::Locked`] or [`Error::NewerFormat`].
    pub(crate) fn take(dir: &Path, files: Arc<dyn FileSystem>) -> Result<Folder, Error> {
        let tell = |error: io::Error| io_failed(&error, &dir.display().to_string());
        files::make_dirs(&*files, dir)?;
        let mut lock = OpenOptions::new();
        let lock = lock.read(true).write(true).create(true).truncate(false).open(dir.join(LOCK)).map_err(tell)?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Err(Error::Locked(dir.display().to_string())),
            Err(TryLockError::Error(error)) => return Err(tell(error)),
        }
        // An earlier run may have ended between a rename and its sync.
        let (unsynced, lock) = (AtomicBool::new(true), Mutex::new(Some(lock)));
        let reserve = Reserve::new(dir, files.clone());
        Ok(Folder { dir: dir.into(), files, reserve, unsynced, unsynced_database: Mutex::default(), lock })
    }

    /// Uses a directory without its lock, through a file system that changes nothing.
    pub(crate) fn unlocked(dir: &Path, files: Arc<dyn FileSystem>) -> Folder {
        let (unsynced, lock) = (AtomicBool::new(false), Mutex::new(None));
        let reserve = Reserve::new(dir, files.clone());
        Folder { dir: dir.into(), files, reserve, unsynced, unsynced_database: Mutex::default(), lock }
    }

    /// Unlocks the directory.
    pub(crate) fn release(&self) {
        // Closing is not enough: a child process that another thread is starting shares the lock until its exec.
        if let Some(lock) = self.lock.lock().take() {
            let _ = lock.unlock();
        }
    }

    /// Returns whether the directory holds a store, or once did.
    pub(crate) fn is_used(&self) -> Result<bool, Error> {
        Ok(self.size(DATABASE)?.unwrap_or(0) > 0 || self.read_format()?.is_some())
    }

    /// Opens the directory's files. Creates them only in a new directory, so that a lost file is not mistaken for an
    /// empty store. Adds a journal to stores from older versions.
    pub(crate) fn open(&self, cache: usize) -> Result<Opened, Error> {
        let path = self.dir.join(DATABASE);
        let format = self.read_format()?;
        let size = self.size(DATABASE)?;
        // A copy is always recreated before use.
        let _ = self.files.remove(&self.dir.join(COPY));
        let _ = self.files.remove(&self.dir.join(KEPT));
        if size.unwrap_or(0) == 0 {
            if format.is_some() {
                let what = if size.is_some() { "empty" } else { "missing" };
                return Err(Error::Corrupt(format!(
                    "{} is {what}, though the data directory has been in use; it held all but the newest writes",
                    path.display()
                )));
            }
            let new = self.dir.join(COPY);
            create_database(&*self.files, &new, cache)?.close().map_err(failed)?;
            self.put_in_place(&new)?;
            self.sync()?;
        } else {
            integrity::verify(&*self.files, &path)?;
        }
        let database = self.open_database(&path, cache, &self.unsynced_database())?;
        let loaded = load(&database)?;
        let journal = match loaded.state.journal {
            Some(number) => Files::open(&self.dir, &*self.files, number)?,
            None => {
                Files::open_new(&self.dir, &*self.files, self.add_journal(&database, loaded.index.revision, None)?)?
            }
        };
        if format != Some(VERSION) {
            self.write_format()?;
            if let Some(from) = format {
                tracing::warn!(from, to = VERSION, "upgraded the store's format: older versions can no longer open it");
            }
        }
        Ok(Opened { database, loaded, journal })
    }

    /// Opens a file that is or becomes the database, and so may use the reserve.
    pub(crate) fn open_database(&self, path: &Path, cache: usize, unsynced: &Arc<Unsynced>) -> Result<Database, Error> {
        open_database(self.reserve.open_database_file(path), path, cache, unsynced)
    }

    /// Creates a journal for a database that has none, and returns its ID. It continues after `revision`, which is
    /// the end of `gap` if there is one.
    pub(crate) fn add_journal(
        &self,
        database: &Database,
        revision: Revision,
        gap: Option<&Range<Revision>>,
    ) -> Result<u64, Error> {
        journal::make(&self.dir, &*self.files)?;
        let mut number = [0; 8];
        aws_lc_rs::rand::fill(&mut number)
            .map_err(|_| Error::Unavailable("the system's random number generator failed".into()))?;
        let number = u64::from_le_bytes(number);
        let mut write = database.begin_write().map_err(failed)?;
        write.set_quick_repair(true);
        {
            let mut state = write.open_table(STATE).map_err(failed)?;
            let numbers = [(STATE_FORMAT, u64::from(VERSION)), (STATE_APPLIED, revision), (STATE_JOURNAL, number)];
            for (name, value) in numbers {
                state.insert(name, value).map_err(|error| in_table("state", error))?;
            }
            gap.map_or(Ok(()), |gap| gaps::write(&mut state, gap))?;
        }
        write.commit().map_err(failed)?;
        Ok(number)
    }

    /// Replaces the database with a finished file. Until [`Self::sync`] succeeds, a power loss restores the previous
    /// one. After an error, either file may have the name.
    pub(crate) fn put_in_place(&self, new: &Path) -> Result<(), Error> {
        self.unsynced.store(true, Ordering::Release);
        let renamed = self.files.rename(new, &self.dir.join(DATABASE));
        renamed.map_err(|error| io_failed(&error, &new.display().to_string()))
    }

    /// Returns the database writes that may not be on disk yet.
    pub(crate) fn unsynced_database(&self) -> Arc<Unsynced> {
        self.unsynced_database.lock().clone()
    }

    /// Switches write tracking to a new database file.
    pub(crate) fn set_unsynced_database(&self, unsynced: Arc<Unsynced>) {
        *self.unsynced_database.lock() = unsynced;
    }

    /// Ensures that a power loss cannot change which file is the database. Until then, nothing may be dropped that only
    /// this file would still have.
    pub(crate) fn sync(&self) -> Result<(), Error> {
        if self.unsynced.load(Ordering::Acquire) {
            let synced = self.files.sync_dir(&self.dir);
            synced.map_err(|error| io_failed(&error, &format!("cannot sync {}", self.dir.display())))?;
            self.unsynced.store(false, Ordering::Release);
        }
        Ok(())
    }

    fn size(&self, name: &str) -> Result<Option<u64>, Error> {
        let path = self.dir.join(name);
        self.files.len(&path).map_err(|error| io_failed(&error, &path.display().to_string()))
    }

    /// Returns the directory's format, or `None` if it was never used. Rejects formats newer than this version.
    pub(crate) fn read_format(&self) -> Result<Option<u32>, Error> {
        let path = self.dir.join(FORMAT);
        let read = files::read(&*self.files, &path).map_err(|error| io_failed(&error, &path.display().to_string()))?;
        let Some(text) = read else { return Ok(None) };
        let version = std::str::from_utf8(&text).ok().and_then(|text| text.trim_end().strip_prefix(FORMAT_HEAD));
        match version.and_then(|version| version.parse::<u32>().ok()) {
            Some(version) => check_version(version.into()).map(|()| Some(version)),
            None => Err(Error::Corrupt(format!("{} does not name a format", path.display()))),
        }
    }

    pub(crate) fn write_format(&self) -> Result<(), Error> {
        let path = self.dir.join(FORMAT);
        let written = files::replace(&*self.files, &path, format!("{FORMAT_HEAD}{VERSION}\n").as_bytes());
        written.map_err(|error| io_failed(&error, &path.display().to_string()))
    }
}

/// Creates an empty store in a new file.
pub(crate) fn create_database(files: &dyn FileSystem, path: &Path, cache: usize) -> Result<Database, Error> {
    let database = make_database(files, path, cache)?;
    let mut write = database.begin_write().map_err(failed)?;
    write.set_quick_repair(true);
    {
        write.open_table(LOG).map_err(failed)?;
        write.open_table(VALUES).map_err(failed)?;
        let mut state = write.open_table(STATE).map_err(failed)?;
        state.insert(STATE_FORMAT, u64::from(VERSION)).map_err(failed)?;
        state.insert(STATE_OLDEST, FIRST).map_err(failed)?;
        state.insert(STATE_FLOOR, FIRST).map_err(failed)?;
    }
    write.commit().map_err(failed)?;
    Ok(database)
}

pub(crate) fn check_version(found: u64) -> Result<(), Error> {
    match u32::try_from(found) {
        Ok(found) if found <= VERSION => Ok(()),
        found => Err(Error::NewerFormat { found: found.unwrap_or(u32::MAX), supported: VERSION }),
    }
}

/// Reads the store-wide metadata.
pub(crate) fn read_state(read: &ReadTransaction) -> Result<State, Error> {
    sound("table state", || {
        let state = read.open_table(STATE).map_err(failed)?;
        let get = |name| Ok::<_, Error>(state.get(name).map_err(failed)?.map(|value| value.value()));
        check_version(get(STATE_FORMAT)?.ok_or_else(|| Error::Corrupt("table state does not name a format".into()))?)?;
        Ok(State {
            oldest: get(STATE_OLDEST)?.unwrap_or(FIRST),
            floor: get(STATE_FLOOR)?.unwrap_or(FIRST),
            applied: get(STATE_APPLIED)?.unwrap_or(FIRST),
            journal: get(STATE_JOURNAL)?,
        })
    })
}

/// Loads the state and the log into memory, verifying every record.
pub(crate) fn load(database: &impl ReadableDatabase) -> Result<Loaded, Error> {
    let read = database.begin_read().map_err(failed)?;
    let state = read_state(&read)?;
    let mut loaded = Loaded { index: Index::new(FIRST, state.oldest), newest: 0, is_ordered: true, state };
    let mut last = 0;
    sound("table log", || {
        let log = read.open_table(LOG).map_err(failed)?;
        for entry in log.iter().map_err(|error| in_table("log", error))? {
            let (revision, bytes) = entry.map_err(|error| in_table("log", error))?;
            let record = Record::decode(revision.value(), bytes.value())?;
            // The checksum does not distinguish all revisions.
            let newest = if loaded.state.journal.is_some() { loaded.state.applied } else { Revision::MAX };
            if revision.value() <= last || revision.value() > newest {
                return Err(Error::Corrupt(format!("table log: the record of revision {last} or the next is damaged")));
            }
            last = revision.value();
            let key = loaded.index.key(record.key).unwrap_or_else(|| Arc::from(record.key));
            loaded.take(revision.value(), &record, key);
        }
        Ok(())
    })?;
    sound("table values", || read.open_table(VALUES).map(drop).map_err(failed))?;
    loaded.index.gaps = sound("table state", || gaps::read(&read.open_table(STATE).map_err(failed)?))?;
    let State { oldest, floor, applied, .. } = loaded.state;
    loaded.index.revision = loaded.index.revision.max(floor).max(oldest).max(applied);
    Ok(loaded)
}

impl Loaded {
    /// Applies the next revision.
    pub(crate) fn take(&mut self, revision: Revision, record: &Record<'_>, key: Arc<str>) {
        let written = written_micros(record.written);
        self.is_ordered &= written == 0 || written >= self.newest;
        self.newest =
            self.newest.max(written).max(written_micros(record.lifetime.map_or(0, |lifetime| lifetime.written)));
        self.index.apply(revision, record, key);
    }
}

/// Converts a table read error, adding the table's name.
pub(crate) fn in_table(table: &str, error: impl Into<redb::Error>) -> Error {
    match failed(error) {
        Error::Corrupt(message) => Error::Corrupt(format!("table {table}: {message}")),
        error => error,
    }
}
