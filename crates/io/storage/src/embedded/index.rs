//! The in-memory index: each key's revisions, compaction candidates, and expiration times.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BinaryHeap, VecDeque},
    ops::{Bound, Range},
    sync::{Arc, OnceLock},
};

use super::{estimate::MemoryEstimator, format::Record};
pub(crate) use crate::key_groups::Size;
use crate::{
    Error, Revision,
    api::beyond,
    compressed::unpacked_size,
    key_groups::{GroupOf, KeyGroups},
    usage::STORE_HISTORY,
};

/// The location of a key's value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct IndexedKey {
    pub(crate) key: Arc<str>,
    pub(crate) revision: Revision,
    pub(crate) create_revision: Revision,
}

/// One version of a key. `create_revision` is 0 for a deletion.
#[derive(Clone, Copy, Debug)]
struct Version {
    revision: Revision,
    create_revision: Revision,
}

impl Version {
    fn exists(&self) -> bool {
        self.create_revision != 0
    }
}

struct Versions {
    last: Version,
    /// Earlier versions that have not been compacted, oldest first.
    older: Vec<Version>,
    /// The bytes of the last version's record and value, or 0 if it is a deletion.
    bytes: u32,
    /// The bytes that unpacking adds to that value, once [`Index::count_unpacked`] has seen it.
    inflation: u32,
}

impl Size {
    /// Returns the size of what a record leaves current.
    pub(crate) fn of(record: &Record<'_>) -> Size {
        if record.delete { Size::default() } else { Size { keys: 1, bytes: record.stored() } }
    }
}

/// A record that becomes unreachable once the store is compacted to `due` or beyond.
struct Garbage {
    due: Revision,
    revision: Revision,
    key: Arc<str>,
}

impl Garbage {
    /// The memory of an old revision, with its part of the deleted keys and of spare capacity, as measured with pods.
    const BYTES: usize = 96;

    fn new(due: Revision, revision: Revision, key: Arc<str>) -> Self {
        STORE_HISTORY.add(Self::BYTES);
        Garbage { due, revision, key }
    }
}

impl Drop for Garbage {
    fn drop(&mut self) {
        STORE_HISTORY.release(Self::BYTES);
    }
}

/// The in-memory key index; see the module documentation.
pub(crate) struct Index {
    keys: BTreeMap<Arc<str>, Versions>,
    /// Garbage in ascending order of `due`, since successors arrive in revision order.
    garbage: VecDeque<Garbage>,
    deadlines: BinaryHeap<Reverse<(u64, Revision, Arc<str>)>>,
    /// The newest revision.
    pub(crate) revision: Revision,
    /// The oldest revision that can be read.
    pub(crate) oldest: Revision,
    /// Revisions that this store skipped, and another may have issued.
    pub(crate) gaps: Vec<Range<Revision>>,
    /// Bytes of all records and values that the store holds.
    pub(crate) stored: u64,
    /// The current keys.
    pub(crate) current: Size,
    /// The memory that their objects would take uncompressed, in bytes.
    pub(crate) estimated_memory: u64,
    estimator: MemoryEstimator,
    /// Unset until somebody asks for them.
    groups: OnceLock<Arc<KeyGroups>>,
}

impl Index {
    pub(crate) fn new(revision: Revision, oldest: Revision) -> Index {
        Index {
            keys: BTreeMap::new(),
            garbage: VecDeque::new(),
            deadlines: BinaryHeap::new(),
            revision,
            oldest,
            gaps: Vec::new(),
            stored: 0,
            current: Size::default(),
            estimated_memory: 0,
            estimator: MemoryEstimator::default(),
            groups: OnceLock::new(),
        }
    }

    /// Applies the next revision. `key` is the shared copy of the record's key.
    pub(crate) fn apply(&mut self, revision: Revision, record: &Record<'_>, key: Arc<str>) {
        self.revision = revision;
        self.stored += record.stored();
        let last = Version { revision, create_revision: if record.delete { 0 } else { record.create_revision } };
        if let Some(lifetime) = record.lifetime {
            self.deadlines.push(Reverse((lifetime.deadline(), revision, key.clone())));
        }
        let bytes = u32::try_from(Size::of(record).bytes).unwrap_or(u32::MAX);
        let size = Size { keys: last.exists().into(), bytes: bytes.into() };
        self.current.add(size);
        self.estimated_memory += self.estimator.memory_of(&key, size);
        let known = self.keys.get_mut(&*key);
        if let Some(groups) = self.groups.get() {
            groups.replace(&key, known.as_deref().map(Versions::size).unwrap_or_default(), size);
        }
        match known {
            Some(versions) => {
                self.current.remove(versions.size());
                self.estimated_memory -= self.estimator.memory_of(&key, versions.unpacked_size());
                versions.bytes = bytes;
                versions.inflation = 0;
                let before = std::mem::replace(&mut versions.last, last);
                // Most keys have one earlier version at a time, and a vector would make room for four.
                versions.older.reserve_exact(usize::from(versions.older.is_empty()));
                versions.older.push(before);
                self.garbage.push_back(Garbage::new(revision, before.revision, key.clone()));
            }
            None => {
                self.keys.insert(key.clone(), Versions { last, older: Vec::new(), bytes, inflation: 0 });
            }
        }
        if record.delete {
            // The tombstone itself is garbage once its revision can no longer be watched.
            self.garbage.push_back(Garbage::new(revision + 1, revision, key));
        }
    }

