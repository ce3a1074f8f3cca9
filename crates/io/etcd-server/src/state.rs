//! The in-memory index: the versions of every key at every revision that is still readable.
//!
//! A [`State`] has value semantics. Clones are cheap and independent, so readers hold one while writes continue, and
//! writes that fail to persist are rolled back by dropping their clone.

use bytes::Bytes;
use imbl::{OrdMap, Vector};

use crate::{error::Refusal, key::KeyRange, record::Version};

/// The uncompacted versions of a key.
#[derive(Clone, Debug)]
struct Versions {
    last: Version,
    /// The earlier versions, oldest first.
    older: Vector<Version>,
}

impl Versions {
    fn at(&self, revision: i64) -> Option<&Version> {
        if self.last.revision <= revision {
            return Some(&self.last);
        }
        self.older_upto(revision).checked_sub(1).and_then(|at| self.older.get(at))
    }

    /// Counts the older versions at or before a revision. One revision may delete a key and rewrite it.
    fn older_upto(&self, revision: i64) -> usize {
        use std::cmp::Ordering::{Greater, Less};
        let found = self.older.binary_search_by(|version| if version.revision <= revision { Less } else { Greater });
        found.unwrap_or_else(|later| later)
    }
}

/// The in-memory index of key versions.
#[derive(Clone, Debug)]
pub(crate) struct State {
    keys: OrdMap<Bytes, Versions>,
    /// The underlying store's revisions for the first and last write of each revision.
    positions: OrdMap<i64, (u64, u64)>,
    /// The newest revision.
    pub(crate) revision: i64,
    /// The compaction revision, below which reads fail; -1 if never compacted.
    pub(crate) compacted: i64,
    /// The underlying store's latest revision.
    pub(crate) position: u64,
}

impl State {
    /// Creates an empty state at etcd's initial revision.
    pub(crate) fn new(position: u64) -> State {
        State { keys: OrdMap::new(), positions: OrdMap::new(), revision: 1, compacted: -1, position }
    }

    /// Resolves a request's revision, defaulting to the latest, and checks that it is readable.
    pub(crate) fn readable(&self, asked: i64) -> Result<i64, Refusal> {
        let revision = if asked <= 0 { self.revision } else { asked };
        if revision > self.revision {
            return Err(Refusal::FutureRevision);
        }
        if revision < self.compacted {
            return Err(Refusal::Compacted);
        }
        Ok(revision)
    }

    /// Returns a key's current version, if it exists.
    pub(crate) fn latest(&self, key: &[u8]) -> Option<Version> {
        self.keys.get(key).map(|versions| versions.last).filter(Version::exists)
    }

    /// Returns a key's version at a revision, if it existed.
    pub(crate) fn at(&self, key: &[u8], revision: i64) -> Option<Version> {
        self.keys.get(key)?.at(revision).copied().filter(Version::exists)
    }

    /// Iterates in order over the keys in a range that exist at a revision.
    pub(crate) fn range(&self, range: &KeyRange, revision: i64) -> impl Iterator<Item = (&Bytes, &Version)> {
        let found = range.bounds().map(|bounds| self.keys.range(bounds));
        found.into_iter().flatten().filter_map(move |(key, versions)| {
            versions.at(revision).filter(|version| version.exists()).map(|version| (key, version))
        })
    }

    /// Iterates over all readable versions up to a revision, by key and then by revision.
    pub(crate) fn history(&self, upto: i64) -> impl Iterator<Item = (&Bytes, &Version)> {
        self.keys.iter().flat_map(move |(key, versions)| {
            let all = versions.older.iter().chain([&versions.last]);
            all.filter(move |version| version.revision <= upto).map(move |version| (key, version))
        })
    }

    /// Returns the number of keys, including deleted ones not yet compacted.
    pub(crate) fn len(&self) -> usize {
        self.keys.len()
    }

    /// Records a write. Returns the replaced version, if the key existed.
    pub(crate) fn write(&mut self, key: &Bytes, version: Version) -> Option<Version> {
        self.revision = version.revision;
        self.position = self.position.max(version.position);
        let first = self.positions.get(&version.revision).map_or(version.position, |(first, _)| *first);
        self.positions.insert(version.revision, (first, version.position));
        match self.keys.get_mut(key) {
            Some(versions) => {
                let before = std::mem::replace(&mut versions.last, version);
                versions.older.push_back(before);
                Some(before).filter(Version::exists)
            }
            None => {
                self.keys.insert(key.clone(), Versions { last: version, older: Vector::new() });
                None
            }
        }
    }

    /// Returns the store position of the first write at or after a revision.
    pub(crate) fn position_of(&self, revision: i64) -> Option<u64> {
        self.positions.range(revision..).next().map(|(_, (first, _))| *first)
    }

    /// Returns the store position to compact to for a revision, which keeps its writes and drops what they replaced.
    pub(crate) fn compaction_position(&self, revision: i64) -> u64 {
        match self.positions.range(revision..).next() {
            Some((found, (_, last))) if *found == revision => *last,
            Some((_, (first, _))) => first - 1,
            None => self.position,
        }
    }

