//! Computes hints from a service's `trafficDistribution`, which proxies use to prefer nearby endpoints.

use apimachinery::{Value, array, fields::text, object};
use registry::features::{FeatureGate, Features};

use super::{
    reconcile::Plan,
    slice::{Slice, is_ready},
};
use crate::endpoints::service::Service;

/// The preferred locality of endpoints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Distribution {
    /// In the same zone.
    Zone,
    /// On the same node, otherwise in the same zone.
    Node,
}

/// Returns a service's traffic distribution and its name. All values but the first are feature-gated.
pub(super) fn wanted<'a>(service: &'a Service, features: &Features) -> Option<(Distribution, &'a str)> {
    let word = text(&service.0, &["spec", "trafficDistribution"]);
    let distribution = match word {
        "PreferClose" => return Some((Distribution::Zone, word)),
        "PreferSameZone" => Distribution::Zone,
        "PreferSameNode" => Distribution::Node,
        _ => return None,
    };
    features.enabled(FeatureGate::PreferSameTrafficDistribution).then_some((distribution, word))
}

/// Sets or removes the hints on the endpoints of all slices.
pub(super) fn apply(plan: &mut Plan, distribution: Option<Distribution>) {
    for slice in plan.create.iter_mut().chain(&mut plan.update) {
        set(slice, distribution);
    }
    for mut slice in std::mem::take(&mut plan.unchanged) {
        match set(&mut slice, distribution) {
            true => plan.update.push(slice),
            false => plan.unchanged.push(slice),
        }
    }
}

/// Sets a slice's hints and returns whether any changed. While hints are enabled, endpoints that are not ready are left
/// alone.
fn set(slice: &mut Slice, distribution: Option<Distribution>) -> bool {
    let mut changed = false;
    for endpoint in &mut slice.endpoints {
        let hints = match distribution {
            None => Value::Null,
            Some(_) if !is_ready(endpoint) => continue,
            Some(distribution) => hints(endpoint, distribution),
        };
        if !endpoint.get("hints").unwrap_or(&Value::Null).semantic_eq(&hints) {
            changed = true;
            match hints {
                Value::Null => drop(endpoint.remove_at(&["hints"])),
                hints => endpoint.set(&["hints"], hints),
            }
        }
    }
    changed
}

fn hints(endpoint: &Value, distribution: Distribution) -> Value {
    let name = |member: &str| {
        endpoint.get(member).filter(|name| !name.is_null()).map(|name| array![object! { "name" => name.clone() }])
    };
    let node = name("nodeName").filter(|_| distribution == Distribution::Node);
    match (name("zone"), node) {
        (None, None) => Value::Null,
        (Some(zones), None) => object! { "forZones" => zones },
        (None, Some(nodes)) => object! { "forNodes" => nodes },
        (Some(zones), Some(nodes)) => object! { "forZones" => zones, "forNodes" => nodes },
    }
}
