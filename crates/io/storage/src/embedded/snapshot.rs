//! Snapshots and forks: the store's state, history and lifetimes as of one commit, in a file.
//!
//! A snapshot is a compressed [`stream`] of the live records, and a [`trailer`] that proves it complete. It is read
//! from a [frozen](super::frozen) view of the database file, so there is no second copy, and it holds nothing that was
//! compacted. A fork that shares its blocks with the store is the database file itself and a trailer, as were all
//! snapshots of earlier releases. The oldest have no trailer ([`super::legacy_snapshot`]).

mod export;
mod history;
mod point_in_time;
mod saved;
mod start;
mod stream;
mod tables;
mod trailer;

use std::{
    io,
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering},
};

use bytes::Bytes;
use tokio::sync::oneshot;

use self::{
    export::Export,
    trailer::{Form, Trailer, UNSUMMED},
};
pub use self::{
    history::{History, PastWrite},
    point_in_time::{Log, LogVisitor, append_log, roll_back, roll_forward, write_times},
    saved::{Salvaged, salvage_snapshot, scan_snapshot, value_in_snapshot, verify},
    start::{holds_store, start_from},
    trailer::NEWEST as SNAPSHOT_FORM,
};
pub(crate) use self::{
    saved::{Content, Saved},
    start::check_prefix,
    tables::{Row, Tables},
};
use super::{
    Embedded, Shared, blocking,
    disk::io_failed,
    disk_space,
    files::{FileSystem, parent},
    frozen::Frozen,
    request::Request,
};
use crate::{Error, Revision};

/// The largest piece, in bytes.
const PIECE: usize = 256 << 10;
/// The number of bytes written to a snapshot file between syncs. The journal's syncs may wait behind each.
const SYNC_EVERY: u64 = 8 << 20;

/// A snapshot being read.
pub struct Snapshot {
    export: Export,
    /// What a first pass over the same data found.
    size: u64,
    damaged: Vec<Arc<str>>,
}

impl Snapshot {
    /// Returns the snapshot's newest revision.
    pub fn revision(&self) -> Revision {
        self.export.revision
    }

    /// Returns the size in bytes.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Returns the current keys whose values are damaged, in order. They are restored as damaged.
    pub fn damaged(&self) -> &[Arc<str>] {
        &self.damaged
    }

    /// Returns the next piece of up to 256 KiB, or `None` at the end. Reads from disk on the caller's thread. After an
    /// error the output is unusable, and has no trailer to suggest otherwise.
    pub fn next_piece(&mut self) -> Result<Option<Bytes>, Error> {
        let piece = self.export.next_piece()?;
        if self.export.size > self.size || (self.export.is_done() && self.export.size < self.size) {
            return Err(Error::Unavailable("snapshot aborted: the disk returned other data on a second read".into()));
        }
        Ok(piece)
    }
}

/// A request to freeze the database, or to share its blocks with the named file.
pub(crate) struct Freeze {
    pub(crate) share: Option<PathBuf>,
    pub(crate) answer: oneshot::Sender<Result<Frost, Error>>,
}

/// The database at the time it was frozen.
pub(crate) struct Frost {
    frozen: Arc<Frozen>,
    revision: Revision,
    shared: bool,
}

impl Freeze {
    /// Freezes the database. Runs on the checkpoint thread, right after a commit.
    pub(crate) fn act(self, shared: &Shared, revision: Revision) {
        let frost = shared.freeze(revision, self.share.as_deref());
        // The caller may be gone.
        let _ = self.answer.send(frost);
    }

    /// Fails the request.
    pub(crate) fn refuse(self, error: Error) {
        let _ = self.answer.send(Err(error));
    }
}

impl Shared {
    fn freeze(&self, revision: Revision, share: Option<&Path>) -> Result<Frost, Error> {
        let (files, path) = (&self.folder.files, self.database_path());
        let tell = |error: io::Error| io_failed(&error, &path.display().to_string());
        let frozen = Frozen::new(files.open(&path).map_err(tell)?, files.clone(), self.folder.dir.join(KEPT));
        let frozen = Arc::new(frozen.map_err(tell)?);
        let shared = share.map_or(Ok(false), |to| files.share(&path, to)).map_err(tell)?;
        if !shared {
            self.folder.unsynced_database().freeze(&frozen);
        }
        Ok(Frost { frozen, revision, shared })
    }
}

/// The spill file for blocks overwritten while a snapshot is read. It is unlinked immediately.
pub(crate) const KEPT: &str = "store.kept";

/// A fork of a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fork {
    /// The newest revision in it.
    pub revision: Revision,
    /// Its size in bytes.
    pub size: u64,
    /// Whether it shares its blocks with the store and so took no space.
    pub shared: bool,
}

impl Embedded {
    async fn frost(&self, share: Option<PathBuf>) -> Result<Frost, Error> {
        let (answer, answered) = oneshot::channel();
        self.shared.queue.push(Request::Freeze(Freeze { share, answer })).await?;
        answered.await.unwrap_or(Err(Error::Closed))
    }

