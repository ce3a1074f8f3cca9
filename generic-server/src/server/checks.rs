//! The checks of `/healthz`, `/livez` and `/readyz`.

use std::{sync::Arc, time::Duration};

use storage::{Store, cache::Cache};
use tokio_util::sync::CancellationToken;

use super::storage::Stores;
use crate::{
    health::{CachesFilled, Check, Health, NotShuttingDown, Slis, StoreAnswers, StoreReadable, TasksReady},
    options::HealthOptions,
    tasks::{Task, Tasks},
    transport::Lifecycle,
};

/// How often readiness is checked until the server first becomes ready.
const READY_INTERVAL: Duration = Duration::from_millis(50);

/// What the health of a server depends on.
pub(super) struct Checks<'a> {
    pub(super) options: &'a HealthOptions,
    pub(super) lifecycle: &'a Lifecycle,
    pub(super) stores: Option<&'a Stores>,
    pub(super) caches: &'a [Arc<Cache>],
    pub(super) tasks: &'a Tasks,
    /// Further checks of `/healthz` and `/readyz`.
    pub(super) own: &'a [(String, Arc<dyn Check>)],
    /// The checks that stand for tasks.
    pub(super) of_tasks: &'a [(String, Vec<&'static str>)],
}

/// The health endpoints.
pub(super) struct HealthEndpoints {
    pub(super) healthz: Arc<Health>,
    pub(super) livez: Arc<Health>,
    pub(super) readyz: Arc<Health>,
    /// Metrics for check results.
    pub(super) slis: Arc<Slis>,
}

impl Checks<'_> {
    pub(super) fn endpoints(&self) -> HealthEndpoints {
        let (slis, options) = (Arc::new(Slis::new()), self.options);
        let healthz = self.with_tasks(self.with_dependencies(Health::new("healthz").alive()));
        let livez =
            self.each_store(Health::new("livez").alive(), "", |store| StoreReadable(store, options.store_timeout));
        let livez =
            self.with_tasks(livez).lenient_once_synced(self.caches.to_vec()).lenient_for(options.livez_grace_period);
        let readyz = self.with_dependencies(Health::new("readyz"));
        let readyz = self
            .each_store(readyz, "-readiness", |store| StoreAnswers(store, options.store_ready_timeout))
            .with("informer-sync", Arc::new(CachesFilled(self.caches.to_vec())));
        let readyz = self.with_tasks(readyz).last("shutdown", Arc::new(NotShuttingDown(self.lifecycle.clone())));
        let [healthz, livez, readyz] = [healthz, livez, readyz].map(|health| Arc::new(health.counted(slis.clone())));
        HealthEndpoints { healthz, livez, readyz, slis }
    }

    fn with_dependencies(&self, health: Health) -> Health {
        let health = self.own.iter().fold(health, |health, (name, check)| health.with(name, check.clone()));
        self.each_store(health, "", |store| StoreAnswers(store, self.options.store_timeout))
    }

    /// Adds a check of the main store and one of each override, with `kind` in their names.
    fn each_store<C: Check + 'static>(
        &self,
        health: Health,
        kind: &str,
        check: impl Fn(Arc<dyn Store>) -> C,
    ) -> Health {
        let Some(Stores { backing, overrides }) = self.stores else { return health };
        let health = health.with(format!("etcd{kind}"), Arc::new(check(backing.store.clone())));
        overrides.iter().enumerate().fold(health, |health, (at, store)| {
            health.with(format!("etcd-override{kind}-{at}"), Arc::new(check(store.clone())))
        })
    }

    fn with_tasks(&self, mut health: Health) -> Health {
        for (name, tasks) in self.of_tasks {
            let running: Vec<_> = tasks.iter().copied().filter(|task| self.tasks.state(task).is_some()).collect();
            if !running.is_empty() {
                health = health.with(name, Arc::new(TasksReady(self.tasks.clone(), running)));
            }
        }
        health.tasks(self.tasks.clone(), self.of_tasks.iter().flat_map(|(_, tasks)| tasks.iter().copied()).collect())
    }
}

/// Cancels `ready` when `/readyz` first passes.
pub(super) async fn announce_readiness(readyz: Arc<Health>, tasks: Tasks, ready: CancellationToken) {
    tasks.wait_started().await;
    while !readyz.passes().await {
        tokio::time::sleep(READY_INTERVAL).await;
    }
    ready.cancel();
}

/// Builds a task that finishes when the caches are synced or the timeout expires.
pub(super) fn storage_readiness(caches: Vec<Arc<Cache>>, timeout: Duration) -> Task {
    Task::new("storage-readiness", move |_| {
        let caches = caches.clone();
        async move {
            let all = async {
                for cache in &caches {
                    // There is no need to wait for a stopped cache.
                    let _ = cache.ready().await;
                }
            };
            if tokio::time::timeout(timeout, all).await.is_err() {
                tracing::warn!("watch caches did not sync within --storage-initialization-timeout; check the store");
            }
            Ok(())
        }
    })
}
