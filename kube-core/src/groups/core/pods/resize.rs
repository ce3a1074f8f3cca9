//! `pods/resize`: changes the CPU and memory of a running pod's containers.

use apimachinery::{Map, Value, compatibility::Change, fields::items, meta::FieldError};
use registry::{features::FeatureGate, resource::WriteContext};

use super::{
    claimed,
    resources::{amounts_in, default_late, has_pod_level, is_sidecar, keep_pod_level, qos_class_with},
    validation,
};
use crate::{
    defaults::is_empty,
    strategy::{SubresourceRules, restore, restore_metadata},
    validation::{Errors, Field},
};

/// The rules for the resize subresource.
pub(super) const RESIZE: SubresourceRules = SubresourceRules { name: "resize", update, validate };

/// The path of the pod-level resources.
const POD_LEVEL: [&str; 2] = ["spec", "resources"];

/// The members of a container that a resize takes from the request.
const RESIZED: [&str; 2] = ["resources", "resizePolicy"];

/// The gate that allows resizing non-sidecar init containers.
const INIT_CONTAINERS: FeatureGate = FeatureGate::InPlacePodVerticalScalingInitContainers;

/// The gate that allows resizing memory-backed volumes.
const VOLUMES: FeatureGate = FeatureGate::InPlacePodVerticalScalingMemoryBackedVolumes;
/// The change that allows resizing pods and containers that have resource claims.
const WITH_CLAIMS: Change = Change::ResizeWithClaims;
/// The change that checks a resize's amounts first, and the rest of the pod only if they are valid.
const STAGED: Change = Change::StagedResizeChecks;

const NO_POD_LEVEL: &str = "resize of pods with pod-level resources is forbidden when \
                            InPlacePodLevelResourcesVerticalScalingEnabled feature gate is disabled";
const ONLY_CPU_AND_MEMORY: &str = "only cpu and memory resources are mutable";
const ONLY_IN_MEMORY: &str = "sizeLimit is only mutable for memory-backed emptyDir volumes";
const RESTARTING_INIT: &str = "non-sidecar init containers with a resize policy of RestartContainer cannot be resized";

fn update(cx: &WriteContext<'_>, new: &mut Value, old: &Value) {
    keep_resized(cx, new, old);
    keep_pod_level(cx.features, new, old);
    default_late(cx.features, new);
}

/// Keeps only changes to container and pod-level resources. If the containers differ, leaves the object for validation
/// to reject.
fn keep_resized(cx: &WriteContext<'_>, new: &mut Value, old: &Value) {
    let lists = ["containers", "initContainers"].map(|list| (list, ["spec", list]));
    if lists.iter().any(|(_, path)| items(new, path).len() != items(old, path).len()) {
        return;
    }
    let sent = new.clone();
    let resized = lists.map(|(list, path)| (list, with_resources_of(items(new, &path), items(old, &path))));
    restore(new, old, &["spec"]);
    restore(new, old, &["status"]);
    restore_metadata(new, old);
    for (list, containers) in resized {
        if !containers.is_empty() {
            new.set(&["spec", list], containers);
        }
    }
    for (gate, path) in
        [(FeatureGate::InPlacePodLevelResourcesVerticalScaling, POD_LEVEL), (VOLUMES, ["spec", "volumes"])]
    {
        if cx.features.enabled(gate) {
            restore(new, &sent, &path);
        }
    }
}

/// Returns the old containers with the new resources, or the new containers unchanged if their order differs.
fn with_resources_of(new: &[Value], old: &[Value]) -> Vec<Value> {
    if new.iter().zip(old).any(|(new, old)| new.get("name") != old.get("name")) {
        return new.to_vec();
    }
    let merged = |(new, old): (&Value, &Value)| {
        let mut container = old.clone();
        RESIZED.iter().for_each(|member| restore(&mut container, new, &[member]));
        container
    };
    new.iter().zip(old).map(merged).collect()
}

/// Returns why a pod cannot be resized at all, if so.
fn refusal(old: &Value) -> Option<&'static str> {
    if old.at(&["metadata", "annotations", "kubernetes.io/config.mirror"]).is_some() {
        return Some("static pods cannot be resized");
    }
    (old.str_at(&["spec", "os", "name"]) == Some("windows")).then_some("windows pods cannot be resized")
}