    /// Returns a snapshot to read while the store stays online. It includes all acknowledged writes. This reads the
    /// store once, to learn the snapshot's size.
    #[boxed::future]
    pub async fn read_snapshot(&self) -> Result<Snapshot, Error> {
        let mut first = self.frost(None).await?.export();
        while !first.is_done() {
            // A task for each piece, so that the work ends when the caller leaves.
            first = blocking(move || first.next_piece().map(|_| first)).await?;
        }
        warn_of_damage(first.damaged.iter());
        Ok(Snapshot { export: first.again(), size: first.size, damaged: first.damaged.into_iter().collect() })
    }

    /// Writes a snapshot to a new file while the store stays online, and returns its revision.
    #[boxed::future]
    pub async fn snapshot(&self, file: PathBuf) -> Result<Revision, Error> {
        self.check_room(&file)?;
        let frost = self.frost(None).await?;
        let (files, revision) = (self.shared.folder.files.clone(), frost.revision);
        let write = move || {
            let tell = |error: io::Error| io_failed(&error, &file.display().to_string());
            let partial = partial(&file);
            let written = frost.write(&*files, &partial).and_then(|_| {
                files.rename(&partial, &file).map_err(tell)?;
                files.sync_dir(parent(&file)).map_err(tell)
            });
            if written.is_err() {
                // The partial file is useless whether or not it can be removed.
                let _ = files.remove(&partial);
            }
            written.map(|()| revision)
        };
        blocking(write).await
    }

    /// Makes later forks leave out deleted data, as all other snapshots do. They then share no blocks with the store.
    pub fn scrub_forks(&self) {
        self.shared.scrubs_forks.store(true, Ordering::Relaxed);
    }

    /// Creates a snapshot in a new file. If the file system can share blocks with the store, this takes no time or
    /// space; otherwise the data is copied. The file may not survive a power loss.
    #[boxed::future]
    pub async fn fork(&self, file: PathBuf) -> Result<Fork, Error> {
        self.check_room(&file)?;
        let (files, partial) = (self.shared.folder.files.clone(), partial(&file));
        let may_share = !self.shared.scrubs_forks.load(Ordering::Relaxed);
        let frost = self.frost(may_share.then(|| partial.clone())).await?;
        let finish = move || {
            let tell = |error: io::Error| io_failed(&error, &file.display().to_string());
            let Frost { revision, shared, .. } = frost;
            let size = match shared {
                true => frost.add_trailer(&*files, &partial).map_err(tell),
                false => frost.write(&*files, &partial),
            };
            let size = size.and_then(|size| files.rename(&partial, &file).map(|()| size).map_err(tell));
            if size.is_err() {
                let _ = files.remove(&partial);
            }
            size.map(|size| Fork { revision, size, shared })
        };
        blocking(finish).await
    }

    fn check_room(&self, file: &Path) -> Result<(), Error> {
        let shared = &self.shared;
        shared.open()?;
        // Encrypted values do not compress.
        let stored = shared.index().stored;
        disk_space::check_file(&*shared.folder.files, parent(file), stored)
    }
}

impl Frost {
    fn export(self) -> Export {
        Export::new(self.frozen, self.revision)
    }

    /// Writes the snapshot to a new file, and returns its size.
    fn write(self, files: &dyn FileSystem, path: &Path) -> Result<u64, Error> {
        let tell = |error: io::Error| io_failed(&error, &path.display().to_string());
        let (file, mut export, mut synced) = (files.create(path).map_err(tell)?, self.export(), 0);
        while let Some(piece) = export.next_piece()? {
            file.write(export.size - piece.len() as u64, &piece).map_err(tell)?;
            if export.size >= synced + SYNC_EVERY || export.is_done() {
                file.sync_data().map_err(tell)?;
                synced = export.size;
            }
        }
        warn_of_damage(export.damaged.iter());
        Ok(export.size)
    }

    /// Completes a clone of the database file, and returns its size.
    fn add_trailer(self, files: &dyn FileSystem, path: &Path) -> io::Result<u64> {
        let trailer = Trailer { form: Form::Database, body: self.frozen.size(), revision: self.revision };
        files.open(path)?.write(trailer.body, &[&trailer.encode()[..], &UNSUMMED].concat())?;
        Ok(trailer.body + trailer::SIZE)
    }
}

/// Logs the number of damaged values in a snapshot, and the first of their keys.
pub(crate) fn warn_of_damage<'a>(keys: impl ExactSizeIterator<Item = &'a Arc<str>>) {
    if let count @ 1.. = keys.len() {
        let keys: Vec<_> = keys.take(20).collect();
        tracing::warn!(count, ?keys, "the snapshot has damaged values; their objects are unreadable until deleted");
    }
}

fn partial(file: &Path) -> PathBuf {
    let mut partial = file.as_os_str().to_owned();
    partial.push(".partial");
    partial.into()
}
