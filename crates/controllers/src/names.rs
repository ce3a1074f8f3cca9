//! Controller names as in kube-controller-manager, including its legacy aliases.

use std::{future::Future, pin::Pin, sync::Arc};

use crate::{
    attributes_class_protection, bootstrap_tokens, certificates, context::ControllerContext, disruption, endpoints,
    garbage, legacy_tokens, migrations, namespace, ready::Ready, resource_quota, role_aggregation, root_ca,
    service_accounts, storage_versions, token_secrets, ttl_after_finished, volume_protection,
};

/// A controller's future, which runs until it is dropped or its caches stop.
pub type Work = Pin<Box<dyn Future<Output = ()> + Send>>;

/// A controller.
pub(crate) struct Name {
    /// The controller's name.
    pub(crate) name: &'static str,
    /// A legacy name, or empty.
    alias: &'static str,
    /// Its service account in kube-system, or empty if it acts as kube-controller-manager itself.
    pub(crate) account: &'static str,
    /// Whether `*` includes it. Otherwise it must be named explicitly.
    pub(crate) in_all: bool,
    /// The entry point, called again each time the controller takes over.
    pub(crate) work: fn(Arc<ControllerContext>, Ready) -> Work,
}

impl Name {
    pub(crate) fn is(&self, name: &str) -> bool {
        !name.is_empty() && (self.name == name || self.alias == name)
    }
}

/// All controllers. Those that create pods or need nodes exist only in kube-controller-manager.
pub(crate) const NAMES: &[Name] = &[
    Name {
        name: "namespace-controller",
        alias: "namespace",
        account: "namespace-controller",
        in_all: true,
        work: |shared, ready| Box::pin(namespace::run(shared, ready)),
    },
    Name {
        name: "serviceaccount-controller",
        alias: "serviceaccount",
        account: "service-account-controller",
        in_all: true,
        work: |shared, ready| Box::pin(service_accounts::run(shared, ready)),
    },
    Name {
        name: token_secrets::NAME,
        alias: "serviceaccount-token",
        account: "",
        in_all: true,
        work: |shared, ready| Box::pin(root_ca::restart_on_change(shared, ready, token_secrets::run)),
    },
    Name {
        name: "root-ca-certificate-publisher-controller",
        alias: "root-ca-cert-publisher",
        account: "root-ca-cert-publisher",
        in_all: true,
        work: |shared, ready| Box::pin(root_ca::restart_on_change(shared, ready, root_ca::run)),
    },
    Name {
        name: "garbage-collector-controller",
        alias: "garbagecollector",
        account: "generic-garbage-collector",
        in_all: true,
        work: |shared, ready| Box::pin(garbage::run(shared, ready)),
    },
    Name {
        name: "resourcequota-controller",
        alias: "resourcequota",
        account: "resourcequota-controller",
        in_all: true,
        work: |shared, ready| Box::pin(resource_quota::run(shared, ready)),
    },
    Name {
        name: "endpoints-controller",
        alias: "endpoint",
        account: "endpoint-controller",
        in_all: true,
        work: |shared, ready| Box::pin(endpoints::run(shared, ready)),
    },
    Name {
        name: "endpointslice-controller",
        alias: "endpointslice",
        account: "endpointslice-controller",
        in_all: true,
        work: |shared, ready| Box::pin(endpoints::slices(shared, ready)),
    },
    Name {
        name: "endpointslice-mirroring-controller",
        alias: "endpointslicemirroring",
        account: "endpointslicemirroring-controller",
        in_all: true,
        work: |shared, ready| Box::pin(endpoints::mirror(shared, ready)),
    },
    Name {
        name: "disruption-controller",
        alias: "disruption",
        account: "disruption-controller",
        in_all: true,
        work: |shared, ready| Box::pin(disruption::run(shared, ready)),
    },
    Name {
        name: "legacy-serviceaccount-token-cleaner-controller",
        alias: "legacy-service-account-token-cleaner",
        account: "legacy-service-account-token-cleaner",
        in_all: true,
        work: |shared, ready| Box::pin(legacy_tokens::run(shared, ready)),
    },
    Name {
        name: "certificatesigningrequest-approving-controller",
        alias: "csrapproving",
        account: "certificate-controller",
        in_all: true,
        work: |shared, ready| Box::pin(certificates::approve(shared, ready)),
    },
    Name {
        name: "certificatesigningrequest-signing-controller",
        alias: "csrsigning",
        account: "certificate-controller",
        in_all: true,
        work: |shared, ready| Box::pin(certificates::sign(shared, ready)),
    },
    Name {
        name: "kube-apiserver-serving-clustertrustbundle-publisher-controller",
        alias: "",
        account: "kube-apiserver-serving-clustertrustbundle-publisher",
        in_all: true,
        work: |shared, ready| Box::pin(root_ca::restart_on_change(shared, ready, certificates::publish)),
    },
    Name {
        name: "certificatesigningrequest-cleaner-controller",
        alias: "csrcleaner",
        account: "certificate-controller",
        in_all: true,
        work: |shared, ready| Box::pin(certificates::clean(shared, ready)),
    },
    Name {
        name: "podcertificaterequest-cleaner-controller",
        alias: "",
        account: "podcertificaterequestcleaner",
        in_all: true,
        work: |shared, ready| Box::pin(certificates::clean_pod_requests(shared, ready)),
    },
    Name {
        name: "token-cleaner-controller",
        alias: "tokencleaner",
        account: "token-cleaner",
        in_all: false,
        work: |shared, ready| Box::pin(bootstrap_tokens::run(shared, ready)),
    },
    Name {
        name: "clusterrole-aggregation-controller",
        alias: "clusterrole-aggregation",
        account: "clusterrole-aggregation-controller",
        in_all: true,
        work: |shared, ready| Box::pin(role_aggregation::run(shared, ready)),
    },
    Name {
        name: "persistentvolumeclaim-protection-controller",
        alias: "pvc-protection",
        account: "pvc-protection-controller",
        in_all: true,
        work: |shared, ready| Box::pin(volume_protection::claims(shared, ready)),
    },
    Name {
        name: "persistentvolume-protection-controller",
        alias: "pv-protection",
        account: "pv-protection-controller",
        in_all: true,
        work: |shared, ready| Box::pin(volume_protection::volumes(shared, ready)),
    },
    Name {
        name: "volumeattributesclass-protection-controller",
        alias: "",
        account: "volumeattributesclass-protection-controller",
        in_all: true,
        work: |shared, ready| Box::pin(attributes_class_protection::run(shared, ready)),
    },
    Name {
        name: "storage-version-migrator-controller",
        alias: "svm",
        account: "storage-version-migrator-controller",
        in_all: true,
        work: |shared, ready| Box::pin(migrations::run(shared, ready)),
    },
    Name {
        name: "storageversion-garbage-collector-controller",
        alias: "storage-version-gc",
        account: "storage-version-garbage-collector",
        in_all: true,
        work: |shared, ready| Box::pin(storage_versions::run(shared, ready)),
    },
    Name {
        name: "ttl-after-finished-controller",
        alias: "ttl-after-finished",
        account: "ttl-after-finished-controller",
        in_all: true,
        work: |shared, ready| Box::pin(ttl_after_finished::run(shared, ready)),
    },
];

/// Returns the controller names, for help text and error messages.
pub fn names() -> impl Iterator<Item = &'static str> {
    NAMES.iter().map(|known| known.name)
}
