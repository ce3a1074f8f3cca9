//! A cache's sync state, and the reads that never wait for the store.

use super::{
    object::CacheEntry,
    reader::{Cache, CacheError, unless_freed},
    snapshot::Snapshot,
    sync::Ordering,
    writer::Phase,
};
use crate::Revision;

impl Cache {
    /// Waits until the cache is ready. Fails if it was stopped.
    pub async fn ready(&self) -> Result<(), CacheError> {
        let mut phase = self.shared.phase.subscribe();
        match phase.wait_for(|p| *p != Phase::Starting).await.as_deref() {
            Ok(Phase::Stopped) | Err(_) => Err(CacheError::Stopped),
            Ok(_) => Ok(()),
        }
    }

    /// Waits for readiness up to the read timeout. The cache may still not be ready afterward.
    pub async fn ready_in_time(&self) {
        let _ = tokio::time::timeout(self.shared.options.patience, self.ready()).await;
    }

    /// Returns the revision at which the cache last listed the store, or 0 before it is ready.
    pub fn listed_at(&self) -> Revision {
        self.shared.listed_at.load(Ordering::SeqCst)
    }

    /// Returns whether a watch from this revision must first read changes from the store.
    pub fn is_before_window(&self, revision: Revision) -> bool {
        revision < self.shared.window.floor()
    }

    pub(super) fn phase(&self) -> Phase {
        *self.shared.phase.borrow()
    }

    /// Returns whether the cache can serve reads and is receiving updates.
    pub fn is_live(&self) -> bool {
        self.phase() == Phase::Live
    }

    /// Returns the latest snapshot once the initial list has completed. With a remote store it may lag, so a missing
    /// key does not prove that the object is gone: confirm that with [`Cache::get`] at [`ReadAt::Latest`].
    ///
    /// [`ReadAt::Latest`]: super::ReadAt::Latest
    pub fn synced(&self) -> Result<Snapshot, CacheError> {
        match self.phase() {
            Phase::Starting => Err(CacheError::NotReady),
            Phase::Stopped => Err(CacheError::Stopped),
            Phase::Live | Phase::Detached => unless_freed(self.known(self.delivered())),
        }
    }

    /// Like [`Cache::synced`], but first waits for the initial list, up to the read timeout.
    pub async fn synced_in_time(&self) -> Result<Snapshot, CacheError> {
        match self.synced() {
            Err(CacheError::NotReady) => {
                Box::pin(self.ready_in_time()).await;
                self.synced()
            }
            known => known,
        }
    }

    /// Returns whether a snapshot taken after this call includes every acknowledged write. Never true of a remote store.
    pub fn is_current(&self) -> bool {
        self.delivered().is_some()
    }

    /// Returns the latest snapshot, with no freshness guarantee. It is empty until the cache is ready, and once it
    /// is stopped, so prefer [`Cache::synced`].
    pub fn latest(&self) -> Snapshot {
        self.peek_all().0
    }

    /// Returns the latest snapshot and whether it is known to be current. A remote store may be ahead.
    pub(crate) fn peek_all(&self) -> (Snapshot, bool) {
        let delivered = self.delivered();
        (self.known(delivered), delivered.is_some())
    }

    /// Returns a key's cached entry and whether it is known to be current. A cache that has not synced has no entries.
    pub fn peek(&self, key: &str) -> (Option<CacheEntry>, bool) {
        let is_current = self.is_current();
        self.synced().map_or((None, false), |snapshot| (snapshot.get(key).cloned(), is_current))
    }
}