    /// Makes the memory estimate count a compressed value at its unpacked size, if it is still the key's current one.
    pub(crate) fn count_unpacked(&mut self, key: &str, revision: Revision, value: &[u8]) {
        let Some(versions) = self.keys.get_mut(key).filter(|versions| versions.last.revision == revision) else {
            return;
        };
        self.estimated_memory -= self.estimator.memory_of(key, versions.unpacked_size());
        versions.inflation = u32::try_from(unpacked_size(value) - value.len()).unwrap_or(u32::MAX);
        self.estimated_memory += self.estimator.memory_of(key, versions.unpacked_size());
    }

    /// Returns the key's current version.
    pub(crate) fn latest(&self, key: &str) -> Option<IndexedKey> {
        let (key, versions) = self.keys.get_key_value(key)?;
        versions.last.exists().then(|| versions.last.found(key))
    }

    /// Returns the bytes of a current key's record and value.
    pub(crate) fn size(&self, key: &str) -> Option<u64> {
        self.keys.get(key).filter(|versions| versions.last.exists()).map(|versions| versions.bytes.into())
    }

    /// Returns the totals by group. The first call defines the groups, and visits every key.
    pub(crate) fn groups(&self, group_of: GroupOf) -> Arc<KeyGroups> {
        let count = || {
            let groups = KeyGroups::new(group_of);
            for (key, versions) in &self.keys {
                groups.replace(key, Size::default(), versions.size());
            }
            Arc::new(groups)
        };
        self.groups.get_or_init(count).clone()
    }

    /// Returns the bytes of the records and values that a compaction can drop.
    pub(crate) fn history_bytes(&self) -> u64 {
        self.stored.saturating_sub(self.current.bytes)
    }

    /// Returns the memory that a compaction can free, in bytes.
    pub(crate) fn history_memory(&self) -> u64 {
        (self.garbage.len() * Garbage::BYTES) as u64
    }

    /// Estimates the memory of all keys anew, and of later writes, in this way.
    pub(crate) fn set_estimator(&mut self, estimator: MemoryEstimator) {
        self.estimated_memory =
            self.keys.iter().map(|(key, versions)| estimator.memory_of(key, versions.unpacked_size())).sum();
        self.estimator = estimator;
    }

    /// Returns the estimated memory of an object with this key and size, in bytes.
    pub(crate) fn memory_of(&self, key: &str, size: Size) -> u64 {
        self.estimator.memory_of(key, size)
    }

    /// Returns the shared copy of an indexed key.
    pub(crate) fn key(&self, key: &str) -> Option<Arc<str>> {
        self.keys.get_key_value(key).map(|(key, _)| key.clone())
    }

    /// Returns the keys with `prefix` from `start` as of revision `at`, up to a nonzero limit, and the number
    /// remaining.
    pub(crate) fn range(&self, prefix: &str, start: &str, limit: usize, at: Revision) -> (Vec<IndexedKey>, usize) {
        let (mut found, mut remaining) = (Vec::new(), 0);
        let from = if start > prefix { start } else { prefix };
        // With an upper bound, counting the remainder examines no key's text.
        let end = beyond(prefix);
        let upto = end.as_deref().map_or(Bound::Unbounded, |end| Bound::Excluded(end.max(from)));
        for (key, versions) in self.keys.range::<str, _>((Bound::Included(from), upto)) {
            let Some(version) = versions.at(at).filter(Version::exists) else { continue };
            if limit == 0 || found.len() < limit {
                found.push(version.found(key));
            } else {
                remaining += 1;
            }
        }
        (found, remaining)
    }

    /// Returns the key's version at a revision.
    pub(crate) fn at(&self, key: &str, at: Revision) -> Option<IndexedKey> {
        let (key, versions) = self.keys.get_key_value(key)?;
        versions.at(at).filter(Version::exists).map(|version| version.found(key))
    }

