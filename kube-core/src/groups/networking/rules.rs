//! Strategies for the networking.k8s.io kinds.

use apimachinery::{Value, array};
use registry::{features::FeatureGate, resource::KindTraits};

use super::{ingress_validation as ingresses, validation};
use crate::{
    defaults::{each, is_empty, pointer, within},
    groups::core::services::balancer_warnings,
    strategy::Rules,
};

/// Rules for ingresses.
pub(super) const INGRESSES: Rules = Rules::WORKLOAD
    .validate(ingresses::create)
    .validate_update(ingresses::update)
    .validate_status(ingresses::status)
    .warn(ingresses::warnings)
    .warn_status(balancer_warnings);

/// Rules for IP addresses.
pub(super) const IP_ADDRESSES: Rules =
    Rules { traits: KindTraits { has_literal_names: true, ..KindTraits::PLAIN }, ..Rules::PLAIN }
        .names(validation::address_name)
        .validate(validation::address)
        .revalidate(|cx, new, _, errors| validation::address(cx, new, errors))
        .validate_update(validation::address_update);

/// Rules for service CIDRs.
pub(super) const SERVICE_CIDRS: Rules =
    WITH_ANY_STATUS.with_status().unless(FeatureGate::ServiceCIDRStatusFieldWiping, &WITH_ANY_STATUS);

/// Rules for service CIDRs whose status any writer may set.
const WITH_ANY_STATUS: Rules =
    Rules::PLAIN.status_alone().validate(validation::range).validate_update(validation::range_update);

/// Rules for ingress classes.
pub(super) const INGRESS_CLASSES: Rules = Rules::COUNTED
    .defaults(|class| {
        within(class, "spec", |spec| within(spec, "parameters", |p| pointer(p, "scope", "Cluster")));
    })
    .validate(ingresses::class)
    .validate_update(ingresses::class_update);

/// Rules for network policies.
pub(super) const NETWORK_POLICIES: Rules = Rules { counts_empty_values: true, ..Rules::COUNTED }
    .defaults(network_policy)
    .validate(validation::policy)
    .validate_update(validation::policy_update)
    .warn(validation::policy_warnings);

fn network_policy(policy: &mut Value) {
    within(policy, "spec", |spec| {
        for direction in ["ingress", "egress"] {
            each(spec, direction, |rule| each(rule, "ports", |port| pointer(port, "protocol", "TCP")));
        }
        if is_empty(spec.get("policyTypes")) {
            let both = spec.get("egress").and_then(Value::as_array).is_some_and(|e| !e.is_empty());
            spec.set(&["policyTypes"], if both { array!["Ingress", "Egress"] } else { array!["Ingress"] });
        }
    });
}
