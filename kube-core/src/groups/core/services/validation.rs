//! Validates v1 Services.

use std::collections::HashSet;

use apimachinery::{
    Value,
    meta::{
        FieldError, ip,
        ip::{Family, parse_sloppy},
        names,
        selector::validate_labels,
    },
};
use registry::{features::FeatureGate, resource::WriteContext};

use crate::{
    allocators::service::{NONE, Service, family_name, family_of},
    validation::{Errors, Field, Seen},
};

pub(super) const HINTS: &str = "service.kubernetes.io/topology-aware-hints";
pub(super) const MODE: &str = "service.kubernetes.io/topology-mode";
const SOURCE_RANGES: &str = "service.beta.kubernetes.io/load-balancer-source-ranges";
const NOT_FOR_EXTERNAL: &str = "may not be set for ExternalName services";
const ONLY_BALANCED: &str = "may only be used when `type` is 'LoadBalancer'";
const UNCHANGED: &str = "may not change once set";
/// Maximum session affinity timeout, in seconds.
const MAX_AFFINITY_SECONDS: i64 = 86400;

/// Validates a new service.
pub(super) fn create(_cx: &WriteContext<'_>, service: &Field<'_>, errors: &mut Errors) {
    whole(service, None, errors);
}

/// Validates an update.
pub(super) fn update(_cx: &WriteContext<'_>, new: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    changed_addresses(new, old, errors);
    changed_families(new, old, errors);
    balancer_class(new, Some(old), errors);
    if Service(old.value()).needs_health_check() && Service(new.value()).needs_health_check() {
        let (port, before) = (Service(new.value()).health_check_port(), Service(old.value()).health_check_port());
        if port != before {
            new.at("spec").at("healthCheckNodePort").forbidden("field is immutable", errors);
        }
    }
    whole(new, Some(old), errors);
}

/// Validates a status update.
pub(super) fn status(_cx: &WriteContext<'_>, new: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    let (status, before) = (new.at("status"), old.at("status"));
    balancer_status(&status.at("loadBalancer"), &before.at("loadBalancer"), new.value(), errors);
}

fn whole(service: &Field<'_>, old: Option<&Field<'_>>, errors: &mut Errors) {
    let view = Service(service.value());
    topology(service, errors);
    let spec = service.at("spec");
    if view.ports().is_empty() && !view.is_headless() && !view.is_external_name() {
        spec.at("ports").required("", errors);
    }
    by_type(&spec, view, errors);
    ports(&spec.at("ports"), errors);
    if let Some(selector) = spec.at("selector").value().as_object() {
        errors.extend(validate_labels(selector, spec.at("selector").path()));
    }
    affinity(&spec, errors);
    cluster_ips(service, old, errors);
    let old_spec = old.map(|old| old.at("spec"));
    let before = |member: &'static str| -> Vec<String> {
        old_spec.as_ref().map(|old| old.at(member).texts().into_iter().map(str::to_owned).collect()).unwrap_or_default()
    };
    let old_ips = before("externalIPs");
    let old_ips: HashSet<&str> = old_ips.iter().map(String::as_str).collect();
    spec.at("externalIPs").each(|ip| {
        if ip.address_or_old(&old_ips, errors) {
            ip.check(ip::non_special_ip, errors);
        }
    });
    spec.at("type").required_one_of(&["ClusterIP", "ExternalName", "LoadBalancer", "NodePort"], errors);
    node_ports(&spec.at("ports"), view, errors);
    repeated_ports(&spec.at("ports"), errors);
    source_ranges(service, view, old.map(Field::value), errors);
    let allocate = spec.at("allocateLoadBalancerNodePorts");
    if allocate.is_set() && !view.is_balanced() {
        allocate.forbidden(ONLY_BALANCED, errors);
    }
    if !allocate.is_set() && view.is_balanced() {
        errors.push(FieldError::required("allocateLoadBalancerNodePorts", ""));
    }
    balancer_class(service, None, errors);
    external_traffic(&spec, view, errors);
    internal_traffic(&spec, view, errors);
    let distribution = spec.at("trafficDistribution");
    if distribution.is_set() {
        let all = &["PreferClose", "PreferSameZone", "PreferSameNode"];
        distribution
            .one_of(if errors.enabled(FeatureGate::PreferSameTrafficDistribution) { all } else { &all[..1] }, errors);
    }
}

