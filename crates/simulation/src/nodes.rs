//! Registers the simulated nodes, and reports their conditions and heartbeats as kubelets do.

use std::{sync::Arc, time::Duration};

use apimachinery::{
    Value, array,
    meta::{GvrRef, Meta, TimeForm, Timestamp, status::Status},
    object,
};
use controllers::framework::{
    Backoff, Client, ControllerContext, Deletion, Events, Outcome, Queue, Ready, collection,
    objects::{self, Key, written},
};
use futures_util::{StreamExt, stream};
use kube_core::{
    leader_election::NAMESPACE,
    simulated::{NODE_PREFIX, condition, is_simulated, node_number, provider_id, put_condition},
};
use registry::{Lister, printer::items};
use tokio::time::Instant;

use crate::{
    addresses,
    annotations::{self, Behavior},
    controller::{NODES, Sources, WORKERS, cached, kubelet_client, named, new_condition, patch_of, work},
    events::about,
};

/// The lease of a real kube-controller-manager.
pub(crate) const MANAGER_LEASE: &str = "kube-controller-manager";
/// The taint of a node that is not ready. Admission puts it on every new node.
pub(crate) const NOT_READY: &str = "node.kubernetes.io/not-ready";

const LEASES: GvrRef<'static> = GvrRef::new("coordination.k8s.io", "v1", "leases");
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);
const VERSION: &str = concat!("v", env!("CARGO_PKG_VERSION"));
/// The type, reason and message of the conditions that are false on a healthy node.
const PRESSURES: [(&str, &str, &str); 3] = [
    ("MemoryPressure", "KubeletHasSufficientMemory", "kubelet has sufficient memory available"),
    ("DiskPressure", "KubeletHasNoDiskPressure", "kubelet has no disk pressure"),
    ("PIDPressure", "KubeletHasSufficientPID", "kubelet has sufficient PID available"),
];

/// Work for the node with this number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Step {
    Register(u32),
    Report(u32),
    Heartbeat(u32),
}

struct Nodes {
    count: u32,
    nodes: Arc<Lister>,
    client: Client,
    events: Events,
}

/// Makes the nodes 1 to `count`, and deletes those that an earlier start made beyond them. A node that is deleted
/// later stays away for this term, as a kubelet registers only when it starts.
pub(crate) async fn run(shared: Arc<ControllerContext>, ready: Ready, count: u32) {
    let (client, nodes) = (kubelet_client(&shared), shared.lister("", "nodes").clone());
    let this = Arc::new(Nodes { count, nodes, events: Events::new(client.clone(), "kubelet"), client });
    let queue = Queue::new("simulated_nodes", Backoff::default(), &shared.metrics);
    let mut beaten: Option<Instant> = None;
    let sources = Sources::new()
        .follow(&this.nodes, |key, _, _| node_number(&key.name).into_iter().for_each(|n| queue.add(Step::Report(n))))
        // Only a real node lifecycle controller reads heartbeats, so they follow its own, and an idle server has none.
        .follow(shared.lister(LEASES.group, LEASES.resource), |key, _, _| {
            let is_due = beaten.is_none_or(|beaten| beaten.elapsed() >= HEARTBEAT_INTERVAL);
            if key.name == MANAGER_LEASE && key.namespace == NAMESPACE && is_due {
                beaten = Some(Instant::now());
                (1..=count).for_each(|number| queue.add(Step::Heartbeat(number)));
            }
        });
    let (this, queue) = (&this, &queue);
    let attempt = move |step| async move {
        // A refusal, by a webhook for instance, must not keep the server from becoming ready.
        if this.clone().sync(step).await.is_err() {
            queue.add(step);
        }
    };
    let registered = async move {
        stream::iter(this.first_steps()).for_each_concurrent(WORKERS, attempt).await;
        work(this, queue, ready, Nodes::sync).await;
    };
    sources.run(registered).await;
}

/// Returns whether a node's Ready condition is true.
pub(crate) fn is_ready(node: &Value) -> bool {
    condition(node, "Ready").and_then(|ready| ready.str_at(&["status"])) == Some("True")
}

fn key_of(number: u32) -> Key {
    named(&format!("{NODE_PREFIX}{number}"))
}

impl Nodes {
    /// Returns the steps after which exactly the wanted nodes exist.
    fn first_steps(&self) -> Vec<Step> {
        let mut steps: Vec<Step> = (1..=self.count).map(Step::Register).collect();
        if let Ok(snapshot) = self.nodes.cache().synced() {
            let numbers = self.nodes.objects(&snapshot, "").flatten().filter_map(|node| node_number(node.name()));
            steps.extend(numbers.filter(|number| *number > self.count).map(Step::Report));
        }
        steps
    }

    async fn sync(self: Arc<Self>, step: Step) -> Result<Outcome, Status> {
        let number = match step {
            Step::Register(number) => return self.register(number).await,
            Step::Report(number) | Step::Heartbeat(number) => number,
        };
        let key = key_of(number);
        let Some(node) = cached(&self.nodes, &key).await?.filter(is_simulated) else { return Ok(Outcome::Done) };
        match step {
            _ if number > self.count => {
                objects::delete(&self.client, &key.path(NODES), Deletion::unchanged(&node).in_any_version()).await
            }
            Step::Heartbeat(_) => self.heartbeat(&node).await,
            _ => self.report(&key, &node).await,
        }
    }

