//! Moves keys out of a store and into a new one, with their remaining TTLs.

use std::{path::Path, sync::Arc, time::Duration};

use redb::Database;

use super::{
    Embedded, EmbeddedOptions,
    checkpoint::Checkpoint,
    clock::Clock,
    data_dir::{DATABASE, Folder, create_database},
    disk::failed,
    format::{Lifetime, value_sum},
    memtable::{Entries, Entry},
    read::Values,
    times::Records,
};
use crate::{Error, Exported, Revision, limits};

impl Embedded {
    /// Returns the current keys that start with `prefix`, in order.
    pub fn keys(&self, prefix: &str) -> Vec<Arc<str>> {
        let index = self.shared.index();
        index.range(prefix, "", 0, index.revision).0.into_iter().map(|found| found.key).collect()
    }

    /// Returns a key with its remaining TTL, or `None` if it is absent or has expired. Reads from disk on the caller's
    /// thread.
    pub fn export(&self, key: &str) -> Result<Option<Exported>, Error> {
        let shared = &self.shared;
        shared.reading(|| {
            let (Some(found), _, view) = shared.consult(|index| Ok(index.latest(key)))? else { return Ok(None) };
            let (now, mut lifetime) = (shared.clock.now(), None);
            Records::open(&view)?.each(found.revision, |_, record| {
                lifetime = record.lifetime;
                false
            })?;
            let ttl = lifetime.map(|lifetime| shared.clock.until(lifetime.as_of(now).deadline()));
            let found = Values::open(&view)?.key_value(found)?;
            let exported = Exported { key: found.key, value: found.value, revision: found.mod_revision, ttl };
            Ok((ttl != Some(Duration::ZERO)).then_some(exported))
        })
    }

    /// Returns the last revision of each unbroken series that the store has issued. There are several if it started
    /// from a snapshot.
    pub fn last_revisions(&self) -> Vec<Revision> {
        let index = self.shared.index();
        index.gaps.iter().map(|gap| gap.start - 1).chain([index.revision]).collect()
    }
}

/// A new store that is being filled. It has no history: all revisions before its last are compacted.
pub struct Import {
    folder: Folder,
    database: Database,
    clock: Clock,
    revision: Revision,
}

impl Import {
    /// Starts a store whose revisions follow `after`. Replaces any store in the directory.
    pub fn begin(dir: &Path, after: Revision) -> Result<Import, Error> {
        let EmbeddedOptions { files, cache, .. } = EmbeddedOptions::default();
        let folder = Folder::take(dir, files)?;
        let database = create_database(&*folder.files, &dir.join(DATABASE), cache)?;
        Ok(Import { folder, database, clock: Clock::new(None), revision: after })
    }

    /// Adds new keys at consecutive revisions, in one commit on the caller's thread.
    pub fn add(&mut self, items: Vec<Exported>) -> Result<(), Error> {
        let (written, mut entries) = (self.clock.now(), Entries::new());
        for Exported { key, value, ttl, .. } in items {
            limits::check_key(&key)?;
            self.revision += 1;
            let lifetime = ttl.map(|ttl| Lifetime { written, ttl: ttl.as_millis().try_into().unwrap_or(u64::MAX) });
            let (sum, create_revision) = (value_sum(&value), self.revision);
            let entry = Entry { key, value: Some((value, sum)), create_revision, previous: 0, written, lifetime };
            entries.insert(self.revision, entry);
        }
        let upto = self.revision;
        Checkpoint { entries, dropped: Vec::new(), upto, oldest: upto, floor: upto }
            .store(&self.database, &[])
            .map(drop)
    }

    /// Completes the store durably, and closes it.
    pub fn finish(self) -> Result<(), Error> {
        self.folder.add_journal(&self.database, self.revision, None)?;
        self.database.close().map_err(failed)?;
        self.folder.write_format()
    }
}
