//! The state that the store's threads and callers share, and the life of its engine.

use std::{
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use redb::{Database, ReadTransaction, ReadableDatabase};
use tokio::sync::{Notify, watch};

use super::{
    EmbeddedOptions,
    clock::Clock,
    damage::{self, Damage},
    data_dir::{DATABASE, Folder, read_state},
    disk::{Unsynced, close, failed},
    index::Index,
    memtable::Memtable,
    queue::Queue,
    request::Request,
    room::Room,
    skew::Corrections,
    trouble::{Part, Troubles},
};
use crate::{Error, RestoreGate, Revision};

/// State shared by the writer, readers and callers.
pub(crate) struct Shared {
    pub(super) options: EmbeddedOptions,
    pub(super) folder: Folder,
    pub(super) index: RwLock<Index>,
    /// Writes that are acknowledged, or about to be, but not yet in the database.
    pub(super) memtable: RwLock<Memtable>,
    /// The revision up to which the database is complete.
    pub(super) applied: AtomicU64,
    /// The database, or `None` between a failure and reopening, and after shutdown.
    pub(super) engine: RwLock<Option<Database>>,
    pub(super) queue: Queue<Request>,
    /// The revision delivered to all sinks.
    pub(super) delivered: AtomicU64,
    /// Notified when `delivered` advances.
    pub(super) delivery_done: Notify,
    /// Whether a restore has reached some sinks and not others.
    pub(super) restoring: AtomicBool,
    pub(super) restore_gate: RestoreGate,
    /// The number of times the database has been replaced.
    pub(super) replaced: AtomicU64,
    /// Whether forks must leave out deleted data, and so cannot share blocks.
    pub(super) scrubs_forks: AtomicBool,
    pub(super) damage: Arc<Damage>,
    pub(super) clock: Clock,
    pub(super) corrections: Corrections,
    pub(super) room: Room,
    /// The current failures.
    pub(super) troubles: Troubles,
    /// The fatal error that stopped the store.
    pub(super) ended: watch::Sender<Option<Error>>,
}

impl Shared {
    /// Returns the most severe current fault. A full disk is none while it can be read, or nobody could reach the store
    /// to empty it.
    pub(super) fn health(&self) -> Result<(), Error> {
        match self.troubles.worst() {
            None => Ok(()),
            Some((Part::Journal | Part::Database, Error::NoSpace(_))) if self.engine().is_some() => Ok(()),
            Some((_, error)) => Err(error),
        }
    }

    pub(super) fn index(&self) -> RwLockReadGuard<'_, Index> {
        self.index.read()
    }

    pub(super) fn index_mut(&self) -> RwLockWriteGuard<'_, Index> {
        self.index.write()
    }

    pub(super) fn engine(&self) -> RwLockReadGuard<'_, Option<Database>> {
        self.engine.read()
    }

    pub(super) fn memtable(&self) -> RwLockReadGuard<'_, Memtable> {
        self.memtable.read()
    }

    pub(super) fn pending_mut(&self) -> RwLockWriteGuard<'_, Memtable> {
        self.memtable.write()
    }

    pub(super) fn applied(&self) -> Revision {
        self.applied.load(Ordering::Acquire)
    }

    pub(super) fn set_applied(&self, revision: Revision) {
        self.applied.store(revision, Ordering::Release);
    }

    pub(super) fn key(&self, key: &str) -> Arc<str> {
        self.index().key(key).unwrap_or_else(|| Arc::from(key))
    }

    pub(super) fn begin_read(&self) -> Result<ReadTransaction, Error> {
        match self.engine().as_ref() {
            Some(database) => database.begin_read().map_err(failed),
            None => Err(self.trouble()),
        }
    }

    /// Runs a read, restarting it if the database was replaced meanwhile, which closes the old one.
    pub(super) fn reading<T>(&self, mut read: impl FnMut() -> Result<T, Error>) -> Result<T, Error> {
        loop {
            let before = self.replaced.load(Ordering::Acquire);
            let done = read();
            if done.is_ok() || self.replaced.load(Ordering::Acquire) == before {
                return done;
            }
        }
    }

    /// Fails if the store is closed.
    pub(super) fn open(&self) -> Result<(), Error> {
        match self.queue.is_closed() {
            true => Err(Error::Closed),
            false => Ok(()),
        }
    }

    pub(super) fn delivered(&self) -> Revision {
        self.delivered.load(Ordering::Acquire)
    }

    pub(super) fn deliver(&self, revision: Revision) {
        self.delivered.store(revision, Ordering::Release);
        self.delivery_done.notify_waiters();
    }

    /// Returns the error that currently prevents reads or writes.
    pub(super) fn trouble(&self) -> Error {
        self.troubles.worst().map_or(Error::Closed, |(_, error)| error)
    }

    pub(super) fn database_path(&self) -> PathBuf {
        self.folder.dir.join(DATABASE)
    }

    /// Reopens the engine, blocking reads meanwhile.
    pub(super) fn reopen(&self) -> Result<(), Error> {
        self.reopen_into(&mut self.engine.write(), || ())
    }

    pub(super) fn reopen_into(&self, engine: &mut Option<Database>, while_closed: impl FnOnce()) -> Result<(), Error> {
        self.replaced.fetch_add(1, Ordering::AcqRel);
        close(engine.take());
        while_closed();
        let (folder, cache) = (&self.folder, self.options.cache);
        let opened = folder.open_database(&self.database_path(), cache, &folder.unsynced_database());
        let judged = opened.and_then(|database| {
            let applied = read_state(&database.begin_read().map_err(failed)?)?.applied;
            match applied >= self.applied() {
                true => Ok(database),
                false => Err(Error::Corrupt(format!("{DATABASE} has lost the writes after revision {applied}"))),
            }
        });
        match judged {
            Ok(database) => {
                *engine = Some(database);
                Ok(())
            }
            Err(error) => {
                let error = damage::with_advice(error);
                tracing::error!(%error, "failed to reopen the database; check the disk, or restore a backup");
                self.troubles.set(Part::Database, error.clone());
                Err(error)
            }
        }
    }

    /// Switches to a copy of the database, whose file replaces the current one. This is not durable until
    /// [`Folder::sync`] succeeds. After an error, continues with whichever file has the name, since both are complete
    /// up to the last checkpoint.
    pub(super) fn replace(&self, copy: Database, unsynced: Arc<Unsynced>, path: &Path) -> Result<(), Error> {
        let mut engine = self.engine.write();
        match self.folder.put_in_place(path) {
            Ok(()) => {
                self.replaced.fetch_add(1, Ordering::AcqRel);
                let old = engine.replace(copy);
                self.folder.set_unsynced_database(unsynced);
                // Closing the old file frees its blocks, which reads and writes need not wait for.
                drop(engine);
                close(old);
                Ok(())
            }
            Err(error) => {
                close(Some(copy));
                self.folder.unsynced_database().add(&unsynced);
                self.reopen_into(&mut engine, || ())?;
                Err(error)
            }
        }
    }

    /// Closes the engine and unlocks the directory.
    pub(super) fn release(&self) {
        self.troubles.set_first(Part::Store, Error::Closed);
        close(self.engine.write().take());
        self.folder.release();
    }
}
