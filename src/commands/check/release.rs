//! Infers a cluster's Kubernetes version from its objects, and compares it with the one that the server would serve.

use apimachinery::{
    Value,
    codec::{json, yaml},
    compatibility::NEWEST,
};
use registry::features::{Minor, OLDEST};

use super::report::Report;

/// The best evidence so far of the cluster's version: the newest control plane, or else the newest kubelet.
#[derive(Default)]
pub(super) struct ClusterRelease(Option<Evidence>);

/// A version that an object names. The order of the fields ranks the evidence.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Evidence {
    is_control_plane: bool,
    minor: u32,
    patch: u32,
    source: &'static str,
}

impl ClusterRelease {
    /// Takes note of an object's JSON. `key` lacks the store's prefix.
    pub(super) fn observe(&mut self, key: &str, object: &[u8]) {
        self.0 = self.0.max(evidence(key, object));
    }

    /// Reports how the cluster's version differs from the minor version `served`.
    pub(super) fn compare(&self, served: u32, report: &mut Report) {
        let ours = Minor(served);
        let Some(Evidence { is_control_plane, minor, patch, source }) = self.0 else {
            return report.note(format!(
                "No object names the cluster's version. If it is not {ours}, give it in --emulated-version."
            ));
        };
        let theirs = Minor(minor);
        if minor == served {
            return report.note(format!("This server would serve {ours}, which matches {source}."));
        }
        let found = format!("{source} has version {theirs}.{patch}, but this server would serve {ours}");
        let remedy = if (OLDEST..=NEWEST).contains(&minor) {
            format!("to stay on {theirs}, pass --emulated-version={theirs} --version=v{theirs}.{patch}")
        } else {
            format!("--emulated-version offers only {} to {}", Minor(OLDEST), Minor(NEWEST))
        };
        // Kubelets may lag behind by several releases, so they prove no jump.
        if is_control_plane && minor.abs_diff(served) > 1 {
            report.error(format!("{found}, and a cluster must not skip a minor version; {remedy}"));
        } else {
            report.warning(format!("{found}; {remedy}"));
        }
    }
}

/// The API server's own pod is no evidence, because its image does not tell which version it emulates.
fn evidence(key: &str, object: &[u8]) -> Option<Evidence> {
    let object = || json::decode(object).ok();
    let (is_control_plane, source, (minor, patch)) = if key == "/configmaps/kube-system/kubeadm-config" {
        let config = yaml::decode(object()?.str_at(&["data", "ClusterConfiguration"])?.as_bytes()).ok()?;
        (true, "kubeadm's ClusterConfiguration", parse(config.str_at(&["kubernetesVersion"])?)?)
    } else if key.starts_with("/pods/kube-system/kube-controller-manager-") {
        (true, "kube-controller-manager's image", parse(image_tag(&object()?)?)?)
    } else if key.starts_with("/minions/") {
        (false, "the newest kubelet", parse(object()?.str_at(&["status", "nodeInfo", "kubeletVersion"])?)?)
    } else {
        return None;
    };
    Some(Evidence { is_control_plane, minor, patch, source })
}

fn image_tag(pod: &Value) -> Option<&str> {
    let image = pod.at(&["spec", "containers"])?.as_array()?.first()?.str_at(&["image"])?;
    image.split('@').next()?.rsplit(':').next()
}

/// Returns the minor and patch numbers of a version such as `v1.34.3+k3s1`.
fn parse(version: &str) -> Option<(u32, u32)> {
    let (minor, rest) = version.trim_start_matches('v').strip_prefix("1.")?.split_once('.')?;
    Some((minor.parse().ok()?, rest.split(['-', '+', '_']).next()?.parse().ok()?))
}
