//! The members of a map, with a Bloom filter of their names. Most lookups are of optional fields that are absent.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::{Str, Value, name};

/// The filter that rules out no name.
const UNKNOWN: u64 = u64::MAX;
/// The most members that a filter is built for. It is below the number of bits, so no filter is built twice.
const MAX_FILTERED: usize = 48;

/// Members that are sorted by name.
pub(super) struct Entries {
    list: Vec<(Str, Value)>,
    /// Has the [`bit`] of every name, and perhaps others. It is built at the first lookup that misses.
    filter: AtomicU64,
}

impl Entries {
    #[inline]
    pub(super) fn new(list: Vec<(Str, Value)>) -> Self {
        Entries { list, filter: AtomicU64::new(UNKNOWN) }
    }

    #[inline]
    pub(super) fn list(&self) -> &[(Str, Value)] {
        &self.list
    }

    /// Returns the list for a change that adds no name.
    #[inline]
    pub(super) fn list_mut(&mut self) -> &mut Vec<(Str, Value)> {
        &mut self.list
    }

    /// Returns the list for a change that adds this name.
    pub(super) fn adding(&mut self, name: &str) -> &mut Vec<(Str, Value)> {
        *self.filter.get_mut() |= bit(name);
        &mut self.list
    }

    pub(super) fn into_list(self) -> Vec<(Str, Value)> {
        self.list
    }

    /// Returns the index of a member.
    #[inline]
    pub(super) fn position(&self, name: &str) -> Option<usize> {
        if self.filter.load(Relaxed) & bit(name) == 0 { None } else { self.search(name) }
    }

    #[inline(never)]
    fn search(&self, name: &str) -> Option<usize> {
        let found = name::search(&self.list, name, |(name, _)| name);
        if found.is_none() && self.filter.load(Relaxed) == UNKNOWN && self.list.len() <= MAX_FILTERED {
            self.build_filter();
        }
        found
    }

    #[inline(never)]
    fn build_filter(&self) {
        self.filter.store(self.list.iter().fold(0, |filter, (name, _)| filter | bit(name)), Relaxed);
    }
}

impl Clone for Entries {
    fn clone(&self) -> Self {
        Entries { list: self.list.clone(), filter: AtomicU64::new(self.filter.load(Relaxed)) }
    }
}

impl Default for Entries {
    fn default() -> Self {
        Entries::new(Vec::new())
    }
}

#[inline]
fn bit(name: &str) -> u64 {
    let middle = name.as_bytes().get(name.len() / 2).map_or(0, |byte| usize::from(*byte));
    1 << (name.len().wrapping_mul(9).wrapping_add(middle) % 64)
}
