//! Validates resources of containers and pods: requests, limits and claims.

use std::ops::RangeInclusive;

use apimachinery::{
    Value,
    compatibility::Change,
    fields::{has, items, text},
    meta::{field_error::FieldError, names, quantity::Quantity},
};
use registry::features::FeatureGate;

use super::scope::{Scope, containers, name};
use crate::{
    groups::core::pods::resources as totals,
    validation::{
        Errors, Field, Seen, amount, container_resource_name, is_huge_pages, may_be_overcommitted, resource_name,
    },
};

/// Validates a container's resources.
pub(super) fn of_container(resources: &Field<'_>, scope: &Scope<'_>, errors: &mut Errors) {
    requirements(resources, container_resource_name, scope, errors);
}

/// Validates pod overhead, using the rules for limits.
pub(super) fn overhead(overhead: &Field<'_>, scope: &Scope<'_>, errors: &mut Errors) {
    if overhead.key("swap").is_set() && keeps_swap(scope, errors) {
        overhead.key("swap").forbidden("swap may not be specified in overhead", errors);
    }

    let limits = overhead.at("limits");
    Requirements { limits: limits.with(overhead.value()), requests: overhead.at("requests").with(&Value::Null) }.check(
        overhead,
        container_resource_name,
        scope,
        errors,
    );
}

/// Validates a runtime class's pod overhead.
pub(crate) fn class_overhead(overhead: &Field<'_>, fixed: &Value, errors: &mut Errors) {
    let place = overhead.with(fixed);
    self::overhead(&place, &Scope::new(&Value::Null, None, None), errors);
}

/// Validates pod-level resources.
pub(super) fn of_pod(resources: &Field<'_>, scope: &Scope<'_>, errors: &mut Errors) {
    if !resources.is_set() {
        return;
    }
    if scope.os() == Some("windows") {
        return resources.forbidden("may not be set for a windows pod", errors);
    }
    resources.at("claims").forbid("claims may not be set for Resources at pod-level", errors);
    requirements(resources, pod_resource, scope, errors);
    process_limit(&resources.at("limits").key("pids"), scope, errors);
    consistency(resources, scope, errors);
}

/// The numbers of processes that a pod can be limited to.
const PROCESS_LIMITS: RangeInclusive<i64> = 128..=16384;

/// Validates a pod's limit of processes, which only an object that was stored with one may have.
fn process_limit(limit: &Field<'_>, scope: &Scope<'_>, errors: &mut Errors) {
    if !limit.is_set() || !errors.enabled(Change::LimitOnlyResources) {
        return;
    }

    if !scope.tolerates(|old| has(old, &["resources", "limits", "pids"])) {
        limit.forbidden("requires the PerPodPIDLimit feature gate", errors);
    } else if !PROCESS_LIMITS.contains(&limit.quantity().value()) {
        let detail = format!("pids limit must be between {} and {}", PROCESS_LIMITS.start(), PROCESS_LIMITS.end());
        limit.invalid_as(limit.quantity().text(), detail, errors);
    }
}

/// Returns whether swap may be limited, as it may only in an object that was stored with such a limit.
fn keeps_swap(scope: &Scope<'_>, errors: &Errors) -> bool {
    let limits_swap = |holder: &Value| has(holder, &["resources", "limits", "swap"]);
    errors.enabled(Change::LimitOnlyResources)
        && scope.tolerates(|old| limits_swap(old) || containers(old).any(limits_swap))
}

fn is_limit_only(name: &str, errors: &Errors) -> bool {
    totals::is_limit_only(name) && errors.enabled(Change::LimitOnlyResources)
}

type NameCheck = fn(&Field<'_>, &str, &mut Errors);

const HUGE_PAGES: &str = "hugepages-";

fn requirements(resources: &Field<'_>, check_name: NameCheck, scope: &Scope<'_>, errors: &mut Errors) {
    if resources.is_empty() {
        return;
    }
    let parts = Requirements { limits: resources.at("limits"), requests: resources.at("requests") };
    parts.check(resources, check_name, scope, errors);
    claims(&resources.at("claims"), scope, errors);
}

struct Requirements<'a> {
    limits: Field<'a>,
    requests: Field<'a>,
}

