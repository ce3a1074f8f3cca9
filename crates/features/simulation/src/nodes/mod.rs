//! Registers the simulated nodes, and reports their conditions and heartbeats as kubelets do.

mod status;

use std::{collections::HashSet, sync::Arc, time::Duration};

use apimachinery::{
    Str, Value, array,
    fields::items,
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
    simulated::{NODE_PREFIX, is_numbered, is_simulated, node_number},
};
use parking_lot::Mutex;
use registry::Lister;
use status::{NOT_READY, new_node, reported};
pub(crate) use status::{address_of, condition_taints, is_ready};
use storage::cache::Object;
use tokio::time::Instant;

use crate::{
    addresses::{self, Pool},
    annotations::{self, Behavior},
    controller::{NODES, Sources, WORKERS, cached, kubelet_client, named, part, patch_of, work},
    events::about,
};

/// The lease of a real kube-controller-manager.
pub(crate) const MANAGER_LEASE: &str = "kube-controller-manager";

const LEASES: GvrRef<'static> = GvrRef::new("coordination.k8s.io", "v1", "leases");
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);
/// The least average time between two renewals of any nodes' leases, so that many nodes cost no more than 100.
const HEARTBEAT_SPACING: Duration = Duration::from_millis(100);

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Step {
    /// Makes the node with this number.
    Register(u32),
    Report(Key),
    /// Makes all of a resource allocatable again, whose capacity has changed.
    Allocate(Key, Str),
    Heartbeat(Key),
}

struct Nodes {
    count: u32,
    nodes: Arc<Lister>,
    client: Client,
    events: Events,
    addresses: Mutex<Pool>,
    /// The nodes that renew their leases.
    beating: Mutex<HashSet<Key>>,
}

/// Makes the nodes 1 to `count`, and deletes those that an earlier start made beyond them. A node that is deleted
/// later stays away for this term, as a kubelet registers only when it starts.
pub(crate) async fn run(shared: Arc<ControllerContext>, ready: Ready, count: u32) {
    let (client, nodes) = (kubelet_client(&shared), shared.lister("", "nodes").clone());
    let addresses = Mutex::new(Pool::new(addresses::OF_OTHER_NODES));
    let events = Events::new(client.clone(), "kubelet");
    let this = Arc::new(Nodes { count, addresses, nodes, events, client, beating: Mutex::default() });
    let queue = Queue::new("simulated_nodes", Backoff::default(), &shared.metrics);
    let mut beaten: Option<Instant> = None;
    let sources = Sources::new()
        .follow(&this.nodes, |key, old, new| this.changed(&queue, key, old, new))
        // A real node lifecycle controller ignores a lease's duration, so it needs the full rate from every node.
        .follow(shared.lister(LEASES.group, LEASES.resource), |key, _, _| {
            let is_due = beaten.is_none_or(|beaten| beaten.elapsed() >= HEARTBEAT_INTERVAL);
            if key.name == MANAGER_LEASE && key.namespace == NAMESPACE && is_due {
                beaten = Some(Instant::now());
                this.keys().into_iter().for_each(|node| queue.add(Step::Heartbeat(node)));
            }
        });
    let (this, queue) = (&this, &queue);
    let attempt = move |step: Step| async move {
        // A refusal, by a webhook for instance, must not keep the server from becoming ready.
        if this.clone().sync(step.clone()).await.is_err() {
            queue.add(step);
        }
    };
    let registered = async move {
        stream::iter(this.first_steps()).for_each_concurrent(WORKERS, attempt).await;
        work(this, queue, ready, Nodes::sync).await;
    };
    sources.run(registered).await;
}

fn key_of(number: u32) -> Key {
    named(&format!("{NODE_PREFIX}{number}"))
}

impl Nodes {
    fn changed(&self, queue: &Queue<Step>, key: Key, old: Option<&Arc<Object>>, new: Option<&Arc<Object>>) {
        let node = new.map(|node| part(node, &[]));
        let is_replaced = old.zip(new).is_some_and(|(old, new)| old.create_revision() != new.create_revision());
        if node.as_ref().is_none_or(|node| !is_simulated(node) || Behavior::of_node(node).is_unreachable) {
            self.beating.lock().remove(&key);
        } else if self.beating.lock().insert(key.clone()) || is_replaced {
            queue.add(Step::Heartbeat(key.clone()));
        }
        let Some(node) = node else { return self.addresses.lock().release(&key) };
        if let Some(address) = address_of(&node) {
            self.addresses.lock().hold(&key, &address.to_string());
        }
        let before = old.map(|old| part(old, &["status"])).unwrap_or_default();
        for (name, amount) in before.get("capacity").and_then(Value::as_object).into_iter().flatten() {
            let [capacity, allocatable] = ["capacity", "allocatable"].map(|list| node.at(&["status", list, name]));
            if capacity != Some(amount) && allocatable == Some(amount) {
                queue.add(Step::Allocate(key.clone(), name.clone()));
            }
        }
        queue.add(Step::Report(key));
    }

