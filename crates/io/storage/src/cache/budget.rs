//! Bounds on the memory that past changes and states take in the whole process, however many resources it has.
//!
//! Nothing waits for a budget. While one is exceeded, those who hold more than an equal part of it keep less.

use std::sync::{
    LazyLock,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use platform::capacity;

use super::object::outdated_bytes;
use crate::usage;

/// For the replaced objects in all windows. Deleting objects fills it, so it must fit beside a full store.
pub(super) static WINDOWS: LazyLock<Budget> =
    LazyLock::new(|| Budget::new(within_limit(capacity::by_memory(256 << 20), 8)));
/// For all chunks of the store's history, kept or being read.
pub(super) static HISTORY: LazyLock<Budget> = LazyLock::new(|| Budget::new(capacity::by_memory(96 << 20)));
/// For the objects that lists have read from the store, until they are sent.
pub(super) static LISTS: LazyLock<Budget> = LazyLock::new(|| Budget::new(capacity::by_memory(LIST_BYTES)));
const LIST_BYTES: usize = 64 << 20;
/// For the trees of all retained past snapshots.
pub(super) static SNAPSHOTS: LazyLock<Budget> = LazyLock::new(|| Budget::new(capacity::by_memory(64 << 20)));
/// For the caches that load while the ones that they replace still run.
pub(super) static SECOND_COPIES: LazyLock<Budget> = LazyLock::new(|| Budget::new(within_limit(usize::MAX, 16)));
/// What a share may always hold, in bytes, so that its watchers make progress.
pub(super) const GUARANTEED: usize = 256 << 10;

/// Returns `bytes`, or one of this many `parts` of the process's memory limit if that is less.
pub(super) fn within_limit(bytes: usize, parts: u64) -> usize {
    static HARD: LazyLock<Option<u64>> = LazyLock::new(capacity::memory_limit);
    HARD.map_or(bytes, |limit| (limit / parts).min(bytes as u64) as usize)
}

/// Returns the size of the pages in which a whole resource is read from a local store: `usual` bytes, or less under a
/// small memory limit. Pages are read on many threads, and the allocator keeps each thread's last ones for a moment.
pub fn local_page_bytes(usual: usize) -> usize {
    within_limit(usual, 128)
}

/// Returns what the process's caches and stores hold besides their current objects: each part's name, and its
/// estimated bytes. Old objects count as if they were not compressed.
pub fn memory_by_part() -> Vec<(&'static str, usize)> {
    vec![
        ("watch_history", WINDOWS.used() + HISTORY.used()),
        ("store_history", usage::STORE_HISTORY.get()),
        ("lists", LISTS.used() + SNAPSHOTS.used()),
        ("outdated", outdated_bytes()),
        ("encodings", usage::ENCODINGS.get()),
        ("bases", usage::BASES.get()),
    ]
}

pub(super) struct Budget {
    pub(super) limit: usize,
    used: AtomicUsize,
    /// The number of shares that hold more than is guaranteed.
    large: AtomicUsize,
}

impl Budget {
    pub(super) const fn new(limit: usize) -> Self {
        Budget { limit, used: AtomicUsize::new(0), large: AtomicUsize::new(0) }
    }

    fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    pub(super) fn share(&'static self, bytes: usize) -> Share {
        let mut share = Share { budget: self, bytes: 0 };
        share.add(bytes);
        share
    }
}

/// One holder's bytes, which count until it is dropped.
pub(super) struct Share {
    budget: &'static Budget,
    bytes: usize,
}

impl Share {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn add(&mut self, bytes: usize) {
        if self.bytes <= GUARANTEED && self.bytes + bytes > GUARANTEED {
            self.budget.large.fetch_add(1, Relaxed);
        }
        self.bytes += bytes;
        self.budget.used.fetch_add(bytes, Relaxed);
    }

    pub(super) fn release(&mut self, bytes: usize) {
        if self.bytes > GUARANTEED && self.bytes - bytes <= GUARANTEED {
            self.budget.large.fetch_sub(1, Relaxed);
        }
        self.bytes -= bytes;
        self.budget.used.fetch_sub(bytes, Relaxed);
    }

    /// Returns whether a holder that cannot give bytes back must take no more.
    pub(super) fn is_exhausted(&self) -> bool {
        self.bytes > GUARANTEED && self.budget.used.load(Relaxed) > self.budget.limit
    }

    /// Returns whether the holder must give bytes back.
    pub(super) fn is_excessive(&self) -> bool {
        self.is_exhausted() && self.bytes > self.budget.limit / self.budget.large.load(Relaxed).max(1)
    }

    /// Returns whether the share is excessive, and the budget would be exceeded even without it.
    pub(super) fn is_crowded_out(&self) -> bool {
        self.is_excessive() && self.budget.used.load(Relaxed) > self.budget.limit + self.bytes
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.release(self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_largest_holders_of_an_exceeded_budget_give_way() {
        static BUDGET: Budget = Budget::new(10 << 20);
        let (small, mut large) = (BUDGET.share(GUARANTEED), BUDGET.share(9 << 20));
        assert!(!large.is_exhausted());
        let modest = BUDGET.share(2 << 20);
        assert_eq!([&small, &modest, &large].map(Share::is_exhausted), [false, true, true]);
        assert_eq!([&small, &modest, &large].map(Share::is_excessive), [false, false, true]);
        large.release(2 << 20);
        assert!(!large.is_excessive());
        drop((small, modest, large));
        assert_eq!((BUDGET.used.load(Relaxed), BUDGET.large.load(Relaxed)), (0, 0));
    }

    #[test]
    fn only_large_latecomers_are_crowded_out() {
        static BUDGET: Budget = Budget::new(10 << 20);
        let shares = [30 << 20, 5 << 20, 1 << 20].map(|bytes| BUDGET.share(bytes));
        assert_eq!(shares.each_ref().map(Share::is_crowded_out), [false, true, false]);
    }
}
