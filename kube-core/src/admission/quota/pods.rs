//! Quota usage of pods.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use apimachinery::{
    Str, Value,
    compatibility::Change,
    meta::{Quantity, quantity::Format},
};

use crate::{
    admission::pod_totals::{PodTotals, container_statuses, is_infeasible},
    groups::core::pods::{Amounts, add, amounts_in, is_pod_level, pod_amounts, raise},
    validation::{is_extended_resource, is_native},
};

/// Resources that, for historical reasons, every container must specify if a quota limits them.
const REQUIRED: [&str; 6] = ["cpu", "memory", "requests.cpu", "requests.memory", "limits.cpu", "limits.memory"];

/// All pod quota entries with fixed names.
const COUNTED: [&str; 11] = [
    "count/pods",
    "cpu",
    "memory",
    "ephemeral-storage",
    "requests.cpu",
    "requests.memory",
    "requests.ephemeral-storage",
    "limits.cpu",
    "limits.memory",
    "limits.ephemeral-storage",
    "pods",
];

/// The prefix that turns a device class name into its implicit extended resource name.
pub(super) const CLASS_RESOURCE: &str = "deviceclass.resource.kubernetes.io/";

/// Returns whether a quota entry refers to an extended resource.
pub(super) fn is_extended_entry(entry: &str) -> bool {
    entry.strip_prefix("requests.").is_some_and(|name| !is_native(name) || name.starts_with(CLASS_RESOURCE))
}

/// Returns whether a quota entry applies to pods.
pub(super) fn counts(name: &str) -> bool {
    COUNTED.contains(&name)
        || name.starts_with("hugepages-")
        || name.starts_with("requests.hugepages-")
        || is_extended_entry(name)
}

/// Rejects a pod whose containers do not specify resources that the quota limits.
pub(super) fn check_named(bounded: &BTreeSet<&Str>, pod: &Value) -> Result<(), String> {
    let spec = pod.get("spec").unwrap_or(&Value::Null);
    let says_itself = |list: &str| {
        let amounts = spec.at(&["resources", list]).and_then(Value::as_object);
        amounts.is_some_and(|amounts| amounts.keys().any(|name| is_pod_level(name)))
    };
    let mut required: Vec<&Str> = bounded.iter().copied().filter(|name| REQUIRED.contains(&name.as_str())).collect();
    if says_itself("requests") || says_itself("limits") {
        if !Change::QuotaNeedsEachResource.applies() {
            return Ok(());
        }
        let amounts = |list| amounts_in(spec.at(&["resources", list]));
        let own = usage_of(&amounts("requests"), &amounts("limits"));
        required.retain(|name| !own.contains_key(*name));
    }

    let mut missing: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for list in ["containers", "initContainers"] {
        for container in spec.get(list).and_then(Value::as_array).unwrap_or_default() {
            let amounts = |list| amounts_in(container.at(&["resources", list]));
            let usage = usage_of(&amounts("requests"), &amounts("limits"));
            for name in &required {
                if !usage.contains_key(*name) {
                    missing.entry(name).or_default().insert(container.str_at(&["name"]).unwrap_or_default());
                }
            }
        }
    }
    if missing.is_empty() {
        return Ok(());
    }
    let told = missing
        .into_iter()
        .map(|(name, containers)| format!("{name} for: {}", containers.into_iter().collect::<Vec<_>>().join(",")));
    Err(format!("must specify {}", told.collect::<Vec<_>>().join("; ")))
}

/// Returns a non-terminal pod's usage. With `resizes`, node-allocated resources also count.
pub(super) fn usage(pod: &Value, resizes: bool) -> Amounts {
    let (mut requests, mut limits) = if Change::PodLevelQuotaUsage.applies() {
        let totals = PodTotals::of(pod);
        (totals.requests(), totals.limits())
    } else {
        totals_by_containers(pod, resizes)
    };

    let overhead = amounts_in(pod.at(&["spec", "overhead"]));
    add(&mut requests, &overhead);
    for (name, limit) in limits.iter_mut().filter(|(_, limit)| !limit.is_zero()) {
        if let Some(more) = overhead.get(name) {
            limit.add(more);
        }
    }
    usage_of(&requests, &limits)
}

