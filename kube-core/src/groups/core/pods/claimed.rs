//! The CPU, memory and huge pages that a pod gets through its resource claims.

pub(crate) mod extra;

use std::collections::HashMap;

use apimachinery::{Str, Value, compatibility::Change, meta::Quantity};
use registry::printer::items;

use super::resources::{Amounts, add, amounts_in, container_limits, container_requests, is_pod_level};
use crate::validation::{Errors, Field, is_huge_pages};

/// Validates the amounts in one of a pod's `nodeAllocatableResourceClaimStatuses`.
pub(super) fn validate(claim: &Field<'_>, errors: &mut Errors) {
    claim.at("mapping").each(|item| {
        resource_name(&item.at("name"), item.at("name").text(), errors);
        non_negative(&item.at("quantity"), errors);
    });
    claim.at("overhead").each(|item| {
        resource_name(&item.at("name"), item.at("name").text(), errors);
        overhead(&item, errors);
    });
}

/// Checks that a claim can provide the resource.
pub(crate) fn resource_name(place: &Field<'_>, name: &str, errors: &mut Errors) {
    let is_storage = name == "ephemeral-storage" && errors.enabled(Change::ExtraNodeAllocatableResources);
    if !is_pod_level(name) && !is_storage {
        place.invalid_as(name, "must be a node allocatable resource name", errors);
    }
}

/// Validates a device's overhead in one resource.
pub(crate) fn overhead(overhead: &Field<'_>, errors: &mut Errors) {
    let amounts = [overhead.at("perPod"), overhead.at("perContainer")];
    if !amounts.iter().any(Field::is_set) {
        overhead.invalid_as("", "at least one of perPod or perContainer must be set", errors);
    }
    amounts.iter().for_each(|amount| non_negative(amount, errors));
}

fn non_negative(amount: &Field<'_>, errors: &mut Errors) {
    if amount.is_set() && amount.quantity().sign() < 0 {
        amount.invalid_as(amount.quantity_text(), "must be non-negative", errors);
    }
}

/// Returns what a claim takes when this many containers use it.
fn amounts(claim: &Value, containers: usize) -> Amounts {
    let mut sum = Amounts::new();
    for item in items(claim, &["mapping"]).iter().chain(items(claim, &["overhead"])) {
        for (member, times) in [("quantity", 1), ("perPod", 1), ("perContainer", containers as i64)] {
            if let Some(Ok(mut amount)) = item.get(member).map(Quantity::from_value) {
                amount.mul(times);
                add(&mut sum, &Amounts::from([(Str::from(item.str_at(&["name"]).unwrap_or_default()), amount)]));
            }
        }
    }
    sum
}

/// Returns why a pod's own requests and limits do not cover its containers together with its claims, if so.
pub(super) fn shortfall(spec: &Value, claims: &[Value]) -> Option<String> {
    let (mut requests, mut limits) = (container_requests(spec), container_limits(spec));
    let mut by_container: HashMap<&str, Amounts> = HashMap::new();
    for claim in claims {
        let users = items(claim, &["containers"]);
        let (total, mut single) = (amounts(claim, users.len()), amounts(claim, 1));
        add(&mut requests, &total);
        add(&mut limits, &total);
        single.retain(|name, _| !is_huge_pages(name));
        users.iter().filter_map(Value::as_str).for_each(|user| add(by_container.entry(user).or_default(), &single));
    }
    total_shortfall(spec, requests, limits).or_else(|| {
        items(spec, &["containers"]).iter().find_map(|container| {
            let added = by_container.remove(container.str_at(&["name"])?).unwrap_or_default();
            container_shortfall(spec, container, added)
        })
    })
}

/// Returns why a pod's own requests and limits do not cover these totals of its containers and claims, if so.
fn total_shortfall(spec: &Value, requests: Amounts, limits: Amounts) -> Option<String> {
    const ALL: &str = "is insufficient to cover the aggregated container and node-allocatable DRA";
    if let Some(name) = exceeded(requests, spec.at(&["resources", "requests"]), &is_pod_level) {
        return Some(format!("pod level request for {name} {ALL} requests"));
    }
    let name = exceeded(limits, spec.at(&["resources", "limits"]), &is_huge_pages)?;
    Some(format!("pod level limit for {name} {ALL} limits"))
}

/// Returns why a pod's own limits do not cover those of a container with what its claims add, if so.
fn container_shortfall(spec: &Value, container: &Value, mut limits: Amounts) -> Option<String> {
    let declared = container.at(&["resources", "limits"])?;
    add(&mut limits, &amounts_in(Some(declared)));
    let counts = |name: &str| !is_huge_pages(name) && declared.get(name).is_some();
    let name = exceeded(limits, spec.at(&["resources", "limits"]), &counts)?;
    let user = container.str_at(&["name"])?;
    Some(format!("pod level limit for {name} is insufficient to cover the limit and DRA overhead for container {user}"))
}

/// Returns the first resource that counts, and of which more is needed than the list `own` has.
fn exceeded(needed: Amounts, own: Option<&Value>, counts: &dyn Fn(&str) -> bool) -> Option<Str> {
    let bound = |name: &str| Quantity::from_value(own?.get(name)?).ok();
    let mut counted = needed.into_iter().filter(|(name, _)| counts(name));
    counted.find(|(name, amount)| bound(name.as_str()).is_some_and(|most| *amount > most)).map(|(name, _)| name)
}
