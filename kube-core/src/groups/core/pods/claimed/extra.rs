//! A pod's `status.extraNodeAllocatableResources`: what its claims add to the requests and limits of its spec. The
//! entry without a container's name has the pod's total.

use std::collections::HashMap;

use apimachinery::{
    Value,
    fields::{items, text},
};
use registry::features::FeatureGate;

use super::{container_shortfall, resource_name, total_shortfall};
use crate::{
    groups::core::pods::{
        resources::{Amounts, add, amounts_in, container_limits, container_requests, is_sidecar},
        validation::internal::shown,
    },
    validation::{Errors, Field},
};

/// The member of a pod's status.
pub(crate) const MEMBER: &str = "extraNodeAllocatableResources";

fn entries(pod: &Value) -> &[Value] {
    items(pod, &["status", MEMBER])
}

fn container_name(entry: &Value) -> &str {
    text(entry, &["containerName"])
}

/// Returns whether a status update sets or changes the extra resources, so that quota must count them.
pub(crate) fn grants_resources(new: &Value, old: &Value) -> bool {
    let is_kept = |before: &Value| new.at(&["status", MEMBER]).is_some_and(|now| now.semantic_eq(before));
    !entries(new).is_empty() && !old.at(&["status", MEMBER]).is_some_and(is_kept)
}

/// Validates the entries in the status of a pod with this spec. The declared rules report duplicates.
pub(crate) fn validate(status: &Field<'_>, spec: &Value, errors: &mut Errors) {
    let list = status.at(MEMBER);
    if list.is_empty() {
        return;
    }

    // The pod's entry need not cover an init container that ends before the others start.
    let init = items(spec, &["initContainers"]).iter().map(|it| (text(it, &["name"]), is_sidecar(it)));
    let regular = items(spec, &["containers"]).iter().map(|it| (text(it, &["name"]), true));
    let keeps_running: HashMap<&str, bool> = init.chain(regular).collect();

    let mut requested = Amounts::new();
    list.each(|entry| {
        amounts(&entry, errors);
        let name = entry.at("containerName");
        match keeps_running.get(name.text()) {
            Some(true) => add(&mut requested, &amounts_in(entry.value().get("requests"))),
            None if !name.is_empty() => {
                let detail =
                    "must be empty or match the name of an entry in `spec.initContainers` or `spec.containers`";
                name.invalid(detail, errors);
            }
            _ => {}
        }
    });

    let Some(index) = list.items().iter().rposition(|entry| container_name(entry).is_empty()) else {
        return list.required("must have an entry with an empty containerName", errors);
    };
    let total = list.index(index);
    let total_limits = amounts_in(total.value().get("limits"));
    list.each(|entry| {
        let name = container_name(entry.value());
        if !name.is_empty() && keeps_running.get(name) != Some(&false) {
            within_total(&entry.at("limits"), &total_limits, errors);
        }
    });
    covers(&total.at("requests"), &requested, errors);
}

/// Validates the requests and limits of one entry.
fn amounts(entry: &Field<'_>, errors: &mut Errors) {
    for list in ["requests", "limits"] {
        entry.at(list).each_key(|name, amount| {
            resource_name(&amount, name, errors);
            if amount.quantity().sign() < 0 {
                amount.invalid_as(amount.quantity_text(), "must be greater than or equal to 0", errors);
            }
        });
    }

    let limits = entry.at("limits");
    entry.at("requests").each_key(|name, request| {
        let limit = limits.key(name).quantity();
        if request.quantity() > limit {
            let detail = format!("must be less than or equal to {name} limit of {limit}");
            request.invalid_as(request.quantity_text(), detail, errors);
        }
    });
}

/// Checks a container's limits against those of the pod's entry.
fn within_total(limits: &Field<'_>, total: &Amounts, errors: &mut Errors) {
    limits.each_key(|name, limit| {
        if let Some(most) = total.get(name).filter(|most| limit.quantity() > **most) {
            let detail =
                format!("must be less than or equal to the limit of the entry with an empty containerName ({most})");
            limit.invalid_as(limit.quantity_text(), detail, errors);
        }
    });
}

/// Checks the requests of the pod's entry against the sum of its containers'.
fn covers(requests: &Field<'_>, sums: &Amounts, errors: &mut Errors) {
    for (name, sum) in sums {
        let request = requests.key(name);
        if *sum > request.quantity() {
            let detail =
                format!("must be greater than or equal to the aggregate requests of the container entries ({sum})");
            request.invalid_as(request.quantity_text(), detail, errors);
        }
    }
}

/// Checks that a resized spec's pod-level resources still cover its containers together with their extra resources.
pub(crate) fn validate_resize(spec: &Field<'_>, old: &Value, errors: &mut Errors) {
    if entries(old).is_empty() || !errors.enabled(FeatureGate::DRANodeAllocatableResources) {
        return;
    }

    let by_name: HashMap<&str, &Value> = entries(old).iter().map(|entry| (container_name(entry), entry)).collect();
    let extra = |name: &str, list: &str| amounts_in(by_name.get(name).and_then(|entry| entry.get(list)));
    let shortfall_in = |spec: &Value, list: &str| {
        let mut containers = items(spec, &[list]).iter();
        containers
            .find_map(|container| container_shortfall(spec, container, extra(text(container, &["name"]), "limits")))
    };

    let mut requests = container_requests(spec.value());
    add(&mut requests, &extra("", "requests"));
    let mut limits = container_limits(spec.value());
    add(&mut limits, &extra("", "limits"));

    // Init containers that were above the pod's limits before may stay so.
    let checks_init = errors.enabled(FeatureGate::PodLevelResourcesFixInitContainerLimits)
        && old.get("spec").and_then(|before| shortfall_in(before, "initContainers")).is_none();
    let mut lists = checks_init.then_some("initContainers").into_iter().chain(["containers"]);
    let shortfall = total_shortfall(spec.value(), requests, limits)
        .or_else(|| lists.find_map(|list| shortfall_in(spec.value(), list)));
    if let Some(why) = shortfall {
        let own = spec.at("resources");
        own.invalid_as(shown("ResourceRequirements", own.value()), why, errors);
    }
}
