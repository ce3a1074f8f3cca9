//! The group versions registered in Kubernetes.

/// Every group version registered in the core API server of [`apimachinery::compatibility::OLDEST_EXACT`], served
/// or not.
pub(crate) const REGISTERED: &[(&str, &[&str])] = &[
    ("", &["v1"]),
    ("admissionregistration.k8s.io", &["v1", "v1alpha1", "v1beta1"]),
    ("apps", &["v1", "v1beta1", "v1beta2"]),
    ("authentication.k8s.io", &["v1", "v1alpha1", "v1beta1"]),
    ("authorization.k8s.io", &["v1", "v1beta1"]),
    ("autoscaling", &["v1", "v2"]),
    ("batch", &["v1", "v1beta1"]),
    ("certificates.k8s.io", &["v1", "v1alpha1", "v1beta1"]),
    ("coordination.k8s.io", &["v1", "v1alpha2", "v1beta1"]),
    ("discovery.k8s.io", &["v1", "v1beta1"]),
    ("events.k8s.io", &["v1", "v1beta1"]),
    ("extensions", &["v1beta1"]),
    ("flowcontrol.apiserver.k8s.io", &["v1", "v1beta1", "v1beta2", "v1beta3"]),
    ("internal.apiserver.k8s.io", &["v1alpha1"]),
    ("networking.k8s.io", &["v1", "v1beta1"]),
    ("node.k8s.io", &["v1", "v1alpha1", "v1beta1"]),
    ("policy", &["v1", "v1beta1"]),
    ("rbac.authorization.k8s.io", &["v1", "v1alpha1", "v1beta1"]),
    ("resource.k8s.io", &["v1", "v1alpha3", "v1beta1", "v1beta2"]),
    ("scheduling.k8s.io", &["v1", "v1alpha2", "v1beta1"]),
    ("storage.k8s.io", &["v1", "v1alpha1", "v1beta1"]),
    ("storagemigration.k8s.io", &["v1beta1"]),
];

/// The group versions that later releases added.
const ADDED: &[(u32, (&str, &str))] = &[
    (37, ("lifecycle.k8s.io", "v1alpha1")),
    (37, ("scheduling.k8s.io", "v1alpha3")),
    (37, ("storagemigration.k8s.io", "v1")),
    (38, ("authorization.k8s.io", "v1alpha1")),
];

/// The group versions that later releases removed.
const REMOVED: &[(u32, (&str, &str))] = &[(37, ("scheduling.k8s.io", "v1alpha2"))];

/// Returns the groups and versions that a release's core API server registers, in no particular order.
pub fn registered_in(release: u32) -> Vec<(&'static str, &'static str)> {
    let first = REGISTERED.iter().flat_map(|(group, versions)| versions.iter().map(|version| (*group, *version)));
    let all = first.chain(ADDED.iter().filter(|(since, _)| *since <= release).map(|(_, added)| *added));
    all.filter(|known| !REMOVED.iter().any(|(since, removed)| *since <= release && removed == known)).collect()
}
