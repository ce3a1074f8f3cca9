//! What a kubelet reports of its node, and the taints that follow from that.

use std::net::IpAddr;

use apimachinery::{
    Value, array,
    compatibility::{release, version_of},
    fields::items,
    meta::{Meta, Quantity, TimeForm, Timestamp},
    object,
};
use kube_core::simulated::{NODE_LABEL, condition, provider_id, put_condition};

use crate::{addresses, annotations::Behavior, controller::new_condition};

/// The taint of a node that is not ready. Admission puts it on every new node.
pub(super) const NOT_READY: &str = "node.kubernetes.io/not-ready";
const UNREACHABLE: &str = "node.kubernetes.io/unreachable";
/// A condition's type and status, and the key and effect of the taint that it causes.
const TAINTS: [(&str, &str, &str, &str); 8] = [
    ("Ready", "False", NOT_READY, "NoSchedule"),
    ("Ready", "False", NOT_READY, "NoExecute"),
    ("Ready", "Unknown", UNREACHABLE, "NoSchedule"),
    ("Ready", "Unknown", UNREACHABLE, "NoExecute"),
    ("MemoryPressure", "True", "node.kubernetes.io/memory-pressure", "NoSchedule"),
    ("DiskPressure", "True", "node.kubernetes.io/disk-pressure", "NoSchedule"),
    ("PIDPressure", "True", "node.kubernetes.io/pid-pressure", "NoSchedule"),
    ("NetworkUnavailable", "True", "node.kubernetes.io/network-unavailable", "NoSchedule"),
];
/// The type, reason and message of the conditions that are false on a healthy node.
const PRESSURES: [(&str, &str, &str); 3] = [
    ("MemoryPressure", "KubeletHasSufficientMemory", "kubelet has sufficient memory available"),
    ("DiskPressure", "KubeletHasNoDiskPressure", "kubelet has no disk pressure"),
    ("PIDPressure", "KubeletHasSufficientPID", "kubelet has sufficient PID available"),
];

fn status_of<'a>(node: &'a Value, kind: &str) -> Option<&'a str> {
    condition(node, kind)?.str_at(&["status"])
}

/// Returns whether a node's Ready condition is true.
pub(crate) fn is_ready(node: &Value) -> bool {
    status_of(node, "Ready") == Some("True")
}

/// Returns the key and effect of each taint that conditions decide, and whether the node is to have it.
pub(crate) fn condition_taints(node: &Value) -> impl Iterator<Item = (&'static str, &'static str, bool)> {
    TAINTS.into_iter().map(|(kind, status, key, effect)| (key, effect, status_of(node, kind) == Some(status)))
}

/// Returns a node's first internal address.
pub(crate) fn address_of(node: &Value) -> Option<IpAddr> {
    let internal = items(node, &["status", "addresses"]).iter().filter(|a| a.str_at(&["type"]) == Some("InternalIP"));
    internal.filter_map(|address| address.str_at(&["address"])).find_map(|address| address.parse().ok())
}

pub(super) fn new_node(number: u32, name: &str) -> Value {
    let zone = ["simulated-c", "simulated-a", "simulated-b"][number as usize % 3];
    let labels = object! {
        "topology.kubernetes.io/region" => "simulated", "topology.kubernetes.io/zone" => zone, NODE_LABEL => "true",
    };
    let node = object! {
        "apiVersion" => "v1", "kind" => "Node",
        "metadata" => object! { "name" => name, "labels" => labels },
        "spec" => object! { "providerID" => provider_id(name) },
    };
    reported(node, &Behavior::default(), addresses::of_node(number).into())
}

