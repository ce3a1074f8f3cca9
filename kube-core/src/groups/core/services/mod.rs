//! Services and endpoints.

mod dependent_fields;
mod endpoints;
mod ip_families;
mod on_read;
mod reserve;
mod validation;
mod warnings;

use apimachinery::{Value, meta::names, object};
use registry::{features::FeatureGate, resource::WriteContext};
pub(crate) use reserve::Pools;
pub(crate) use warnings::balancer_warnings;

use crate::{
    defaults::{each, is_empty, part, pointer, text, within},
    strategy::Rules,
};

/// Rules for services.
pub(crate) const SERVICES: Rules =
    STRICTLY_NAMED.names(names::name_is_dns_label).unless(FeatureGate::RelaxedServiceNameValidation, &STRICTLY_NAMED);

/// Rules for services with the older, strict DNS label names.
const STRICTLY_NAMED: Rules = Rules {
    defaults: service,
    on_read: on_read::service,
    update,
    validate: validation::create,
    validate_update: Some(validation::update),
    validate_status: validation::status,
    warn: warnings::warnings,
    ..Rules::STATUS
        .warn_status(balancer_warnings)
        .create_on_update()
        .returns_deleted()
        .names(names::name_is_dns1035_label)
};

/// Rules for endpoints.
pub(super) const ENDPOINTS: Rules = Rules::PLAIN
    .create_on_update()
    .defaults(endpoint_defaults)
    .validate(endpoints::create)
    .validate_update(endpoints::update)
    .warn(endpoints::warnings);

/// Default session affinity timeout: three hours.
const AFFINITY_SECONDS: i64 = 3 * 60 * 60;

fn service(service: &mut Value) {
    within(service, "spec", |spec| {
        text(spec, "sessionAffinity", "None");
        match spec.str_at(&["sessionAffinity"]) {
            Some("None") => {
                spec.make_object().remove("sessionAffinityConfig");
            }
            Some("ClientIP") => {
                let config = part(spec, "sessionAffinityConfig");
                pointer(part(config, "clientIP"), "timeoutSeconds", AFFINITY_SECONDS);
            }
            _ => {}
        }
        text(spec, "type", "ClusterIP");
        each(spec, "ports", port);
        let kind = spec.str_at(&["type"]).unwrap_or_default();
        let (ports, balanced) = (matches!(kind, "NodePort" | "LoadBalancer"), kind == "LoadBalancer");
        let reachable = ports || (kind == "ClusterIP" && !is_empty(spec.get("externalIPs")));
        let internal = ports || kind == "ClusterIP";
        if reachable {
            text(spec, "externalTrafficPolicy", "Cluster");
        }
        if internal {
            pointer(spec, "internalTrafficPolicy", "Cluster");
        }
        if balanced {
            pointer(spec, "allocateLoadBalancerNodePorts", true);
        }
    });
    if service.str_at(&["spec", "type"]) == Some("LoadBalancer") {
        within(service, "status", |status| {
            within(status, "loadBalancer", |balancer| {
                each(balancer, "ingress", |ingress| {
                    if !is_empty(ingress.get("ip")) {
                        pointer(ingress, "ipMode", "VIP");
                    }
                });
            });
        });
    }
    pointer(part(service, "status"), "loadBalancer", object! {});
}

fn update(_cx: &WriteContext<'_>, new: &mut Value, old: &Value) {
    dependent_fields::drop_by_type(new, old);
}

/// Defaults a port. The target port defaults to the port number.
fn port(port: &mut Value) {
    text(port, "protocol", "TCP");
    let target = port.get("targetPort");
    let unset = target.is_none_or(|t| t.is_null() || t.as_i64() == Some(0) || t.as_str() == Some(""));
    if unset && let Some(number) = port.get("port").cloned() {
        port.set(&["targetPort"], number);
    }
}

fn endpoint_defaults(endpoints: &mut Value) {
    each(endpoints, "subsets", |subset| each(subset, "ports", |port| text(port, "protocol", "TCP")));
}