/// Checks that both names of the topology annotation have the same value.
fn topology(service: &Field<'_>, errors: &mut Errors) {
    let metadata = service.at("metadata");
    let annotations = metadata.at("annotations");
    let (hints, mode) = (annotations.key(HINTS), annotations.key(MODE));
    if hints.is_set() && mode.is_set() && hints.text() != mode.text() {
        mode.invalid(format!("must match annotations[{HINTS}] when both are specified"), errors);
    }
}

fn by_type(spec: &Field<'_>, service: Service<'_>, errors: &mut Errors) {
    let ips = spec.at("clusterIPs");
    match service.kind() {
        kind @ ("LoadBalancer" | "NodePort") if service.is_headless() => {
            ips.index(0).invalid(format!("may not be set to 'None' for {kind} services"), errors);
        }
        "ExternalName" => {
            for member in ["clusterIPs", "ipFamilies", "ipFamilyPolicy"] {
                let field = spec.at(member);
                // The policy is a pointer upstream, so an empty one is set.
                if !field.is_empty() || field.value().as_str().is_some() {
                    field.forbidden(NOT_FOR_EXTERNAL, errors);
                }
            }
            let name = spec.at("externalName");
            let text = name.text().strip_suffix('.').unwrap_or(name.text());
            if text.is_empty() {
                name.required("", errors);
            }
            for message in if text.is_empty() { Vec::new() } else { names::dns1123_subdomain(text) } {
                name.invalid_as(text, message, errors);
            }
        }
        _ => {}
    }
}

fn ports(ports: &Field<'_>, errors: &mut Errors) {
    let several = ports.len() > 1;
    let mut seen = Seen::default();
    ports.each_item(|port, value| {
        let name = port.at("name");
        if several && name.is_empty() {
            name.required("", errors);
        } else if !name.is_empty() {
            name.check(names::dns1123_label, errors);
            if !seen.insert(value.str_at(&["name"])) {
                name.duplicate(errors);
            }
        }
        let number = port.at("port");
        for message in names::port_number(number.int_or_zero()) {
            number.invalid_as(number.int_or_zero(), message, errors);
        }
        port.at("protocol").required_one_of(&["SCTP", "TCP", "UDP"], errors);
        port_or_name(&port.at("targetPort"), errors);
        let protocol = port.at("appProtocol");
        if protocol.is_set() {
            protocol.check(names::qualified_name, errors);
        }
    });
}

/// Validates a port number or name.
fn port_or_name(port: &Field<'_>, errors: &mut Errors) {
    if port.value().as_str().is_some() {
        port.check(names::port_name, errors);
    } else {
        for message in names::port_number(port.int_or_zero()) {
            port.invalid_as(port.int_or_zero(), message, errors);
        }
    }
}

fn affinity(spec: &Field<'_>, errors: &mut Errors) {
    let affinity = spec.at("sessionAffinity");
    affinity.required_one_of(&["ClientIP", "None"], errors);
    let config = spec.at("sessionAffinityConfig");
    match affinity.text() {
        "ClientIP" => {
            let client = config.at("clientIP");
            let seconds = client.at("timeoutSeconds");
            match [&config, &client, &seconds].into_iter().find(|field| !field.is_set()) {
                Some(missing) => missing.required("when session affinity type is ClientIP", errors),
                None if (1..=MAX_AFFINITY_SECONDS).contains(&seconds.int_or_zero()) => {}
                None => seconds.invalid(format!("must be greater than 0 and less than {MAX_AFFINITY_SECONDS}"), errors),
            }
        }
        "None" if config.is_set() => config.forbidden("must not be set when session affinity is None", errors),
        _ => {}
    }
}