/// Returns a node with what its kubelet adds. Whatever else a test has given it stays.
pub(super) fn reported(mut node: Value, behavior: &Behavior, address: IpAddr) -> Value {
    let name = Meta::of(&node).name().to_owned();
    if node.str_at(&["status", "nodeInfo", "kubeletVersion"]).is_none_or(str::is_empty) {
        fill(&mut node, &registration(&name));
    }
    if address_of(&node).is_none() {
        let own = object! { "type" => "InternalIP", "address" => address.to_string() };
        let named = array![object! { "type" => "Hostname", "address" => name }];
        let others = items(node.at(&["status", "addresses"]).unwrap_or(&named), &[]);
        let all: Value = [own].into_iter().chain(others.iter().cloned()).collect();
        node.set(&["status", "addresses"], all);
    }
    let capacity = object! { "cpu" => "64", "memory" => "256Gi", "ephemeral-storage" => "1Ti", "pods" => "1024" };
    fill(node.at_mut(&["status", "capacity"]), &capacity);
    let allocatable = allocatable(&node);
    node.set(&["status", "allocatable"], allocatable);
    for wanted in conditions(behavior) {
        let kind = wanted.str_at(&["type"]).unwrap_or_default();
        let status = status_of(&node, kind);
        let is_ours = kind == "Ready" || behavior.is_unreachable || matches!(status, None | Some("Unknown"));
        if is_ours && status != wanted.str_at(&["status"]) {
            put_condition(&mut node, wanted);
        }
    }
    node
}

/// Returns what a kubelet says of itself once.
fn registration(name: &str) -> Value {
    // A label's value is shorter than a node's name can be.
    let host = name[..name.floor_char_boundary(63)].trim_end_matches(['-', '.']);
    let labels = object! {
        "kubernetes.io/hostname" => host, "kubernetes.io/os" => "linux", "kubernetes.io/arch" => "amd64",
        "beta.kubernetes.io/os" => "linux", "beta.kubernetes.io/arch" => "amd64",
    };
    let status = object! {
        "daemonEndpoints" => object! { "kubeletEndpoint" => object! { "Port" => 10250 } },
        "nodeInfo" => object! {
            "architecture" => "amd64", "operatingSystem" => "linux", "osImage" => "Simulated",
            "kernelVersion" => "simulated", "kubeletVersion" => version_of(release()),
            "containerRuntimeVersion" => concat!("simulated://", env!("CARGO_PKG_VERSION")),
        },
    };
    object! { "metadata" => object! { "labels" => labels }, "status" => status }
}

/// Sets the members that are absent or zero.
fn fill(value: &mut Value, defaults: &Value) {
    match defaults.as_object() {
        Some(members) => members.iter().for_each(|(name, default)| fill(value.at_mut(&[name]), default)),
        None if value.is_null() || value.as_str() == Some("") || value.as_i64() == Some(0) => *value = defaults.clone(),
        None => {}
    }
}

/// Returns the capacity, less what a test has reserved. As with a kubelet, no extended resource can be reserved.
fn allocatable(node: &Value) -> Value {
    let mut all = Value::object();
    for (name, capacity) in node.at(&["status", "capacity"]).and_then(Value::as_object).into_iter().flatten() {
        let is_less = |own: &&Value| Quantity::from_value(own).ok() < Quantity::from_value(capacity).ok();
        let reduced = node.at(&["status", "allocatable", name]).filter(|own| !name.contains('/') && is_less(own));
        all.set(&[name], reduced.unwrap_or(capacity).clone());
    }
    all
}

fn conditions(behavior: &Behavior) -> Vec<Value> {
    let ready = match behavior.is_unready {
        false => new_condition("Ready", true, "KubeletReady", "kubelet is posting ready status"),
        true => new_condition("Ready", false, "KubeletNotReady", "the annotation simulation.test/ready is false"),
    };
    let pressures = PRESSURES.map(|(kind, reason, message)| new_condition(kind, false, reason, message));
    let mut conditions: Vec<Value> = pressures.into_iter().chain([ready]).collect();
    for condition in &mut conditions {
        condition.set(&["lastHeartbeatTime"], Timestamp::now().text(TimeForm::Seconds));
        if behavior.is_unreachable {
            condition.set(&["status"], "Unknown");
            condition.set(&["reason"], "NodeStatusUnknown");
            condition.set(&["message"], "Kubelet stopped posting node status.");
        }
    }
    conditions
}
