//! Checks of `/healthz`, `/livez` and `/readyz`.

use std::{sync::Arc, time::Duration};

use generic_server::{
    health::{
        CachesFilled, Check, Health, KmsProvider, NotShuttingDown, Slis, StoreAnswers, StoreReadable, TasksReady,
    },
    tasks::Tasks,
    transport::Lifecycle,
};
use storage::{Store, cache::Cache, encrypt::Encryption};
use tokio_util::sync::CancellationToken;

use crate::config::Config;

/// The hooks that upstream has checks for, in its order, and the equivalent tasks here.
const HOOKS: [(&str, &[&str]); 37] = [
    (ENCRYPTION_RELOAD, &["storage-readiness"]),
    ("start-apiserver-admission-initializer", &["storage-readiness"]),
    ("generic-apiserver-start-informers", &["storage-readiness"]),
    ("priority-and-fairness-config-consumer", &["priority-and-fairness-config-consumer"]),
    ("priority-and-fairness-filter", &["priority-and-fairness-config-consumer"]),
    (MAX_IN_FLIGHT, &["storage-readiness"]),
    ("storage-object-count-tracker-hook", &["storage-object-count-tracker-hook"]),
    ("start-apiextensions-informers", &["start-apiextensions-informers"]),
    ("start-apiextensions-controllers", &["start-apiextensions-controllers"]),
    ("crd-informer-synced", &["crd-informer-synced"]),
    ("start-system-namespaces-controller", &["start-system-namespaces-controller"]),
    (
        "start-kube-apiserver-coordinated-leader-election-controller",
        &["start-kube-apiserver-coordinated-leader-election-controller"],
    ),
    ("peer-endpoint-reconciler-controller", &["start-kube-apiserver-identity-lease-controller"]),
    ("mixed-version-proxy-handler", &["peer-discovery-workers"]),
    ("local-discovery-cache-sync", &["peer-discovery-workers"]),
    ("peer-discovery-workers", &["peer-discovery-workers"]),
    ("start-cluster-authentication-info-controller", &["start-cluster-authentication-info-controller"]),
    ("start-kube-apiserver-identity-lease-controller", &["start-kube-apiserver-identity-lease-controller"]),
    (
        "start-kube-apiserver-identity-lease-garbage-collector",
        &["start-kube-apiserver-identity-lease-garbage-collector"],
    ),
    ("storage-readiness", &["storage-readiness"]),
    ("start-legacy-token-tracking-controller", &["start-legacy-token-tracking-controller"]),
    (
        "start-service-ip-repair-controllers",
        &["start-service-ip-repair-controllers", "start-service-node-port-repair-controllers"],
    ),
    ("rbac/bootstrap-roles", &["rbac/bootstrap-roles"]),
    ("scheduling/bootstrap-system-priority-classes", &["scheduling/bootstrap-system-priority-classes"]),
    ("priority-and-fairness-config-producer", &["priority-and-fairness-config-producer"]),
    ("bootstrap-controller", &["bootstrap-controller"]),
    ("start-kubernetes-service-cidr-controller", &["start-kubernetes-service-cidr-controller"]),
    ("aggregator-reload-proxy-client-cert", &["start-kube-aggregator-informers"]),
    ("start-kube-aggregator-informers", &["start-kube-aggregator-informers"]),
    ("apiservice-status-local-available-controller", &["kube-apiserver-autoregistration"]),
    ("apiservice-status-remote-available-controller", &["apiservice-status-remote-available-controller"]),
    ("apiservice-registration-controller", &["start-kube-aggregator-informers"]),
    ("apiservice-wait-for-first-sync", &["start-kube-aggregator-informers"]),
    ("apiservice-discovery-controller", &["start-kube-aggregator-informers"]),
    ("kube-apiserver-autoregistration", &["kube-apiserver-autoregistration"]),
    ("apiservice-openapi-controller", &["start-kube-aggregator-informers"]),
    ("apiservice-openapiv3-controller", &["start-kube-aggregator-informers"]),
];

/// The hooks that depend on a flag rather than on a task of their own.
const ENCRYPTION_RELOAD: &str = "start-encryption-provider-config-automatic-reload";
const MAX_IN_FLIGHT: &str = "max-in-flight-filter";

/// The hook that precedes upstream's check that the built-in APIs are registered.
const AUTOREGISTRATION: &str = "kube-apiserver-autoregistration";

/// How often readiness is checked until the server first becomes ready.
const READY_INTERVAL: Duration = Duration::from_millis(50);

/// Inputs to the health endpoints.
pub(crate) struct Healths<'a> {
    pub(crate) config: &'a Config,
    pub(crate) lifecycle: &'a Lifecycle,
    pub(crate) store: &'a Arc<dyn Store>,
    /// The stores of `--etcd-servers-overrides`.
    pub(crate) overrides: Vec<Arc<dyn Store>>,
    pub(crate) encryption: Option<&'a Arc<Encryption>>,
    pub(crate) tasks: &'a Tasks,
}