/// Returns a pod's requests and limits as releases before 1.38 count them, which ignore the totals in its status.
fn totals_by_containers(pod: &Value, resizes: bool) -> (Amounts, Amounts) {
    let spec = pod.get("spec").unwrap_or(&Value::Null);
    let given = if resizes { container_statuses(pod) } else { HashMap::new() };
    let infeasible = is_infeasible(pod);
    let of =
        |container: &Value, kind| of_container(infeasible, container, given.get(&container.str_at(&["name"])), kind);
    let total = |kind| match !given.is_empty() && Change::ResizeCountedPerPod.applies() {
        true => of_pod(infeasible, spec, &given, kind),
        false => pod_amounts(spec, kind, &|container| of(container, kind)),
    };
    (total("requests"), total("limits"))
}

/// Returns the largest of a pod's desired, allocated and actuated totals. Unlike a sum of [`of_container`], it does not
/// grow while a resize moves resources between containers.
fn of_pod(infeasible: bool, spec: &Value, statuses: &HashMap<Option<&str>, &Value>, kind: &str) -> Amounts {
    // Each container counts with the first of these members that its status has.
    let total = |members: &[&[&str]]| {
        pod_amounts(spec, kind, &|container| {
            let status = statuses.get(&container.str_at(&["name"]));
            let reported = members.iter().find_map(|path| status?.at(path));
            amounts_in(reported.or(container.at(&["resources", kind]).filter(|_| !infeasible)))
        })
    };
    let mut most = total(&[]);
    if kind == "requests" {
        raise(&mut most, &total(&[&["resources", kind], &["allocatedResources"]]));
        raise(&mut most, &total(&[&["allocatedResources"]]));
    } else {
        raise(&mut most, &total(&[&["resources", kind]]));
    }
    most
}

/// Returns a container's usage: the maximum of its desired and allocated resources, which differ during a resize. An
/// infeasible resize is not counted.
fn of_container(infeasible: bool, container: &Value, status: Option<&&Value>, kind: &str) -> Amounts {
    let asked = amounts_in(container.at(&["resources", kind]));
    let Some(status) = status else { return asked };
    if status.get("resources").is_none_or(Value::is_null) {
        return asked;
    }
    let mut given = amounts_in(status.at(&["resources", kind]));
    if kind == "requests" {
        raise(&mut given, &amounts_in(status.get("allocatedResources")));
    }
    if !infeasible {
        raise(&mut given, &asked);
    }
    given
}

/// Maps requests and limits to their quota entry names.
fn usage_of(requests: &Amounts, limits: &Amounts) -> Amounts {
    let mut usage = Amounts::new();
    usage.insert(Str::new_static("pods"), Quantity::new(1, Format::DecimalSI));
    for (name, request) in requests {
        let counted = matches!(name.as_str(), "cpu" | "memory" | "ephemeral-storage") || name.starts_with("hugepages-");
        if counted {
            usage.insert(name.clone(), request.clone());
        }
        if counted || is_extended_resource(name) || name.starts_with(CLASS_RESOURCE) {
            usage.insert(format!("requests.{name}").into(), request.clone());
        }
    }
    for name in ["cpu", "memory", "ephemeral-storage"] {
        if let Some(limit) = limits.get(name) {
            usage.insert(format!("limits.{name}").into(), limit.clone());
        }
    }
    usage
}

#[cfg(test)]
mod tests {
    use apimachinery::codec::json;

    use super::*;

    fn value(text: &str) -> Value {
        json::decode(text.as_bytes()).expect("valid JSON")
    }

