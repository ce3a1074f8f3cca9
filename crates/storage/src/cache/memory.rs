//! Accounts for the memory that the caches of the whole process hold besides their current objects.
//!
//! Deltas are left out, because their sizes would tell how much an object has in common with its neighbors.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use super::budget;

/// The other forms of objects that are kept whole.
pub(super) static ENCODINGS: Tally = Tally(AtomicUsize::new(0));
/// The bases of deltas, with their other form.
pub(super) static BASES: Tally = Tally(AtomicUsize::new(0));

/// A number of bytes.
pub(super) struct Tally(AtomicUsize);

impl Tally {
    pub(super) fn add(&self, bytes: usize) {
        self.0.fetch_add(bytes, Relaxed);
    }

    pub(super) fn release(&self, bytes: usize) {
        self.0.fetch_sub(bytes, Relaxed);
    }
}

/// Returns the name and the bytes of each part of that memory. Old objects count as if they were not compressed.
pub fn memory_by_part() -> impl Iterator<Item = (&'static str, usize)> {
    [
        ("history", budget::WINDOWS.used() + budget::HISTORY.used()),
        ("lists", budget::LISTS.used() + budget::SNAPSHOTS.used()),
        ("encodings", ENCODINGS.0.load(Relaxed)),
        ("bases", BASES.0.load(Relaxed)),
    ]
    .into_iter()
}