/// The health endpoints.
pub(crate) struct Checks {
    pub(crate) healthz: Arc<Health>,
    pub(crate) livez: Arc<Health>,
    pub(crate) readyz: Arc<Health>,
    /// Metrics for check results.
    pub(crate) slis: Arc<Slis>,
}

impl Healths<'_> {
    /// Builds all health endpoints. `caches` must be synced before the server is ready.
    pub(crate) fn checks(&self, caches: Vec<Arc<Cache>>) -> Checks {
        let slis = Arc::new(Slis::new());
        Checks {
            healthz: self.healthz(&slis),
            livez: self.livez(&slis, caches.clone()),
            readyz: self.readyz(&slis, caches),
            slis,
        }
    }

    fn healthz(&self, slis: &Arc<Slis>) -> Arc<Health> {
        let health = self.store_answers(self.providers(Health::new("healthz").alive()));
        Arc::new(self.hooks(health).counted(slis.clone()))
    }

    fn livez(&self, slis: &Arc<Slis>, caches: Vec<Arc<Cache>>) -> Arc<Health> {
        let timeout = self.config.storage.health_timeout;
        let health = self.each_store(Health::new("livez").alive(), "", |store| StoreReadable(store, timeout));
        let health = self.hooks(health).lenient_once_synced(caches);
        Arc::new(health.lenient_for(self.config.requests.livez_grace_period).counted(slis.clone()))
    }

    fn readyz(&self, slis: &Arc<Slis>, caches: Vec<Arc<Cache>>) -> Arc<Health> {
        let health = self.store_answers(self.providers(Health::new("readyz")));
        let health = self
            .each_store(health, "-readiness", |store| StoreAnswers(store, self.config.storage.ready_timeout))
            .with("informer-sync", Arc::new(CachesFilled(caches)));
        let not_ending = Arc::new(NotShuttingDown(self.lifecycle.clone()));
        Arc::new(self.hooks(health).last("shutdown", not_ending).counted(slis.clone()))
    }

    fn providers(&self, health: Health) -> Health {
        kms_checks(self.config, self.encryption)
            .into_iter()
            .fold(health, |health, (name, check)| health.with(name, check))
    }

    fn store_answers(&self, health: Health) -> Health {
        self.each_store(health, "", |store| StoreAnswers(store, self.config.storage.health_timeout))
    }

    /// Adds a check of the main store and one of each override, with `kind` in their names.
    fn each_store<C: Check + 'static>(
        &self,
        health: Health,
        kind: &str,
        check: impl Fn(Arc<dyn Store>) -> C,
    ) -> Health {
        let health = health.with(format!("etcd{kind}"), Arc::new(check(self.store.clone())));
        self.overrides.iter().enumerate().fold(health, |health, (at, store)| {
            health.with(format!("etcd-override{kind}-{at}"), Arc::new(check(store.clone())))
        })
    }

    /// Adds a check for each upstream hook and each task that matches no hook.
    fn hooks(&self, mut health: Health) -> Health {
        for (name, tasks) in HOOKS {
            let running: Vec<_> = tasks.iter().copied().filter(|task| self.tasks.state(task).is_some()).collect();
            let is_enabled = match name {
                ENCRYPTION_RELOAD => self.config.storage.encryption.as_ref().is_some_and(|options| options.reload),
                MAX_IN_FLIGHT => !self.config.requests.priority_and_fairness,
                _ => true,
            };
            if running.is_empty() || !is_enabled {
                continue; // disabled by flags
            }
            let check = Arc::new(TasksReady(self.tasks.clone(), running));
            health = health.with(format!("poststarthook/{name}"), check.clone());
            if name == AUTOREGISTRATION {
                health = health.with("autoregister-completion", check);
            }
        }
        let known: Vec<&str> = HOOKS.iter().flat_map(|(_, tasks)| tasks.iter().copied()).collect();
        health.tasks(self.tasks.clone(), known)
    }
}

/// Cancels `ready` when `/readyz` first passes.
pub(crate) async fn announce_readiness(readyz: Arc<Health>, tasks: Tasks, ready: CancellationToken) {
    tasks.wait_started().await;
    while !readyz.passes().await {
        tokio::time::sleep(READY_INTERVAL).await;
    }
    ready.cancel();
}

/// Returns a single check if the KMS providers are reloadable or all use v2, otherwise one per provider.
fn kms_checks(config: &Config, encryption: Option<&Arc<Encryption>>) -> Vec<(String, Arc<dyn Check>)> {
    let Some(encryption) = encryption else { return Vec::new() };
    let check = |at| Arc::new(KmsProvider(encryption.clone(), at)) as Arc<dyn Check>;
    let plugins = encryption.kms_health().len();
    let follows = config.storage.encryption.as_ref().is_some_and(|options| options.reload);
    if follows || (plugins > 0 && !encryption.has_first_kms()) {
        return vec![("kms-providers".to_owned(), check(None))];
    }
    (0..plugins).map(|at| (format!("kms-provider-{at}"), check(Some(at)))).collect()
}
