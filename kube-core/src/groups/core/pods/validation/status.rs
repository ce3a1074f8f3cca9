//! Validates updates of a pod's status.

use std::{
    cell::LazyCell,
    collections::{HashMap, HashSet},
};

use apimachinery::{
    Value,
    compatibility::Change,
    fields::{has, items, text},
    meta::{
        field_error::FieldError,
        ip::{self, Family},
        names,
    },
};
use registry::features::FeatureGate;

use super::{
    containers::{has_restart_rules, may_restart_all},
    internal, isolation, network,
    scope::{Scope, name},
};
use crate::{
    groups::core::pods,
    validation::{Errors, Field, Seen, is_native},
};

/// The container status lists and their corresponding spec lists.
pub(super) const STATUSES: [(&str, &str); 3] = [
    ("containerStatuses", "containers"),
    ("initContainerStatuses", "initContainers"),
    ("ephemeralContainerStatuses", "ephemeralContainers"),
];

/// Validates an updated status.
pub(super) fn status(new: &Field<'_>, old: &Value, scope: &Scope<'_>, errors: &mut Errors) {
    let status = new.at("status");
    let none = Value::Null;
    let (old_status, old_spec) = (old.get("status").unwrap_or(&none), super::spec::of(old));
    conditions(&status.at("conditions"), errors);
    nominated(&status.at("nominatedNodeName"), old_status, old_spec, errors);
    generation(&status.at("observedGeneration"), errors);
    let class = status.at("qosClass");
    if class.text() != text(old_status, &["qosClass"]) {
        class.invalid_text("field is immutable", errors);
    }
    for (member, containers) in STATUSES {
        transitions(&status.at(member), items(old_status, &[member]), old_spec, containers, scope, errors);
    }
    claim_statuses(&status.at("resourceClaimStatuses"), scope, errors);
    extended_claim(&status.at("extendedResourceClaimStatus"), scope, errors);
    pods::claimed::extra::validate(&status, scope.spec, errors);
    node_allocatable_claims(&status, scope, errors);
    volumes(&status.at("volumeHealth"), scope, errors);
    pods::volume_statuses::validate(&status.at("volumeStatuses"), scope.spec, old, errors);
    if isolation::is_isolated(scope.spec) {
        isolation::no_addresses(&status, errors);
    } else {
        addresses(&status.at("podIPs"), items(old_status, &["podIPs"]), "PodIP", errors);
    }
    host_addresses(&status, old_status, errors);
    for (member, _) in STATUSES {
        users(&status.at(member), scope, errors);
    }
    for (member, containers) in STATUSES {
        allocated(&status.at(member), containers, status.at("extendedResourceClaimStatus").value(), scope, errors);
    }
    for (member, _) in STATUSES {
        images(&status.at(member), errors);
    }
}

fn conditions(conditions: &Field<'_>, errors: &mut Errors) {
    conditions.each(|condition| {
        generation(&condition.at("observedGeneration"), errors);
        let kind = condition.at("type");
        if !matches!(kind.text(), "PodScheduled" | "Ready" | "Initialized") {
            // Upstream spells it like this.
            let place = condition.at("Type");
            place.with(kind.value()).check(names::qualified_name, errors);
        }
    });
}

fn generation(generation: &Field<'_>, errors: &mut Errors) {
    if generation.int_or_zero() < 0 {
        generation.invalid("must be a non-negative integer", errors);
    }
}

fn nominated(node: &Field<'_>, old_status: &Value, old_spec: &Value, errors: &mut Errors) {
    if node.is_empty() || node.text() == text(old_status, &["nominatedNodeName"]) {
        return;
    }
    node.check(names::dns1123_subdomain, errors);
    if errors.enabled(FeatureGate::ClearingNominatedNodeNameAfterBinding) && !text(old_spec, &["nodeName"]).is_empty() {
        node.forbidden("may not be set on pods that are already bound to a node", errors);
    }
}

