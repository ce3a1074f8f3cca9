//! Waits for a cache to reach a revision of the store.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use tokio::time::Instant;

use super::{
    comparison::Listed,
    reader::{Cache, CacheError},
    snapshot::Snapshot,
    writer::Phase,
};
use crate::{IdleWait, Revision, idle_waits};

/// How often a waiting read requests progress from the store (same as upstream).
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

impl Cache {
    /// Returns whether the cache is complete up to a revision of the store's current epoch.
    pub(super) fn has(&self, revision: Revision) -> bool {
        !self.shared.epoch().is_over() && self.revision() >= revision
    }

    /// Prepares for a watch from a client's revision, which may come from another server that shares the store.
    pub(super) async fn reach(&self, after: Revision) -> Result<(), CacheError> {
        if self.store.delivered_revision().is_some() {
            return Ok(());
        }
        if after > self.revision() {
            // A revision that the store has not reached is from before a restore, and its watch would miss changes.
            let current = self.asking.revision(&*self.store).await.map_err(CacheError::Store)?;
            if after <= current {
                return Ok(());
            }
            let deadline = Instant::now() + self.shared.options.patience;
            if self.store.guarantees().current_revisions || Box::pin(self.fresh(after, deadline)).await.is_err() {
                return Err(CacheError::Expired { asked: after, oldest: current });
            }
        }
        Ok(())
    }

    /// Waits until the cache, or its listed part, has the current state of a remote store.
    pub(super) async fn catch_up(&self, listed: Option<Listed<'_>>) -> Result<Snapshot, CacheError> {
        if let Some(listed) = listed
            && let Some(current) = self.compare(listed).await?
        {
            return Ok(current);
        }
        let revision = self.asking.revision(&*self.store).await.map_err(CacheError::Store)?;
        // The answer may be the first sign of another client's write.
        if let Some(listed) = listed.filter(|_| !self.has(revision))
            && let Some(current) = self.compare(listed).await?
        {
            return Ok(current);
        }
        self.wait_for(revision, Instant::now() + self.shared.options.patience).await
    }

    /// Waits until the cache is complete up to `revision`.
    pub(super) async fn wait_for(&self, revision: Revision, deadline: Instant) -> Result<Snapshot, CacheError> {
        let begun = Instant::now();
        let found = self.fresh(revision, deadline).await;
        self.shared.counters.waited(begun.elapsed());
        found
    }

    async fn fresh(&self, revision: Revision, deadline: Instant) -> Result<Snapshot, CacheError> {
        let begun = Instant::now();
        loop {
            let fresh = self.shared.fresh.notified();
            tokio::pin!(fresh);
            fresh.as_mut().enable();
            let is_late = begun.elapsed() >= PROGRESS_INTERVAL;
            if self.has(revision) {
                self.shared.is_lagging.store(is_late, Relaxed);
                return Ok(self.latest());
            }
            if self.shared.is_lagging.fetch_or(is_late, Relaxed) || is_late {
                idle_waits::begin(IdleWait::LaggingCache);
            }
            if self.phase() == Phase::Stopped {
                return Err(CacheError::Stopped);
            }
            if Instant::now() >= deadline {
                return Err(CacheError::TooLarge { asked: revision, current: self.revision() });
            }
            let ask = async {
                if self.store.delivered_revision().is_none() {
                    self.asking.progress(&*self.store, self.prefix()).await;
                }
                tokio::time::sleep(PROGRESS_INTERVAL).await;
            };
            // The answer to an earlier request may be enough, so a read never waits for its own turn to ask.
            tokio::select! {
                biased;
                () = fresh => {}
                _ = tokio::time::timeout_at(deadline, ask) => {}
            }
        }
    }
}
