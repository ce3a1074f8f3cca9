//! A Deployment's pod, and what the scheduler and the kubelet write about it.

use std::ops::Range;

use anyhow::Result;
use serde_json::{Value, json};

use super::{digest, encode, node, order_of, time};

const CONDITIONS: [&str; 5] = ["PodReadyToStartContainers", "Initialized", "Ready", "ContainersReady", "PodScheduled"];
const IMAGE: &str = "registry.example.com/web:v1.2.3";
/// Stands for a pod's number in a template, and is as long as one.
const NUMBER: &str = "########";
const NODE: &str = "node-########";
const NOISE: &str = "noise-";

/// How the running pods of a cluster differ.
#[derive(Clone, Copy)]
pub(crate) struct Variety {
    /// The number of their owners, each of which has its own template.
    pub(crate) workloads: usize,
    /// The bytes of an annotation that no other pod has.
    pub(crate) noise: usize,
}

impl Default for Variety {
    fn default() -> Self {
        Variety { workloads: 1, noise: 0 }
    }
}

/// A pod that exists.
#[derive(Clone)]
pub(crate) struct Pod {
    pub(crate) number: usize,
    pub(crate) workload: usize,
    pub(crate) namespace: String,
    pub(crate) node: usize,
    pub(crate) uid: String,
    pub(crate) ready: bool,
}

/// An encoded pod, in which only the numbers of the pod and its node are left to fill in.
pub(crate) struct Template {
    pub(crate) workload: usize,
    bytes: Vec<u8>,
    /// The offsets of those numbers, in that order.
    holes: Vec<usize>,
    /// The place of the text that is different in each pod.
    noise: Range<usize>,
}

impl Template {
    /// A pod for the scheduler, with enough settings to be 5 kB of JSON once it is created.
    pub(crate) fn pending() -> Result<Self> {
        let mut pod = minimal();
        let container = &mut pod["spec"]["containers"][0];
        let variable = |i| json!({"name": format!("SETTING_{i}"), "value": format!("value-of-setting-{i}")});
        container["env"] = (0..15).map(variable).collect();
        container["args"] = json!(["--serve", "--port=8080"]);
        container["readinessProbe"] = json!({"httpGet": {"path": "/ready", "port": "http"}});
        container["livenessProbe"] = json!({"httpGet": {"path": "/healthz", "port": "http"}});
        Template::new(pod, 0)
    }

    /// A pod for each workload. The first is 5 kB of JSON once it runs. If they are `placed`, they name their node.
    pub(crate) fn resident(placed: bool, variety: Variety) -> Result<Vec<Self>> {
        let template = |workload| {
            let mut pod = of_workload(workload);
            if placed {
                pod["spec"]["nodeName"] = NODE.into();
            }
            Ok(Template { workload, ..Template::new(pod, variety.noise)? })
        };
        (0..variety.workloads).map(template).collect()
    }

    /// A pod with eight containers for each workload, which names its node. It is about 30 kB of protobuf once it runs.
    pub(crate) fn large(variety: Variety) -> Result<Vec<Self>> {
        let template = |workload| {
            let volume = |v| json!({"name": format!("files-{v}"), "configMap": {"name": format!("app{workload}-{v}")}});
            let mut pod = of_workload(workload);
            pod["spec"] = json!({"nodeName": NODE, "containers": large_containers(workload),
                "volumes": (0..3).map(volume).collect::<Value>()});
            Ok(Template { workload, ..Template::new(pod, variety.noise)? })
        };
        (0..variety.workloads).map(template).collect()
    }

    fn new(mut pod: Value, noise: usize) -> Result<Self> {
        let filler = format!("{NOISE}{}", "0".repeat(noise));
        if noise > 0 {
            pod["metadata"]["annotations"] = json!({"example.com/noise": filler});
        }
        let bytes = encode(&pod)?;
        let start = memchr::memmem::find(&bytes, filler.as_bytes()).map_or(0, |at| at + NOISE.len());
        let holes = memchr::memmem::find_iter(&bytes, NUMBER).collect();
        Ok(Template { workload: 0, bytes, holes, noise: start..start + noise })
    }