/// Validates cluster IPs with their families and policy. The rest is checked when families are filled in.
pub(super) fn cluster_ips(service: &Field<'_>, old: Option<&Field<'_>>, errors: &mut Errors) {
    let view = Service(service.value());
    if view.is_external_name() {
        return;
    }
    let spec = service.at("spec");
    let ips = spec.at("clusterIPs");
    match (view.cluster_ip(), view.cluster_ips().first()) {
        ("", Some(_)) => ips.invalid("must be empty when `clusterIP` is not specified", errors),
        ("", None) => {}
        (_, None) => ips.required("", errors),
        (one, Some(first)) if one != *first => ips.invalid("first value must match `clusterIP`", errors),
        _ => {}
    }
    let mut seen = Seen::default();
    spec.at("ipFamilies").each_item(|family, value| {
        family.one_of(&["IPv4", "IPv6"], errors);
        if !seen.insert(value.as_str().unwrap_or_default()) {
            family.duplicate(errors);
        }
    });
    let policy = spec.at("ipFamilyPolicy");
    if policy.is_set() {
        policy.one_of(&["PreferDualStack", "RequireDualStack", "SingleStack"], errors);
    }
    if !well_formed(&ips, old, errors) {
        return;
    }
    let texts = view.cluster_ips();
    let unparsed = texts.iter().enumerate().find(|(_, ip)| texts.len() > 1 && family_of(ip).is_none());
    if let Some((i, ip)) = unparsed {
        errors.push(FieldError::internal(
            ips,
            format!("failed to check for dual stack with error:invalid IP[{i}]: {ip}"),
        ));
    }
    if texts.len() > 1 && (unparsed.is_some() || !is_dual(&texts)) {
        ips.invalid("may specify no more than one IP for each IP family", errors);
    }
    if view.is_headless() {
        return;
    }
    for (i, (ip, family)) in texts.iter().zip(view.families()).enumerate() {
        let wanted = if family == "IPv6" { Family::V6 } else { Family::V4 };
        let is_six = family_of(ip) == Some(Family::V6);
        if matches!(family, "IPv4" | "IPv6") && is_six != (wanted == Family::V6) {
            let name = family_name(wanted);
            ips.index(i).invalid(format!("expected an {name} value as indicated by `ipFamilies[{i}]`"), errors);
        }
    }
}

/// Validates each cluster IP individually. Returns whether all are valid.
fn well_formed(ips: &Field<'_>, old: Option<&Field<'_>>, errors: &mut Errors) -> bool {
    let old_ips: HashSet<&str> =
        old.map(|old| Service(old.value()).cluster_ips()).unwrap_or_default().into_iter().collect();
    let mut fine = true;
    for i in 0..ips.len() {
        let ip = ips.index(i);
        if i == 0 && ip.text() == NONE {
            if ips.len() > 1 {
                fine = false;
                ips.invalid("'None' must be the first and only value", errors);
            }
        } else if !ip.address_or_old(&old_ips, errors) {
            fine = false;
        }
    }
    if ips.len() > 2 {
        ips.invalid("may only hold up to 2 values", errors);
    }
    fine
}

fn is_dual(ips: &[&str]) -> bool {
    let has = |family| ips.iter().any(|ip| family_of(ip) == Some(family));
    has(Family::V4) && has(Family::V6)
}

fn node_ports(ports: &Field<'_>, service: Service<'_>, errors: &mut Errors) {
    if service.kind() == "ClusterIP" {
        ports.each(|port| {
            let node_port = port.at("nodePort");
            if node_port.int_or_zero() != 0 {
                node_port.forbidden("may not be used when `type` is 'ClusterIP'", errors);
            }
        });
    }
    let mut seen = Seen::default();
    ports.each_item(|port, value| {
        let node_port = port.at("nodePort");
        let key = (value.str_at(&["protocol"]).unwrap_or_default(), node_port.int_or_zero());
        if key.1 != 0 && !seen.insert(key) {
            node_port.duplicate(errors);
        }
    });
}