impl Requirements<'_> {
    fn check(&self, holder: &Field<'_>, check_name: NameCheck, scope: &Scope<'_>, errors: &mut Errors) {
        let (mut huge, mut computes) = (false, false);
        let mut note = |name: &str| {
            huge |= is_huge_pages(name);
            computes |= matches!(name, "cpu" | "memory");
        };
        let is_valid_name = |place: &Field<'_>, name: &str, errors: &mut Errors| {
            let before = errors.len();
            if name != "swap" || !keeps_swap(scope, errors) {
                check_name(place, name, errors);
            }
            errors.len() == before
        };

        self.limits.each_key(|name, limit| {
            note(name);
            is_valid_name(&limit, name, errors);
            let Ok(quantity) = Quantity::from_value(limit.value()) else { return };
            amount(&limit, name, &quantity, errors);
            pages(name, &quantity, &limit, scope, errors);
        });
        self.requests.each_key(|name, request| {
            note(name);
            let has_valid_name = is_valid_name(&request, name, errors);
            let Ok(quantity) = Quantity::from_value(request.value()) else { return };
            amount(&request, name, &quantity, errors);
            if !is_limit_only(name, errors) {
                self.against_limit(name, &quantity, errors);
            } else if has_valid_name {
                request.forbidden(format!("{name} may only be specified in limits, not requests"), errors);
            }
            pages(name, &quantity, &request, scope, errors);
        });
        if huge && !computes {
            holder.forbidden("HugePages require cpu or memory", errors);
        }
    }

    fn against_limit(&self, name: &str, request: &Quantity, errors: &mut Errors) {
        let limit = self.limits.value().get(name).and_then(|v| Quantity::from_value(v).ok());
        let Some(limit) = limit else {
            if !may_be_overcommitted(name) {
                self.limits.required("Limit must be set for non overcommitable resources", errors);
            }
            return;
        };
        if *request != limit && !may_be_overcommitted(name) {
            let detail = format!("must be equal to {name} limit of {limit}");
            self.requests.invalid_as(request.text(), detail, errors);
        } else if *request > limit {
            let detail = format!("must be less than or equal to {name} limit of {limit}");
            self.requests.invalid_as(request.text(), detail, errors);
        }
    }
}

fn pages(name: &str, quantity: &Quantity, place: &Field<'_>, scope: &Scope<'_>, errors: &mut Errors) {
    if !is_huge_pages(name) || is_whole_pages(name, quantity) {
        return;
    }

    let with_pod_level = errors.enabled(Change::ToleratedPodLevelHugePages);
    if !scope.tolerates(|old| has_broken_pages(old) || (with_pod_level && asks_for_broken_pages(old))) {
        let detail = format!("{quantity} is not positive integer multiple of {name}");
        place.invalid_as(quantity.text(), detail, errors);
    }
}

fn is_whole_pages(name: &str, quantity: &Quantity) -> bool {
    let size = name.strip_prefix(HUGE_PAGES).and_then(|size| Quantity::parse(size).ok());
    size.is_some_and(|size| size.sign() > 0 && size.milli_value() % 1000 == 0 && quantity.is_multiple_of(size.value()))
}

/// Returns whether a spec's containers or overhead have a fractional number of huge pages.
fn has_broken_pages(spec: &Value) -> bool {
    containers(spec).any(asks_for_broken_pages) || lists_broken_pages(spec.get("overhead"))
}

/// Returns whether the resources of a container or a pod have a fractional number of huge pages.
fn asks_for_broken_pages(holder: &Value) -> bool {
    ["limits", "requests"].into_iter().any(|list| lists_broken_pages(holder.at(&["resources", list])))
}

fn lists_broken_pages(list: Option<&Value>) -> bool {
    totals::amounts_in(list).iter().any(|(name, quantity)| is_huge_pages(name) && !is_whole_pages(name, quantity))
}

fn claims(claims: &Field<'_>, scope: &Scope<'_>, errors: &mut Errors) {
    let (mut whole, mut parts, mut referenced) = (Seen::default(), Seen::default(), Seen::default());
    claims.each_item(|claim, value| {
        let (claim_name, request) = (name(value), text(value, &["request"]));
        if claim_name.is_empty() {
            return claim.required("", errors);
        }
        if whole.contains(claim_name) {
            claim.with(&claim_name.into()).duplicate(errors);
        } else if request.is_empty() {
            if referenced.contains(claim_name) {
                claim.with(&claim_name.into()).duplicate(errors);
            }
            whole.insert(claim_name);
        } else {
            claim.at("request").check(names::dns1123_label, errors);
            if !parts.insert((claim_name, request)) {
                claim.with(&format!("{claim_name}/{request}").into()).duplicate(errors);
            }
            referenced.insert(claim_name);
        }
        if scope.claims().binary_search(&claim_name).is_err() {
            errors.push_with(|| unknown_claim(&claim, claim_name, scope.claims()));
        }
    });
}