fn ended(status: &Value) -> Option<&Value> {
    status.at(&["state", "terminated"]).filter(|v| !v.is_null())
}

/// Validates that permanently terminated containers stay terminated.
fn transitions(new: &Field<'_>, old: &[Value], spec: &Value, containers: &str, scope: &Scope<'_>, errors: &mut Errors) {
    if !old.iter().any(|status| ended(status).is_some()) {
        return;
    }
    let (has_rules, restarts_all) = (has_restart_rules(scope, errors), may_restart_all(scope, errors));
    if containers != "ephemeralContainers" && has_rules && restarts_all && all_restart(spec) {
        return;
    }
    let mut unended: HashMap<&str, usize> = HashMap::new();
    for status in new.items().iter().filter(|status| ended(status).is_none()) {
        *unended.entry(name(status)).or_default() += 1;
    }
    let by_name = by_name(items(spec, &[containers]));
    for (i, before) in old.iter().enumerate() {
        let Some(terminated) = ended(before) else { continue };
        let Some(&namesakes) = unended.get(name(before)) else { continue };
        let code = terminated.get("exitCode").and_then(Value::as_i64).unwrap_or_default();
        // Without container restart rules, the pod's restart policy applies.
        // Without rules, only a sidecar has a policy of its own.
        let own = by_name.get(name(before)).copied();
        let container = if has_rules { own } else { own.or(Some(&Value::Null)) };
        if containers == "ephemeralContainers" || !container.is_some_and(|c| restarts(c, spec, code, restarts_all)) {
            let status = new.index(i);
            // Upstream's older checks repeat the error for each status of that name.
            let is_once = has_rules && containers != "ephemeralContainers";
            errors.repeat(if is_once { 1 } else { namesakes }, || {
                FieldError::forbidden(status.at("state"), "may not be transitioned to non-terminated state")
            });
        }
    }
}

/// Indexes containers by name. The first duplicate wins.
fn by_name(containers: &[Value]) -> HashMap<&str, &Value> {
    containers.iter().rev().map(|container| (name(container), container)).collect()
}

/// Returns whether any container's exit can restart all containers.
pub(super) fn all_restart(spec: &Value) -> bool {
    let restarts = |container: &Value| {
        items(container, &["restartPolicyRules"]).iter().any(|rule| text(rule, &["action"]) == "RestartAllContainers")
    };
    ["containers", "initContainers"].iter().any(|member| items(spec, &[member]).iter().any(restarts))
}

/// Returns whether a container restarts after this exit code, based on its rules, its policy or the pod's. `all`
/// enables rules that restart all containers.
fn restarts(container: &Value, spec: &Value, code: i64, all: bool) -> bool {
    let applies = |rule: &&Value| {
        let Some(codes) = rule.get("exitCodes") else { return false };
        let named = items(codes, &["values"]).iter().any(|v| v.as_i64() == Some(code));
        match text(codes, &["operator"]) {
            "In" => named,
            "NotIn" => !named,
            _ => false,
        }
    };
    match items(container, &["restartPolicyRules"]).iter().find(applies).map(|rule| text(rule, &["action"])) {
        Some("Restart") => return true,
        Some("RestartAllContainers") if all => return true,
        _ => {}
    }
    let own = text(container, &["restartPolicy"]);
    match if own.is_empty() { text(spec, &["restartPolicy"]) } else { own } {
        "Never" => false,
        "OnFailure" => code != 0,
        _ => true,
    }
}

fn claim_statuses(statuses: &Field<'_>, scope: &Scope<'_>, errors: &mut Errors) {
    let mut seen = Seen::default();
    statuses.each_item(|status, value| {
        let claim = status.at("name");
        if scope.claims().binary_search(&name(value)).is_err() {
            claim.invalid_text("must match the name of an entry in `spec.resourceClaims`", errors);
        }
        if !seen.insert(name(value)) {
            claim.duplicate_text(errors);
        }
        let made = status.at("resourceClaimName");
        if made.is_set() {
            made.check(names::dns1123_subdomain, errors);
        }
    });
}

