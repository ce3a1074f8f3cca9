//! This client's recent writes. Each changed one known key, so a watch of other keys can skip its revision without
//! asking etcd, which is costly where progress is not [`Exact`](crate::Progress::Exact).

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::Revision;

/// The number of writes remembered.
const KEPT: usize = 4096;

/// The key that was written at each revision.
#[derive(Default)]
pub(super) struct OwnWrites(Mutex<BTreeMap<Revision, Box<str>>>);

impl OwnWrites {
    /// Records a write that changed nothing but this key.
    pub(super) fn record(&self, revision: Revision, key: &str) {
        let mut writes = self.0.lock();
        writes.insert(revision, key.into());
        if writes.len() > KEPT {
            writes.pop_first();
        }
    }

    /// Returns the revision up to which all writes after `after` are this client's.
    pub(super) fn unbroken(&self, after: Revision) -> Revision {
        let writes = self.0.lock();
        let later = writes.range(after + 1..).zip(after + 1..);
        later.take_while(|((revision, _), next)| **revision == *next).last().map_or(after, |(_, last)| last)
    }

    /// Returns the revision before the first write under `prefix` after `after`, or [`Revision::MAX`] if there is none.
    pub(super) fn before_next(&self, prefix: &str, after: Revision) -> Revision {
        let writes = self.0.lock();
        let next = writes.range(after + 1..).find(|(_, key)| key.starts_with(prefix));
        next.map_or(Revision::MAX, |(revision, _)| revision - 1)
    }

    /// Returns the revision up to which no key under `prefix` has changed since `after`, as far as these writes tell.
    pub(super) fn unchanged(&self, prefix: &str, after: Revision) -> Revision {
        let writes = self.0.lock();
        let later = writes.range(after + 1..).zip(after + 1..);
        let others = later.take_while(|((revision, key), next)| **revision == *next && !key.starts_with(prefix));
        others.last().map_or(after, |(_, last)| last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_revisions_are_not_skipped() {
        let own = OwnWrites::default();
        for (revision, key) in [(3, "/b/1"), (2, "/b/2"), (4, "/a/1"), (5, "/b/1"), (7, "/b/3")] {
            own.record(revision, key);
        }
        let told = |after| (own.unbroken(after), own.unchanged("/a/", after), own.before_next("/a/", after));
        assert_eq!([told(0), told(1), told(3)], [(0, 0, 3), (5, 3, 3), (5, 3, 3)]);
        assert_eq!([told(4), told(6)], [(5, 5, Revision::MAX), (7, 7, Revision::MAX)]);
        (8..8 + KEPT as Revision).for_each(|revision| own.record(revision, "/b/1"));
        assert_eq!((own.unbroken(6), own.unbroken(7)), (6, 7 + KEPT as Revision), "the oldest are forgotten");
    }
}