fn unknown_claim(claim: &Field<'_>, name: &str, known: &[&str]) -> FieldError {
    let mut error = FieldError::not_found(claim, name);
    error.detail = match known {
        [] => "must be one of the names in pod.spec.resourceClaims which is empty".to_owned(),
        known => format!("must be one of the names in pod.spec.resourceClaims: {}", known.join(", ")),
    };
    error
}

/// Validates that total container requests and each container's limits do not exceed the pod's.
fn consistency(resources: &Field<'_>, scope: &Scope<'_>, errors: &mut Errors) {
    let at_most = |sum: &Quantity, list: &Field<'_>, name: &str, what: &str, errors: &mut Errors| {
        let Some(own) = list.value().get(name).and_then(|v| Quantity::from_value(v).ok()) else { return };
        if *sum > own {
            let detail = format!("must be greater than or equal to aggregate container {what} of {sum}");
            list.key(name).invalid_as(own.text(), detail, errors);
        }
    };
    let (requests, limits) = (resources.at("requests"), resources.at("limits"));
    for (name, sum) in totals::container_requests(scope.spec) {
        if !is_limit_only(&name, errors) {
            at_most(&sum, &requests, &name, "requests", errors);
        }
    }
    for (name, sum) in totals::container_limits(scope.spec).into_iter().filter(|(name, _)| is_huge_pages(name)) {
        at_most(&sum, &limits, &name, "limits", errors);
    }
    let place = resources.at("containers");
    for (i, container) in items(scope.spec, &["containers"]).iter().enumerate() {
        let own = container.at(&["resources", "limits"]).and_then(Value::as_object);
        for (name, value) in own.into_iter().flatten() {
            let parse = |v| Quantity::from_value(v).ok();
            let (Some(limit), Some(most)) = (parse(value), limits.value().get(name).and_then(parse)) else { continue };
            if limit > most {
                let container = place.index(i);
                let resource = container.key(name);
                let detail = format!("must be less than or equal to pod limits of {most}");
                resource.at("limits").invalid_as(limit.text(), detail, errors);
            }
        }
    }
}

/// Validates that no init container's limit exceeds the pod's.
pub(super) fn init_container_limits(spec: &Field<'_>, scope: &Scope<'_>, errors: &mut Errors) {
    let pod_limits = totals::amounts_in(spec.value().at(&["resources", "limits"]));
    if pod_limits.is_empty() || scope.os() == Some("windows") {
        return;
    }

    spec.at("initContainers").each(|container| {
        container.at("resources").at("limits").each_key(|name, limit| {
            let quantity = limit.quantity();
            let Some(most) = pod_limits.get(name).filter(|most| quantity > **most) else { return };
            let is_tolerated = !errors.enabled(FeatureGate::PodLevelResourcesFixInitContainerLimits)
                || scope.tolerates(has_init_limit_above_pod);
            if !is_tolerated || is_limit_only(name, errors) {
                let detail = format!("must be less than or equal to pod limits of {most}");
                limit.invalid_as(quantity.text(), detail, errors);
            }
        });
    });
}

fn has_init_limit_above_pod(spec: &Value) -> bool {
    let limits = |holder: &Value| totals::amounts_in(holder.at(&["resources", "limits"]));
    let pod_limits = limits(spec);
    let mut init_limits = items(spec, &["initContainers"]).iter().flat_map(limits);
    init_limits.any(|(name, limit)| pod_limits.get(&name).is_some_and(|most| limit > *most))
}

fn pod_resource(place: &Field<'_>, name: &str, errors: &mut Errors) {
    // `process_limit` validates it.
    if name == "pids" && errors.enabled(Change::LimitOnlyResources) {
        return;
    }
    if resource_name(place, name, errors) && !totals::is_pod_level(name) {
        place.with(&name.into()).not_supported(&["cpu", HUGE_PAGES, "memory"], errors);
    }
}
