//! Accounts for the memory that the caches and stores of the whole process hold besides their current objects.
//!
//! Deltas are left out, because their sizes would tell how much an object has in common with its neighbors.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use tokio::sync::Notify;

/// Notified again and again while an embedded store is written near its bound on memory.
pub(crate) static MEMORY_IS_SHORT: Notify = Notify::const_new();
/// The other forms of objects that are kept whole.
pub(crate) static ENCODINGS: Usage = Usage(AtomicUsize::new(0));
/// The bases of deltas, with their other form.
pub(crate) static BASES: Usage = Usage(AtomicUsize::new(0));
/// The embedded store's index of the revisions that compaction has yet to drop.
pub(crate) static STORE_HISTORY: Usage = Usage(AtomicUsize::new(0));

/// A number of bytes.
pub(crate) struct Usage(AtomicUsize);

impl Usage {
    pub(crate) fn add(&self, bytes: usize) {
        self.0.fetch_add(bytes, Relaxed);
    }

    pub(crate) fn release(&self, bytes: usize) {
        self.0.fetch_sub(bytes, Relaxed);
    }

    pub(crate) fn get(&self) -> usize {
        self.0.load(Relaxed)
    }
}
