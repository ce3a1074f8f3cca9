//! Controller names as in kube-controller-manager, including its legacy aliases.

/// A controller that `--controllers` can select.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "`NAMES` describes each")]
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
pub struct Name {
    /// The controller's name.
    pub name: &'static str,
    /// A legacy name, or empty.
    alias: &'static str,
    /// Its service account in kube-system, or empty if it acts as kube-controller-manager itself.
    pub account: &'static str,
    /// Whether `*` includes it. Otherwise it must be named explicitly.
    pub in_all: bool,
    /// The controller that has this name.
    pub controller: Controller,
}

impl Name {
    pub(crate) fn is(&self, name: &str) -> bool {
        !name.is_empty() && (self.name == name || self.alias == name)
    }
}

/// All controllers. Those that create pods or need nodes exist only in kube-controller-manager.
pub const NAMES: &[Name] = &[
    Name {
        name: "namespace-controller",
        alias: "namespace",
        account: "namespace-controller",
        in_all: true,
        controller: Controller::Namespace,
    },
    Name {
        name: "serviceaccount-controller",
        alias: "serviceaccount",
        account: "service-account-controller",
        in_all: true,
        controller: Controller::ServiceAccount,
    },
    Name {
        name: "serviceaccount-token-controller",
        alias: "serviceaccount-token",
        account: "",
        in_all: true,
        controller: Controller::ServiceAccountToken,
    },
    Name {
        name: "root-ca-certificate-publisher-controller",
        alias: "root-ca-cert-publisher",
        account: "root-ca-cert-publisher",
        in_all: true,
        controller: Controller::RootCaPublisher,
    },
    Name {
        name: "garbage-collector-controller",
        alias: "garbagecollector",
        account: "generic-garbage-collector",
        in_all: true,
        controller: Controller::GarbageCollector,
    },
    Name {
        name: "resourcequota-controller",
        alias: "resourcequota",
        account: "resourcequota-controller",
        in_all: true,
        controller: Controller::ResourceQuota,
    },
    Name {
        name: "endpoints-controller",
        alias: "endpoint",
        account: "endpoint-controller",
        in_all: true,
        controller: Controller::Endpoints,
    },
    Name {
        name: "endpointslice-controller",
        alias: "endpointslice",
        account: "endpointslice-controller",
        in_all: true,
        controller: Controller::EndpointSlice,
    },
    Name {
        name: "endpointslice-mirroring-controller",
        alias: "endpointslicemirroring",
        account: "endpointslicemirroring-controller",
        in_all: true,
        controller: Controller::EndpointSliceMirroring,
    },
    Name {
        name: "disruption-controller",
        alias: "disruption",
        account: "disruption-controller",
        in_all: true,
        controller: Controller::Disruption,
    },
    Name {
        name: "legacy-serviceaccount-token-cleaner-controller",
        alias: "legacy-service-account-token-cleaner",
        account: "legacy-service-account-token-cleaner",
        in_all: true,
        controller: Controller::LegacyTokenCleaner,
    },
    Name {
        name: "certificatesigningrequest-approving-controller",
        alias: "csrapproving",
        account: "certificate-controller",
        in_all: true,
        controller: Controller::CsrApproving,
    },
    Name {
        name: "certificatesigningrequest-signing-controller",
        alias: "csrsigning",
        account: "certificate-controller",
        in_all: true,
        controller: Controller::CsrSigning,
    },
    Name {
        name: "kube-apiserver-serving-clustertrustbundle-publisher-controller",
        alias: "",
        account: "kube-apiserver-serving-clustertrustbundle-publisher",
        in_all: true,
        controller: Controller::TrustBundlePublisher,
    },
    Name {
        name: "certificatesigningrequest-cleaner-controller",
        alias: "csrcleaner",
        account: "certificate-controller",
        in_all: true,
        controller: Controller::CsrCleaner,
    },
    Name {
        name: "podcertificaterequest-cleaner-controller",
        alias: "",
        account: "podcertificaterequestcleaner",
        in_all: true,
        controller: Controller::PodCertificateRequestCleaner,
    },
    Name {
        name: "token-cleaner-controller",
        alias: "tokencleaner",
        account: "token-cleaner",
        in_all: false,
        controller: Controller::TokenCleaner,
    },
    Name {
        name: "clusterrole-aggregation-controller",
        alias: "clusterrole-aggregation",
        account: "clusterrole-aggregation-controller",
        in_all: true,
        controller: Controller::ClusterRoleAggregation,
    },
    Name {
        name: "persistentvolumeclaim-protection-controller",
        alias: "pvc-protection",
        account: "pvc-protection-controller",
        in_all: true,
        controller: Controller::ClaimProtection,
    },
    Name {
        name: "persistentvolume-protection-controller",
        alias: "pv-protection",
        account: "pv-protection-controller",
        in_all: true,
        controller: Controller::VolumeProtection,
    },
    Name {
        name: "volumeattributesclass-protection-controller",
        alias: "",
        account: "volumeattributesclass-protection-controller",
        in_all: true,
        controller: Controller::AttributesClassProtection,
    },
    Name {
        name: "storage-version-migrator-controller",
        alias: "svm",
        account: "storage-version-migrator-controller",
        in_all: true,
        controller: Controller::StorageVersionMigrator,
    },
    Name {
        name: "storageversion-garbage-collector-controller",
        alias: "storage-version-gc",
        account: "storage-version-garbage-collector",
        in_all: true,
        controller: Controller::StorageVersionCollector,
    },
    Name {
        name: "ttl-after-finished-controller",
        alias: "ttl-after-finished",
        account: "ttl-after-finished-controller",
        in_all: true,
        controller: Controller::TtlAfterFinished,
    },
];

/// Returns the controller names, for help text and error messages.
pub fn names() -> impl Iterator<Item = &'static str> {
    NAMES.iter().map(|known| known.name)
}
