//! Online defragmentation: copies the database to reclaim unused space.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    path::{Path, PathBuf},
    sync::Arc,
};

use redb::{Database, ReadTransaction, ReadableTable};

use super::{
    Shared,
    data_dir::{COPY, Folder, create_database, in_table},
    disk::{failed, open_database, panic_text, sound},
    disk_space,
    files::{FileSystem, parent},
    format::{LOG, Record, STATE, VALUES},
    request::Request,
    room::Need,
    trouble::Part,
    writer::Writer,
};
use crate::{Error, Revision};

/// Records copied in one transaction.
const CHUNK: usize = 1000;
/// The maximum lag, in revisions, at which the writer finishes a copy.
const CLOSE: Revision = 500;
/// A file is copied when its size exceeds this multiple of its contents plus a fixed number of bytes.
const WASTE: u64 = 3;
const WASTE_BYTES: u64 = 32 << 20;

/// A finished copy.
pub(crate) struct Copied {
    path: PathBuf,
    /// The revision up to which the copy is complete.
    upto: Revision,
}

/// Copies a database into a new file. Returns the newest revision in its log.
fn copy_all(files: &dyn FileSystem, read: &ReadTransaction, path: &Path) -> Result<Revision, Error> {
    let copy = create_database(files, path, 4 << 20)?;
    copy_state(read, &copy)?;
    let upto = copy_after(read, &copy, 0, || disk_space::check_copy(files, parent(path), 0))?;
    copy.close().map_err(failed)?;
    Ok(upto)
}

fn copy_state(read: &ReadTransaction, copy: &Database) -> Result<(), Error> {
    let mut write = copy.begin_write().map_err(failed)?;
    // Otherwise the engine verifies every page after a crash, and refuses the file for one damaged value.
    write.set_quick_repair(true);
    {
        let from = read.open_table(STATE).map_err(failed)?;
        let mut into = write.open_table(STATE).map_err(failed)?;
        for entry in from.iter().map_err(|error| in_table("state", error))? {
            let (name, value) = entry.map_err(|error| in_table("state", error))?;
            into.insert(name.value(), value.value()).map_err(failed)?;
        }
    }
    write.commit().map_err(failed)
}

/// Verifies and copies the records after a revision while disk space lasts. A damaged value stays damaged in the copy.
/// Returns the last revision copied, or the given one if there were none.
fn copy_after(
    read: &ReadTransaction,
    copy: &Database,
    after: Revision,
    room: impl Fn() -> Result<(), Error>,
) -> Result<Revision, Error> {
    let log = read.open_table(LOG).map_err(failed)?;
    let values = read.open_table(VALUES).map_err(failed)?;
    let mut entries = log.range(after + 1..).map_err(|error| in_table("log", error))?;
    let (mut upto, mut done) = (after, false);
    while !done {
        room()?;
        let mut write = copy.begin_write().map_err(failed)?;
        write.set_quick_repair(true);
        {
            let mut log_copy = write.open_table(LOG).map_err(failed)?;
            let mut values_copy = write.open_table(VALUES).map_err(failed)?;
            for _ in 0..CHUNK {
                let Some(entry) = entries.next() else {
                    done = true;
                    break;
                };
                let (revision, record) = entry.map_err(|error| in_table("log", error))?;
                upto = revision.value();
                let has_value = !Record::decode(upto, record.value())?.delete;
                log_copy.insert(upto, record.value()).map_err(failed)?;
                if has_value {
                    let stored = sound("table values", || {
                        let value = values.get(upto).map_err(|error| in_table("values", error))?;
                        Ok(value.map(|value| value.value().to_vec()))
                    });
                    let stored = if let Err(Error::Corrupt(_)) = stored { None } else { stored? };
                    // An empty entry has no checksum, and so reads as damaged.
                    values_copy.insert(upto, stored.as_deref().unwrap_or_default()).map_err(failed)?;
                }
            }
        }
        write.commit().map_err(failed)?;
    }
    Ok(upto)
}

/// Copies the database until the copy has nearly caught up.
fn copy_closely(shared: &Shared) -> Result<Copied, Error> {
    let Folder { dir, files, .. } = &shared.folder;
    let path = dir.join(COPY);
    let mut upto = copy_all(&**files, &shared.begin_read()?, &path)?;
    while shared.applied() > upto + CLOSE {
        let copy = open_database(files.open(&path), &path, 4 << 20, &Arc::default())?;
        let before = upto;
        upto = copy_after(&shared.begin_read()?, &copy, upto, || disk_space::check_copy(&**files, dir, 0))?;
        copy.close().map_err(failed)?;
        if upto == before {
            break;
        }
    }
    Ok(Copied { path, upto })
}

impl Copied {
    /// Brings the copy up to date and replaces the database with it. Nothing else may write to the database meanwhile.
    ///
    /// An error means the database is unhealthy: it could not be reopened, or the rename may not survive a power loss.
    /// An unusable copy is not an error.
    pub(crate) fn adopt(self, shared: &Shared) -> Result<(), Error> {
        match self.take_over(shared) {
            Ok(()) => {
                shared.troubles.clear(Part::Copy);
                shared.room.pages.forget();
            }
            Err(error) => give_up(shared, &error),
        }
        if shared.engine().is_none() {
            return Err(shared.trouble());
        }
        shared.folder.sync()
    }