    /// Returns the last revision at or before `at` that wrote or deleted a key.
    pub(crate) fn last_write(&self, key: &str, at: Revision) -> Option<Revision> {
        self.keys.get(key)?.at(at).map(|version| version.revision)
    }

    /// Returns all current keys.
    pub(crate) fn all(&self) -> Vec<IndexedKey> {
        self.range("", "", 0, self.revision).0
    }

    /// Returns the number of keys with `prefix`.
    pub(crate) fn count(&self, prefix: &str) -> usize {
        self.keys
            .range::<str, _>((Bound::Included(prefix), Bound::Unbounded))
            .take_while(|(key, _)| key.starts_with(prefix))
            .filter(|(_, versions)| versions.last.exists())
            .count()
    }

    /// Checks that a revision is readable. Fails with [`Error::FutureRevision`] or [`Error::Compacted`].
    pub(crate) fn check_readable(&self, at: Revision) -> Result<(), Error> {
        if at > self.revision {
            return Err(Error::FutureRevision { asked: at, current: self.revision });
        }
        if at < self.oldest {
            return Err(Error::Compacted { oldest: self.oldest });
        }
        self.check_issued(at)
    }

    /// Checks that all changes after a revision are retained. Fails with [`Error::Compacted`].
    pub(crate) fn check_watchable(&self, after: Revision) -> Result<(), Error> {
        if after + 1 < self.oldest {
            return Err(Error::Compacted { oldest: self.oldest });
        }
        self.check_issued(after)
    }

    fn check_issued(&self, revision: Revision) -> Result<(), Error> {
        let gap = self.gaps.iter().find(|gap| gap.contains(&revision));
        gap.map_or(Ok(()), |gap| Err(Error::Compacted { oldest: gap.end }))
    }

    /// Returns whether there are records to drop.
    pub(crate) fn has_garbage(&self) -> bool {
        self.garbage.front().is_some_and(|garbage| garbage.due <= self.oldest)
    }

    /// Removes up to `most` unreachable records that were made obsolete by revisions up to `upto`. Returns their
    /// revisions for removal from disk, possibly with duplicates.
    pub(crate) fn drop_garbage(&mut self, most: usize, upto: Revision) -> Vec<Revision> {
        let (mut dropped, last) = (Vec::new(), self.oldest.min(upto));
        while dropped.len() < most {
            let Some(garbage) = self.garbage.pop_front_if(|garbage| garbage.due <= last) else { break };
            if let Some(versions) = self.keys.get_mut(&*garbage.key) {
                if versions.last.revision == garbage.revision {
                    self.keys.remove(&*garbage.key);
                } else if versions.older.first().is_some_and(|oldest| oldest.revision <= garbage.revision) {
                    // Drop all of the key's compacted versions at once, since a hot key has many.
                    let keep = versions.older.partition_point(|version| version.revision <= garbage.revision);
                    versions.older.drain(..keep);
                    let (kept, room) = (versions.older.len(), versions.older.capacity());
                    if kept == 0 || is_roomy(kept, room) {
                        versions.older.shrink_to(2 * kept);
                    }
                }
            }
            dropped.push(garbage.revision);
        }
        if is_roomy(self.garbage.len(), self.garbage.capacity()) {
            self.garbage.shrink_to(2 * self.garbage.len());
        }
        dropped
    }

    /// Returns the next expiry time, by the store's clock.
    pub(crate) fn next_deadline(&self) -> Option<u64> {
        self.deadlines.peek().map(|Reverse((deadline, _, _))| *deadline)
    }

    /// Takes up to `most` keys that have expired by `now`.
    pub(crate) fn take_expired(&mut self, now: u64, most: usize) -> Vec<IndexedKey> {
        let mut expired = Vec::new();
        while expired.len() < most {
            let Some(Reverse((deadline, ..))) = self.deadlines.peek() else { break };
            if *deadline > now {
                break;
            }
            let Some(Reverse((_, revision, key))) = self.deadlines.pop() else { break };
            // A later write may have reset or cleared the deadline.
            if let Some(found) = self.latest(&key).filter(|found| found.revision == revision) {
                expired.push(found);
            }
        }
        if is_roomy(self.deadlines.len(), self.deadlines.capacity()) {
            self.deadlines.shrink_to(2 * self.deadlines.len());
        }
        expired
    }

    /// Makes a key expire no later than `at`, unless it is written again.
    pub(crate) fn expire_by(&mut self, found: IndexedKey, at: u64) {
        self.deadlines.push(Reverse((at, found.revision, found.key)));
    }

