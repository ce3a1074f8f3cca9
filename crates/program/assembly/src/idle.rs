//! `--idle-exit`: stops a server that has no clients and nothing to do.
//!
//! The exit is an ordinary shutdown, so the next start resumes whatever is left.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use configuration::config::Config;
use controllers::framework::Backlog;
use generic_server::{tasks::Tasks, transport::Lifecycle};
use storage::Store;
use tokio::time::{Instant, sleep};

/// For how long after the last client timers and background writes delay the exit. Some never end: heartbeats, or the
/// retries for a namespace that waits for a finalizer.
const SETTLE: Duration = Duration::from_secs(60);
/// The time between two looks at the work that is left.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Decides when a server exits.
#[derive(Clone)]
pub(crate) struct IdleExit {
    timeout: Duration,
    /// The age at which history is compacted, if it is.
    retention: Option<Duration>,
    lifecycle: Lifecycle,
    store: Arc<dyn Store>,
    backlog: Backlog,
}

impl IdleExit {
    /// Returns `None` without `--idle-exit`.
    pub(crate) fn new(
        config: &Config,
        lifecycle: &Lifecycle,
        store: &Arc<dyn Store>,
        backlog: Backlog,
    ) -> Option<Self> {
        let (interval, history) = (config.storage.compaction_interval, config.storage.history);
        Some(IdleExit {
            timeout: config.idle_exit?,
            retention: (!interval.is_zero()).then(|| interval.max(history)),
            lifecycle: lifecycle.clone(),
            store: store.clone(),
            backlog,
        })
    }

    /// Stops the server once it has been ready, and is idle.
    pub(crate) async fn run(self, tasks: Tasks) {
        tasks.wait_ready().await;
        let (ready, usage) = (Instant::now(), self.lifecycle.usage());
        loop {
            let idle = usage.idle_time().min(ready.elapsed());
            if idle < self.timeout {
                sleep(self.timeout - idle).await;
            } else if self.is_at_rest(SETTLE.saturating_sub(idle)).await {
                self.compact().await;
                if usage.close(self.timeout) {
                    break;
                }
            }
        }
        tracing::info!(idle = ?self.timeout, "no clients and no work left, exiting");
        // There is no client to wait for, and one may be waiting for the next start.
        self.lifecycle.abort();
    }

    /// Watches for a moment whether anything is going on, or is due within `patience`.
    async fn is_at_rest(&self, patience: Duration) -> bool {
        let (horizon, revision) = (Instant::now() + patience, self.store.revision().await.ok());
        let had_work = self.backlog.has_work_before(horizon);
        sleep(POLL_INTERVAL).await;
        // Writes show the work that has no queue, such as deleting the objects of a CRD.
        let has_written = !patience.is_zero() && self.store.revision().await.ok() != revision;
        !(had_work || has_written || self.backlog.has_work_before(horizon))
    }

    /// Drops old history. The store does so only after a whole interval of running, which short runs never reach.
    async fn compact(&self) {
        let Some(time) = self.retention.and_then(|age| SystemTime::now().checked_sub(age)) else { return };
        // An error means that no history is that old.
        let Ok(revision) = self.store.revision_at(time).await else { return };
        if let Err(error) = self.store.compact(revision).await {
            tracing::warn!(%error, "cannot compact the history before the idle exit");
        }
    }
}
