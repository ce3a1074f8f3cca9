//! Removes from a stored object what a server chooses by chance or by the clock, so that runs can be compared.

use std::collections::HashSet;

use apimachinery::{Value, fields::items, meta::Meta};

use super::{
    STAND_IN_UID,
    apply::without_server_metadata,
    services::{is_service, node_ports},
};

const TOKEN_VOLUME: &str = "kube-api-access-";

/// Returns the object to print for a document.
pub(super) fn repeatable(mut stored: Value, written: &Value) -> Value {
    let uid = Meta::of(&stored).uid().to_owned();
    if !uid.is_empty() {
        replace(&mut stored, &uid, STAND_IN_UID);
    }
    if let Some(volume) = token_volume(&stored).filter(|_| token_volume(written).is_none()) {
        replace(&mut stored, &volume, &format!("{TOKEN_VOLUME}xxxxx"));
    }
    if is_service(&stored) {
        remove_allocations(stored.at_mut(&["spec"]), written);
    }
    if let Some(status) = stored.get_mut("status") {
        status.remove_at(&["lastPhaseTransitionTime"]);
        for condition in status.get_mut("conditions").and_then(Value::as_array_mut).into_iter().flatten() {
            condition.remove_at(&["lastTransitionTime"]);
        }
    }
    without_server_metadata(stored)
}

fn token_volume(pod: &Value) -> Option<String> {
    let mut names = items(pod, &["spec", "volumes"]).iter().filter_map(|volume| volume.str_at(&["name"]));
    names.find(|name| name.starts_with(TOKEN_VOLUME)).map(str::to_owned)
}

fn remove_allocations(spec: &mut Value, written: &Value) {
    let addresses: Vec<_> =
        items(written, &["spec", "clusterIPs"]).iter().chain(written.at(&["spec", "clusterIP"])).collect();
    if spec.get("clusterIP").is_some_and(|address| !addresses.contains(&address)) {
        spec.make_object().retain(|field, _| !field.starts_with("clusterIP"));
    } else if let Some(all) = spec.get_mut("clusterIPs").and_then(Value::as_array_mut) {
        all.retain(|address| addresses.contains(&address));
    }
    let asked: HashSet<i64> = node_ports(written).collect();
    let is_kept = |field: &str, port: &Value| {
        !["nodePort", "healthCheckNodePort"].contains(&field) || port.as_i64().is_some_and(|port| asked.contains(&port))
    };
    spec.make_object().retain(is_kept);
    for port in spec.get_mut("ports").and_then(Value::as_array_mut).into_iter().flatten() {
        port.make_object().retain(is_kept);
    }
}

fn replace(value: &mut Value, from: &str, to: &str) {
    if value.as_str() == Some(from) {
        *value = to.into();
    } else if let Some(members) = value.as_object_mut() {
        members.iter_mut().for_each(|(_, member)| replace(member, from, to));
    } else if let Some(items) = value.as_array_mut() {
        items.iter_mut().for_each(|item| replace(item, from, to));
    }
}
