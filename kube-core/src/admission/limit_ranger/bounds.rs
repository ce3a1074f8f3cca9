//! Enforces the bounds of a LimitRange, with upstream's error messages.

use std::collections::HashMap;

use apimachinery::{
    Str, Value,
    compatibility::Change,
    fields::items,
    meta::{Quantity, refusal::LimitViolation},
};

use super::Item;
use crate::groups::core::pods::{Amounts, amounts_in, pod_limits, pod_requests};

/// The largest value whose milli-units fit in 64 bits. Larger values are compared in whole units.
const MAX_MILLI: i64 = i64::MAX / 1000;

/// No further containers are checked after this many violations. Every container can violate every bound.
const MAX_VIOLATIONS: usize = 10_000;

/// Resource requests and limits.
struct Asked {
    requests: Amounts,
    limits: Amounts,
}

impl Asked {
    fn of_container(container: &Value) -> Self {
        let amounts = |list| amounts_in(container.at(&["resources", list]));
        Asked { requests: amounts("requests"), limits: amounts("limits") }
    }

    fn of_pod(pod: &Value) -> Self {
        let spec = pod.get("spec").unwrap_or(&Value::Null);
        Asked { requests: pod_requests(spec), limits: pod_limits(spec) }
    }

    /// Returns whether a resource's request or limit is not what it was. Without `old`, all are new.
    fn changes(&self, name: &Str, old: Option<&Asked>) -> bool {
        old.is_none_or(|old| {
            self.requests.get(name) != old.requests.get(name) || self.limits.get(name) != old.limits.get(name)
        })
    }
}

/// A violation's message and its cause.
type Violation = (String, LimitViolation);

fn unset(resource: &Str, message: String) -> Violation {
    (message, LimitViolation { resource: resource.clone(), is_unset: true })
}

fn outside(resource: &Str, message: String) -> Violation {
    (message, LimitViolation { resource: resource.clone(), is_unset: false })
}

/// Returns a pod's limit range violations, except in the amounts that `old` has too.
pub(super) fn of_pod(range: &[Item], pod: &Value, old: Option<&Value>) -> Vec<Violation> {
    let mut found = Vec::new();
    for item in range {
        match item.kind.as_str() {
            "Container" => {
                for list in ["containers", "initContainers"] {
                    let old_containers = items(old.unwrap_or(&Value::Null), &["spec", list]).iter();
                    let old_by_name: HashMap<_, _> = old_containers.map(|old| (old.str_at(&["name"]), old)).collect();
                    for container in items(pod, &["spec", list]) {
                        if found.len() >= MAX_VIOLATIONS {
                            return found;
                        }
                        let before = old_by_name.get(&container.str_at(&["name"])).copied().map(Asked::of_container);
                        check(item, &Asked::of_container(container), before.as_ref(), &mut found);
                    }
                }
            }
            "Pod" => check(item, &Asked::of_pod(pod), old.map(Asked::of_pod).as_ref(), &mut found),
            _ => {}
        }
    }
    found
}

/// Returns a claim's limit range violations. Only its requests are checked, except those that `old` has too.
pub(super) fn of_claim(range: &[Item], claim: &Value, old: Option<&Value>) -> Vec<Violation> {
    let of = |claim: &Value| Asked {
        requests: amounts_in(claim.at(&["spec", "resources", "requests"])),
        limits: Amounts::new(),
    };
    let asked = of(claim);
    let old = old.map(of);
    let is_checked =
        |(name, _): &(&Str, &Quantity)| !asked.requests.contains_key(*name) || asked.changes(name, old.as_ref());

    let mut found = Vec::new();
    for item in range.iter().filter(|item| item.kind == "PersistentVolumeClaim") {
        found.extend(item.min.iter().filter(is_checked).filter_map(|(name, min)| below(item, name, min, &asked)));
        for (name, max) in item.max.iter().filter(is_checked) {
            let bound = format!("maximum {name} usage per {} is {max}", item.kind);
            match asked.requests.get(name) {
                None => found.push(unset(name, format!("{bound}.  No request is specified"))),
                Some(request) if exceeds(request, max) => {
                    found.push(outside(name, format!("{bound}, but request is {request}")))
                }
                Some(_) => {}
            }
        }
    }
    found
}

