//! What kube-controller-manager does about the state of nodes, for the simulated ones: it taints them by their
//! conditions and cordons, evicts pods that do not tolerate a NoExecute taint, and removes the pods of deleted nodes.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use apimachinery::{
    Str, Value,
    fields::{flag, items},
    json::scan,
    meta::{Meta, TimeForm, Timestamp, status::Status},
    object,
};
use controllers::framework::{
    Backoff, Client, ControllerContext, Deletion, Events, Outcome, Queue, Ready,
    objects::{self, Key, written},
};
use kube_core::simulated::{condition, has_simulated_containers, is_simulated, node_number, put_condition};
use parking_lot::Mutex;
use registry::Lister;
use storage::cache::Object;

use crate::{
    controller::{NODES, PODS, Sources, cached, is_final, new_condition, part, patch_of, pods_on, time_at, work},
    events::about,
    nodes::{condition_taints, is_ready},
    placement::toleration_of,
};

const UNSCHEDULABLE: &str = "node.kubernetes.io/unschedulable";
const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";
/// The number of deleted nodes that are remembered, for their pods that never started.
const REMEMBERED: usize = 5000;
/// How long a pod that was created with a node's name waits for that node to appear.
const QUARANTINE_SECONDS: i64 = 40;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Subject {
    Node(Key),
    Pod(Key),
}

/// NoExecute taints, each with the time at which it was first seen.
type Evicting = Vec<(Value, Timestamp)>;

struct Lifecycle {
    nodes: Arc<Lister>,
    pods: Arc<Lister>,
    client: Client,
    events: Events,
    queue: Queue<Subject>,
    /// The simulated nodes that were deleted last.
    departed: Mutex<VecDeque<Str>>,
    /// All nodes. One that is not simulated evicts nothing.
    evicting: Mutex<HashMap<Str, Evicting>>,
}

pub(crate) async fn run(shared: Arc<ControllerContext>, ready: Ready) {
    let this = Arc::new(Lifecycle {
        nodes: shared.lister("", "nodes").clone(),
        pods: shared.lister("", "pods").clone(),
        client: shared.client(),
        events: shared.events("taint-eviction-controller"),
        queue: Queue::new("simulated_node_lifecycle", Backoff::default(), &shared.metrics),
        departed: Mutex::default(),
        evicting: Mutex::default(),
    });
    let sources = Sources::new().follow(&this.nodes, |key, old, new| this.node_changed(key, old, new));
    let sources = sources.follow(&this.pods, |key, _, new| {
        let json = new.map(|pod| pod.json());
        let node = json.as_ref().and_then(|json| scan::text(json, &["spec", "nodeName"]));
        if node.is_some_and(|node| this.evicting.lock().get(&*node).is_none_or(|taints| !taints.is_empty())) {
            this.queue.add(Subject::Pod(key));
        }
    });
    sources.run(work(&this, &this.queue, ready, Lifecycle::sync)).await;
}

impl Lifecycle {
    fn node_changed(&self, key: Key, old: Option<&Arc<Object>>, new: Option<&Arc<Object>>) {
        if new.is_none() && old.is_some_and(|node| is_simulated(&part(node, &[]))) {
            let mut departed = self.departed.lock();
            departed.push_front(key.name.clone());
            departed.truncate(REMEMBERED);
        }
        let mut evicting = self.evicting.lock();
        let before = evicting.remove(&key.name).unwrap_or_default();
        if let Some(node) = new.map(|node| part(node, &[])) {
            let since = |taint: &Value| before.iter().find(|(known, _)| known == taint).map(|(_, since)| *since);
            let taints = if is_simulated(&node) { items(&node, &["spec", "taints"]) } else { &[] };
            let taints = taints.iter().filter(|taint| taint.str_at(&["effect"]) == Some("NoExecute"));
            let taints: Evicting = taints.map(|t| (t.clone(), since(t).unwrap_or_else(Timestamp::now))).collect();
            let is_same = taints == before && !is_out_of_service(&node);
            evicting.insert(key.name.clone(), taints);
            self.queue.add(Subject::Node(key.clone()));
            if is_same {
                return;
            }
        }
        pods_on(&self.pods, &key.name).into_iter().for_each(|pod| self.queue.add(Subject::Pod(pod)));
    }

    async fn sync(self: Arc<Self>, subject: Subject) -> Result<Outcome, Status> {
        match subject {
            Subject::Node(key) => self.taint(&key).await,
            Subject::Pod(key) => self.check(&key).await,
        }
    }

