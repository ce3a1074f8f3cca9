//! Wakers waiting for the next change. Each watcher has its own slot, so dropping a watcher removes its waker.

use std::task::Waker;

use super::sync::{AtomicUsize, Mutex, Ordering};

/// A list of waiting tasks.
///
/// No wakeup is lost as long as waiters register before rechecking their condition, and writers wake after changing it.
#[derive(Default)]
pub(super) struct WaitList {
    slots: Mutex<Slots>,
    /// The number of slots with a waker, used to skip the lock when there are none.
    waiting: AtomicUsize,
}

#[derive(Default)]
struct Slots {
    wakers: Vec<Option<Waker>>,
    free: Vec<usize>,
}

impl WaitList {
    /// Allocates a slot for a new waiter.
    pub(super) fn join(&self) -> usize {
        let mut slots = self.slots.lock();
        slots.free.pop().unwrap_or_else(|| {
            slots.wakers.push(None);
            slots.wakers.len() - 1
        })
    }

    /// Releases a slot.
    pub(super) fn leave(&self, slot: usize) {
        let mut slots = self.slots.lock();
        if slots.wakers[slot].take().is_some() {
            self.waiting.fetch_sub(1, Ordering::SeqCst);
        }
        slots.free.push(slot);
    }

    /// Wakes `waker` at the next change.
    pub(super) fn register(&self, slot: usize, waker: &Waker) {
        let mut slots = self.slots.lock();
        match &mut slots.wakers[slot] {
            Some(old) => old.clone_from(waker),
            empty => {
                *empty = Some(waker.clone());
                self.waiting.fetch_add(1, Ordering::SeqCst);
            }
        }
    }

    /// Returns the number of waiters.
    pub(super) fn waiting(&self) -> usize {
        self.waiting.load(Ordering::SeqCst)
    }

    /// Wakes all waiters and returns their number.
    pub(super) fn wake(&self) -> usize {
        if self.waiting() == 0 {
            return 0;
        }
        let woken: Vec<Waker> = {
            let mut slots = self.slots.lock();
            let woken: Vec<Waker> = slots.wakers.iter_mut().filter_map(Option::take).collect();
            self.waiting.fetch_sub(woken.len(), Ordering::SeqCst);
            woken
        };
        let count = woken.len();
        woken.into_iter().for_each(Waker::wake);
        count
    }
}
