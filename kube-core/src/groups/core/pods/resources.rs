//! Aggregates a pod's container resources to compute default pod-level requests and the QoS class.

use std::collections::BTreeMap;

use apimachinery::{Map, Str, Value, compatibility::Change, fields::items, meta::quantity::Quantity};
use registry::features::{FeatureGate, Features};

use crate::{defaults::set_all, strategy::restore};

/// The gate that defaults pod-level resources after admission, when all containers are known.
pub(super) const LATE_DEFAULTS: FeatureGate = FeatureGate::PodLevelResourcesFixDefaulting;

/// Quantities by resource name.
pub(crate) type Amounts = BTreeMap<Str, Quantity>;

/// Returns the quantities in `container.resources.requests` or `.limits`.
fn amounts(holder: &Value, list: &str) -> Amounts {
    amounts_in(holder.at(&["resources", list]))
}

/// Parses a resource list, skipping invalid quantities, which validation rejects.
pub fn amounts_in(list: Option<&Value>) -> Amounts {
    let list = list.and_then(Value::as_object);
    let parsed = |(name, value): &(Str, Value)| Some((name.clone(), Quantity::from_value(value).ok()?));
    list.into_iter().flatten().filter_map(parsed).collect()
}

/// Adds the quantities per resource.
pub(crate) fn add(to: &mut Amounts, more: &Amounts) {
    for (name, quantity) in more {
        match to.get_mut(name) {
            Some(sum) => sum.add(quantity),
            None => {
                to.insert(name.clone(), quantity.clone());
            }
        }
    }
}

/// Takes the maximum per resource.
pub(crate) fn raise(to: &mut Amounts, more: &Amounts) {
    for (name, quantity) in more {
        match to.get(name) {
            Some(held) if held >= quantity => {}
            _ => {
                to.insert(name.clone(), quantity.clone());
            }
        }
    }
}

pub(super) fn is_sidecar(container: &Value) -> bool {
    container.str_at(&["restartPolicy"]) == Some("Always")
}

/// Returns the peak requests of a pod's containers: either all containers and sidecars, or one init container plus the
/// sidecars before it.
pub(crate) fn container_requests(spec: &Value) -> Amounts {
    aggregate(spec, &|container| amounts(container, "requests"))
}

/// Returns the peak combined limits of a pod's containers.
pub(crate) fn container_limits(spec: &Value) -> Amounts {
    aggregate(spec, &|container| amounts(container, "limits"))
}

/// Returns a pod's requests: the container total, overridden by pod-level values.
pub fn pod_requests(spec: &Value) -> Amounts {
    pod_amounts(spec, "requests", &|container| amounts(container, "requests"))
}

/// Returns a pod's limits: the container total, overridden by pod-level values.
pub(crate) fn pod_limits(spec: &Value) -> Amounts {
    pod_amounts(spec, "limits", &|container| amounts(container, "limits"))
}

/// Returns a pod's requests or limits (`kind`), using `of_container` for each container's values.
pub(crate) fn pod_amounts(spec: &Value, kind: &str, of_container: &dyn Fn(&Value) -> Amounts) -> Amounts {
    let mut sum = aggregate(spec, of_container);
    sum.extend(amounts(spec, kind).into_iter().filter(|(name, _)| is_pod_level(name)));
    sum
}

fn aggregate(spec: &Value, of_container: &dyn Fn(&Value) -> Amounts) -> Amounts {
    let mut running = Amounts::new();
    for container in items(spec, &["containers"]) {
        add(&mut running, &of_container(container));
    }
    let (mut sidecars, mut worst) = (Amounts::new(), Amounts::new());
    for container in items(spec, &["initContainers"]) {
        let mut own = of_container(container);
        if is_sidecar(container) {
            add(&mut running, &own);
            add(&mut sidecars, &own);
            own = restricted(&sidecars, &own);
        } else {
            let beside = restricted(&sidecars, &own);
            add(&mut own, &beside);
        }
        // For resources that this container does not name, `worst` already includes the sidecars.
        raise(&mut worst, &own);
    }
    raise(&mut running, &worst);
    running
}

/// The amounts in `all` of the resources that `named` has.
fn restricted(all: &Amounts, named: &Amounts) -> Amounts {
    named.keys().filter_map(|name| Some((name.clone(), all.get(name)?.clone()))).collect()
}

fn is_compute(name: &str) -> bool {
    name == "cpu" || name == "memory"
}

/// Returns whether a resource may be specified at the pod level.
pub(crate) fn is_pod_level(name: &str) -> bool {
    name == "cpu" || name == "memory" || name.starts_with("hugepages-")
}

/// Returns whether a resource can be limited but not requested, since [`Change::LimitOnlyResources`].
pub(crate) fn is_limit_only(name: &str) -> bool {
    name == "swap" || name == "pids"
}

/// Returns whether a spec has pod-level resources that are counted in place of its containers'.
pub(super) fn has_pod_level(features: &Features, spec: &Value) -> bool {
    let counts = |name: &Str| is_pod_level(name) || !features.enabled(Change::LimitOnlyResources);
    let lists = ["requests", "limits"].into_iter().filter_map(|list| spec.at(&["resources", list])?.as_object());
    lists.flat_map(Map::keys).any(counts)
}