    /// Drops the versions of superseded keys that compacting to `revision` makes unreadable.
    pub(crate) fn compact(&mut self, revision: i64, superseded: impl IntoIterator<Item = Bytes>) {
        self.compacted = revision;
        while let Some(oldest) = self.positions.get_min().map(|(at, _)| *at).filter(|at| *at < revision) {
            self.positions.remove(&oldest);
        }
        for key in superseded {
            let Some(versions) = self.keys.get_mut(&key) else { continue };
            if versions.last.revision <= revision {
                if versions.last.exists() {
                    versions.older = Vector::new();
                } else {
                    self.keys.remove(&key);
                }
                continue;
            }
            // The latest version at or before the revision stays readable, unless it is a tombstone.
            let upto = versions.older_upto(revision);
            let Some(newest) = upto.checked_sub(1) else { continue };
            let kept = if versions.older.get(newest).is_some_and(Version::exists) { newest } else { upto };
            versions.older = versions.older.split_off(kept);
        }
    }

    /// Returns the keys that are deleted or have several versions: the compaction candidates after startup.
    pub(crate) fn superseded(&self) -> impl Iterator<Item = (i64, Bytes)> {
        self.keys.iter().flat_map(|(key, versions)| {
            let replaced = versions.older.iter().skip(1).chain((!versions.older.is_empty()).then_some(&versions.last));
            let deleted = (!versions.last.exists()).then_some(versions.last.revision);
            replaced.map(|version| version.revision).chain(deleted).map(|revision| (revision, key.clone()))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(state: &mut State, key: &'static str, exists: bool) {
        let before = state.latest(key.as_bytes());
        let revision = state.revision + 1;
        let version = match (before, exists) {
            (Some(before), true) => Version { revision, version: before.version + 1, ..before },
            (None, true) => Version { revision, create_revision: revision, version: 1, ..Version::default() },
            (_, false) => Version { revision, ..Version::default() },
        };
        let version = Version { position: state.position + 2, ..version };
        assert_eq!(state.write(&Bytes::from(key), version), before);
    }

    fn at(state: &State, revision: i64) -> Vec<(String, i64, i64, i64)> {
        let all = KeyRange::From(Bytes::from_static(b"\0"));
        let told = |(key, version): (&Bytes, &Version)| {
            let key = String::from_utf8_lossy(key).into_owned();
            (key, version.create_revision, version.revision, version.version)
        };
        state.range(&all, revision).map(told).collect()
    }

    fn told(found: &[(&str, i64, i64, i64)]) -> Vec<(String, i64, i64, i64)> {
        found.iter().map(|(key, create, revision, version)| ((*key).to_owned(), *create, *revision, *version)).collect()
    }

    #[test]
    fn every_revision_is_as_it_was_until_it_is_compacted() {
        let mut state = State::new(1);
        write(&mut state, "a", true); // 2
        write(&mut state, "b", true); // 3
        write(&mut state, "a", true); // 4
        let kept = state.clone();
        write(&mut state, "b", false); // 5
        write(&mut state, "b", true); // 6
        write(&mut state, "a", false); // 7
        let check = |state: &State| {
            assert_eq!(at(state, 4), told(&[("a", 2, 4, 2), ("b", 3, 3, 1)]));
            assert_eq!(at(state, 5), told(&[("a", 2, 4, 2)]));
            assert_eq!(at(state, 6), told(&[("a", 2, 4, 2), ("b", 6, 6, 1)]));
            assert_eq!(at(state, 7), told(&[("b", 6, 6, 1)]));
        };
        assert_eq!(at(&state, 1), []);
        assert_eq!(at(&state, 3), told(&[("a", 2, 2, 1), ("b", 3, 3, 1)]));
        check(&state);
        assert_eq!((state.position_of(5), state.compaction_position(5), state.compaction_position(1)), (Some(9), 9, 2));
        let superseded: Vec<_> = state.superseded().collect();
        let keys: Vec<_> = superseded.iter().map(|(revision, key)| (*revision, &key[..])).collect();
        assert_eq!(keys, [(4, &b"a"[..]), (7, b"a"), (7, b"a"), (5, b"b"), (6, b"b")]);
        let mut compact = |revision| {
            let keys: Vec<_> = state.superseded().filter(|(at, _)| *at <= revision).map(|(_, key)| key).collect();
            state.compact(revision, keys);
        };
        compact(4);
        check(&state);
        assert_eq!(state.readable(3), Err(Refusal::Compacted));
        assert_eq!(state.readable(4), Ok(4));
        assert_eq!(state.readable(0), Ok(7));
        assert_eq!(state.readable(8), Err(Refusal::FutureRevision));
        assert_eq!((state.position_of(1), state.position_of(4)), (Some(7), Some(7)));
        let keys: Vec<_> = state.superseded().filter(|(at, _)| *at <= 7).map(|(_, key)| key).collect();
        state.compact(7, keys);
        assert_eq!(at(&state, 7), told(&[("b", 6, 6, 1)]));
        assert_eq!((state.len(), state.history(7).count()), (1, 1));
        assert_eq!(at(&kept, 3), told(&[("a", 2, 2, 1), ("b", 3, 3, 1)]), "a clone stays as it was");
    }
}
