//! Admission plugins for built-in kinds, one per file.

mod always_pull_images;
mod anti_affinity;
mod budget_guard;
mod certificates;
mod claim_resize;
mod declared_features;
mod default_classes;
mod event_rate;
mod extended_resources;
mod external_ips;
mod guarded;
mod image_policy;
mod leftovers;
mod limit_ranger;
mod mountable_secrets;
mod namespace_lifecycle;
mod namespaces;
mod node_restriction;
mod node_selectors;
mod owners;
mod parsed;
mod plugin_config;
mod pod_groups;
mod pod_resize;
mod pod_security;
mod pod_totals;
mod priority;
mod quota;
mod runtime_class;
mod service_account;
mod storage_protection;
mod taints;
mod toleration_coverage;
mod toleration_limits;
mod tolerations;
mod topology_labels;

use std::{collections::HashSet, sync::Arc};

use admission::RestMapper;
use apimachinery::{
    Value,
    compatibility::Change,
    meta::{GroupResource, status::Status},
};
use auth::Authorizer;
pub(crate) use budget_guard::BudgetGuard;
pub use event_rate::EventLimit;
pub use image_policy::ImagePolicySettings;
pub use leftovers::Leftovers;
pub use namespace_lifecycle::NamespaceLifecycle;
pub(crate) use node_selectors::NodeSelectorSettings;
pub use plugin_config::PluginConfigError;
pub(crate) use pod_security::PodSecuritySettings;
pub(crate) use pod_security::metrics::register as register_pod_security;
pub(crate) use priority::system_classes;
pub use quota::{LimitedResource, Recount};
use registry::{
    Lister, Listers, Registry,
    admission::{Admission, AlwaysAdmit, Attributes, Operation, OwnChain},
    features::{FeatureGate, Features},
};
pub(crate) use toleration_limits::TolerationSettings;

/// The settings of the admission plugins.
#[derive(Clone, Debug, Default)]
pub struct PluginOptions {
    /// How long pods stay on a node that is not ready, in seconds.
    pub not_ready_toleration_seconds: i64,
    /// How long pods stay on a node that cannot be reached, in seconds.
    pub unreachable_toleration_seconds: i64,
    /// Resources that may only be consumed under a covering quota.
    pub limited_resources: Vec<LimitedResource>,
    /// Pod security defaults for namespaces that specify none.
    pub(crate) pod_security: PodSecuritySettings,
    /// The node selectors for each namespace's pods.
    pub(crate) node_selectors: NodeSelectorSettings,
    /// Toleration defaults for namespaces that specify none.
    pub(crate) tolerations: TolerationSettings,
    /// Event rate limits, required by EventRateLimit.
    pub event_limits: Option<Vec<EventLimit>>,
    /// The image policy backend, required by ImagePolicyWebhook.
    pub image_policy: Option<ImagePolicySettings>,
    /// The feature gates.
    pub features: Features,
}

impl PluginOptions {
    /// Applies a plugin's section of `--admission-control-config-file`. Returns whether the plugin uses it.
    ///
    /// # Errors
    /// The configuration is invalid.
    pub fn configure(&mut self, plugin: &str, config: &Value) -> Result<bool, PluginConfigError> {
        match plugin {
            "EventRateLimit" => self.event_limits = Some(EventLimit::all_of(config)?),
            "ImagePolicyWebhook" => self.image_policy = Some(ImagePolicySettings::read(config)?),
            "PodNodeSelector" => self.node_selectors = node_selectors::read(config)?,
            "PodSecurity" => self.pod_security = PodSecuritySettings::read(config)?,
            "PodTolerationRestriction" => self.tolerations = TolerationSettings::read(config)?,
            "ResourceQuota" => self.limited_resources = LimitedResource::all_of(config)?,
            _ => return Ok(false),
        }
        Ok(true)
    }
}

/// The dependencies of the admission plugins.
pub struct PluginContext<'a> {
    listers: &'a Listers,
    chain: OwnChain,
    authorizer: &'a Arc<dyn Authorizer>,
    tables: &'a RestMapper,
    options: &'a PluginOptions,
}

impl<'a> PluginContext<'a> {
    /// The plugins read from `listers`, and their own writes go through `chain`, to which they will belong. `tables` has
    /// all served resources.
    pub fn new(
        listers: &'a Listers,
        chain: OwnChain,
        authorizer: &'a Arc<dyn Authorizer>,
        tables: &'a RestMapper,
        options: &'a PluginOptions,
    ) -> Self {
        Self { listers, chain, authorizer, tables, options }
    }
}

