//! Bounded counts by name.

use std::{cmp::Reverse, collections::BTreeMap};

use crate::report::Count;

/// The number of names in a tally of objects, and in one of an object's fields.
const MAX_OBJECTS: usize = 512;
pub(crate) const MAX_FIELDS: usize = 32;
/// The length in bytes at which a name is cut.
const MAX_NAME: usize = 512;
/// The number of names that a report shows of each tally.
const SHOWN: usize = 20;

/// Counts of at most `N` names, each with details. When it is full, it forgets the rarer half, so that a loop which
/// begins late still shows.
#[derive(Clone, Default)]
pub(crate) struct Tally<T = (), const N: usize = MAX_OBJECTS>(BTreeMap<String, (u64, T)>);

impl<T: Default, const N: usize> Tally<T, N> {
    pub(crate) fn add(&mut self, name: &str) -> &mut T {
        let name = cut(name);
        if self.0.len() >= N && !self.0.contains_key(name) {
            for Count { name, .. } in descending(self.at_least(0)).split_off(N / 2) {
                self.0.remove(&name);
            }
        }
        let (count, details) = self.0.entry(name.to_owned()).or_default();
        *count += 1;
        details
    }

    pub(crate) fn count(&self, name: &str) -> u64 {
        self.0.get(cut(name)).map_or(0, |(count, _)| *count)
    }

    pub(crate) fn get_mut(&mut self, name: &str) -> Option<&mut T> {
        self.0.get_mut(cut(name)).map(|(_, details)| details)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, u64, &T)> {
        self.0.iter().map(|(name, (count, details))| (name.as_str(), *count, details))
    }

    pub(crate) fn at_least(&self, least: u64) -> Vec<Count> {
        self.iter().filter(|(_, count, _)| *count >= least).map(|(name, count, _)| Count::new(name, count)).collect()
    }

    pub(crate) fn top(&self, least: u64) -> Vec<Count> {
        highest(self.at_least(least))
    }
}

fn cut(name: &str) -> &str {
    &name[..name.floor_char_boundary(MAX_NAME)]
}

fn descending(mut counts: Vec<Count>) -> Vec<Count> {
    counts.sort_by_key(|entry| Reverse(entry.count));
    counts
}

/// Returns the counts that a report shows.
pub(crate) fn highest(counts: Vec<Count>) -> Vec<Count> {
    descending(counts).into_iter().take(SHOWN).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_tally_finds_late_loop() {
        let mut tally = Tally::<(), 8>::default();
        for number in 0..200 {
            tally.add(&number.to_string());
            if number >= 100 {
                tally.add("loop");
            }
            assert!(tally.0.len() <= 8);
        }
        assert!(matches!(&tally.top(2)[..], [Count { name, count: 99.. }] if name == "loop"));
    }
}
