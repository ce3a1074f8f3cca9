//! Keeps the successive caches of one resource from holding two copies of many objects.
//!
//! A new schema needs a new cache, and the old one runs on briefly for the requests in flight. The two cannot share
//! objects, since a new default changes every one. A small successor therefore loads at once, within a budget, and a
//! large one only after its predecessor has been freed.

use std::{
    fmt,
    sync::{Arc, Weak},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{sync::watch, time::Instant};

use super::{
    budget::{self, Budget, Share},
    writer::{Phase, Shared},
};

/// How long the allocator keeps freed pages, which other threads cannot reuse meanwhile (jemalloc's `dirty_decay_ms`).
pub(super) const PAGE_RELEASE: Duration = Duration::from_secs(1);
/// The approximate memory of a cached object beside its JSON, in bytes.
const OBJECT_OVERHEAD: usize = 1024;

/// The caches that replace each other for one resource. Their owner must stop every one but the newest.
pub struct CacheLineage {
    budget: &'static Budget,
    /// The caches that have not been stopped, in the order in which they began to load.
    running: Mutex<Vec<Weak<Shared>>>,
    /// When the pages of the last large cache will have gone back to the system.
    released_at: Mutex<Option<Instant>>,
}

impl Default for CacheLineage {
    fn default() -> Self {
        CacheLineage::within(&budget::SECOND_COPIES)
    }
}

impl fmt::Debug for CacheLineage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CacheLineage").finish_non_exhaustive()
    }
}

impl CacheLineage {
    pub(super) fn within(budget: &'static Budget) -> Self {
        CacheLineage { budget, running: Mutex::default(), released_at: Mutex::default() }
    }

    /// Waits until a cache may load. Returns whether it had to wait for a large predecessor.
    pub(super) async fn wait_for_room(&self, cache: &Arc<Shared>) -> bool {
        let mut has_waited = false;
        for predecessor in self.join(cache) {
            // Its size is unknown until it has loaded. The sender is a field of the cache, so the wait does not fail.
            let mut phase = predecessor.phase.subscribe();
            let _ = phase.wait_for(|phase| *phase != Phase::Starting).await;

            let second_copy = self.budget.share(uncompressed_bytes(&predecessor));
            if second_copy.is_exhausted() {
                drop(second_copy);
                stopped(phase).await;
                self.note_release();
                has_waited = true;
            } else {
                tokio::spawn(hold_while_both_run(second_copy, phase, cache.phase.subscribe()));
            }
        }

        let released_at = *self.released_at.lock();
        if let Some(released_at) = released_at.filter(|at| *at > Instant::now()) {
            tokio::time::sleep_until(released_at).await;
            has_waited = true;
        }
        has_waited
    }

    /// Records that a cache is about to be stopped and freed.
    pub(super) fn note_stop(&self, cache: &Shared) {
        // Its size alone decides, since its successor may already hold a share of that size.
        if uncompressed_bytes(cache) > self.budget.limit {
            self.note_release();
        }
    }

    fn note_release(&self) {
        *self.released_at.lock() = Some(Instant::now() + PAGE_RELEASE);
    }

    /// Adds a cache unless it is known, and returns the running ones that came before it.
    fn join(&self, cache: &Arc<Shared>) -> Vec<Arc<Shared>> {
        let own = Arc::downgrade(cache);
        let mut running = self.running.lock();
        running.retain(|other| other.upgrade().is_some_and(|other| *other.phase.borrow() != Phase::Stopped));
        let earlier = running.iter().take_while(|other| !other.ptr_eq(&own)).filter_map(Weak::upgrade).collect();
        if !running.iter().any(|other| other.ptr_eq(&own)) {
            running.push(own);
        }
        earlier
    }
}

/// Returns the memory that a cache's objects need without compression.
fn uncompressed_bytes(cache: &Shared) -> usize {
    let objects = cache.latest();
    objects.tree().bytes() + objects.len() * OBJECT_OVERHEAD
}

async fn hold_while_both_run(_share: Share, one: watch::Receiver<Phase>, other: watch::Receiver<Phase>) {
    tokio::select! {
        () = stopped(one) => {}
        () = stopped(other) => {}
    }
}

async fn stopped(mut phase: watch::Receiver<Phase>) {
    // An error means that the cache is gone.
    let _ = phase.wait_for(|phase| *phase == Phase::Stopped).await;
}
