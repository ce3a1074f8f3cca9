//! The values that neither a damaged store nor its backup has.

use std::{collections::BTreeMap, ops::RangeInclusive, sync::Arc};

use bytes::Bytes;

use crate::{KeyValue, Revision, embedded::is_damaged};

/// The values that were already damaged when the backup was taken. An older backup may have them.
#[derive(Default)]
pub struct MissingValues {
    /// For each key, the revisions that are better than the value that it has so far.
    pub(super) wanted: BTreeMap<Arc<str>, RangeInclusive<Revision>>,
    pub(super) found: BTreeMap<Arc<str>, (Revision, Bytes)>,
}

impl MissingValues {
    /// Returns the revision that a backup must reach to be of any use, or `None` if nothing is missing.
    pub fn since(&self) -> Option<Revision> {
        self.wanted.values().filter(|range| !range.is_empty()).map(|range| *range.start()).min()
    }

    /// Keeps a value of the same store if it is the missing one, or the newest version before it so far.
    pub fn offer(&mut self, KeyValue { key, value, mod_revision, .. }: &KeyValue) {
        if let Some(range) = self.wanted.get_mut(key)
            && range.contains(mod_revision)
            && !is_damaged(value)
        {
            *range = mod_revision + 1..=*range.end();
            self.found.insert(key.clone(), (*mod_revision, value.clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn newest_wanted_version_wins(offers in prop::collection::vec(1..12_u64, 0..8)) {
            let mut missing = MissingValues::default();
            missing.wanted.insert("a".into(), 4..=8);
            for (key, mod_revision) in offers.iter().map(|offer| ("a", *offer)).chain([("b", 8)]) {
                missing.offer(&KeyValue { key: key.into(), value: Bytes::new(), create_revision: 1, mod_revision });
            }
            let best = offers.into_iter().filter(|offer| (4..=8).contains(offer)).max();
            prop_assert!(missing.found.values().map(|found| found.0).eq(best));
            prop_assert_eq!(missing.since().is_none(), best == Some(8));
        }
    }
}
