//! Snapshots at past revisions, retained for the later pages of lists.
//!
//! Only those within the window are retained. Their objects are then the window's or the cache's, so a snapshot costs
//! only the nodes of its tree that differ.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use tokio::{sync::Notify, task::spawn_blocking, time::Instant};

use super::{
    budget::{self, Share},
    snapshot::Snapshot,
    sync::Mutex,
    writer::Shared,
};
use crate::{Epoch, Revision};

/// The number of snapshots retained.
const SNAPSHOTS: usize = 32;
/// The idle time after which a snapshot is dropped.
const KEPT: Duration = Duration::from_secs(60);
/// How often retained snapshots are checked for expiry.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);
/// The approximate size of the nodes that undoing one change copies, in bytes.
const BYTES_PER_CHANGE: usize = 2048;
/// The approximate size of a whole tree with its indexes, in bytes for each object.
const BYTES_PER_OBJECT: usize = 256;

/// The past snapshots of one cache.
#[derive(Default)]
pub(super) struct PastSnapshots {
    oldest_first: Mutex<VecDeque<Past>>,
    inserted: Notify,
}

struct Past {
    snapshot: Snapshot,
    epoch: Epoch,
    used: Instant,
    _memory: Share,
}

impl Past {
    fn is_expired(&self) -> bool {
        self.used.elapsed() >= KEPT || self.epoch.is_over()
    }
}

impl PastSnapshots {
    /// Returns the snapshot at a revision, if it is retained.
    pub(super) fn get(&self, revision: Revision) -> Option<Snapshot> {
        let mut all = self.oldest_first.lock();
        let past = all.iter_mut().find(|past| past.snapshot.revision() == revision && !past.is_expired())?;
        past.used = Instant::now();
        Some(past.snapshot.clone())
    }

    /// Retains a snapshot that was made by undoing so many changes. Older ones make room for it.
    pub(super) fn insert(&self, snapshot: Snapshot, epoch: Epoch, undone: usize) {
        let memory = budget::SNAPSHOTS.share((undone * BYTES_PER_CHANGE).min(snapshot.len() * BYTES_PER_OBJECT));
        // Declared first, so that it is freed outside the lock.
        let mut dropped = Vec::new();
        let mut all = self.oldest_first.lock();
        while !all.is_empty() && (all.len() == SNAPSHOTS || memory.is_exhausted()) {
            dropped.extend(all.pop_front().map(|past| past.snapshot));
        }
        all.push_back(Past { snapshot, epoch, used: Instant::now(), _memory: memory });
        self.inserted.notify_one();
    }

    /// Removes the snapshots that are expired, or older than `floor`, where the window starts.
    fn take_expired(&self, floor: Revision) -> VecDeque<Past> {
        let mut all = self.oldest_first.lock();
        let (expired, kept) = all.drain(..).partition(|past| past.is_expired() || past.snapshot.revision() < floor);
        *all = kept;
        expired
    }

    /// Frees all snapshots.
    pub(super) fn clear(&self) {
        let all = std::mem::take(&mut *self.oldest_first.lock());
        drop(all);
    }

    fn is_empty(&self) -> bool {
        self.oldest_first.lock().is_empty()
    }
}

/// Frees snapshots as they expire. Does not wake up while there are none.
pub(super) async fn expire(shared: &Arc<Shared>) {
    loop {
        while !shared.past.is_empty() {
            tokio::time::sleep(EXPIRY_INTERVAL).await;
            let expired = shared.past.take_expired(shared.window.floor());
            if !expired.is_empty() {
                // There may be much to free. It is fine if a runtime that is shutting down skips this.
                let _ = spawn_blocking(move || drop(expired)).await;
            }
        }
        shared.past.inserted.notified().await;
    }
}
