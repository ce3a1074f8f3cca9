//! Bounds the memory in which the process keeps the pieces of custom resources.
//!
//! A read creates them, so a full store cannot refuse them. They must fit in the room that its bound leaves.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The budget is one part in this many of the memory that the process may use.
const SHARE: u64 = 16;
/// The memory that is assumed where it is unknown.
const ASSUMED_MEMORY: u64 = 4 << 30;

static USED: AtomicU64 = AtomicU64::new(0);

/// Returns whether another row may keep its pieces. Their size is known only afterwards.
pub(super) fn has_room() -> bool {
    USED.load(Relaxed) < platform::capacity::memory().unwrap_or(ASSUMED_MEMORY) / SHARE
}

/// One row's part of the budget, which returns to it with the row.
#[derive(Default)]
pub(super) struct Charge(AtomicU64);

impl Charge {
    pub(super) fn add(&self, bytes: usize) {
        self.0.fetch_add(bytes as u64, Relaxed);
        USED.fetch_add(bytes as u64, Relaxed);
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        USED.fetch_sub(*self.0.get_mut(), Relaxed);
    }
}