fn check(item: &Item, asked: &Asked, old: Option<&Asked>, found: &mut Vec<Violation>) {
    let is_changed = |(name, _): &(&Str, &Quantity)| asked.changes(name, old);
    found.extend(item.min.iter().filter(is_changed).filter_map(|(name, min)| below(item, name, min, asked)));
    found.extend(item.max.iter().filter(is_changed).filter_map(|(name, max)| above(item, name, max, asked)));
    found.extend(
        item.ratio.iter().filter(is_changed).filter_map(|(name, ratio)| too_far_apart(item, name, ratio, asked)),
    );
}

fn below(item: &Item, name: &Str, min: &Quantity, asked: &Asked) -> Option<Violation> {
    let bound = format!("minimum {name} usage per {} is {min}", item.kind);
    let (request, limit) = (asked.requests.get(name), asked.limits.get(name));
    match request {
        None => Some(unset(name, format!("{bound}.  No request is specified"))),
        Some(request) if exceeds(min, request) => Some(outside(name, format!("{bound}, but request is {request}"))),
        Some(_) => limit
            .filter(|limit| exceeds(min, limit))
            .map(|limit| outside(name, format!("{bound}, but limit is {limit}"))),
    }
}

fn above(item: &Item, name: &Str, max: &Quantity, asked: &Asked) -> Option<Violation> {
    let bound = format!("maximum {name} usage per {} is {max}", item.kind);
    let (request, limit) = (asked.requests.get(name), asked.limits.get(name));
    match limit {
        None => Some(unset(name, format!("{bound}.  No limit is specified"))),
        Some(limit) if exceeds(limit, max) => Some(outside(name, format!("{bound}, but limit is {limit}"))),
        Some(_) => request
            .filter(|request| exceeds(request, max))
            .map(|r| outside(name, format!("{bound}, but request is {r}"))),
    }
}

fn too_far_apart(item: &Item, name: &Str, ratio: &Quantity, asked: &Asked) -> Option<Violation> {
    let bound = format!("{name} max limit to request ratio per {} is {ratio}", item.kind);
    let number = |amounts: &Amounts| amounts.get(name).cloned().unwrap_or_default();
    let (request, limit) = (number(&asked.requests), number(&asked.limits));
    if request.is_zero() {
        return Some(unset(name, format!("{bound}, but no request is specified or request is 0")));
    }
    if limit.is_zero() {
        return Some(unset(name, format!("{bound}, but no limit is specified or limit is 0")));
    }
    if Change::ExactLimitRanges.applies() {
        let provided = limit.as_f64() / request.as_f64();
        let is_too_far = limit.exceeds_product(&request, ratio);
        return is_too_far.then(|| outside(name, format!("{bound}, but provided ratio is {provided:.6}")));
    }

    let in_milli = [&request, &limit, ratio].iter().all(|q| q.value() <= MAX_MILLI);
    let float = |q: &Quantity| if in_milli { q.milli_value() as f64 } else { q.value() as f64 };
    let provided = float(&limit) / float(&request);
    let (given, allowed) = match ratio.value() <= MAX_MILLI {
        true => (provided * 1000.0, ratio.milli_value() as f64),
        false => (provided, ratio.value() as f64),
    };
    (given > allowed).then(|| outside(name, format!("{bound}, but provided ratio is {provided:.6}")))
}

/// Returns whether one quantity exceeds another. Earlier releases compare milli-units where they fit.
fn exceeds(more: &Quantity, less: &Quantity) -> bool {
    if Change::ExactLimitRanges.applies() {
        return more > less;
    }
    if more.value() <= MAX_MILLI && less.value() <= MAX_MILLI {
        return more.milli_value() > less.milli_value();
    }
    more.value() > less.value()
}

#[cfg(test)]
mod tests {
    use apimachinery::codec::json;

    use super::*;

    fn value(text: &str) -> Value {
        json::decode(text.as_bytes()).expect("valid JSON")
    }

    fn messages(found: Vec<Violation>) -> Vec<String> {
        found.into_iter().map(|(message, _)| message).collect()
    }