fn extended_claim(status: &Field<'_>, scope: &Scope<'_>, errors: &mut Errors) {
    if !status.is_set() {
        return;
    }
    let mappings = status.at("requestMappings");
    if mappings.is_empty() {
        mappings.required("at least one request mapping is required", errors);
    }
    let lists = ["initContainers", "containers"].into_iter().flat_map(|member| items(scope.spec, &[member]));
    let containers: HashMap<&str, &Value> = lists.map(|c| (name(c), c)).collect();
    let mut seen = Seen::default();
    mappings.each_item(|mapping, value| {
        let (container, resource) = (mapping.at("containerName"), mapping.at("resourceName"));
        match containers.get(container.text()) {
            None => {
                let detail = "must match the name of an entry in spec.initContainers.name or spec.containers.name";
                container.invalid_text(detail, errors);
            }
            Some(c) if c.at(&["resources", "requests", resource.text()]).is_none() => {
                let detail = "must match the extended resource name of an entry in \
                              spec.initContainers.resources.requests or spec.containers.resources.requests";
                resource.invalid_text(detail, errors);
            }
            Some(_) => {}
        }
        let place = status.at("requestName");
        let request = mapping.at("requestName");
        place.with(request.value()).check(names::dns1123_label, errors);
        let key = [text(value, &["containerName"]), text(value, &["resourceName"]), text(value, &["requestName"])];
        if !seen.insert(key) {
            for member in [&container, &resource, &request] {
                member.duplicate_text(errors);
            }
        }
    });
    status.at("resourceClaimName").check_given(names::dns1123_subdomain, errors);
}

/// Validates the node's own resources that the pod's claims use.
fn node_allocatable_claims(status: &Field<'_>, scope: &Scope<'_>, errors: &mut Errors) {
    let known = LazyCell::new(|| -> HashSet<&str> {
        let claims =
            items(scope.spec, &["resourceClaims"]).iter().chain(items(status.value(), &["resourceClaimStatuses"]));
        claims.filter_map(|claim| claim.str_at(&["resourceClaimName"])).collect()
    });
    status.at("nodeAllocatableResourceClaimStatuses").each(|claim| {
        let (claim_name, resources) = (claim.at("resourceClaimName"), claim.at("resources"));
        let has_overhead = errors.enabled(Change::NodeAllocatableOverhead);
        match claim_name.is_empty() {
            // The declared rules report it.
            true if has_overhead => return,
            true => claim_name.required("must not be empty", errors),
            false => {}
        }
        if !known.contains(claim_name.text()) {
            claim_name.invalid_text("no mapping found in pod reference", errors);
        }
        if has_overhead {
            return pods::claimed::validate(&claim, errors);
        }
        for field in [claim.at("containers"), resources].iter().filter(|field| field.is_empty()) {
            field.required("must not be empty", errors);
        }
        resources.each_key(|resource, amount| {
            if !is_native(resource) {
                amount.invalid_as(resource, "must be a node allocatable resource name", errors);
            }
            if amount.quantity().sign() < 0 {
                amount.invalid_as(amount.quantity_text(), "must be non-negative", errors);
            }
        });
    });
}

fn volumes(health: &Field<'_>, scope: &Scope<'_>, errors: &mut Errors) {
    let known = LazyCell::new(|| by_name(items(scope.spec, &["volumes"])));
    health.each(|volume| {
        let name = volume.at("name");
        if !name.is_empty() && !known.contains_key(name.text()) {
            name.not_found(errors);
        }
        volume_health(&volume, errors);
    });
}

/// Validates the reasons for a volume's health. The other rules for it are declared.
pub(crate) fn volume_health(health: &Field<'_>, errors: &mut Errors) {
    health.at("healthConditions").each(|condition| condition.at("reason").check_some(names::condition_reason, errors));
}

