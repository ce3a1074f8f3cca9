//! The locks and atomics of the cache's concurrent core: the standard ones, which in unit tests can also take part in
//! shuttle's schedules.

#[cfg(test)]
mod scheduled;

pub(super) use std::sync::atomic::Ordering;
#[cfg(not(test))]
use std::sync::{self as imp, atomic};

pub(super) use atomic::{AtomicU64, AtomicUsize};
use imp::{MutexGuard, RwLockReadGuard, RwLockWriteGuard};
#[cfg(test)]
pub(super) use scheduled::with_shuttle;
#[cfg(test)]
use {scheduled as atomic, scheduled as imp};

/// Returns a threshold, or 1 under shuttle, where a few tasks must reach the code on both sides of it.
pub(super) fn few(threshold: usize) -> usize {
    #[cfg(test)]
    if scheduled::is_exploring() {
        return 1;
    }
    threshold
}

/// A non-poisoning mutex. The guarded data is consistent between any two statements.
#[derive(Debug, Default)]
pub(super) struct Mutex<T>(imp::Mutex<T>);

impl<T> Mutex<T> {
    pub(super) fn new(value: T) -> Self {
        Mutex(imp::Mutex::new(value))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, T> {
        self.0.lock().unwrap_or_else(|e| e.into_inner())
    }
}

/// A non-poisoning reader-writer lock.
#[derive(Debug, Default)]
pub(super) struct RwLock<T>(imp::RwLock<T>);

impl<T> RwLock<T> {
    pub(super) fn new(value: T) -> Self {
        RwLock(imp::RwLock::new(value))
    }

    pub(super) fn read(&self) -> RwLockReadGuard<'_, T> {
        self.0.read().unwrap_or_else(|e| e.into_inner())
    }

    pub(super) fn write(&self) -> RwLockWriteGuard<'_, T> {
        self.0.write().unwrap_or_else(|e| e.into_inner())
    }
}