    fn keys(&self) -> Vec<Key> {
        let Ok(snapshot) = self.nodes.cache().synced() else { return Vec::new() };
        self.nodes.objects(&snapshot, "").flatten().map(|node| Key::of(node)).collect()
    }

    fn is_beyond_count(&self, key: &Key) -> bool {
        node_number(&key.name).is_some_and(|number| number > self.count)
    }

    /// Returns the steps after which exactly the wanted nodes exist.
    fn first_steps(&self) -> Vec<Step> {
        let beyond = self.keys().into_iter().filter(|key| self.is_beyond_count(key));
        (1..=self.count).map(Step::Register).chain(beyond.map(Step::Report)).collect()
    }

    async fn sync(self: Arc<Self>, step: Step) -> Result<Outcome, Status> {
        let key = match &step {
            Step::Register(number) => return self.register(*number).await,
            Step::Report(key) | Step::Allocate(key, _) | Step::Heartbeat(key) => key,
        };
        let Some(mut node) = cached(&self.nodes, key).await?.filter(is_simulated) else { return Ok(Outcome::Done) };
        match &step {
            _ if is_numbered(&node) && self.is_beyond_count(key) => {
                objects::delete(&self.client, &key.path(NODES), Deletion::unchanged(&node).in_any_version()).await
            }
            Step::Heartbeat(_) if Behavior::of_node(&node).is_unreachable => Ok(Outcome::Done),
            Step::Heartbeat(_) => self.heartbeat(&node).await,
            Step::Allocate(_, resource) => {
                node.remove_at(&["status", "allocatable", resource]);
                self.report(key, &node).await
            }
            _ => self.report(key, &node).await,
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

    async fn report(&self, key: &Key, node: &Value) -> Result<Outcome, Status> {
        let behavior = Behavior::of_node(node);
        for complaint in &behavior.complaints {
            self.events.make(&about("Node", node), "Warning", annotations::INVALID, complaint).await;
        }
        let address = match address_of(node) {
            Some(address) => address,
            None => self.addresses.lock().take(key)?.into(),
        };
        let changed = reported(node.clone(), &behavior, address);
        if changed == *node {
            return Ok(Outcome::Done);
        }
        let outcome = written(self.client.update(&format!("{}/status", key.path(NODES)), &changed).await)?;
        if outcome == Outcome::Done && is_ready(node) != is_ready(&changed) {
            let reason = if is_ready(&changed) { "NodeReady" } else { "NodeNotReady" };
            let message = format!("Node {} status is now: {reason}", key.name);
            self.events.make(&about("Node", node), "Normal", reason, &message).await;
        }
        Ok(outcome)
    }

    async fn heartbeat(&self, node: &Value) -> Result<Outcome, Status> {
        let (meta, leases) = (Meta::of(node), collection(LEASES, "kube-node-lease"));
        let nodes = u32::try_from(self.beating.lock().len()).unwrap_or(u32::MAX);
        let interval = HEARTBEAT_INTERVAL.max(HEARTBEAT_SPACING * nodes);
        let duration = i32::try_from((4 * interval).as_secs()).unwrap_or(i32::MAX);
        let owner = object! { "apiVersion" => "v1", "kind" => "Node", "name" => meta.name(), "uid" => meta.uid() };
        let lease = object! {
            "metadata" => object! { "name" => meta.name(), "ownerReferences" => array![owner] },
            "spec" => object! {
                "holderIdentity" => meta.name(), "leaseDurationSeconds" => duration,
                "renewTime" => Timestamp::now().text(TimeForm::Micros),
            },
        };
        match self.client.merge(&format!("{leases}/{}", meta.name()), &lease).await {
            Err(status) if status.is_not_found() => self.client.create(&leases, &lease).await?,
            renewed => renewed?,
        };
        Ok(Outcome::After(interval))
    }
}