/// Feature-gated plugins and their gates.
const GATED: [(&str, &[FeatureGate]); 8] = [
    // Its gate, ConditionalAuthorization, cannot be enabled here.
    ("AuthorizationConditionsEnforcer", &[]),
    ("ClusterTrustBundleAttest", &[FeatureGate::ClusterTrustBundle]),
    ("PodGroupProtection", &[FeatureGate::GenericWorkload]),
    ("PodGroupWorkloadExists", &[FeatureGate::GenericWorkload]),
    ("JobValidation", &[FeatureGate::GenericWorkload, FeatureGate::WorkloadWithJob]),
    ("MutatingAdmissionPolicy", &[FeatureGate::MutatingAdmissionPolicy]),
    ("NodeDeclaredFeatureValidator", &[FeatureGate::NodeDeclaredFeatures]),
    ("PodTopologyLabels", &[FeatureGate::PodTopologyLabelsAdmission]),
];

/// Returns whether the emulated release lacks a plugin that another one has.
pub fn is_absent(name: &str, features: &Features) -> bool {
    match name {
        "PodGroupWorkloadExists" | "JobValidation" => features.enabled(Change::WorkloadPluginsRemoved),
        "AuthorizationConditionsEnforcer" => !features.enabled(Change::AuthorizationConditionsPlugin),
        _ => false,
    }
}

/// Returns whether a plugin is inactive because all of its feature gates are disabled.
pub fn is_idle(name: &str, features: &Features) -> bool {
    GATED.iter().any(|(plugin, gates)| *plugin == name && !gates.iter().any(|gate| features.enabled(*gate)))
}

/// Builds the plugin called `name`, or returns `None` if this module does not provide it.
pub fn build_plugin(name: &str, context: &PluginContext<'_>) -> Option<Arc<dyn Admission>> {
    let PluginContext { listers, authorizer, options: settings, .. } = context;
    let served = |group: &str, plural: &str| listers.get(group, plural).cloned();
    let lister = |group: &str, plural: &str| listers.of(group, plural).clone();
    let writer =
        |group: &str, plural: &str| Arc::new(Registry::new(lister(group, plural), Arc::new(context.chain.clone())));
    let plugin: Arc<dyn Admission> = match name {
        "AlwaysPullImages" => Arc::new(always_pull_images::AlwaysPullImages),
        "NamespaceAutoProvision" => Arc::new(namespaces::AutoProvision(writer("", "namespaces"))),
        "NamespaceExists" => Arc::new(namespaces::Exists(lister("", "namespaces"))),
        "LimitPodHardAntiAffinityTopology" => Arc::new(anti_affinity::LimitAntiAffinity),
        "PodNodeSelector" => Arc::new(node_selectors::NodeSelectors {
            namespaces: lister("", "namespaces"),
            settings: settings.node_selectors.clone(),
        }),
        "PodTolerationRestriction" => Arc::new(toleration_limits::TolerationLimits {
            features: settings.features.clone(),
            namespaces: lister("", "namespaces"),
            settings: settings.tolerations.clone(),
        }),
        "EventRateLimit" => Arc::new(event_rate::EventRate::new(settings.event_limits.as_deref().unwrap_or_default())),
        "ImagePolicyWebhook" => Arc::new(image_policy::ImagePolicy::new(settings.image_policy.clone()?)),
        "ExtendedResourceToleration" => Arc::new(extended_resources::ExtendedResources),
        "OwnerReferencesPermissionEnforcement" => {
            Arc::new(owners::Owners { authorizer: (*authorizer).clone(), tables: context.tables.clone() })
        }
        "DenyServiceExternalIPs" => Arc::new(external_ips::DenyExternalIps),
        "ClusterTrustBundleAttest" => Arc::new(certificates::Attesting((*authorizer).clone())),
        "PodGroupProtection" => Arc::new(pod_groups::Protection),
        // Neither workloads nor pod groups can exist if they are not served.
        "PodGroupWorkloadExists" => match served("scheduling.k8s.io", "workloads") {
            Some(workloads) => Arc::new(pod_groups::WorkloadExists(workloads)),
            None => Arc::new(AlwaysAdmit),
        },
        "JobValidation" => match served("scheduling.k8s.io", "podgroups") {
            Some(groups) => Arc::new(pod_groups::Jobs(groups)),
            None => Arc::new(AlwaysAdmit),
        },
        "NodeDeclaredFeatureValidator" => Arc::new(declared_features::DeclaredFeatures(lister("", "nodes"))),
        "LimitRanger" => Arc::new(limit_ranger::LimitRanger::new(lister("", "limitranges"))),
        "ServiceAccount" => Arc::new(service_account::ServiceAccount { accounts: lister("", "serviceaccounts") }),
        "PodSecurity" => Arc::new(pod_security::PodSecurity::new(
            lister("", "namespaces"),
            lister("", "pods"),
            settings.pod_security.clone(),
        )),
        "NodeRestriction" => Arc::new(node_restriction::NodeRestriction::new(lister, authorizer, &settings.features)),
        "TaintNodesByCondition" => Arc::new(taints::TaintNodes),
        "Priority" => Arc::new(priority::Priority {
            classes: lister("scheduling.k8s.io", "priorityclasses"),
            defaults: Default::default(),
            groups: settings.features.enabled(FeatureGate::WorkloadAwarePreemption),
        }),
        "RuntimeClass" => Arc::new(runtime_class::RuntimeClass { classes: lister("node.k8s.io", "runtimeclasses") }),
        "DefaultTolerationSeconds" => Arc::new(tolerations::DefaultTolerations::new(settings)),
        "CertificateApproval" => Arc::new(certificates::Approval((*authorizer).clone())),
        "CertificateSigning" => Arc::new(certificates::Signing((*authorizer).clone())),
        "CertificateSubjectRestriction" => Arc::new(certificates::SubjectRestriction),
        "PodTopologyLabels" => Arc::new(topology_labels::TopologyLabels { nodes: lister("", "nodes") }),
        "PodResizeValidator" => Arc::new(pod_resize::PodResize { nodes: lister("", "nodes") }),
        "DefaultStorageClass" => Arc::new(default_classes::DefaultClass {
            classes: lister("storage.k8s.io", "storageclasses"),
            kind: &default_classes::STORAGE,
            defaults: Default::default(),
        }),
        "DefaultIngressClass" => Arc::new(default_classes::DefaultClass {
            classes: lister("networking.k8s.io", "ingressclasses"),
            kind: &default_classes::INGRESS,
            defaults: Default::default(),
        }),
        "PersistentVolumeClaimResize" => {
            Arc::new(claim_resize::ClaimResize { classes: lister("storage.k8s.io", "storageclasses") })
        }
        "ResourceQuota" => {
            Arc::new(quota::ResourceQuota::new(writer("", "resourcequotas"), &settings.limited_resources, listers))
        }
        "StorageObjectInUseProtection" => Arc::new(storage_protection::StorageProtection {
            classes: settings.features.enabled(FeatureGate::VolumeAttributesClass),
        }),
        _ => return None,
    };
    Some(Arc::new(guarded::Guarded(plugin)))
}

