//! A set of revisions, kept as ranges.

use std::{collections::BTreeMap, ops::Range};

use crate::Revision;

/// The ends of disjoint ranges, by their starts.
#[derive(Clone, Debug, Default)]
pub(crate) struct Revisions(BTreeMap<Revision, Revision>);

impl Revisions {
    pub(crate) fn add(&mut self, mut range: Range<Revision>) {
        if range.is_empty() {
            return;
        }
        self.remove(range.clone());
        range.end = self.0.remove(&range.end).unwrap_or(range.end);
        let before = self.0.range(..range.start).next_back().filter(|(_, end)| **end == range.start);
        self.0.insert(before.map_or(range.start, |(start, _)| *start), range.end);
    }

    pub(crate) fn remove(&mut self, range: Range<Revision>) {
        while !range.is_empty()
            && let Some((&start, &end)) = self.0.range(..range.end).next_back().filter(|(_, end)| **end > range.start)
        {
            self.0.remove(&start);
            self.0.extend([(start, range.start), (range.end, end)].into_iter().filter(|(start, end)| start < end));
        }
    }

    pub(crate) fn contains(&self, revision: Revision) -> bool {
        self.overlaps(revision..revision.saturating_add(1))
    }

    pub(crate) fn overlaps(&self, range: Range<Revision>) -> bool {
        !range.is_empty() && self.0.range(..range.end).next_back().is_some_and(|(_, end)| *end > range.start)
    }

    pub(crate) fn ranges(&self) -> impl Iterator<Item = Range<Revision>> {
        self.0.iter().map(|(start, end)| *start..*end)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn behaves_like_a_set(steps in prop::collection::vec((any::<bool>(), 0u64..30, 0u64..30), 0..12)) {
            let (mut set, mut model) = (Revisions::default(), BTreeSet::new());
            for (adds, start, end) in steps {
                prop_assert_eq!(set.overlaps(start..end), (start..end).any(|revision| model.contains(&revision)));
                if adds {
                    set.add(start..end);
                    model.extend(start..end);
                } else {
                    set.remove(start..end);
                    model.retain(|revision| !(start..end).contains(revision));
                }
                prop_assert!(set.ranges().flatten().eq(model.iter().copied()));
                prop_assert!(set.ranges().all(|range| !set.contains(range.end)));
            }
        }
    }
}