    async fn taint(&self, key: &Key) -> Result<Outcome, Status> {
        let Some(node) = cached(&self.nodes, key).await?.filter(is_simulated) else { return Ok(Outcome::Done) };
        let cordon = (UNSCHEDULABLE, "NoSchedule", flag(&node, &["spec", "unschedulable"]));
        let old = items(&node, &["spec", "taints"]);
        let mut taints = old.to_vec();
        for (name, effect, is_wanted) in condition_taints(&node).chain([cordon]) {
            let is_it = |t: &Value| t.str_at(&["key"]) == Some(name) && t.str_at(&["effect"]) == Some(effect);
            if !is_wanted {
                taints.retain(|taint| !is_it(taint));
            } else if !taints.iter().any(is_it) {
                let now = Timestamp::now().text(TimeForm::Seconds);
                taints.push(object! { "key" => name, "effect" => effect, "timeAdded" => now });
            }
        }
        if taints == old {
            return Ok(Outcome::Done);
        }
        written(self.client.merge(&key.path(NODES), &patch_of(&node, "spec", object! { "taints" => taints })).await)
    }

    /// Returns whether a pod's missing node was a simulated one.
    fn was_simulated(&self, node: &str, pod: &Value) -> bool {
        node_number(node).is_some() || has_simulated_containers(pod) || self.departed.lock().contains(&node.into())
    }

    /// Removes a pod if its node is gone or evicts it.
    async fn check(&self, key: &Key) -> Result<Outcome, Status> {
        let Some(pod) = cached(&self.pods, key).await? else { return Ok(Outcome::Done) };
        let Some(node) = pod.str_at(&["spec", "nodeName"]) else { return Ok(Outcome::Done) };
        let taints = self.evicting.lock().get(node).cloned();
        if taints.is_none() && !self.was_simulated(node, &pod) {
            return Ok(Outcome::Done);
        }
        if Meta::of(&pod).is_terminating()
            && self.nodes.value_in_store("", node).await?.is_some_and(|node| is_out_of_service(&node))
        {
            return self.remove(key, pod, "DeletionByPodGC", "PodGC: node is out of service").await;
        }
        let Some(due) = removal_time(&pod, taints.as_ref()) else { return Ok(Outcome::Done) };
        let left = due.saturating_sub(Timestamp::now().seconds());
        if left > 0 {
            return Ok(Outcome::After(Duration::from_secs(left.min(i32::MAX.into()).unsigned_abs())));
        }
        // If the store says otherwise, the cache will tell of it, and the pod is checked again.
        let stored = self.nodes.value_in_store("", node).await?;
        match (taints, stored) {
            (None, None) => self.remove(key, pod, "DeletionByPodGC", "PodGC: node no longer exists").await,
            (Some(taints), Some(now)) if taints.iter().all(|(t, _)| items(&now, &["spec", "taints"]).contains(t)) => {
                let message = format!("Marking for deletion Pod {}/{}", key.namespace, key.name);
                self.events.make(&about("Pod", &pod), "Normal", "TaintManagerEviction", &message).await;
                self.remove(key, pod, "DeletionByTaintManager", "Taint manager: deleting due to NoExecute taint").await
            }
            _ => Ok(Outcome::Retry),
        }
    }

    /// Marks a pod as disrupted, and deletes it. Without a node, no kubelet will end it, so that is done here.
    async fn remove(&self, key: &Key, mut pod: Value, reason: &str, message: &str) -> Result<Outcome, Status> {
        let (path, is_orphan) = (key.path(PODS), reason == "DeletionByPodGC");
        if !is_final(pod.str_at(&["status", "phase"])) {
            put_condition(&mut pod, new_condition("DisruptionTarget", true, reason, message));
            if is_orphan {
                pod.set(&["status", "phase"], "Failed");
            }
            if written(self.client.update(&format!("{path}/status"), &pod).await)? == Outcome::Retry {
                return Ok(Outcome::Retry);
            }
        }
        let deletion = Deletion::unchanged(&pod).in_any_version();
        objects::delete(&self.client, &path, if is_orphan { deletion.immediately() } else { deletion }).await
    }
}

/// Returns whether an administrator has declared that a node's kubelet will not end its pods.
fn is_out_of_service(node: &Value) -> bool {
    let is_declared =
        items(node, &["spec", "taints"]).iter().any(|taint| taint.str_at(&["key"]) == Some(OUT_OF_SERVICE));
    is_declared && is_simulated(node) && !is_ready(node)
}

/// Returns the second at which a pod must go from a node with these taints, or from one that is missing.
fn removal_time(pod: &Value, taints: Option<&Evicting>) -> Option<i64> {
    let created = time_at(pod, &["metadata", "creationTimestamp"]).map_or(0, Timestamp::seconds);
    let Some(taints) = taints else {
        return Some(if condition(pod, "PodScheduled").is_some() { 0 } else { created + QUARANTINE_SECONDS });
    };
    let limit = |(taint, since): &(Value, Timestamp)| match toleration_of(items(pod, &["spec", "tolerations"]), taint) {
        Some(found) => Some(since.seconds().max(created).saturating_add(found.get("tolerationSeconds")?.as_i64()?)),
        None => Some(0),
    };
    taints.iter().filter_map(limit).min().filter(|_| !Meta::of(pod).is_terminating())
}