    fn shown(amounts: &Amounts) -> String {
        amounts.iter().map(|(name, amount)| format!("{name}={amount}")).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_pod_uses_what_its_containers_ask_for_and_are_given() {
        let check = |pod: &str, expect: &str| assert_eq!(shown(&usage(&value(pod), true)), expect);
        check(
            r#"{"spec":{"containers":[{"resources":{
                "requests":{"cpu":"100m","hugepages-2Mi":"4Mi","example.dev/gpu":"1"},"limits":{"memory":"1Gi"}}}]}}"#,
            "cpu=100m hugepages-2Mi=4Mi limits.memory=1Gi pods=1 requests.cpu=100m requests.example.dev/gpu=1 \
             requests.hugepages-2Mi=4Mi",
        );
        check(
            r#"{"spec":{"overhead":{"cpu":"50m"},"containers":[{"resources":{
                "requests":{"cpu":"100m"},"limits":{"cpu":"1"}}}]}}"#,
            "cpu=150m limits.cpu=1050m pods=1 requests.cpu=150m",
        );
        let resized = r#"{"name":"c","resources":{"requests":{"cpu":"1"}},"allocatedResources":{"cpu":"2"}}"#;
        let pod = |conditions: &str| {
            format!(
                r#"{{"spec":{{"containers":[{{"name":"c","resources":{{"requests":{{"cpu":"3"}}}}}}]}},
                    "status":{{"containerStatuses":[{resized}],"conditions":[{conditions}]}}}}"#
            )
        };
        check(&pod(""), "cpu=3 pods=1 requests.cpu=3");
        check(&pod(r#"{"type":"PodResizePending","reason":"Infeasible"}"#), "cpu=2 pods=1 requests.cpu=2");
        check(r#"{"spec":{"resources":{"requests":{"cpu":"4"}},"containers":[{}]}}"#, "cpu=4 pods=1 requests.cpu=4");
    }

    #[test]
    fn containers_say_what_they_need_of_what_is_bounded() {
        let check = |bounded: &[&'static str], spec: &str, expect: Result<(), &str>| {
            let bounded: Vec<Str> = bounded.iter().map(|name| Str::new_static(name)).collect();
            let pod = value(&format!(r#"{{"spec":{spec}}}"#));
            let found = check_named(&bounded.iter().collect(), &pod);
            assert_eq!(found, expect.map_err(str::to_owned));
        };
        let two = r#"{"containers":[{"name":"web"},{"name":"b","resources":{"requests":{"cpu":"1"}}}],
            "initContainers":[{"name":"a"}]}"#;
        let missing = "must specify limits.memory for: a,b,web; requests.cpu for: a,web";
        check(&["requests.cpu", "limits.memory", "pods", "requests.ephemeral-storage"], two, Err(missing));
        check(&["requests.ephemeral-storage", "pods"], two, Ok(()));
        let whole = r#"{"resources":{"limits":{"cpu":"1"}},"containers":[{"name":"web"}]}"#;
        check(&["requests.memory"], whole, Ok(()));
    }

    #[test]
    fn entries_about_pods_are_known_by_their_names() {
        for (name, expect) in [
            ("count/pods", true),
            ("requests.hugepages-1Gi", true),
            ("requests.example.dev/gpu", true),
            ("limits.example.dev/gpu", false),
            ("requests.storage", false),
            ("services", false),
        ] {
            assert_eq!(counts(name), expect, "{name}");
        }
    }

    #[test]
    fn many_containers_are_checked_against_many_entries() {
        let names: Vec<Str> =
            (0..20_000).map(|i| Str::from(format!("requests.a.b/{i}"))).chain([Str::from("cpu")]).collect();
        let mut pod = apimachinery::object! {};
        pod.set(&["spec", "containers"], vec![apimachinery::object! { "name" => "c" }; 20_000]);
        assert_eq!(check_named(&names.iter().collect(), &pod), Err("must specify cpu for: c".to_owned()));
    }
}