/// Validates that there is at most one address per family. Existing malformed addresses are tolerated.
fn addresses(new: &Field<'_>, old: &[Value], kind: &str, errors: &mut Errors) {
    let known: Seen<&str> = old.iter().map(|address| text(address, &["ip"])).collect();
    new.each(|address| {
        let ip = address.at("ip");
        if !known.contains(ip.text()) {
            // Upstream reports the error on the item, not its member.
            network::address(&address.with(&ip.text().into()), errors);
        }
    });
    if new.len() < 2 {
        return;
    }
    let family = |address: &Value| ip::parse_sloppy(text(address, &["ip"])).map(ip::family);
    if let Some((i, address)) = new.items().iter().enumerate().find(|(_, address)| family(address).is_none()) {
        let why = format!("failed to check for dual stack with error:invalid IP[{i}]: {}", text(address, &["ip"]));
        errors.push(FieldError::internal(new, why));
    }
    let families: Vec<Option<Family>> = new.items().iter().take(3).map(family).collect();
    let both = families.contains(&Some(Family::V4)) && families.contains(&Some(Family::V6));
    if !both || new.len() > 2 {
        let shown = internal::shown(&format!("[]{kind}"), new.value());
        new.invalid_as(shown, "may specify no more than one IP for each IP family", errors);
    }
}

fn host_addresses(status: &Field<'_>, old_status: &Value, errors: &mut Errors) {
    let all = status.at("hostIPs");
    let Some(first) = all.items().first() else { return };
    if text(first, &["ip"]) != status.at("hostIP").text() {
        let item = all.index(0);
        item.at("ip").invalid_text("must be equal to `hostIP`", errors);
    }
    addresses(&all, items(old_status, &["hostIPs"]), "HostIP", errors);
}

/// Validates the user that each container runs as.
fn users(statuses: &Field<'_>, scope: &Scope<'_>, errors: &mut Errors) {
    statuses.each(|status| {
        let user = status.at("user");
        let linux = user.at("linux");
        if !linux.is_set() {
            return;
        }
        match scope.os() {
            Some("windows") => linux.forbidden("cannot be set for a windows pod", errors),
            None | Some("linux") => {
                let highest =
                    if errors.enabled(Change::UnsignedStatusUID) { i64::from(u32::MAX) } else { i64::from(i32::MAX) };
                linux.at("uid").check_int(|uid| names::in_range(uid, 0, highest), errors);
                linux.at("gid").check_int(names::unix_id, errors);
                linux.at("supplementalGroups").each(|group| group.check_int(names::unix_id, errors));
            }
            Some(_) => {}
        }
    });
}

/// The maximum length of a device health message.
const MAX_MESSAGE: usize = 1024;

/// Validates the status of each container's allocated devices.
fn allocated(statuses: &Field<'_>, containers: &str, extended: &Value, scope: &Scope<'_>, errors: &mut Errors) {
    let by_name = LazyCell::new(|| by_name(items(scope.spec, &[containers])));
    let generated = LazyCell::new(|| generated_requests(extended, &by_name));
    statuses.each_item(|status, value| {
        let all = status.at("allocatedResourcesStatus");
        if all.is_empty() {
            return;
        }
        if containers == "ephemeralContainers" {
            return all.forbidden("must not be specified in container status", errors);
        }
        let container = by_name.get(name(value)).copied();
        let claims = LazyCell::new(|| container.map(claimed).unwrap_or_default());
        all.each(|resource| {
            let resource_name = resource.at("name");
            let request = resource_name.text().strip_prefix("claim:").and_then(|claim| claim.split_once('/'));
            let is_generated = errors.enabled(Change::ExtendedClaimHealth)
                && request.is_some_and(|(claim, request)| {
                    claim == text(extended, &["resourceClaimName"]) && generated.contains(&(name(value), request))
                });
            if let Some(container) = container
                && !is_generated
            {
                asked_for(&resource_name, container, &claims, errors);
            }
            devices(&resource.at("resources"), errors);
        });
    });
}