    fn range(limits: &str) -> Vec<Item> {
        Item::all_of(&value(&format!(r#"{{"spec":{{"limits":{limits}}}}}"#)))
    }

    #[test]
    fn containers_stay_within_bounds() {
        let check = |item: &str, resources: &str, expect: &[&str]| {
            let range = range(&format!(r#"[{{"type":"Container",{item}}}]"#));
            let pod = value(&format!(r#"{{"spec":{{"containers":[{{"resources":{resources}}}]}}}}"#));
            assert_eq!(messages(of_pod(&range, &pod, None)), expect);
        };
        let min = r#""min":{"cpu":"100m"}"#;
        check(min, "{}", &["minimum cpu usage per Container is 100m.  No request is specified"]);
        let low = "minimum cpu usage per Container is 100m, but request is 50m";
        check(min, r#"{"requests":{"cpu":"50m"},"limits":{"cpu":"60m"}}"#, &[low]);
        let low = "minimum cpu usage per Container is 100m, but limit is 60m";
        check(min, r#"{"requests":{"cpu":"1"},"limits":{"cpu":"60m"}}"#, &[low]);
        let max = r#""max":{"memory":"1Gi"}"#;
        check(max, r#"{"requests":{"memory":"1Gi"},"limits":{"memory":"1Gi"}}"#, &[]);
        check(max, "{}", &["maximum memory usage per Container is 1Gi.  No limit is specified"]);
        let high = "maximum memory usage per Container is 1Gi, but limit is 2Gi";
        check(max, r#"{"limits":{"memory":"2Gi"}}"#, &[high]);
        let high = "maximum memory usage per Container is 1Gi, but request is 2Gi";
        check(max, r#"{"limits":{"memory":"1Gi"},"requests":{"memory":"2Gi"}}"#, &[high]);
        let ratio = r#""maxLimitRequestRatio":{"cpu":"2500m"}"#;
        let bound = "cpu max limit to request ratio per Container is 2500m, but";
        check(ratio, "{}", &[&format!("{bound} no request is specified or request is 0")]);
        check(ratio, r#"{"requests":{"cpu":"1"}}"#, &[&format!("{bound} no limit is specified or limit is 0")]);
        check(ratio, r#"{"requests":{"cpu":"2"},"limits":{"cpu":"5"}}"#, &[]);
        let far = format!("{bound} provided ratio is 3.333333");
        check(ratio, r#"{"requests":{"cpu":"300m"},"limits":{"cpu":"1"}}"#, &[&far]);
    }

    #[test]
    fn a_pod_counts_as_a_whole_and_by_what_it_says_itself() {
        let range = range(r#"[{"type":"Pod","max":{"cpu":"2"}}]"#);
        let check = |spec: &str, expect: &[&str]| {
            assert_eq!(messages(of_pod(&range, &value(&format!(r#"{{"spec":{spec}}}"#)), None)), expect);
        };
        let two = r#""containers":[{"resources":{"limits":{"cpu":"1500m"}}},{"resources":{"limits":{"cpu":"1"}}}]"#;
        check(&format!("{{{two}}}"), &["maximum cpu usage per Pod is 2, but limit is 2500m"]);
        check(&format!(r#"{{{two},"resources":{{"limits":{{"cpu":"2"}}}}}}"#), &[]);
    }

    #[test]
    fn of_a_claim_the_request_counts() {
        let range = range(r#"[{"type":"PersistentVolumeClaim","min":{"storage":"1Gi"},"max":{"storage":"2Gi"}}]"#);
        let check = |requests: &str, expect: &[&str]| {
            let claim = value(&format!(r#"{{"spec":{{"resources":{{"requests":{requests}}}}}}}"#));
            assert_eq!(messages(of_claim(&range, &claim, None)), expect);
        };
        check(r#"{"storage":"2Gi"}"#, &[]);
        check(
            r#"{"storage":"500Mi"}"#,
            &["minimum storage usage per PersistentVolumeClaim is 1Gi, but request is 500Mi"],
        );
        check(r#"{"storage":"3Gi"}"#, &["maximum storage usage per PersistentVolumeClaim is 2Gi, but request is 3Gi"]);
        check(
            "{}",
            &[
                "minimum storage usage per PersistentVolumeClaim is 1Gi.  No request is specified",
                "maximum storage usage per PersistentVolumeClaim is 2Gi.  No request is specified",
            ],
        );
    }

    #[test]
    fn the_number_of_violations_is_bounded() {
        let mut pod = value("{}");
        pod.set(&["spec", "containers"], vec![value("{}"); 2 * MAX_VIOLATIONS]);
        assert_eq!(of_pod(&range(r#"[{"type":"Container","min":{"cpu":"1"}}]"#), &pod, None).len(), MAX_VIOLATIONS);
    }
}
