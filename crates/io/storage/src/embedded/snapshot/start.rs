//! Starts a new store from a snapshot.

use std::{
    io,
    path::Path,
    time::{SystemTime, UNIX_EPOCH},
};

use redb::Database;

use super::{saved::Saved, tables, trailer::Form};
use crate::{
    Error,
    embedded::{
        EmbeddedOptions,
        checkpoint::Checkpoint,
        data_dir::{COPY, DATABASE, Folder, Loaded, Opened, load},
        disk::{failed, io_failed},
        disk_space,
        format::VERSION,
        gaps,
        index::{Index, IndexedKey},
        journal::Files,
        memtable::{Entries, Entry},
    },
};

/// Initializes a data directory from a snapshot unless it already contains a store, and returns whether it did.
///
/// Unlike with [`EmbeddedOptions::from_snapshot`], revisions continue right after the snapshot's. This is for stores
/// whose revisions no client sees.
pub fn start_from(snapshot: &Path, dir: &Path) -> Result<bool, Error> {
    let folder = Folder::take(dir, EmbeddedOptions::default().files)?;
    if folder.is_used()? {
        return Ok(false);
    }
    folder.open_as(snapshot, 0, "", None)?.database.close().map_err(failed)?;
    Ok(true)
}

/// Returns whether a directory contains a store.
pub fn holds_store(dir: &Path) -> bool {
    dir.join(DATABASE).exists()
}

/// Rejects a snapshot whose keys all lie outside `prefix`: the caller would see an empty store.
pub(crate) fn check_prefix(index: &Index, prefix: &str) -> Result<(), Error> {
    if index.count(prefix) > 0 || index.count("") == 0 {
        return Ok(());
    }
    Err(Error::Corrupt(format!("it has no keys under {prefix}: it was saved from etcd, or with another key prefix")))
}

impl Folder {
    /// Initializes this unused directory from a snapshot and opens the store. The directory stays unused after an
    /// error. Given the time, it leaves a gap after the snapshot's revisions, and deletes the keys that have expired.
    pub(crate) fn open_as(
        &self,
        snapshot: &Path,
        cache: usize,
        prefix: &str,
        now: Option<SystemTime>,
    ) -> Result<Opened, Error> {
        self.begin_as(snapshot, cache, prefix, now).inspect_err(|_| {
            // The next startup recreates it.
            let _ = self.files.remove(&self.dir.join(COPY));
        })
    }

    fn begin_as(&self, snapshot: &Path, cache: usize, prefix: &str, now: Option<SystemTime>) -> Result<Opened, Error> {
        let (saved, copy) = (Saved::verified(snapshot)?, &self.dir.join(COPY));
        let database = self.unpack(&saved, copy, cache)?;
        let mut loaded = load(&database)?;
        saved.check_commit(&loaded.index)?;
        check_prefix(&loaded.index, prefix)?;
        let gap = now.map(|now| gaps::after(loaded.index.revision, now));
        loaded.index.revision = gap.as_ref().map_or(loaded.index.revision, |gap| gap.end);
        now.map_or(Ok(()), |now| delete_expired(&database, &mut loaded, now))?;
        // This commit's sync also persists everything that was unpacked.
        let number = self.add_journal(&database, loaded.index.revision, gap.as_ref())?;
        loaded.state.applied = loaded.index.revision;
        loaded.index.gaps.extend(gap);
        self.put_in_place(copy)?;
        self.sync()?;
        let journal = Files::open(&self.dir, &*self.files, number)?;
        self.write_format()?;
        if saved.end.is_none() {
            tracing::info!(to = VERSION, "upgraded the storage format of the restored snapshot");
        }
        Ok(Opened { database, loaded, journal })
    }

    /// Creates the database of a snapshot in a new file.
    fn unpack(&self, saved: &Saved, copy: &Path, cache: usize) -> Result<Database, Error> {
        let tell = |error: io::Error| io_failed(&error, &copy.display().to_string());
        let (files, body, stream) = (&*self.files, saved.body(), saved.stream()?);
        if let Some(Form::Stream { uncompressed }) = saved.end.map(|(trailer, _)| trailer.form) {
            disk_space::check_copy(files, &self.dir, uncompressed)?;
            files.create(copy).map_err(tell)?;
        } else if saved.part.range.start == 0 && files.share(&saved.path, copy).map_err(tell)? {
            files.open(copy).and_then(|copy| copy.set_len(body)).map_err(tell)?;
        } else {
            disk_space::check_file(files, &self.dir, body)?;
            let to = files.create(copy).map_err(tell)?;
            saved.part.pieces(body, |at, piece| to.write(at, piece)).map_err(tell)?;
        }
        let database = self.open_database(copy, cache, &self.unsynced_database())?;
        if let Some((rows, state)) = stream {
            tables::fill(&database, &state, |insert| rows.each(|row| insert(row).map(|()| true)))?;
        }
        Ok(database)
    }
}

/// Deletes the keys that have expired since the snapshot, so that no read finds what a live restore would leave out.
fn delete_expired(database: &Database, loaded: &mut Loaded, now: SystemTime) -> Result<(), Error> {
    let written = now.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64);
    let mut entries = Entries::new();
    for IndexedKey { key, revision: previous, create_revision } in loaded.index.take_expired(written, usize::MAX) {
        let entry = Entry { key: key.clone(), value: None, create_revision, previous, written, lifetime: None };
        loaded.take(loaded.index.revision + 1, &entry.record(), key);
        entries.insert(loaded.index.revision, entry);
    }
    if entries.is_empty() {
        return Ok(());
    }
    let (upto, oldest, floor) = (loaded.index.revision, loaded.state.oldest, loaded.state.floor);
    Checkpoint { entries, dropped: Vec::new(), upto, oldest, floor }.store(database, &[]).map(drop)
}