    pub(crate) fn fill(&self, number: usize, node: usize) -> Vec<u8> {
        let mut bytes = self.bytes.clone();
        for (&at, value) in self.holes.iter().zip([number, node]) {
            bytes[at..at + NUMBER.len()].copy_from_slice(&format!("{value:08}").as_bytes()[..NUMBER.len()]);
        }
        for (i, part) in bytes[self.noise.clone()].chunks_mut(64).enumerate() {
            part.copy_from_slice(&digest((number << 16) + i).as_bytes()[..part.len()]);
        }
        bytes
    }
}

/// Admission adds a token volume and tolerations to this.
fn minimal() -> Value {
    json!({"apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": format!("web-5d4f8c7b9d-{NUMBER}"), "generateName": "web-5d4f8c7b9d-",
            "labels": {"app": "web", "pod-template-hash": "5d4f8c7b9d"},
            "ownerReferences": [{"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web-5d4f8c7b9d",
                "uid": "7c1f6a52-3b0e-4d8a-9f47-2e5b8c9d0a13", "controller": true, "blockOwnerDeletion": true}]},
        "spec": {"containers": [{"name": "web", "image": IMAGE, "ports": [{"name": "http", "containerPort": 8080}],
            "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}}}]}})
}

/// Returns the name of a workload's ReplicaSet.
fn owner_of(workload: usize) -> String {
    match workload {
        0 => "web-5d4f8c7b9d".to_owned(),
        _ => format!("app{workload}-{}", &digest(workload)[..10]),
    }
}

/// Each workload after the first has its own owner, labels, image and requests, and 2 to 17 variables of its own.
fn of_workload(workload: usize) -> Value {
    let mut pod = minimal();
    if workload == 0 {
        return pod;
    }
    let (owner, hash, metadata) = (owner_of(workload), digest(workload), &mut pod["metadata"]);
    metadata["name"] = format!("{owner}-{NUMBER}").into();
    metadata["generateName"] = format!("{owner}-").into();
    metadata["labels"] = json!({"app": format!("app{workload}"), "pod-template-hash": hash[..10]});
    metadata["ownerReferences"][0]["name"] = owner.into();
    metadata["ownerReferences"][0]["uid"] = hash[10..46].into();
    let variable = |i: usize| {
        let text = digest((workload << 16) + i);
        json!({"name": format!("V_{}", &text[..12]), "value": text[24..]})
    };
    let container = &mut pod["spec"]["containers"][0];
    container["image"] = format!("registry.example.com/app{workload}@sha256:{hash}").into();
    container["resources"]["requests"]["cpu"] = format!("{}m", 10 + workload % 900).into();
    container["env"] = (0..2 + workload % 16).map(variable).collect();
    pod
}

fn large_containers(workload: usize) -> Vec<Value> {
    let app = &format!("app{workload}");
    let probe = |path| json!({"httpGet": {"path": path, "port": "http"}, "periodSeconds": 5});
    let mount = |v| json!({"name": format!("files-{v}"), "mountPath": format!("/etc/{app}/{v}"), "readOnly": true});
    let container = |c: usize| {
        let variable = |e: usize| match e % 4 {
            0 => json!({"name": format!("FIELD_{e}"), "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}),
            _ => json!({"name": format!("SETTING_{c}_{e}"), "value": format!("https://{app}-{e}.svc.example:8443")}),
        };
        json!({"name": format!("part-{c}"), "image": format!("registry.example.com/{app}/part-{c}:2.{workload}.0"),
            "args": ["serve", format!("--name={app}"), "--log-format=json"],
            "ports": [{"name": format!("port-{c}"), "containerPort": 8000 + c}],
            "livenessProbe": probe("/live"), "readinessProbe": probe("/ready"),
            "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}, "limits": {"memory": "256Mi"}},
            "securityContext":
                {"allowPrivilegeEscalation": false, "runAsNonRoot": true, "capabilities": {"drop": ["ALL"]}},
            "env": (0..12).map(variable).collect::<Value>(), "volumeMounts": (0..3).map(mount).collect::<Value>()})
    };
    (0..8).map(container).collect()
}

impl Pod {
    pub(crate) fn name(&self) -> String {
        format!("{}-{:08}", owner_of(self.workload), self.number)
    }

    pub(crate) fn path(&self) -> String {
        format!("/api/v1/namespaces/{}/pods/{}", self.namespace, self.name())
    }

    pub(crate) fn binding(&self) -> Value {
        json!({"apiVersion": "v1", "kind": "Binding",
            "metadata": {"name": self.name(), "namespace": self.namespace, "uid": self.uid},
            "target": {"kind": "Node", "name": node::name(self.node)}})
    }

    /// Returns the status patch that reports the pod as running and ready.
    pub(crate) fn started(&self) -> Value {
        let (host, time) = (node::address(self.node), time(0));
        let ip = format!("10.{}.{}.{}", 128 + ((self.number >> 16) & 127), (self.number >> 8) & 255, self.number & 255);
        let conditions = CONDITIONS
            .map(|kind| json!({"lastProbeTime": null, "lastTransitionTime": time, "status": "True", "type": kind}));
        json!({"metadata": {"uid": self.uid},
            "status": {"$setElementOrder/conditions": order_of(&CONDITIONS), "conditions": conditions,
                "containerStatuses": [self.container_status()], "hostIP": host, "hostIPs": [{"ip": host}],
                "phase": "Running", "podIP": ip, "podIPs": [{"ip": ip}], "startTime": time}})
    }

    /// Like [`Pod::started`], for a pod of [`Template::large`].
    pub(crate) fn large_started(&self) -> Value {
        let status = |(c, container): (usize, Value)| {
            json!({"name": container["name"], "image": container["image"], "imageID": container["image"],
                "containerID": format!("containerd://{}", digest(8 * self.number + c)), "ready": true, "started": true,
                "restartCount": 0, "resources": container["resources"], "volumeMounts": container["volumeMounts"],
                "state": {"running": {"startedAt": time(0)}}})
        };
        let mut patch = self.started();
        patch["status"]["containerStatuses"] =
            large_containers(self.workload).into_iter().enumerate().map(status).collect();
        patch
    }

    /// Returns the status patch that reports a change of readiness.
    pub(crate) fn readiness(&self, tick: usize) -> Value {
        let (status, reason, message) = match self.ready {
            true => ("True", None, None),
            false => ("False", Some("ContainersNotReady"), Some("containers with unready status: [web]")),
        };
        let conditions = ["Ready", "ContainersReady"].map(|kind| {
            json!({"lastTransitionTime": time(tick), "message": message, "reason": reason, "status": status,
                "type": kind})
        });
        json!({"metadata": {"uid": self.uid},
            "status": {"$setElementOrder/conditions": order_of(&CONDITIONS), "conditions": conditions,
                "containerStatuses": [self.container_status()]}})
    }

    fn container_status(&self) -> Value {
        json!({"containerID": format!("containerd://{}", digest(self.number)), "image": IMAGE,
            "imageID": format!("registry.example.com/web@sha256:{}", digest(0)), "lastState": {}, "name": "web",
            "ready": self.ready, "restartCount": 0, "started": true, "state": {"running": {"startedAt": time(0)}}})
    }

    /// Returns one of the kubelet's events about the pod.
    pub(crate) fn event(&self, tick: usize) -> Value {
        let (name, node, time) = (self.name(), node::name(self.node), time(tick));
        json!({"apiVersion": "v1", "kind": "Event",
            "metadata": {"name": format!("{name}.{tick:016x}"), "namespace": self.namespace},
            "involvedObject": {"apiVersion": "v1", "kind": "Pod", "namespace": self.namespace, "name": name,
                "uid": self.uid, "resourceVersion": "1000", "fieldPath": "spec.containers{web}"},
            "reason": "Pulled", "message": format!("Container image \"{IMAGE}\" already present on machine"),
            "source": {"component": "kubelet", "host": node}, "firstTimestamp": time, "lastTimestamp": time,
            "count": 1, "type": "Normal", "reportingComponent": "kubelet", "reportingInstance": node})
    }
}
