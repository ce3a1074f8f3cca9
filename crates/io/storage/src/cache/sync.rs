//! The locks and atomics of the cache's concurrent core: the usual ones, which in unit tests can also take part in
//! shuttle's schedules.

#[cfg(test)]
mod scheduled;

pub(super) use std::sync::atomic::Ordering;
#[cfg(not(test))]
pub(super) use std::sync::atomic::{AtomicU64, AtomicUsize};

#[cfg(not(test))]
pub(super) use parking_lot::{Mutex, RwLock};
#[cfg(test)]
pub(super) use scheduled::{AtomicU64, AtomicUsize, Mutex, RwLock, with_shuttle};

/// Returns a threshold, or 1 under shuttle, where a few tasks must reach the code on both sides of it.
pub(super) fn few(threshold: usize) -> usize {
    #[cfg(test)]
    if scheduled::is_exploring() {
        return 1;
    }
    threshold
}
