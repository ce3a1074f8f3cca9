//! The memtable: an in-memory copy of journaled writes that are not yet in the database.

use std::sync::Arc;

use bytes::Bytes;
use imbl::OrdMap;

use super::{
    disk_space,
    format::{Lifetime, Record},
};
use crate::Revision;

/// The change made by one revision.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) key: Arc<str>,
    /// The value and its checksum, or `None` for a delete.
    pub(crate) value: Option<(Bytes, u32)>,
    pub(crate) create_revision: Revision,
    /// The revision that it replaces, 0 if none.
    pub(crate) previous: Revision,
    /// The write time ([`super::clock::written_micros`]), or 0 if unknown.
    pub(crate) written: u64,
    pub(crate) lifetime: Option<Lifetime>,
}

/// Entries by revision.
pub(crate) type Entries = OrdMap<Revision, Entry>;

/// All entries not yet in the database. Clones are cheap and unaffected by later changes.
#[derive(Clone, Default)]
pub(crate) struct Memtable {
    /// Entries being checkpointed.
    settling: Entries,
    /// Newer entries.
    fresh: Entries,
    /// The most disk space that each set takes in the database, in bytes.
    bytes: [u64; 2],
}

impl Entry {
    /// Returns the entry's log record.
    pub(crate) fn record(&self) -> Record<'_> {
        Record {
            key: &self.key,
            delete: self.value.is_none(),
            create_revision: self.create_revision,
            previous: self.previous,
            value_len: self.value.as_ref().map_or(0, |(value, _)| value.len() as u32),
            written: self.written,
            lifetime: self.lifetime,
        }
    }
}

impl Memtable {
    pub(crate) fn insert(&mut self, revision: Revision, entry: Entry) {
        self.bytes[1] += disk_space::footprint(&entry.record());
        self.fresh.insert(revision, entry);
    }

    pub(crate) fn get(&self, revision: Revision) -> Option<&Entry> {
        self.fresh.get(&revision).or_else(|| self.settling.get(&revision))
    }

    /// Returns the most disk space that the entries will take in the database, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.iter().sum()
    }

    /// Iterates in order over the entries after a revision.
    pub(crate) fn after(&self, revision: Revision) -> impl Iterator<Item = (Revision, &Entry)> {
        let settling = self.settling.range(revision + 1..);
        settling.chain(self.fresh.range(revision + 1..)).map(|(revision, entry)| (*revision, entry))
    }

    /// Returns the entries to checkpoint next: those of a failed attempt, or else all.
    pub(crate) fn begin_checkpoint(&mut self) -> Entries {
        if self.settling.is_empty() {
            self.settling = std::mem::take(&mut self.fresh);
            self.bytes = [self.bytes[1], 0];
        }
        self.settling.clone()
    }

    /// Removes the checkpointed entries and returns them, so they can be freed without blocking others.
    pub(crate) fn end_checkpoint(&mut self) -> Entries {
        self.bytes[0] = 0;
        std::mem::take(&mut self.settling)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(key: &str) -> Entry {
        Entry { key: key.into(), value: None, create_revision: 0, previous: 0, written: 0, lifetime: None }
    }

    #[test]
    fn entries_stay_visible_until_the_database_has_them() {
        let mut memtable = Memtable::default();
        memtable.insert(2, entry("a"));
        memtable.insert(3, entry("b"));
        assert_eq!(memtable.begin_checkpoint().len(), 2);
        memtable.insert(4, entry("c"));
        let revisions = |memtable: &Memtable, after| memtable.after(after).map(|(at, _)| at).collect::<Vec<_>>();
        assert_eq!(revisions(&memtable, 2), [3, 4]);
        assert_eq!(memtable.begin_checkpoint().len(), 2, "what failed is tried again, alone");
        let seen = memtable.clone();
        assert_eq!(memtable.end_checkpoint().len(), 2);
        assert_eq!((revisions(&memtable, 0), revisions(&seen, 0)), (vec![4], vec![2, 3, 4]));
        assert!(memtable.get(3).is_none() && seen.get(3).is_some());
        memtable.begin_checkpoint();
        memtable.end_checkpoint();
        assert_eq!((memtable.bytes(), revisions(&memtable, 0)), (0, vec![]));
    }
}