/// Returns the containers and requests of the claim that the scheduler made for extended resources.
fn generated_requests<'a>(extended: &'a Value, containers: &HashMap<&str, &Value>) -> HashSet<(&'a str, &'a str)> {
    let is_requested = |mapping: &&Value| {
        let container = containers.get(text(mapping, &["containerName"]));
        let amount = container.and_then(|it| it.at(&["resources", "requests", text(mapping, &["resourceName"])]));
        amount.is_some_and(|amount| !Field::root(amount).quantity().is_zero())
    };
    items(extended, &["requestMappings"])
        .iter()
        .filter(is_requested)
        .map(|mapping| (text(mapping, &["containerName"]), text(mapping, &["requestName"])))
        .collect()
}

/// Returns a container's claims, each with the request it refers to.
fn claimed(container: &Value) -> HashSet<(&str, Option<&str>)> {
    let claims = container.get("resources").map_or(&[][..], |asked| items(asked, &["claims"]));
    claims.iter().map(|claim| (name(claim), Some(text(claim, &["request"])).filter(|r| !r.is_empty()))).collect()
}

fn asked_for(resource: &Field<'_>, container: &Value, claims: &HashSet<(&str, Option<&str>)>, errors: &mut Errors) {
    let asked = container.get("resources").unwrap_or(&Value::Null);
    let (found, detail) = match resource.text().strip_prefix("claim:") {
        Some(claim) => {
            let part = claim.split_once('/').map(|(claim, request)| (claim, Some(request)));
            let found = claims.contains(&(claim, None)) || part.is_some_and(|part| claims.contains(&part));
            let detail = if errors.enabled(Change::ExtendedClaimHealth) {
                "must match one of the container's resource claims as 'claim:<claimName>/<requestName>' when \
                 container.resources.claims[*].request is set or 'claim:<claimName>' when it is empty"
            } else {
                "must match one of the container's resource claims in a format 'claim:<claimName>/<request>' or \
                 'claim:<claimName>' if request is empty"
            };
            (found, detail)
        }
        None => {
            let found = asked.at(&["requests", resource.text()]).is_some();
            (found, "must match one of the container's resource requests")
        }
    };
    if !found {
        resource.invalid_text(detail, errors);
    }
}

fn devices(devices: &Field<'_>, errors: &mut Errors) {
    let mut seen = Seen::default();
    devices.each_item(|device, value| {
        device.at("health").one_of(&["Healthy", "Unhealthy", "Unknown"], errors);
        let message = device.at("message");
        if message.is_set() && message.text().is_empty() {
            message.required("must be non-empty if specified", errors);
        } else if apimachinery::go_text::counted_len(message.text()) > MAX_MESSAGE {
            errors.push(FieldError::too_long(message, MAX_MESSAGE));
        }
        if !seen.insert(text(value, &["resourceID"])) {
            device.at("resourceID").duplicate_text(errors);
        }
    });
}

/// The maximum length of an image reference.
const MAX_REFERENCE: usize = 256;

/// Validates the status of mounted image volumes.
fn images(statuses: &Field<'_>, errors: &mut Errors) {
    statuses.each(|status| {
        status.at("volumeMounts").each(|mount| {
            let volume = mount.at("volumeStatus");
            if !has(volume.value(), &["image"]) {
                return;
            }
            let (place, image) = (volume.at("imageVolumeStatus"), volume.at("image"));
            let (reference_place, held) = (place.at("imageRef"), image.at("imageRef"));
            let reference = reference_place.with(held.value());
            if reference.is_empty() {
                reference.required("imageRef must not be empty", errors);
            }
            if reference.text().len() > MAX_REFERENCE {
                errors.push(FieldError::too_long(reference, MAX_REFERENCE));
            }
        });
    });
}
