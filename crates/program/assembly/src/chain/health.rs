//! The health checks that carry upstream's names.

use std::sync::Arc;

use configuration::config::Config;
use generic_server::server::{Builder, encryption::kms_checks};
use storage::encrypt::Encryption;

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

/// Adds the checks of the KMS providers, and one for each upstream hook.
pub(super) fn add(mut front: Builder, config: &Config, encryption: Option<&Arc<Encryption>>) -> Builder {
    let reloads = config.storage.encryption.as_ref().is_some_and(|options| options.reload);
    for (name, check) in encryption.into_iter().flat_map(|encryption| kms_checks(encryption, reloads)) {
        front = front.health_check(name, check);
    }
    for (name, tasks) in HOOKS {
        let is_enabled = match name {
            ENCRYPTION_RELOAD => reloads,
            MAX_IN_FLIGHT => !config.requests.priority_and_fairness,
            _ => true,
        };
        if is_enabled {
            front = front.task_check(format!("poststarthook/{name}"), tasks);
        }
        if name == AUTOREGISTRATION {
            front = front.task_check("autoregister-completion", tasks);
        }
    }
    front
}
