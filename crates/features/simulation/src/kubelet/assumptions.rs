//! What a pod needs of its image or its machine. The simulation has neither, so it runs the pod and warns.

use std::collections::BTreeSet;

use apimachinery::{Value, fields::items, meta::Quantity};

use super::spec::{PodSpec, Refusal, unknown_port};
use crate::{events::NOT_ENFORCED, volumes::size};

/// Whether a runtime can start a container within fewer bytes depends on its version.
const SAFE_MEMORY_LIMIT: i64 = 4 << 20;

/// Returns the one warning that lists what is taken for granted, if anything is.
pub(super) fn warning(spec: &PodSpec<'_>) -> Option<Refusal> {
    let own = spec.pod.get("spec")?;
    let is_strict = own.str_at(&["securityContext", "supplementalGroupsPolicy"]) == Some("Strict");
    let of_pod = [
        (own.get("runtimeClassName").is_some(), "the runtime has the RuntimeClass's handler"),
        (own.get("hostUsers") == Some(&Value::from(false)), "the node supports user namespaces"),
        (own.get("resourceClaims").is_some(), "drivers prepare its resourceClaims"),
        (is_strict, "the runtime supports supplementalGroupsPolicy"),
    ];
    let of_containers = spec.containers.iter().flat_map(|container| of_container(spec, container));
    let all = of_containers.chain(of_pod).chain(spec.used_volumes().flat_map(of_volume));
    let needs: BTreeSet<&str> = all.filter_map(|(applies, need)| applies.then_some(need)).collect();
    let needs = Vec::from_iter(needs).join("; and ");
    (!needs.is_empty()).then(|| (NOT_ENFORCED, format!("A real kubelet runs this pod only if {needs}")))
}

fn of_container<'a>(spec: &PodSpec<'a>, container: &'a Value) -> [(bool, &'static str); 8] {
    let profile = |member| spec.security(container, member).and_then(|profile| profile.str_at(&["type"]));
    let has_image_user = spec.forbids_root(container) && spec.security(container, "runAsUser").is_none();
    let is_recursive = |mount: &Value| mount.str_at(&["recursiveReadOnly"]) == Some("Enabled");
    let is_from_file = |variable: &Value| variable.at(&["valueFrom", "fileKeyRef"]).is_some();
    let is_tiny = |limit: Quantity| (1..SAFE_MEMORY_LIMIT).contains(&limit.value());
    let hook_port = container.at(&["lifecycle", "postStart"]).and_then(|hook| unknown_port(container, hook));
    [
        (has_image_user, "the image's user is a number other than 0 (runAsNonRoot without runAsUser)"),
        (container.str_at(&["imagePullPolicy"]) == Some("Never"), "the node has the image (imagePullPolicy: Never)"),
        (profile("seccompProfile") == Some("Localhost"), "the node has the seccomp profile"),
        (profile("appArmorProfile").is_some_and(|kind| kind != "Unconfined"), "the node has the AppArmor profile"),
        (items(container, &["volumeMounts"]).iter().any(is_recursive), "the runtime supports recursiveReadOnly"),
        (items(container, &["env"]).iter().any(is_from_file), "an init container writes the file of its fileKeyRef"),
        (size(container, &["resources", "limits", "memory"]).is_some_and(is_tiny), "a memory limit below 4Mi suffices"),
        (hook_port.is_some(), "you declare the port that its postStart hook names"),
    ]
}

fn of_volume(volume: &Value) -> [(bool, &'static str); 5] {
    let projects =
        |kind: &str| items(volume, &["projected", "sources"]).iter().any(|source| source.get(kind).is_some());
    let must_exist = |kind: &str| !kind.is_empty() && !kind.ends_with("OrCreate");
    [
        (volume.str_at(&["hostPath", "type"]).is_some_and(must_exist), "the node has the hostPath, with its type"),
        (volume.get("csi").is_some(), "the node has the CSI driver of its inline volume"),
        (volume.get("flexVolume").is_some(), "the node has the flexVolume's driver"),
        (projects("clusterTrustBundle"), "the ClusterTrustBundles that it requires exist"),
        (projects("podCertificate"), "a signer issues its podCertificate"),
    ]
}