/// Checks that ports are unique by protocol and number. The error shows these two within a full port struct.
fn repeated_ports(ports: &Field<'_>, errors: &mut Errors) {
    let mut seen = Seen::default();
    ports.each_item(|port, value| {
        let key = (value.str_at(&["protocol"]).unwrap_or_default(), port.at("port").int_or_zero());
        if !seen.insert(key) {
            let (protocol, number) = key;
            let shown = apimachinery::meta::BadValue::verbatim(format!(
                r#"{{"Name":"","Protocol":{},"AppProtocol":null,"Port":{number},"TargetPort":0,"NodePort":0}}"#,
                apimachinery::meta::go_text::quote(protocol),
            ));
            errors.push(FieldError::duplicate(port, shown));
        }
    });
}

fn source_ranges(service: &Field<'_>, view: Service<'_>, old: Option<&Value>, errors: &mut Errors) {
    let spec = service.at("spec");
    let ranges = spec.at("loadBalancerSourceRanges");
    let before = old.and_then(|old| old.at(&["spec", "loadBalancerSourceRanges"])).and_then(Value::as_array);
    let known: HashSet<&str> = before.unwrap_or_default().iter().filter_map(Value::as_str).map(str::trim).collect();
    if !ranges.is_empty() {
        // Upstream's path uses the Go field name.
        let shown = spec.at("LoadBalancerSourceRanges");
        let shown = shown.with(ranges.value());
        if !view.is_balanced() {
            shown.forbidden(ONLY_BALANCED, errors);
        }
        shown.each(|range| range.with(&range.text().trim().into()).network_or_old(&known, errors));
        return;
    }
    let metadata = service.at("metadata");
    let annotations = metadata.at("annotations");
    let annotation = annotations.key(SOURCE_RANGES);
    if !annotation.is_set() {
        return;
    }
    if !view.is_balanced() {
        annotation.forbidden(ONLY_BALANCED, errors);
    }
    if old.and_then(|old| old.at(&["metadata", "annotations", SOURCE_RANGES])) == Some(annotation.value()) {
        return;
    }
    for range in annotation.text().trim().split(',').filter(|_| !annotation.text().trim().is_empty()) {
        annotation.with(&Value::from(range.trim())).network_or_old(&HashSet::new(), errors);
    }
}

fn balancer_class(service: &Field<'_>, old: Option<&Field<'_>>, errors: &mut Errors) {
    let view = Service(service.value());
    let spec = service.at("spec");
    let class = spec.at("loadBalancerClass");
    if let Some(old) = old
        && Service(old.value()).is_balanced()
        && view.is_balanced()
        && old.at("spec").at("loadBalancerClass").value() != class.value()
    {
        class.invalid(UNCHANGED, errors);
    }
    if class.is_set() {
        if view.is_balanced() {
            class.check(names::qualified_name, errors);
        } else {
            class.forbidden(ONLY_BALANCED, errors);
        }
    }
}

fn external_traffic(spec: &Field<'_>, service: Service<'_>, errors: &mut Errors) {
    let policy = spec.at("externalTrafficPolicy");
    if service.is_externally_accessible() {
        policy.required_one_of(&["Cluster", "Local"], errors);
    } else if !policy.is_empty() {
        policy.invalid("may only be set for externally-accessible services", errors);
    }
    let port = spec.at("healthCheckNodePort");
    if service.needs_health_check() {
        if port.int_or_zero() == 0 {
            port.required("", errors);
        } else {
            for message in names::port_number(port.int_or_zero()) {
                port.invalid(message, errors);
            }
        }
    } else if port.int_or_zero() != 0 {
        port.invalid("may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'", errors);
    }
}