/// Completes the pod-level resources of a pod that has some, on creation and on resize.
pub(super) fn default_late(features: &Features, pod: &mut Value) {
    if pod.get("spec").is_some_and(|spec| has_pod_level(features, spec))
        && features.enabled(LATE_DEFAULTS)
        && features.enabled(FeatureGate::PodLevelResources)
        && let Some(spec) = pod.get_mut("spec")
    {
        default_pod_huge_pages(spec);
        default_pod_requests(spec);
        default_pod_limits(features, spec);
    }
}

/// Keeps the pod-level resources that an update omits, as clients that do not know the field do.
pub(super) fn keep_pod_level(features: &Features, new: &mut Value, old: &Value) {
    if features.enabled(LATE_DEFAULTS) && new.at(&["spec", "resources"]).is_none_or(Value::is_null) {
        restore(new, old, &["spec", "resources"]);
    }
}

/// Defaults the limit of each requested resource that every container limits: to their sum, or to a higher request.
fn default_pod_limits(features: &Features, spec: &mut Value) {
    let mut sums = container_limits(spec);
    let mut added = Vec::new();
    for (name, request) in amounts(spec, "requests") {
        let path = ["resources", "limits", name.as_str()];
        let zero_is_unset = features.enabled(Change::ZeroLimitIsUnset) && is_compute(&name);
        let is_unset = |limit: &Value| zero_is_unset && Quantity::from_value(limit).is_ok_and(|it| it.is_zero());
        let all_limit = super::validation::scope::containers(spec)
            .all(|container| container.at(&path).is_some_and(|limit| !is_unset(limit)));
        if all_limit
            && is_pod_level(&name)
            && spec.at(&path).is_none()
            && let Some(sum) = sums.remove(&name)
        {
            added.push((name, Value::from(if request > sum { request.text() } else { sum.text() })));
        }
    }
    set_all(spec, &["resources", "limits"], added);
}

/// Defaults pod-level requests to the containers' requests, or else to the pod-level limits.
pub(super) fn default_pod_requests(spec: &mut Value) {
    let limits = spec.at(&["resources", "limits"]).and_then(Value::as_object).cloned().unwrap_or_default();
    let mut requests = spec.at(&["resources", "requests"]).and_then(Value::as_object).cloned().unwrap_or_default();
    for (name, quantity) in container_requests(spec) {
        if matches!(name.as_str(), "cpu" | "memory") && !requests.contains_key(&name) {
            requests.insert(name, quantity.text());
        }
    }
    let missing: Vec<_> =
        limits.iter().filter(|(name, _)| is_pod_level(name) && !requests.contains_key(name)).cloned().collect();
    requests.extend(missing);
    if !requests.is_empty() {
        spec.set(&["resources", "requests"], requests);
    }
}

/// Defaults the pod's limits of huge pages to its containers' sums, if it has resources of its own.
pub(super) fn default_pod_huge_pages(spec: &mut Value) {
    let own = |spec: &Value, list| spec.at(&["resources", list]).and_then(Value::as_object).is_some_and(has_some);
    if !own(spec, "limits") && !own(spec, "requests") {
        return;
    }
    let mut added = Vec::new();
    for (name, sum) in container_limits(spec) {
        let is_given = ["requests", "limits"].into_iter().any(|list| spec.at(&["resources", list, &name]).is_some());
        if name.starts_with("hugepages-") && !is_given {
            added.push((name, Value::from(sum.text())));
        }
    }
    set_all(spec, &["resources", "limits"], added);
}

/// Returns the QoS class, which determines the pods a node starves first: `BestEffort`, `Burstable` or `Guaranteed`.
pub(crate) fn qos_class(spec: &Value) -> &'static str {
    let counted = |amounts: Amounts| -> Amounts {
        amounts.into_iter().filter(|(name, q)| matches!(name.as_str(), "cpu" | "memory") && q.sign() > 0).collect()
    };
    let pod_level = spec.get("resources").is_some_and(|resources| !resources.is_null());
    let holders: Vec<&Value> = match pod_level {
        true => vec![spec],
        false => items(spec, &["containers"]).iter().chain(items(spec, &["initContainers"])).collect(),
    };
    let (mut requests, mut limits) = (Amounts::new(), Amounts::new());
    let mut all_limited = true;
    for holder in holders {
        add(&mut requests, &counted(amounts(holder, "requests")));
        let own = counted(amounts(holder, "limits"));
        let relevant = !pod_level || spec.at(&["resources", "limits"]).and_then(Value::as_object).is_some_and(has_some);
        all_limited &= !relevant || (own.contains_key("cpu") && own.contains_key("memory"));
        add(&mut limits, &own);
    }
    if requests.is_empty() && limits.is_empty() {
        return "BestEffort";
    }
    if all_limited && requests == limits { "Guaranteed" } else { "Burstable" }
}

