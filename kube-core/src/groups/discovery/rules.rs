//! The strategy for EndpointSlices.

use std::collections::HashSet;

use apimachinery::{Value, meta::names};
use registry::resource::WriteContext;

use super::validation;
use crate::{
    defaults::{each, pointer},
    strategy::Rules,
};

/// Rules for endpoint slices.
pub(super) const RULES: Rules = Rules { counts_dropped_fields: true, ..Rules::PLAIN }
    .counts(&["addressType", "endpoints", "ports", "metadata.labels"])
    .defaults(|slice: &mut Value| {
        each(slice, "ports", |port| {
            pointer(port, "name", "");
            pointer(port, "protocol", "TCP");
        });
    })
    .create(|_, slice| drop_topology(slice))
    .update(update)
    .validate(validation::slice)
    .validate_update(validation::update)
    .warn(validation::warnings);

/// Keeps the deprecated topology if the endpoints are unchanged; otherwise drops it and counts the update as a change.
fn update(_cx: &WriteContext<'_>, slice: &mut Value, old: &Value) {
    let endpoints = |slice: &Value| slice.get("endpoints").cloned().unwrap_or_default();
    if !endpoints(slice).semantic_eq(&endpoints(old)) {
        keep_node_names(slice, old);
        drop_topology(slice);
        let generation = old.at(&["metadata", "generation"]).and_then(Value::as_i64).unwrap_or(0);
        slice.set(&["metadata", "generation"], generation + 1);
    }
}

/// Copies each host name that the old slice's topology already had into `nodeName`, unless that is set.
fn keep_node_names(slice: &mut Value, old: &Value) {
    const HOST: [&str; 2] = [OLD, "kubernetes.io/hostname"];
    let endpoints = old.get("endpoints").and_then(Value::as_array).unwrap_or_default();
    let known: HashSet<&str> = endpoints.iter().filter_map(|endpoint| endpoint.str_at(&HOST)).collect();
    if known.is_empty() {
        return;
    }
    each(slice, "endpoints", |endpoint| {
        let host = endpoint.str_at(&HOST).filter(|host| known.contains(host));
        let host = host.filter(|host| names::dns1123_subdomain(host).is_empty()).map(Value::from);
        if let Some(host) = host.filter(|_| endpoint.get("nodeName").is_none_or(Value::is_null)) {
            endpoint.set(&["nodeName"], host);
        }
    });
}

/// Drops the topology map of an older version, which this version does not accept.
fn drop_topology(slice: &mut Value) {
    if slice.get("endpoints").and_then(Value::as_array).is_some_and(|e| e.iter().any(|e| e.get(OLD).is_some())) {
        each(slice, "endpoints", |endpoint| {
            endpoint.make_object().remove(OLD);
        });
    }
}

const OLD: &str = "deprecatedTopology";

#[cfg(test)]
mod tests {
    use apimachinery::{array, codec::json, object};

    use super::*;

    #[test]
    fn known_hosts_become_node_names() {
        let on = |host: &str| object! { OLD => object! { "kubernetes.io/hostname" => host } };
        let mut named = on("a");
        named.set(&["nodeName"], "c");
        let mut slice = object! { "endpoints" => array![on("a"), on("b"), on("A"), named] };
        keep_node_names(&mut slice, &object! { "endpoints" => array![on("a"), on("A")] });
        let endpoints = slice.get("endpoints").and_then(Value::as_array).expect("a list");
        let nodes: Vec<_> = endpoints.iter().map(|endpoint| endpoint.str_at(&["nodeName"])).collect();
        assert_eq!(nodes, [Some("a"), None, None, Some("c")]);
    }

    #[test]
    fn topology_that_was_sent_is_a_change() {
        let features = Default::default();
        let user = auth::User::default();
        let cx = WriteContext {
            group: "discovery.k8s.io",
            version: "v1",
            namespace: "n",
            subresource: "",
            user: &user,
            features: &features,
        };
        let read = |text: &str| json::decode(text.as_bytes()).expect("JSON");
        let old = read(r#"{"metadata":{"generation":3},"endpoints":[{"addresses":["10.0.0.1"]}]}"#);
        let mut new = read(
            r#"{"metadata":{"generation":3},"endpoints":[{"addresses":["10.0.0.1"],"deprecatedTopology":{"rack":"r"}}]}"#,
        );
        update(&cx, &mut new, &old);
        assert_eq!(new, read(r#"{"metadata":{"generation":4},"endpoints":[{"addresses":["10.0.0.1"]}]}"#));
        let mut same = old.clone();
        update(&cx, &mut same, &old);
        assert_eq!(same, old);
    }
}
