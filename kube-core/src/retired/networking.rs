//! Ingresses and endpoint slices of v1beta1.

use apimachinery::{Value, object};

use super::rename;
use crate::defaults::{each, pointer, within};

pub(super) fn ingress(ingress: &mut Value) {
    within(ingress, "spec", |spec| {
        within(spec, "backend", backend);
        rename(spec, "backend", "defaultBackend");
        each(spec, "rules", |rule| within(rule, "http", |http| each(http, "paths", path)));
    });
}

fn path(path: &mut Value) {
    pointer(path, "pathType", "ImplementationSpecific");
    within(path, "backend", backend);
}

fn backend(backend: &mut Value) {
    let name = backend.remove_at(&["serviceName"]).filter(|name| name.as_str().is_some_and(|name| !name.is_empty()));
    let port = match backend.remove_at(&["servicePort"]) {
        Some(name @ Value::String(_)) => object! { "name" => name },
        Some(Value::Int(number)) if number != 0 => object! { "number" => number },
        _ if name.is_some() => object! {},
        _ => return,
    };
    backend.set(&["service"], object! { "name" => name.unwrap_or_default(), "port" => port });
}

/// Moves the topology labels that have become members.
pub(super) fn endpoint(endpoint: &mut Value) {
    if let Some(zone) = endpoint.remove_at(&["topology", "topology.kubernetes.io/zone"]) {
        endpoint.set(&["zone"], zone);
    }
    let host = ["topology", "kubernetes.io/hostname"];
    if endpoint.at(&host) == endpoint.get("nodeName") {
        endpoint.remove_at(&host);
    }
    rename(endpoint, "topology", "deprecatedTopology");
}
