//! A node of 10 kB and its lease, as the kubelet writes them.

use anyhow::Result;
use apimachinery::codec::protobuf;
use serde_json::{Value, json};

use super::{digest, encode, order_of, time};

const CONDITIONS: [[&str; 4]; 4] = [
    ["MemoryPressure", "False", "KubeletHasSufficientMemory", "kubelet has sufficient memory available"],
    ["DiskPressure", "False", "KubeletHasNoDiskPressure", "kubelet has no disk pressure"],
    ["PIDPressure", "False", "KubeletHasSufficientPID", "kubelet has sufficient PID available"],
    ["Ready", "True", "KubeletReady", "kubelet is posting ready status"],
];

pub(crate) fn name(node: usize) -> String {
    format!("node-{node:08}")
}

pub(super) fn address(node: usize) -> String {
    format!("10.{}.{}.{}", 1 + (node >> 16), (node >> 8) & 255, node & 255)
}

/// Returns a node as the kubelet registers it.
pub(crate) fn registration(node: usize) -> Value {
    let (name, id) = (name(node), digest(node));
    let resources = |cpu, memory| {
        json!({"cpu": cpu, "memory": memory, "ephemeral-storage": "104845292Ki", "hugepages-1Gi": "0",
            "hugepages-2Mi": "0", "pods": "110"})
    };
    let conditions = CONDITIONS.map(|[kind, status, reason, message]| {
        json!({"type": kind, "status": status, "reason": reason, "message": message,
            "lastHeartbeatTime": time(0), "lastTransitionTime": time(0)})
    });
    json!({"apiVersion": "v1", "kind": "Node",
        "metadata": {"name": name,
            "labels": {"beta.kubernetes.io/arch": "amd64", "beta.kubernetes.io/os": "linux",
                "kubernetes.io/arch": "amd64", "kubernetes.io/os": "linux", "kubernetes.io/hostname": name,
                "node.kubernetes.io/instance-type": "standard-16", "topology.kubernetes.io/region": "region-1",
                "topology.kubernetes.io/zone": format!("region-1-{}", node % 3)},
            "annotations": {"volumes.kubernetes.io/controller-managed-attach-detach": "true"}},
        "spec": {"providerID": format!("example://region-1/{name}")},
        "status": {"capacity": resources("16", "65838280Ki"), "allocatable": resources("15890m", "62838984Ki"),
            "conditions": conditions,
            "addresses": [{"type": "InternalIP", "address": address(node)}, {"type": "Hostname", "address": name}],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": 10250}},
            "nodeInfo": {"machineID": id[..32], "systemUUID": id[16..48], "bootID": id[32..],
                "kernelVersion": "6.12.0-amd64", "osImage": "Debian GNU/Linux 13 (trixie)",
                "containerRuntimeVersion": "containerd://2.1.4", "kubeletVersion": "v1.36.2",
                "operatingSystem": "linux", "architecture": "amd64"}}})
}

/// Returns the status patch that reports the node's images.
pub(crate) fn images() -> Value {
    let image = |i: usize| {
        let repository = format!("registry.example.com/team-{}/service-{i}", i % 7);
        let names = [format!("{repository}@sha256:{}", digest(i)), format!("{repository}:v1.{i}.0")];
        json!({"names": names, "sizeBytes": 400_000_000 - i * 9_876_543})
    };
    json!({"status": {"images": (0..34).map(image).collect::<Value>()}})
}

/// Returns the patch with which controllers give a new node its pod range, and remove its not-ready taint.
pub(crate) fn initialization(node: usize) -> Value {
    let range = format!("10.{}.{}.0/24", 128 + ((node >> 8) & 127), node & 255);
    json!({"metadata": {"annotations": {"node.alpha.kubernetes.io/ttl": "0"}},
        "spec": {"podCIDR": range, "podCIDRs": [range], "taints": null}})
}

/// Returns the kubelet's periodic status patch.
pub(crate) fn heartbeat(tick: usize) -> Value {
    let (types, time) = (CONDITIONS.map(|[kind, ..]| kind), time(tick));
    let conditions = types.map(|kind| json!({"lastHeartbeatTime": time, "type": kind}));
    json!({"status": {"$setElementOrder/conditions": order_of(&types), "conditions": conditions}})
}

pub(crate) fn lease(node: usize, node_uid: &str) -> Value {
    let name = name(node);
    json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
        "metadata": {"name": name, "namespace": "kube-node-lease",
            "ownerReferences": [{"apiVersion": "v1", "kind": "Node", "name": name, "uid": node_uid}]},
        "spec": {"holderIdentity": name, "leaseDurationSeconds": 40, "renewTime": now()}})
}

/// Returns the lease that the server last sent, with a new renewTime.
pub(crate) fn renewed(lease: &[u8]) -> Result<Vec<u8>> {
    let mut lease = serde_json::to_value(protobuf::decode(lease)?)?;
    lease["spec"]["renewTime"] = now().into();
    encode(&lease)
}

fn now() -> String {
    format!("{:.6}", jiff::Timestamp::now())
}