fn validate(cx: &WriteContext<'_>, new: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    if let Some(why) = refusal(old.value()) {
        errors.push(FieldError::forbidden("[]", why));
        return;
    }
    validation::validate_pod(new, old.value(), errors);
    let spec = new.at("spec");
    let class = |pod: &Value| qos_class_with(cx.features, pod.get("spec").unwrap_or(&Value::Null));
    let before = old.value().str_at(&["status", "qosClass"]).unwrap_or_else(|| class(old.value()));
    if before != class(new.value()) {
        let shown = new.value().str_at(&["status", "qosClass"]).unwrap_or_default();
        spec.invalid_as(shown, "Pod QOS Class may not change as a result of resizing", errors);
    }
    if !errors.enabled(STAGED) && !node_resizes(old.value()) {
        spec.forbidden("Pod running on node without support for resize", errors);
    }
    let old_spec = old.at("spec");
    let asks = |spec: &Value| has_pod_level(cx.features, spec) || spec.at(&["resources", "limits", "swap"]).is_some();
    let has_pod_level = asks(spec.value()) || asks(old_spec.value());
    if has_pod_level {
        if !errors.enabled(FeatureGate::InPlacePodLevelResourcesVerticalScaling) {
            return errors.push(FieldError::forbidden("[]", NO_POD_LEVEL));
        }
        pod_level(&spec, &old_spec, errors);
    }
    claims(&spec, items(old.value(), &["status", "nodeAllocatableResourceClaimStatuses"]), errors);
    claimed::extra::validate_resize(&spec, old.value(), errors);
    let found = errors.len();
    same_containers(&spec, &old_spec, errors);
    if errors.len() > found {
        return;
    }

    if errors.enabled(STAGED) {
        new_amounts(&spec, &old_spec, errors);
        if errors.len() > 0 {
            return;
        }
    } else {
        for (i, old) in resizable_init_containers(&old_spec, errors) {
            nothing_removed(&spec.at("initContainers").index(i), old, errors);
        }
        nothing_removed_from_containers(&spec, &old_spec, errors);
    }

    only_cpu_and_memory(&spec, &old_spec, errors);
    if errors.enabled(VOLUMES) {
        volumes(&spec.at("volumes"), &old_spec.at("volumes"), errors);
    }

    let resources = spec.at("resources");
    let old_resources = old_spec.at("resources");
    if errors.len() == 0
        && !has_pod_level
        && (resources.is_set() != old_resources.is_set() || !resources.same(&old_resources))
    {
        spec.forbidden(ONLY_CPU_AND_MEMORY, errors);
    }
}

/// Validates the changes to the amounts of containers and to the sizes of volumes.
fn new_amounts(spec: &Field<'_>, old_spec: &Field<'_>, errors: &mut Errors) {
    nothing_removed_from_containers(spec, old_spec, errors);

    let init_containers = spec.at("initContainers");
    for (i, old) in resizable_init_containers(old_spec, errors) {
        let container = init_containers.index(i);
        nothing_removed(&container, old, errors);
        if !is_sidecar(old) && changes_resources(container.value(), old) {
            forbid_restarts(&container, errors);
        }
    }

    let volumes = spec.at("volumes");
    let old_volumes = old_spec.at("volumes");
    if volumes.len() == old_volumes.len() {
        for i in 0..volumes.len() {
            new_size(&volumes.index(i), &old_volumes.index(i), errors);
        }
    }
}

/// Validates that an `emptyDir` gains, loses or changes its size only if it is in memory.
fn new_size(volume: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    let folder = volume.at("emptyDir");
    let old_folder = old.at("emptyDir");
    if !folder.is_set() || !old_folder.is_set() || !volume.at("name").same(&old.at("name")) {
        return;
    }

    let limit = folder.at("sizeLimit");
    let old_limit = old_folder.at("sizeLimit");
    let is_changed = limit.is_set() != old_limit.is_set() || limit.quantity() != old_limit.quantity();
    if is_changed && folder.at("medium").text() != "Memory" {
        limit.forbidden(ONLY_IN_MEMORY, errors);
    }
}

/// Returns the init containers that a resize may change, with their indexes.
fn resizable_init_containers<'a>(spec: &Field<'a>, errors: &Errors) -> Vec<(usize, &'a Value)> {
    let all_resizable = errors.enabled(INIT_CONTAINERS);
    let containers = items(spec.value(), &["initContainers"]).iter().enumerate();
    containers.filter(|(_, container)| all_resizable || is_sidecar(container)).collect()
}

/// Returns whether a container's requests, limits or claims differ.
fn changes_resources(new: &Value, old: &Value) -> bool {
    let amounts = |container: &Value, list: &str| amounts_in(container.at(&["resources", list]));
    ["requests", "limits"].into_iter().any(|list| amounts(new, list) != amounts(old, list))
        || items(new, &["resources", "claims"]) != items(old, &["resources", "claims"])
}

/// Reports each policy that would restart a resized init container, which runs only once.
fn forbid_restarts(container: &Field<'_>, errors: &mut Errors) {
    for policy in items(container.value(), &["resizePolicy"]) {
        if policy.str_at(&["restartPolicy"]) == Some("RestartContainer") {
            container.forbidden(RESTARTING_INIT, errors);
        }
    }
}