/// Like [`qos_class`], as the features define it: the class that CPU and memory have in every container.
pub(crate) fn qos_class_with(features: &Features, spec: &Value) -> &'static str {
    if !features.enabled(Change::ComputedQOSClass) {
        return qos_class(spec);
    }
    let decides_class: fn(&str) -> bool =
        if features.enabled(Change::QOSFromComputeResources) { is_compute } else { is_pod_level };
    let has_own = if features.enabled(FeatureGate::PodLevelResourcesFixKubeletQOSClass) {
        ["requests", "limits"].into_iter().any(|list| amounts(spec, list).keys().any(|name| decides_class(name)))
    } else {
        spec.get("resources").is_some_and(|resources| !resources.is_null())
    };
    let holders: Vec<&Value> = match has_own && features.enabled(FeatureGate::PodLevelResources) {
        true => vec![spec],
        false => items(spec, &["containers"]).iter().chain(items(spec, &["initContainers"])).collect(),
    };
    let class = |holder: &Value, name: &str| {
        let amount =
            |list| Quantity::from_value(holder.at(&["resources", list, name])?).ok().filter(|it| !it.is_zero());
        match (amount("requests"), amount("limits")) {
            (None, None) => "BestEffort",
            (request, limit) if request == limit => "Guaranteed",
            _ => "Burstable",
        }
    };
    let classes = holders.into_iter().flat_map(|holder| [class(holder, "cpu"), class(holder, "memory")]);
    classes.reduce(|one, other| if one == other { one } else { "Burstable" }).unwrap_or("BestEffort")
}

fn has_some(map: &Map) -> bool {
    !map.is_empty()
}

#[cfg(test)]
mod tests {
    use apimachinery::codec::json;

    use super::*;

    fn class(spec: &str) -> &'static str {
        qos_class(&json::decode(spec.as_bytes()).expect("valid JSON"))
    }

    #[test]
    fn the_class_follows_from_requests_and_limits() {
        assert_eq!(class(r#"{"containers":[{}]}"#), "BestEffort");
        assert_eq!(class(r#"{"containers":[{"resources":{"requests":{"cpu":"0"}}}]}"#), "BestEffort");
        assert_eq!(class(r#"{"containers":[{"resources":{"limits":{"example.dev/gpu":"1"}}}]}"#), "BestEffort");
        assert_eq!(class(r#"{"containers":[{"resources":{"requests":{"cpu":"1"}}}]}"#), "Burstable");
        let both = r#"{"resources":{"limits":{"cpu":"1","memory":"1Gi"},"requests":{"cpu":"1000m","memory":"1Gi"}}}"#;
        assert_eq!(class(&format!(r#"{{"containers":[{both}]}}"#)), "Guaranteed");
        assert_eq!(class(&format!(r#"{{"containers":[{both},{{}}]}}"#)), "Burstable");
        assert_eq!(class(&format!(r#"{{"containers":[{both}],"initContainers":[{{}}]}}"#)), "Burstable");
        assert_eq!(class(r#"{"containers":[{"resources":{"requests":{"cpu":"1"}}}],"resources":{}}"#), "BestEffort");
        let pod = r#""resources":{"limits":{"cpu":"1","memory":"1Gi"},"requests":{"cpu":"1","memory":"1Gi"}}"#;
        assert_eq!(class(&format!(r#"{{"containers":[{{}}],{pod}}}"#)), "Guaranteed");
    }

    #[test]
    fn pod_level_requests_are_those_of_the_containers_or_the_limits() {
        let mut spec = json::decode(
            br#"{"resources":{"limits":{"cpu":"2","memory":"1Gi"}},
                "containers":[{"resources":{"requests":{"cpu":"500m"}}},{"resources":{"requests":{"cpu":"250m"}}}]}"#,
        )
        .expect("valid JSON");
        default_pod_requests(&mut spec);
        assert_eq!(spec.str_at(&["resources", "requests", "cpu"]), Some("750m"));
        assert_eq!(spec.str_at(&["resources", "requests", "memory"]), Some("1Gi"));
    }

    #[test]
    fn sidecars_run_beside_all_that_start_after_them() {
        let spec = json::decode(
            br#"{"containers":[{"resources":{"requests":{"cpu":"1"}}}],"initContainers":[
                {"restartPolicy":"Always","resources":{"requests":{"cpu":"2"}}},
                {"resources":{"requests":{"cpu":"4"}}}]}"#,
        )
        .expect("valid JSON");
        assert_eq!(container_requests(&spec)["cpu"].text(), "6");
    }

    #[test]
    fn many_sidecars_with_distinct_resources_are_summed() {
        let sidecar = |i: usize| {
            let mut container = apimachinery::object! { "restartPolicy" => "Always" };
            container.set(&["resources", "requests", "cpu"], "1");
            container.set(&["resources", "requests", format!("a.b/{i}").as_str()], "1");
            container
        };
        let sidecars: Vec<Value> = (0..12_345).map(sidecar).collect();
        let sum = container_requests(&apimachinery::object! { "initContainers" => sidecars });
        assert_eq!((sum.len(), sum["cpu"].value(), sum["a.b/0"].value()), (12_346, 12_345, 1));
    }
}