    /// Requeues expired keys that could not be deleted, for a retry at `at`.
    pub(crate) fn put_back(&mut self, expired: Vec<IndexedKey>, at: u64) {
        self.deadlines.extend(expired.into_iter().map(|found| Reverse((at, found.revision, found.key))));
    }
}

/// Returns whether excess capacity should be released, so that a write burst does not hold memory forever.
fn is_roomy(used: usize, room: usize) -> bool {
    room > 64 && room / 4 > used
}

impl Versions {
    fn size(&self) -> Size {
        Size { keys: self.last.exists().into(), bytes: self.bytes.into() }
    }

    fn unpacked_size(&self) -> Size {
        Size { bytes: u64::from(self.bytes) + u64::from(self.inflation), ..self.size() }
    }

    fn at(&self, at: Revision) -> Option<Version> {
        if self.last.revision <= at {
            return Some(self.last);
        }
        self.older.iter().rev().find(|version| version.revision <= at).copied()
    }
}

impl Version {
    fn found(&self, key: &Arc<str>) -> IndexedKey {
        IndexedKey { key: key.clone(), revision: self.revision, create_revision: self.create_revision }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::embedded::format::Lifetime;

    fn apply(index: &mut Index, key: &str, delete: bool, ttl: Option<u64>) {
        let create_revision = index.latest(key).map_or(index.revision + 1, |found| found.create_revision);
        let lifetime = ttl.map(|ttl| Lifetime { written: 0, ttl });
        let previous = index.latest(key).map_or(0, |found| found.revision);
        let record = Record { key, delete, create_revision, previous, value_len: 1, written: 0, lifetime };
        index.apply(index.revision + 1, &record, key.into());
    }

    fn keys(found: &[IndexedKey]) -> Vec<(&str, Revision)> {
        found.iter().map(|found| (&*found.key, found.revision)).collect()
    }

    #[test]
    fn compaction_drops_exactly_what_no_readable_revision_shows() {
        let mut index = Index::new(1, 1);
        apply(&mut index, "a", false, None); // 2
        apply(&mut index, "b", false, None); // 3
        apply(&mut index, "a", false, None); // 4
        apply(&mut index, "b", true, None); // 5
        apply(&mut index, "b", false, None); // 6
        apply(&mut index, "a", true, None); // 7
        assert_eq!(keys(&index.range("", "", 0, 3).0), [("a", 2), ("b", 3)]);
        index.oldest = 5;
        assert_eq!(index.drop_garbage(100, 100), [2, 3]);
        assert_eq!(keys(&index.range("", "", 0, 5).0), [("a", 4)]);
        index.oldest = 7;
        assert_eq!(index.drop_garbage(100, 100), [5, 5, 4]);
        assert_eq!(keys(&index.range("", "", 0, 7).0), [("b", 6)]);
        index.oldest = 8;
        assert_eq!(index.drop_garbage(100, 100), [7]);
        assert_eq!(index.key("a"), None);
        assert_eq!(index.count(""), 1);
        assert!(!index.has_garbage());
    }

    #[test]
    fn what_a_storm_of_writes_took_is_given_back() {
        let mut index = Index::new(1, 1);
        for _ in 0..10_000 {
            apply(&mut index, "a", false, Some(10));
        }
        index.oldest = index.revision;
        while !index.drop_garbage(256, u64::MAX).is_empty() {}
        while index.next_deadline().is_some() {
            index.take_expired(20, 128);
        }
        let rooms = [index.garbage.capacity(), index.keys["a"].older.capacity(), index.deadlines.capacity()];
        assert!(rooms.iter().all(|room| *room <= 64), "{rooms:?}");
    }

    #[test]
    fn compacted_key_keeps_nothing() {
        let mut index = Index::new(1, 1);
        apply(&mut index, "a", false, None);
        apply(&mut index, "a", false, None);
        assert_eq!(index.keys["a"].older.capacity(), 1);
        index.oldest = index.revision;
        index.drop_garbage(256, u64::MAX);
        assert_eq!(index.keys["a"].older.capacity(), 0);
    }

    #[test]
    fn a_key_expires_by_its_last_write() {
        let mut index = Index::new(1, 1);
        apply(&mut index, "a", false, Some(10));
        apply(&mut index, "b", false, Some(10));
        apply(&mut index, "b", false, Some(30));
        apply(&mut index, "c", false, Some(10));
        apply(&mut index, "c", false, None);
        assert_eq!(index.next_deadline(), Some(10));
        assert_eq!(keys(&index.take_expired(20, 100)), [("a", 2)]);
        assert_eq!(index.next_deadline(), Some(30));
        assert_eq!(keys(&index.take_expired(30, 100)), [("b", 4)]);
        assert_eq!(index.next_deadline(), None);
    }
}