/// Validates a resize against the claims that give the pod some of the node's own resources.
fn claims(spec: &Field<'_>, claims: &[Value], errors: &mut Errors) {
    if claims.is_empty() {
        return;
    }
    if !errors.enabled(WITH_CLAIMS) {
        spec.forbidden("pods with node allocatable resource claims cannot be resized", errors);
    } else if errors.enabled(FeatureGate::DRANodeAllocatableResources)
        && let Some(why) = claimed::shortfall(spec.value(), claims)
    {
        let own = spec.at("resources");
        own.invalid_as(validation::internal::shown("ResourceRequirements", own.value()), why, errors);
    }
}

/// Validates that only the sizes of memory-backed volumes change.
fn volumes(new: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    if new.len() != old.len() {
        return new.forbidden("volumes may not be added or removed on resize", errors);
    }
    for i in 0..new.len() {
        let (new, old) = (new.index(i), old.index(i));
        let (folder, old_folder) = (new.at("emptyDir"), old.at("emptyDir"));
        let (limit, mut rest) = (folder.at("sizeLimit"), new.value().clone());
        if folder.is_set() {
            restore(&mut rest, old.value(), &["emptyDir", "sizeLimit"]);
        }
        let (size, old_size) = (limit.quantity(), old_folder.at("sizeLimit").quantity());
        if !new.at("name").same(&old.at("name")) {
            new.at("name").forbidden("volumes may not be renamed or reordered on resize", errors);
        } else if !rest.semantic_eq(old.value()) {
            new.forbidden("only sizeLimit of memory-backed emptyDir volumes is mutable on resize", errors);
        } else if errors.enabled(STAGED) {
            // `new_size` has checked the size.
        } else if size.is_zero() != old_size.is_zero() {
            limit.forbidden("adding or removing sizeLimit on an existing volume is not allowed", errors);
        } else if size != old_size && folder.at("medium").text() != "Memory" {
            limit.forbidden(ONLY_IN_MEMORY, errors);
        }
    }
}

/// Returns whether the kubelet supports resizing, which it shows by reporting running containers' resources.
fn node_resizes(pod: &Value) -> bool {
    let running = items(pod, &["status", "containerStatuses"]).iter().find(|s| s.at(&["state", "running"]).is_some());
    running.is_none_or(|status| status.get("resources").is_some())
}

/// Validates that pod-level requests and limits change only in CPU and memory and are not removed.
fn pod_level(spec: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    let (new, old) = (spec.at("resources"), old.at("resources"));
    if !new.is_set() {
        if old.is_set() {
            new.forbidden("pod-level resources cannot be removed", errors);
        }
        return;
    }
    for (list, what) in [("requests", "pod-level resource requests"), ("limits", "pod-level resource limits")] {
        let (now, before) = (new.at(list), old.at(list));
        let gone = before.value().as_object().into_iter().flatten().any(|(name, _)| now.value().get(name).is_none());
        if gone {
            now.forbidden(format!("{what} cannot be removed"), errors);
        }
    }
    if changes_other_amounts(new.value(), old.value()) || !new.at("claims").same(&old.at("claims")) {
        spec.forbidden("only cpu and memory resources are mutable at pod-level", errors);
    }
}

fn same_containers(new: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    for list in ["containers", "initContainers"] {
        let (new, old) = (new.at(list), old.at(list));
        if new.len() != old.len() {
            new.forbidden(format!("{list} may not be added or removed on resize"), errors);
            continue;
        }
        for i in 0..new.len() {
            let (new, old) = (new.index(i), old.index(i));
            if !new.at("name").same(&old.at("name")) {
                new.at("name").forbidden(format!("{list} may not be renamed or reordered on resize"), errors);
            }
        }
    }
}

fn nothing_removed_from_containers(spec: &Field<'_>, old_spec: &Field<'_>, errors: &mut Errors) {
    for (i, old) in items(old_spec.value(), &["containers"]).iter().enumerate() {
        nothing_removed(&spec.at("containers").index(i), old, errors);
    }
}

/// Validates that a container's requests and limits, which may change, are not removed.
fn nothing_removed(new: &Field<'_>, old: &Value, errors: &mut Errors) {
    let amounts = |container: &Value, list: &str| -> Map {
        container.at(&["resources", list]).and_then(Value::as_object).cloned().unwrap_or_default()
    };
    for (list, what) in [("requests", "resource requests"), ("limits", "resource limits")] {
        let kept = amounts(new.value(), list);
        if amounts(old, list).keys().any(|name| !kept.contains_key(name)) {
            new.at("resources").at(list).forbidden(format!("{what} cannot be removed"), errors);
        }
    }
}