/// Returns whether a write creates an object of this core resource.
fn creates(a: &Attributes<'_>, plural: &str) -> bool {
    a.operation == Operation::Create && a.subresource.is_empty() && a.row.group.is_empty() && a.row.plural == plural
}

/// Returns whether a write creates or updates a pod, excluding subresources.
fn writes_pod(a: &Attributes<'_>) -> bool {
    matches!(a.operation, Operation::Create | Operation::Update) && a.subresource.is_empty() && a.is_of("", "pods")
}

/// Returns the target resource as named in errors.
fn resource_of(a: &Attributes<'_>) -> GroupResource {
    GroupResource::new(a.row.group.clone(), a.row.plural.clone())
}

/// Returns an object's latest state. A NotFound error names the lowercase kind, as in upstream's plugins.
async fn found(lister: &Lister, namespace: &str, name: &str) -> Result<Value, Status> {
    lister.get_value(namespace, name).await.map_err(|status| match status.code {
        404 => {
            let kind = lister.row.kind.to_ascii_lowercase();
            Status::not_found(&GroupResource::new(lister.row.group.clone(), kind), name)
        }
        _ => status,
    })
}

/// Checks that a configuration has one of these apiVersion and kind pairs. `expected` describes them in the error.
fn expect_kind(config: &Value, known: &[(&str, &str)], expected: &'static str) -> Result<(), PluginConfigError> {
    let text = |member: &str| config.str_at(&[member]).unwrap_or_default();
    let (api_version, kind) = (text("apiVersion"), text("kind"));
    match known.contains(&(api_version, kind)) {
        true => Ok(()),
        false => {
            Err(PluginConfigError::OtherKind { api_version: api_version.to_owned(), kind: kind.to_owned(), expected })
        }
    }
}

/// Returns whether a pod mirrors a kubelet's static pod.
fn is_mirror(pod: &Value) -> bool {
    pod.at(&["metadata", "annotations", "kubernetes.io/config.mirror"]).is_some()
}

/// Aggregates errors into one message in upstream's format: deduplicated, and bracketed only if there are several.
fn aggregated(mut findings: Vec<String>) -> String {
    let mut told = HashSet::with_capacity(findings.len());
    findings.retain(|finding| told.insert(finding.clone()));
    match findings.as_slice() {
        [one] => one.clone(),
        many => format!("[{}]", many.join(", ")),
    }
}