    fn take_over(self, shared: &Shared) -> Result<(), Error> {
        let unsynced = Arc::default();
        let copy = shared.folder.open_database(&self.path, shared.options.cache, &unsynced)?;
        let read = shared.begin_read()?;
        copy_after(&read, &copy, self.upto, || Ok(()))?;
        copy_state(&read, &copy)?;
        drop(read);
        shared.replace(copy, unsynced, &self.path)
    }
}

fn give_up(shared: &Shared, error: &Error) {
    tracing::warn!(%error, "defragmentation failed; check the disk and its free space");
    // The next copy replaces it.
    let _ = shared.folder.files.remove(&shared.folder.dir.join(COPY));
}

/// Copies the database on its dedicated thread, converting a panic to an error.
fn copy_safely(shared: &Shared) -> Result<Copied, Error> {
    catch_unwind(AssertUnwindSafe(|| copy_closely(shared))).unwrap_or_else(|panic| {
        let why = panic_text(&*panic).unwrap_or("unknown cause");
        let error = Error::Unavailable(format!("the defragmentation thread panicked: {why}"));
        shared.troubles.set(Part::Copy, error.clone());
        Err(error)
    })
}

impl Writer {
    /// Starts copying the database if its file is much larger than its contents or has a damaged page, and there is
    /// space for both.
    pub(crate) fn start_copy_if_wasteful(&mut self) {
        let stored = self.shared.index().stored;
        let is_wasteful = || disk_space::on_disk(&self.shared) >= WASTE * stored + WASTE_BYTES;
        if !self.checkpoints.is_idle() || !(self.has_damaged_page || is_wasteful()) {
            return;
        }
        let Folder { dir, files, .. } = &self.shared.folder;
        if let Err(error) = disk_space::check_copy(&**files, dir, stored) {
            // Log only once until space is available again.
            if !std::mem::replace(&mut self.cramped, true) {
                tracing::warn!(%error, "not enough disk space to defragment the database; free some space");
            }
            return;
        }
        let copy = Need::growth(0, 2 * stored);
        if self.shared.room.memory.has_files_in_memory && self.shared.shortage(copy).is_some() {
            return;
        }
        self.cramped = false;
        self.start_copy();
    }

    /// Starts a requested copy once the database is idle.
    pub(crate) fn defragment_if_asked(&mut self) {
        if self.defragmenting.is_empty() || !self.checkpoints.is_idle() {
            return;
        }
        let stored = self.shared.index().stored;
        let Folder { dir, files, .. } = &self.shared.folder;
        match disk_space::check_copy(&**files, dir, stored) {
            Ok(()) => self.start_copy(),
            Err(error) => self.defragmented(&Err(error)),
        }
    }

    /// Sends the outcome to the callers that requested a copy.
    pub(crate) fn defragmented(&mut self, outcome: &Result<(), Error>) {
        for answer in self.defragmenting.drain(..) {
            // The caller may be gone.
            let _ = answer.send(outcome.clone());
        }
    }

    fn start_copy(&mut self) {
        let shared = self.shared.clone();
        let copier = server_local::spawn_detached(std::thread::Builder::new().name("storage-copy".into()), move || {
            // A stopped store does not adopt the copy.
            let _ = shared.queue.push_now(Request::Adopt(copy_safely(&shared)));
        });
        match copier {
            Ok(()) => self.checkpoints.copy_begins(),
            Err(error) => {
                tracing::warn!(
                    %error,
                    "cannot start the defragmentation thread; check the process's thread and memory limits"
                );
                self.defragmented(&Err(Error::Unavailable(error.to_string())));
            }
        }
    }

    /// Switches to a copy as soon as the database is not being written.
    pub(crate) fn adopt(&mut self, copied: Result<Copied, Error>) {
        if let Err(error) = &copied {
            give_up(&self.shared, error);
            self.defragmented(&Err(error.clone()));
        }
        self.checkpoints.copy_ended(copied.ok());
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::{
        super::{
            Embedded, EmbeddedOptions,
            read::{Past, changes},
        },
        *,
    };
    use crate::{Expect, Range, Store};

    /// Replaces the database with a copy, as the checkpoint thread does.
    fn adopt(shared: &Shared) {
        copy_closely(shared).expect("a copy").adopt(shared).expect("adopted");
    }

    #[tokio::test]
    async fn a_read_is_begun_again_when_a_copy_takes_the_databases_place() {
        let dir = tempfile::tempdir().expect("a folder");
        let store = Embedded::open(dir.path(), EmbeddedOptions::default()).expect("open");
        store.put("/a", Bytes::from_static(b"1"), Expect::Absent, None).await.expect("written");
        // A restart moves the journal's contents into the database.
        store.close().await;
        drop(store);
        let store = Embedded::open(dir.path(), EmbeddedOptions::default()).expect("open");
        let shared = &store.shared;
        let mut rounds = 0;
        let found = shared.reading(|| {
            let view = shared.view()?;
            rounds += 1;
            if rounds == 1 {
                adopt(shared);
            }
            changes(&view, "/", 0, (usize::MAX, usize::MAX), |key| shared.key(key))
        });
        assert_eq!((rounds, found.expect("read").events.len()), (2, 1));

        let mut past = Past::new(shared);
        let range = shared.range(&Range { prefix: "/".into(), ..Range::default() }).expect("read");
        let found = shared.index().latest("/a").expect("there");
        for _ in 0..2 {
            let value = past.read(|values| values.key_value(found.clone())).expect("read");
            assert_eq!(value, range.items[0]);
            adopt(shared);
        }
        store.close().await;
    }
}
