//! The read barrier before an owner is released: a pass over all kinds, in which the graph catches up with the store.

use std::{sync::Arc, time::Instant};

use apimachinery::meta::status::Status;
use futures_util::{StreamExt, stream};
use generic_server::table::Lookup;
use tokio::time::sleep;

use super::{BACKOFF, Monitor, Monitors, is_monitored};
use crate::kinds::CONCURRENT_READS;

/// How often a pass reads a kind that keeps being redefined, before it gives up.
const ATTEMPTS: usize = 8;

/// A finished pass. It asks etcd about every kind, so all owners that were waiting when it began share it.
pub(super) struct Pass {
    began: Instant,
    result: Result<Progress, Status>,
}

#[derive(Clone)]
enum Progress {
    /// A monitor or a cache is behind.
    Lagging,
    /// The graph has caught up, except for the objects that these monitors cannot read.
    Complete { with_unreadable: Vec<Arc<Monitor>> },
}

impl Monitors {
    /// Brings the graph up to date with the store, so that it has every dependent of an owner in `namespace` (empty if
    /// it is cluster-scoped). Returns whether it succeeded, since a monitor or cache may lag.
    ///
    /// # Errors
    /// An object that may be a dependent, or its CRD, cannot be read.
    pub(in crate::garbage) async fn catch_up(&self, namespace: &str) -> Result<bool, Status> {
        let Progress::Complete { with_unreadable } = self.shared_pass().await? else { return Ok(false) };
        for monitor in with_unreadable.iter().filter(|monitor| monitor.kind.namespaced || namespace.is_empty()) {
            let lister = &monitor.kind.lister;
            let (told, prefix) = (monitor.told.lock().await, lister.namespace_prefix(namespace));
            let first = told.unreadable.range(prefix.clone()..).next();
            if let Some((_, entry)) = first.filter(|(key, _)| key.starts_with(&prefix)) {
                return Err(lister.unreadable_items(&[entry]));
            }
        }
        Ok(true)
    }

    /// Returns the result of a pass that began after this call.
    async fn shared_pass(&self) -> Result<Progress, Status> {
        let arrived = Instant::now();
        let mut last = self.last_pass.lock().await;
        if let Some(pass) = last.as_ref().filter(|pass| pass.began > arrived) {
            return pass.result.clone();
        }
        let began = Instant::now();
        last.insert(Pass { began, result: self.pass().await }).result.clone()
    }

    async fn pass(&self) -> Result<Progress, Status> {
        let mut kinds: Vec<_> = self.kinds.confirmed(Lookup::All).await?.all().cloned().collect();
        let mut with_unreadable = Vec::new();
        for _ in 0..ATTEMPTS {
            let (mut monitors, mut redefined) = (Vec::new(), Vec::new());
            for kind in kinds.iter().filter(|kind| is_monitored(kind)) {
                match self.running().get(&kind.group_resource()) {
                    Some(monitor) if Arc::ptr_eq(&monitor.kind.lister, &kind.lister) => monitors.push(monitor.clone()),
                    _ => redefined.push(kind.group_resource()),
                }
            }
            let reads: Vec<_> = monitors.iter().map(|monitor| self.lags(monitor)).collect();
            if stream::iter(reads).buffer_unordered(CONCURRENT_READS).any(std::future::ready).await {
                break;
            }
            for monitor in monitors {
                if !self.pull(&monitor).await {
                    redefined.push(monitor.kind.group_resource());
                } else if !monitor.told.lock().await.unreadable.is_empty() {
                    with_unreadable.push(monitor);
                }
            }
            if redefined.is_empty() {
                return Ok(Progress::Complete { with_unreadable });
            }
            // Only these are read again: among many CRDs, one may change during every read of all of them.
            self.outdated.notify_one();
            sleep(BACKOFF).await;
            let list = self.kinds.confirmed(Lookup::All).await?;
            kinds = redefined.iter().filter_map(|name| list.resource(name.as_ref())).cloned().collect();
        }
        Ok(Progress::Lagging)
    }

    /// Returns whether a monitor that is still in use has failed to catch up with the store.
    async fn lags(&self, monitor: &Monitor) -> bool {
        !monitor.is_current().await && self.is_running(monitor)
    }
}
