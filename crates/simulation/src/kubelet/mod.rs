//! The kubelets of all simulated nodes. A pod's next status follows from its current one, its annotations and the
//! time, so a restart or another server carries on where this one stopped.

mod containers;
mod dependencies;
mod status;

use std::{
    collections::{BTreeSet, HashMap},
    net::Ipv4Addr,
    sync::{Arc, Mutex},
};

use apimachinery::{
    Str, Value,
    codec::json,
    json::scan,
    meta::{Meta, Timestamp, status::Status},
};
use containers::{Clock, Report};
use controllers::framework::{
    Backoff, Client, ControllerContext, Deletion, Events, Outcome, Queue, Ready,
    objects::{self, Key, written},
};
use dependencies::{Dependency, Missing};
use http::Method;
use kube_core::simulated::{is_simulated, node_number};
use registry::Lister;
use status::Host;
use storage::cache::Object;

use crate::{
    addresses::{self, Pool},
    controller::{PODS, Sources, is_final, kubelet_client, lock, part, patch_of, pods_on, work},
    events::{Allowance, about},
    nodes::is_ready,
};

struct Kubelets {
    shared: Arc<ControllerContext>,
    pods: Arc<Lister>,
    client: Client,
    events: Events,
    allowance: Allowance,
    queue: Queue<Key>,
    /// Whether each simulated node is ready.
    nodes: Mutex<HashMap<Str, bool>>,
    addresses: Mutex<Pool>,
    /// What is remembered of each pod. Only the pod's worker changes its entry.
    notes: Mutex<HashMap<Key, Notes>>,
    /// The pods that wait, by what they wait for.
    waiting: Mutex<BTreeSet<(Dependency, Key)>>,
}

#[derive(Clone, Default)]
struct Notes {
    /// The revision that created the pod, which tells it from another of the same name.
    created: u64,
    /// A revision of the pod that needs no further write, and whether its node was ready then.
    settled: Option<(u64, bool)>,
    /// When its status was last written.
    written: Option<Timestamp>,
    /// The warnings that have been recorded, and still apply.
    warned: Vec<(&'static str, String)>,
    waits_for: Vec<Dependency>,
}

pub(crate) async fn run(shared: Arc<ControllerContext>, ready: Ready) {
    let client = kubelet_client(&shared);
    let this = Arc::new(Kubelets {
        pods: shared.lister("", "pods").clone(),
        events: Events::new(client.clone(), "kubelet"),
        client,
        allowance: Allowance::new(),
        queue: Queue::new("simulated_kubelets", Backoff::default(), &shared.metrics),
        nodes: Mutex::default(),
        addresses: Mutex::new(Pool::new(addresses::OF_PODS)),
        notes: Mutex::default(),
        waiting: Mutex::default(),
        shared,
    });
    let this = &this;
    let mut sources =
        Sources::new().follow(this.shared.lister("", "nodes"), |key, _, new| this.node_changed(&key, new));
    for resource in dependencies::RESOURCES {
        sources = sources.follow(this.shared.lister("", resource), move |key, _, _| this.wake((resource, key)));
    }
    let sources = sources.follow(&this.pods, |key, old, new| this.pod_changed(key, old, new));
    sources.run(work(this, &this.queue, ready, Kubelets::sync)).await;
}

/// Returns the name and number of a pod's node, if that is a simulated node's name.
fn node_of(pod: &Object) -> Option<(Str, u32)> {
    let json = pod.json();
    let name = scan::text(&json, &["spec", "nodeName"])?;
    Some((Str::from(&*name), node_number(&name)?))
}

impl Kubelets {
    fn node_changed(&self, key: &Key, new: Option<&Arc<Object>>) {
        let node = new.filter(|_| node_number(&key.name).is_some()).map(|node| part(node, &[])).filter(is_simulated);
        let Some(ready) = node.as_ref().map(is_ready) else {
            lock(&self.nodes).remove(&key.name);
            return;
        };
        if lock(&self.nodes).insert(key.name.clone(), ready) != Some(ready) {
            pods_on(&self.pods, &key.name).into_iter().for_each(|pod| self.queue.add(pod));
        }
    }

    fn pod_changed(&self, key: Key, old: Option<&Arc<Object>>, new: Option<&Arc<Object>>) {
        if new.into_iter().chain(old).all(|pod| node_of(pod).is_none()) {
            return;
        }
        if let (None, Some(pod)) = (old, new)
            && let Some(address) = scan::text(&pod.json(), &["status", "podIP"])
        {
            lock(&self.addresses).hold(&key, &address);
        }
        self.queue.add(key);
    }

    fn wake(&self, changed: Dependency) {
        let (waiting, first) = (lock(&self.waiting), Key { namespace: Str::default(), name: Str::default() });
        let pods = waiting.range((changed.clone(), first)..).take_while(|(dependency, _)| *dependency == changed);
        pods.for_each(|(_, pod)| self.queue.add(pod.clone()));
    }