    async fn register(&self, number: u32) -> Result<Outcome, Status> {
        let key = key_of(number);
        if let Some(node) = cached(&self.nodes, &key).await? {
            if !is_simulated(&node) {
                tracing::warn!(node = key.name.as_str(), "node is not simulated, because another node has its name");
            }
            return Ok(Outcome::Done);
        }
        let node = self.client.create(&collection(NODES, ""), &new_node(number, &key.name)).await?;
        // The node is usable as soon as the server is ready, whoever runs the node lifecycle controller.
        let others = items(&node, &["spec", "taints"]).iter().filter(|taint| taint.str_at(&["key"]) != Some(NOT_READY));
        let untainted = patch_of(&node, "spec", object! { "taints" => others.cloned().collect::<Value>() });
        written(self.client.merge(&key.path(NODES), &untainted).await).map(|_| Outcome::Done)
    }

    /// Makes the Ready condition follow the annotation. The rest of the status is the test's to change.
    async fn report(&self, key: &Key, node: &Value) -> Result<Outcome, Status> {
        let behavior = Behavior::of_node(node);
        for complaint in &behavior.complaints {
            self.events.make(&about("Node", node), "Warning", annotations::INVALID, complaint).await;
        }
        let mut changed = node.clone();
        for wanted in conditions(!behavior.is_unready) {
            let kind = wanted.str_at(&["type"]).unwrap_or_default();
            let status = condition(node, kind).and_then(|found| found.str_at(&["status"])).unwrap_or("Unknown");
            if status == "Unknown" || kind == "Ready" && Some(status) != wanted.str_at(&["status"]) {
                put_condition(&mut changed, wanted);
            }
        }
        if changed == *node {
            return Ok(Outcome::Done);
        }
        let outcome = written(self.client.update(&format!("{}/status", key.path(NODES)), &changed).await)?;
        if outcome == Outcome::Done && is_ready(node) != is_ready(&changed) {
            let reason = if behavior.is_unready { "NodeNotReady" } else { "NodeReady" };
            let message = format!("Node {} status is now: {reason}", key.name);
            self.events.make(&about("Node", node), "Normal", reason, &message).await;
        }
        Ok(outcome)
    }

    async fn heartbeat(&self, node: &Value) -> Result<Outcome, Status> {
        let (meta, leases) = (Meta::of(node), collection(LEASES, "kube-node-lease"));
        let owner = object! { "apiVersion" => "v1", "kind" => "Node", "name" => meta.name(), "uid" => meta.uid() };
        let lease = object! {
            "metadata" => object! { "name" => meta.name(), "ownerReferences" => array![owner] },
            "spec" => object! {
                "holderIdentity" => meta.name(), "leaseDurationSeconds" => 40,
                "renewTime" => Timestamp::now().text(TimeForm::Micros),
            },
        };
        match self.client.merge(&format!("{leases}/{}", meta.name()), &lease).await {
            Err(status) if status.is_not_found() => written(self.client.create(&leases, &lease).await),
            renewed => written(renewed),
        }
    }
}

fn conditions(is_ready: bool) -> Vec<Value> {
    let ready = match is_ready {
        true => new_condition("Ready", true, "KubeletReady", "kubelet is posting ready status"),
        false => new_condition("Ready", false, "KubeletNotReady", "the annotation simulation.test/ready is false"),
    };
    let pressures = PRESSURES.map(|(kind, reason, message)| new_condition(kind, false, reason, message));
    let mut conditions: Vec<Value> = pressures.into_iter().chain([ready]).collect();
    for condition in &mut conditions {
        condition.set(&["lastHeartbeatTime"], Timestamp::now().text(TimeForm::Seconds));
    }
    conditions
}

fn new_node(number: u32, name: &str) -> Value {
    let zone = ["simulated-c", "simulated-a", "simulated-b"][number as usize % 3];
    let labels = object! {
        "kubernetes.io/hostname" => name, "kubernetes.io/os" => "linux", "kubernetes.io/arch" => "amd64",
        "beta.kubernetes.io/os" => "linux", "beta.kubernetes.io/arch" => "amd64",
        "topology.kubernetes.io/region" => "simulated", "topology.kubernetes.io/zone" => zone,
        "simulation.test/node" => "true",
    };
    let capacity = object! { "cpu" => "64", "memory" => "256Gi", "ephemeral-storage" => "1Ti", "pods" => "1024" };
    object! {
        "apiVersion" => "v1", "kind" => "Node",
        "metadata" => object! { "name" => name, "labels" => labels },
        "spec" => object! { "providerID" => provider_id(name) },
        "status" => object! {
            "capacity" => capacity.clone(), "allocatable" => capacity, "conditions" => conditions(true),
            "addresses" => array![
                object! { "type" => "InternalIP", "address" => addresses::of_node(number).to_string() },
                object! { "type" => "Hostname", "address" => name },
            ],
            "daemonEndpoints" => object! { "kubeletEndpoint" => object! { "Port" => 10250 } },
            "nodeInfo" => object! {
                "architecture" => "amd64", "operatingSystem" => "linux", "osImage" => "Simulated",
                "kernelVersion" => "simulated", "kubeletVersion" => VERSION,
                "containerRuntimeVersion" => concat!("simulated://", env!("CARGO_PKG_VERSION")),
            },
        },
    }
}
