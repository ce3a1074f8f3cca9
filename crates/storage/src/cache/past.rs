//! Snapshots at past revisions, retained for the later pages of lists.

use std::{collections::VecDeque, time::Duration};

use tokio::time::Instant;

use super::{snapshot::Snapshot, sync::Mutex};
use crate::{Epoch, Revision};

/// The number of snapshots retained.
const SNAPSHOTS: usize = 32;
/// How many of those may predate the window, and so retain objects that nothing else does.
const OLD_SNAPSHOTS: usize = 4;
/// The idle time after which a snapshot is dropped.
const KEPT: Duration = Duration::from_secs(60);

/// The past snapshots of one cache, oldest first.
#[derive(Default)]
pub(super) struct PastSnapshots(Mutex<VecDeque<Past>>);

struct Past {
    snapshot: Snapshot,
    epoch: Epoch,
    used: Instant,
}

impl Past {
    fn is_expired(&self) -> bool {
        self.used.elapsed() >= KEPT || self.epoch.is_over()
    }
}

impl PastSnapshots {
    /// Returns the snapshot at a revision, if it is retained.
    pub(super) fn get(&self, revision: Revision) -> Option<Snapshot> {
        let mut all = self.0.lock();
        let past = all.iter_mut().find(|past| past.snapshot.revision() == revision && !past.is_expired())?;
        past.used = Instant::now();
        Some(past.snapshot.clone())
    }

    /// Retains a snapshot. `floor` is the revision at which the window starts.
    pub(super) fn insert(&self, snapshot: Snapshot, epoch: Epoch, floor: Revision) {
        // Declared first, so that it is freed outside the lock.
        let mut dropped = self.take_expired();
        let mut all = self.0.lock();
        if all.len() == SNAPSHOTS {
            dropped.extend(all.pop_front().map(|past| past.snapshot));
        }
        while all.iter().filter(|past| past.snapshot.revision() < floor).count() >= OLD_SNAPSHOTS {
            let oldest = all.iter().position(|past| past.snapshot.revision() < floor);
            dropped.extend(oldest.and_then(|i| all.remove(i)).map(|past| past.snapshot));
        }
        all.push_back(Past { snapshot, epoch, used: Instant::now() });
    }

    /// Removes the expired snapshots. Each keeps alive the objects that were replaced since its revision.
    pub(super) fn take_expired(&self) -> Vec<Snapshot> {
        let mut all = self.0.lock();
        let (expired, kept): (VecDeque<_>, _) = std::mem::take(&mut *all).into_iter().partition(Past::is_expired);
        *all = kept;
        expired.into_iter().map(|past| past.snapshot).collect()
    }
}