    /// Records what a pod waits for. A new wait is checked once more, because its object may have come just before.
    fn wait(&self, key: &Key, notes: &mut Notes, dependencies: Vec<Dependency>) {
        if notes.waits_for == dependencies {
            return;
        }
        let mut waiting = lock(&self.waiting);
        for dependency in std::mem::replace(&mut notes.waits_for, dependencies) {
            waiting.remove(&(dependency, key.clone()));
        }
        waiting.extend(notes.waits_for.iter().map(|dependency| (dependency.clone(), key.clone())));
        self.queue.add(key.clone());
    }

    async fn sync(self: Arc<Self>, key: Key) -> Result<Outcome, Status> {
        let pod = self.pods.find(&key.namespace, &key.name).await?;
        let mut notes = lock(&self.notes).get(&key).cloned().unwrap_or_default();
        let created = pod.as_ref().map_or(0, |pod| pod.create_revision());
        if pod.is_none() || notes.created != 0 && notes.created != created {
            self.wait(&key, &mut notes, Vec::new());
            lock(&self.addresses).release(&key);
            lock(&self.notes).remove(&key);
            notes = Notes::default();
        }
        let Some((pod, (node, number))) = pod.as_ref().and_then(|pod| Some((pod, node_of(pod)?))) else {
            return Ok(Outcome::Done);
        };
        let is_ready = lock(&self.nodes).get(&node).copied();
        let Some(is_ready) = is_ready.filter(|is_ready| notes.settled != Some((pod.revision(), *is_ready))) else {
            return Ok(Outcome::Done);
        };
        notes.created = created;
        let result = self.advance(&key, pod, (addresses::of_node(number), is_ready), &mut notes).await;
        lock(&self.notes).insert(key, notes);
        result.or_else(|status| written::<()>(Err(status)))
    }

    /// Takes a pod one step further.
    async fn advance(
        &self,
        key: &Key,
        object: &Object,
        (address, is_ready): (Ipv4Addr, bool),
        notes: &mut Notes,
    ) -> Result<Outcome, Status> {
        let pod = self.pods.decode(&object.json())?;
        let (mut due, mut revision, mut has_ended) = (None, Some(object.revision()), true);
        let mut missing = Missing::default();
        if !is_final(pod.str_at(&["status", "phase"])) {
            missing = dependencies::missing(&self.shared, &pod).await?;
            let is_on_host = pod.at(&["spec", "hostNetwork"]) == Some(&Value::from(true));
            let pod_address = if is_on_host { address } else { lock(&self.addresses).take(key)? };
            let clock = Clock { now: Timestamp::now(), written: notes.written };
            let (status, report) = status::next(&pod, &Host { address, is_ready, pod_address }, &missing, clock);
            has_ended = is_final(status.str_at(&["phase"]));
            if pod.get("status") != Some(&status) {
                revision = self.write(key, &pod, status).await?;
                notes.written = Some(clock.now);
            }
            due = report.due;
            self.record(&pod, report, notes).await;
        }
        self.wait(key, notes, missing.dependencies);
        if has_ended && Meta::of(&pod).deletion_grace_period_seconds().is_some_and(|grace| grace > 0) {
            let deletion = Deletion::unchanged(&pod).in_any_version().immediately();
            return objects::delete(&self.client, &key.path(PODS), deletion).await;
        }
        notes.settled = revision.filter(|_| due.is_none() && notes.waits_for.is_empty()).map(|at| (at, is_ready));
        Ok(due.map_or(Outcome::Done, Outcome::After))
    }

    /// Writes a pod's status, and returns its new revision. The answer is not decoded, as this is the busiest write.
    async fn write(&self, key: &Key, pod: &Value, status: Value) -> Result<Option<u64>, Status> {
        let (path, patch) = (format!("{}/status", key.path(PODS)), json::encode(&patch_of(pod, "status", status)));
        let media = ("application/json", "application/merge-patch+json");
        let answer = self.client.send(Method::PATCH, &path, media, patch.into()).await?;
        Ok(scan::text(&answer, &["metadata", "resourceVersion"]).and_then(|version| version.parse().ok()))
    }

    async fn record(&self, pod: &Value, report: Report, notes: &mut Notes) {
        let pod = about("Pod", pod);
        if !report.routine.is_empty() && self.allowance.take() {
            for (reason, message) in &report.routine {
                self.events.make(&pod, "Normal", reason, message).await;
            }
        }
        for warning in &report.warnings {
            if !notes.warned.contains(warning) {
                self.events.make(&pod, "Warning", warning.0, &warning.1).await;
            }
        }
        notes.warned = report.warnings;
    }
}
