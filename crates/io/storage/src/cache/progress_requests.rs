//! Progress requests, shared by waiting reads, for stores that do not report watch progress on their own.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use tokio::{sync::Mutex, time::Instant};

use crate::{Error, KeyValue, Revision, Store};

/// The minimum interval between progress requests.
const PROGRESS_BACKOFF: Duration = Duration::from_millis(10);
/// The number of gets that read the store, because the cache is behind, for each attempt to let it catch up.
const GETS_PER_PROGRESS: u64 = 64;

/// A coalescer that keeps at most one request of each kind in flight. A response serves all callers that arrived before
/// its request was sent.
#[derive(Default)]
pub(super) struct ProgressRequests {
    tickets: AtomicU64,
    revision: Mutex<Option<Answer>>,
    /// The ticket and the time of the last progress request.
    progress: Mutex<Option<(u64, Instant)>>,
    /// The store's revision in the last response.
    seen: AtomicU64,
    /// The number of gets that could not share a request.
    alone: AtomicU64,
}

/// The result of [`ProgressRequests::revision_or_key`].
pub(super) enum Asked {
    /// The store's revision, from another caller's request.
    Shared(Revision),
    /// The key's value and the store's revision, from this caller's request.
    Own(Option<KeyValue>, Revision),
}

struct Answer {
    /// The ticket drawn when the request was sent.
    asked: u64,
    revision: Revision,
}

impl ProgressRequests {
    /// Returns the store's revision at some point after this call began.
    pub(super) async fn revision(&self, store: &dyn Store) -> Result<Revision, Error> {
        let (Asked::Shared(revision) | Asked::Own(_, revision)) = self.revision_or_key(store, None).await?;
        Ok(revision)
    }

    /// Like [`ProgressRequests::revision`], but a caller that has to send the request reads its key with it.
    pub(super) async fn revision_or_key(&self, store: &dyn Store, key: Option<&str>) -> Result<Asked, Error> {
        let arrived = self.tickets.fetch_add(1, Ordering::SeqCst);
        let mut last = self.revision.lock().await;
        if let Some(answer) = last.as_ref().filter(|answer| answer.asked > arrived) {
            return Ok(Asked::Shared(answer.revision));
        }
        let asked = self.tickets.fetch_add(1, Ordering::SeqCst);
        let (found, revision) = match key {
            Some(key) => store.get(key).await?,
            None => (None, store.revision().await?),
        };
        *last = Some(Answer { asked, revision });
        self.seen.store(revision, Ordering::Relaxed);
        Ok(Asked::Own(found, revision))
    }

    /// Reads a key for a cache that is behind, perhaps only because other resources were written.
    pub(super) async fn key(
        &self,
        store: &dyn Store,
        prefix: &str,
        key: &str,
    ) -> Result<(Option<KeyValue>, Revision), Error> {
        let (found, revision) = store.get(key).await?;
        self.seen.store(revision, Ordering::Relaxed);
        if (self.alone.fetch_add(1, Ordering::Relaxed) + 1).is_multiple_of(GETS_PER_PROGRESS) {
            // The read has succeeded either way.
            let _ = store.request_progress(prefix).await;
        }
        Ok((found, revision))
    }

    /// Returns a revision that the store had recently. It only tells whether asking again is promising.
    pub(super) fn seen(&self) -> Revision {
        self.seen.load(Ordering::Relaxed)
    }

    /// Returns once progress has been requested after this call began, by any caller.
    pub(super) async fn progress(&self, store: &dyn Store, prefix: &str) {
        let arrived = self.tickets.fetch_add(1, Ordering::SeqCst);
        let mut last = self.progress.lock().await;
        match *last {
            Some((asked, _)) if asked > arrived => return,
            Some((_, sent)) => tokio::time::sleep_until(sent + PROGRESS_BACKOFF).await,
            None => {}
        }
        *last = Some((self.tickets.fetch_add(1, Ordering::SeqCst), Instant::now()));
        if let Err(error) = store.request_progress(prefix).await {
            // Waiting reads have their own deadline, and report the cache's revision.
            tracing::debug!(%error, "watch progress request failed");
        }
    }
}
