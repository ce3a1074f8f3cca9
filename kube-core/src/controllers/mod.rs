//! The built-in controllers' names, accounts and options. The flags are read into these types, and the crate
//! `controllers` runs them. The names are kube-controller-manager's, including its legacy aliases.

pub mod authorities;
pub mod selection;

/// A controller that `--controllers` can select.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "`CONTROLLERS` describes each")]
pub enum Controller {
    Namespace,
    ServiceAccount,
    ServiceAccountToken,
    RootCaPublisher,
    GarbageCollector,
    ResourceQuota,
    Endpoints,
    EndpointSlice,
    EndpointSliceMirroring,
    Disruption,
    LegacyTokenCleaner,
    CsrApproving,
    CsrSigning,
    TrustBundlePublisher,
    CsrCleaner,
    PodCertificateRequestCleaner,
    TokenCleaner,
    ClusterRoleAggregation,
    ClaimProtection,
    VolumeProtection,
    AttributesClassProtection,
    StorageVersionMigrator,
    StorageVersionCollector,
    TtlAfterFinished,
}

/// The names of a controller.
pub struct ControllerEntry {
    /// The controller's name.
    pub name: &'static str,
    /// A legacy name, or empty.
    alias: &'static str,
    /// Its service account in kube-system, or empty if it acts as kube-controller-manager itself.
    pub account: &'static str,
    /// Whether `*` includes it. Otherwise it must be named explicitly.
    pub in_all: bool,
    /// The controller that has this name.
    pub id: Controller,
}

impl ControllerEntry {
    pub(crate) fn is(&self, name: &str) -> bool {
        !name.is_empty() && (self.name == name || self.alias == name)
    }
}

/// All controllers. Those that create pods or need nodes exist only in kube-controller-manager.
pub const CONTROLLERS: &[ControllerEntry] = &[
    ControllerEntry {
        name: "namespace-controller",
        alias: "namespace",
        account: "namespace-controller",
        in_all: true,
        id: Controller::Namespace,
    },
    ControllerEntry {
        name: "serviceaccount-controller",
        alias: "serviceaccount",
        account: "service-account-controller",
        in_all: true,
        id: Controller::ServiceAccount,
    },
    ControllerEntry {
        name: "serviceaccount-token-controller",
        alias: "serviceaccount-token",
        account: "",
        in_all: true,
        id: Controller::ServiceAccountToken,
    },
    ControllerEntry {
        name: "root-ca-certificate-publisher-controller",
        alias: "root-ca-cert-publisher",
        account: "root-ca-cert-publisher",
        in_all: true,
        id: Controller::RootCaPublisher,
    },
    ControllerEntry {
        name: "garbage-collector-controller",
        alias: "garbagecollector",
        account: "generic-garbage-collector",
        in_all: true,
        id: Controller::GarbageCollector,
    },
    ControllerEntry {
        name: "resourcequota-controller",
        alias: "resourcequota",
        account: "resourcequota-controller",
        in_all: true,
        id: Controller::ResourceQuota,
    },
    ControllerEntry {
        name: "endpoints-controller",
        alias: "endpoint",
        account: "endpoint-controller",
        in_all: true,
        id: Controller::Endpoints,
    },
    ControllerEntry {
        name: "endpointslice-controller",
        alias: "endpointslice",
        account: "endpointslice-controller",
        in_all: true,
        id: Controller::EndpointSlice,
    },
    ControllerEntry {
        name: "endpointslice-mirroring-controller",
        alias: "endpointslicemirroring",
        account: "endpointslicemirroring-controller",
        in_all: true,
        id: Controller::EndpointSliceMirroring,
    },
    ControllerEntry {
        name: "disruption-controller",
        alias: "disruption",
        account: "disruption-controller",
        in_all: true,
        id: Controller::Disruption,
    },
    ControllerEntry {
        name: "legacy-serviceaccount-token-cleaner-controller",
        alias: "legacy-service-account-token-cleaner",
        account: "legacy-service-account-token-cleaner",
        in_all: true,
        id: Controller::LegacyTokenCleaner,
    },
    ControllerEntry {
        name: "certificatesigningrequest-approving-controller",
        alias: "csrapproving",
        account: "certificate-controller",
        in_all: true,
        id: Controller::CsrApproving,
    },
    ControllerEntry {
        name: "certificatesigningrequest-signing-controller",
        alias: "csrsigning",
        account: "certificate-controller",
        in_all: true,
        id: Controller::CsrSigning,
    },
    ControllerEntry {
        name: "kube-apiserver-serving-clustertrustbundle-publisher-controller",
        alias: "",
        account: "kube-apiserver-serving-clustertrustbundle-publisher",
        in_all: true,
        id: Controller::TrustBundlePublisher,
    },
    ControllerEntry {
        name: "certificatesigningrequest-cleaner-controller",
        alias: "csrcleaner",
        account: "certificate-controller",
        in_all: true,
        id: Controller::CsrCleaner,
    },
    ControllerEntry {
        name: "podcertificaterequest-cleaner-controller",
        alias: "",
        account: "podcertificaterequestcleaner",
        in_all: true,
        id: Controller::PodCertificateRequestCleaner,
    },
    ControllerEntry {
        name: "token-cleaner-controller",
        alias: "tokencleaner",
        account: "token-cleaner",
        in_all: false,
        id: Controller::TokenCleaner,
    },
    ControllerEntry {
        name: "clusterrole-aggregation-controller",
        alias: "clusterrole-aggregation",
        account: "clusterrole-aggregation-controller",
        in_all: true,
        id: Controller::ClusterRoleAggregation,
    },
    ControllerEntry {
        name: "persistentvolumeclaim-protection-controller",
        alias: "pvc-protection",
        account: "pvc-protection-controller",
        in_all: true,
        id: Controller::ClaimProtection,
    },
    ControllerEntry {
        name: "persistentvolume-protection-controller",
        alias: "pv-protection",
        account: "pv-protection-controller",
        in_all: true,
        id: Controller::VolumeProtection,
    },
    ControllerEntry {
        name: "volumeattributesclass-protection-controller",
        alias: "",
        account: "volumeattributesclass-protection-controller",
        in_all: true,
        id: Controller::AttributesClassProtection,
    },
    ControllerEntry {
        name: "storage-version-migrator-controller",
        alias: "svm",
        account: "storage-version-migrator-controller",
        in_all: true,
        id: Controller::StorageVersionMigrator,
    },
    ControllerEntry {
        name: "storageversion-garbage-collector-controller",
        alias: "storage-version-gc",
        account: "storage-version-garbage-collector",
        in_all: true,
        id: Controller::StorageVersionCollector,
    },
    ControllerEntry {
        name: "ttl-after-finished-controller",
        alias: "ttl-after-finished",
        account: "ttl-after-finished-controller",
        in_all: true,
        id: Controller::TtlAfterFinished,
    },
];

/// Returns the controller names, for help text and error messages.
pub fn names() -> impl Iterator<Item = &'static str> {
    CONTROLLERS.iter().map(|known| known.name)
}