fn only_cpu_and_memory(spec: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    let pairs = |list: &'static str| spec.at(list).items().iter().zip(old.at(list).items());
    for (new, old) in pairs("containers") {
        if changes_more(new, old, errors) {
            spec.forbidden(ONLY_CPU_AND_MEMORY, errors);
        }
    }
    let resizable = errors.enabled(INIT_CONTAINERS);
    let containers = spec.at("initContainers");
    for (i, (new, old)) in pairs("initContainers").enumerate() {
        let place = containers.index(i);
        let is_changed = !new.semantic_eq(old);
        if !is_sidecar(new) && !resizable {
            if is_changed {
                spec.forbidden("resources for non-sidecar init containers are immutable", errors);
            }
            continue;
        }
        if changes_more(new, old, errors) {
            place.forbidden("only cpu and memory resources for init or sidecar containers are mutable", errors);
        }
        if is_changed && !is_sidecar(new) && !errors.enabled(STAGED) {
            forbid_restarts(&place, errors);
        }
    }
}

/// Returns whether a container changes in more than its CPU and memory. Before [`WITH_CLAIMS`], one that had claims
/// always does, and new claims do not count.
fn changes_more(new: &Value, old: &Value, errors: &Errors) -> bool {
    let mut rest = new.clone();
    for path in [["resources", "requests"], ["resources", "limits"]] {
        restore(&mut rest, old, &path);
    }
    if !errors.enabled(WITH_CLAIMS) {
        restore(&mut rest, old, &["resources", "claims"]);
    }
    let [now, before] = [new, old].map(|container| container.get("resources").unwrap_or(&Value::Null));
    (!is_empty(before.get("claims")) && !errors.enabled(WITH_CLAIMS))
        || changes_other_amounts(now, before)
        || !rest.semantic_eq(old)
}

/// Returns whether requests or limits differ in a resource other than CPU and memory.
fn changes_other_amounts(new: &Value, old: &Value) -> bool {
    let others = |resources: &Value, list: &str| {
        let mut amounts = amounts_in(resources.get(list));
        amounts.retain(|name, _| !matches!(name.as_str(), "cpu" | "memory"));
        amounts
    };
    ["requests", "limits"].into_iter().any(|list| others(new, list) != others(old, list))
}

#[cfg(test)]
mod tests {
    use apimachinery::{array, object};
    use auth::User;

    use super::*;

    fn pod(containers: Value) -> Value {
        object! {
            "metadata" => object! {}, "spec" => object! { "containers" => containers },
            "status" => object! { "qosClass" => "Burstable" },
        }
    }

    fn container(name: &str, cpu: &str) -> Value {
        object! { "name" => name, "resources" => object! { "requests" => object! { "cpu" => cpu } } }
    }

    fn check(new: Value, expect: &[&str]) {
        let (old, user) = (pod(array![container("c", "1")]), User::default());
        let cx = WriteContext {
            group: "",
            version: "v1",
            namespace: "n",
            subresource: "resize",
            user: &user,
            features: &Default::default(),
        };
        let (mut new, mut errors) = (new, Errors::default());
        update(&cx, &mut new, &old);
        let own = RESIZE.validate;
        own(&cx, &Field::root(&new), &Field::root(&old), &mut errors);
        let texts: Vec<String> = errors.into_vec().iter().map(ToString::to_string).collect();
        let about_resize = |t: &&String| ["resize", "removed", "mutable", "resizing"].iter().any(|w| t.contains(w));
        assert_eq!(texts.iter().filter(about_resize).map(String::as_str).collect::<Vec<_>>(), expect);
    }

    #[test]
    fn cpu_may_change_and_nothing_may_go() {
        check(pod(array![container("c", "2")]), &[]);
        let mut other = container("c", "2");
        other.set(&["image"], "ignored");
        check(pod(array![other]), &[]);
        let mut bare = container("c", "1");
        bare.set(&["resources", "requests"], object! { "memory" => "1Gi" });
        let path = "spec.containers[0].resources.requests: Forbidden: resource requests cannot be removed";
        check(pod(array![bare]), &[path]);
        let mut more = container("c", "1");
        more.set(&["resources", "requests", "ephemeral-storage"], "1Gi");
        check(pod(array![more]), &["spec: Forbidden: only cpu and memory resources are mutable"]);
    }

    #[test]
    fn the_containers_stay_the_same() {
        check(
            pod(array![container("c", "1"), container("d", "1")]),
            &["spec.containers: Forbidden: containers may not be added or removed on resize"],
        );
        check(
            pod(array![container("d", "1")]),
            &["spec.containers[0].name: Forbidden: containers may not be renamed or reordered on resize"],
        );
    }
}
