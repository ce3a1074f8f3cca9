//! Progress requests, shared by waiting reads, for stores that do not report watch progress on their own.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use tokio::{sync::Mutex, time::Instant};

use crate::{Error, Revision, Store};

/// The minimum interval between progress requests.
const PROGRESS_BACKOFF: Duration = Duration::from_millis(10);

/// A coalescer that keeps at most one request of each kind in flight. A response serves all callers that arrived before
/// its request was sent.
#[derive(Default)]
pub(super) struct ProgressRequests {
    tickets: AtomicU64,
    revision: Mutex<Option<Answer>>,
    progress: Mutex<Option<Instant>>,
}

struct Answer {
    /// The ticket drawn when the request was sent.
    asked: u64,
    revision: Revision,
}

impl ProgressRequests {
    /// Returns the store's revision at some point after this call began.
    pub(super) async fn revision(&self, store: &dyn Store) -> Result<Revision, Error> {
        let arrived = self.tickets.fetch_add(1, Ordering::SeqCst);
        let mut last = self.revision.lock().await;
        if let Some(answer) = last.as_ref().filter(|answer| answer.asked > arrived) {
            return Ok(answer.revision);
        }
        let asked = self.tickets.fetch_add(1, Ordering::SeqCst);
        let revision = store.revision().await?;
        *last = Some(Answer { asked, revision });
        Ok(revision)
    }

    /// Requests progress, first backing off if another caller just did.
    pub(super) async fn progress(&self, store: &dyn Store, prefix: &str) {
        let mut last = self.progress.lock().await;
        if let Some(asked) = *last {
            tokio::time::sleep_until(asked + PROGRESS_BACKOFF).await;
        }
        *last = Some(Instant::now());
        if let Err(error) = store.request_progress(prefix).await {
            // Waiting reads have their own deadline, and report the cache's revision.
            tracing::debug!(%error, "watch progress request failed");
        }
    }
}