fn internal_traffic(spec: &Field<'_>, service: Service<'_>, errors: &mut Errors) {
    let policy = spec.at("internalTrafficPolicy");
    if policy.is_set() {
        policy.one_of(&["Cluster", "Local"], errors);
    } else if matches!(service.kind(), "NodePort" | "LoadBalancer" | "ClusterIP") {
        policy.required("", errors);
    }
}

/// Requires a single-stack policy when a secondary address or family is released.
fn must_be_single(spec: &Field<'_>, what: &str, errors: &mut Errors) {
    let policy = spec.at("ipFamilyPolicy");
    if policy.text() != "SingleStack" {
        policy.invalid(format!("must be set to 'SingleStack' when releasing the secondary {what}"), errors);
    }
}

fn changed_addresses(new: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    let (service, before) = (Service(new.value()), Service(old.value()));
    if service.is_external_name() || before.is_external_name() || (service.is_headless() && before.is_headless()) {
        return;
    }
    let spec = new.at("spec");
    let ips = spec.at("clusterIPs");
    let (now, then) = (service.cluster_ips(), before.cluster_ips());
    let changed = |i: usize, errors: &mut Errors| ips.index(i).invalid_as(ips.value(), UNCHANGED, errors);
    if now.len() == then.len() {
        (0..now.len()).filter(|i| now[*i] != then[*i]).for_each(|i| changed(i, errors));
        return;
    }
    if now.is_empty() {
        ips.index(0).invalid_as(ips.value(), "primary clusterIP can not be unset", errors);
    }
    if !now.is_empty() && !then.is_empty() && now[0] != then[0] {
        changed(0, errors);
    }
    if now.len() < then.len() && now.len() == 1 {
        must_be_single(&spec, "clusterIP", errors);
    }
}

fn changed_families(new: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    let (service, before) = (Service(new.value()), Service(old.value()));
    if service.is_external_name() || before.is_external_name() || service.is_headless() || before.is_headless() {
        return;
    }
    let spec = new.at("spec");
    let families = spec.at("ipFamilies");
    let first = families.index(0);
    let (now, then) = (service.families(), before.families());
    if now.len() == then.len() {
        for _ in (0..now.len()).filter(|i| now[*i] != then[*i]) {
            first.invalid_as(families.value(), UNCHANGED, errors);
        }
        return;
    }
    if now.len() < then.len() && service.cluster_ips().is_empty() {
        first.invalid_as(families.value(), "primary ipFamily can not be unset", errors);
    }
    if !now.is_empty() && !then.is_empty() && now[0] != then[0] {
        first.invalid_as(spec.at("clusterIPs").value(), UNCHANGED, errors);
    }
    if now.len() < then.len() && now.len() == 1 {
        must_be_single(&spec, "ipFamily", errors);
    }
}

/// Validates a load balancer status.
fn balancer_status(status: &Field<'_>, old: &Field<'_>, service: &Value, errors: &mut Errors) {
    let ingress = status.at("ingress");
    if !Service(service).is_balanced() && !ingress.is_empty() {
        ingress.forbidden("may only be used when `spec.type` is 'LoadBalancer'", errors);
        return;
    }
    let old_ingress = old.at("ingress");
    let old_ips: HashSet<&str> = old_ingress.items().iter().filter_map(|i| i.str_at(&["ip"])).collect();
    ingress.each(|point| {
        let (ip, mode, host) = (point.at("ip"), point.at("ipMode"), point.at("hostname"));
        if !ip.is_empty() {
            ip.address_or_old(&old_ips, errors);
        }
        if !mode.is_set() {
            if !ip.is_empty() {
                mode.required("must be specified when `ip` is set", errors);
            }
        } else if ip.is_empty() {
            mode.forbidden("may not be specified when `ip` is not set", errors);
        } else {
            mode.one_of(&["Proxy", "VIP"], errors);
        }
        if !host.is_empty() {
            host.check(names::dns1123_subdomain, errors);
            if parse_sloppy(host.text()).is_some() {
                host.invalid("must be a DNS name, not an IP address", errors);
            }
        }
    });
}
