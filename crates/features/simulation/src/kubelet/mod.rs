//! The kubelets of all simulated nodes. A pod's next status follows from its current one, its annotations and the
//! time, so a restart or another server carries on where this one stopped.

mod admission;
mod assumptions;
mod containers;
mod dependencies;
mod images;
mod local;
mod mounts;
mod spec;
mod status;
mod sub_paths;

use std::{
    collections::{BTreeSet, HashMap},
    net::IpAddr,
    sync::Arc,
};

use admission::Admission;
use apimachinery::{
    Str, Value,
    codec::json,
    fields::items,
    json::scan,
    meta::{Meta, TimeForm, Timestamp, status::Status},
    object,
};
use containers::{Clock, Report, Step};
use controllers::framework::{
    Backoff, Client, ControllerContext, Deletion, Events, Outcome, Queue, Ready,
    objects::{self, Key, written},
};
use dependencies::{Dependency, Missing};
use http::Method;
use kube_core::simulated::is_simulated;
use local::Programs;
use mounts::Holders;
use parking_lot::Mutex;
use registry::Lister;
use spec::PodSpec;
use status::Host;
use storage::cache::Object;
use tokio::time::Instant;

use crate::{
    addresses::{self, Pool},
    annotations::Behavior,
    controller::{PODS, Sources, is_final, kubelet_client, part, patch_of, pods_on, work},
    events::{Allowance, about},
    nodes::{address_of, is_ready},
    rules::Rules,
    volumes::CLAIMS,
};

struct Kubelets {
    shared: Arc<ControllerContext>,
    pods: Arc<Lister>,
    client: Client,
    events: Events,
    allowance: Allowance,
    queue: Queue<Key>,
    rules: Arc<Rules>,
    programs: Programs,
    nodes: Mutex<HashMap<Str, Node>>,
    addresses: Mutex<Pool>,
    admission: Mutex<Admission>,
    holders: Mutex<Holders>,
    /// What is remembered of each pod. Only the pod's worker changes its entry.
    notes: Mutex<HashMap<Key, Notes>>,
    /// The pods that wait, by what they wait for.
    waiting: Mutex<BTreeSet<(Dependency, Key)>>,
}

/// What a simulated node's pods depend on.
#[derive(Clone, Copy, PartialEq)]
struct Node {
    address: IpAddr,
    is_ready: bool,
    is_reachable: bool,
}

#[derive(Clone, Default)]
struct Notes {
    /// The revision that created the pod, which tells it from another of the same name.
    created: u64,
    /// A revision of the pod that needs no further write, and its node at that time.
    up_to_date: Option<(u64, Node)>,
    /// When its status was last written.
    written: Option<Timestamp>,
    /// The warnings that have been recorded, and still apply.
    warned: Vec<(&'static str, String)>,
    waits_for: Vec<Dependency>,
    /// When it is to be rejected.
    rejection_time: Option<Instant>,
}

pub(crate) async fn run(shared: Arc<ControllerContext>, ready: Ready, rules: Arc<Rules>) {
    let client = kubelet_client(&shared);
    let this = Arc::new(Kubelets {
        pods: shared.lister("", "pods").clone(),
        events: Events::new(client.clone(), "kubelet"),
        client,
        allowance: Allowance::new(),
        queue: Queue::new("simulated_kubelets", Backoff::default(), &shared.metrics),
        programs: Programs::default(),
        nodes: Mutex::default(),
        addresses: Mutex::new(Pool::new(addresses::OF_PODS)),
        admission: Mutex::default(),
        holders: Mutex::default(),
        notes: Mutex::default(),
        waiting: Mutex::default(),
        rules,
        shared,
    });
    let this = &this;
    let mut sources =
        Sources::new().follow(this.shared.lister("", "nodes"), |key, _, new| this.node_changed(&key, new));
    for resource in dependencies::RESOURCES {
        sources = sources.follow(this.shared.lister("", resource), move |key, _, _| this.wake((resource, key)));
    }
    let sources = sources.follow(&this.pods, |key, old, new| this.pod_changed(key, old, new));
    let sources = sources.follow(this.shared.lister("coordination.k8s.io", "leases"), |key, _, new| {
        this.programs.lease_changed(key, new, &this.pods).into_iter().for_each(|pod| this.queue.add(pod));
    });
    sources.run(work(this, &this.queue, ready, Kubelets::sync)).await;
}

fn node_of(pod: &Object) -> Option<Str> {
    scan::text(&pod.json(), &["spec", "nodeName"]).as_deref().map(Str::from)
}

fn is_finished(pod: &Object) -> bool {
    is_final(scan::text(&pod.json(), &["status", "phase"]).as_deref())
}

impl Kubelets {
    fn node_changed(&self, key: &Key, new: Option<&Arc<Object>>) {
        self.wake(("nodes", key.clone()));
        let node = new.map(|node| part(node, &[])).filter(is_simulated).and_then(|node| {
            let is_reachable = !Behavior::of_node(&node).is_unreachable;
            Some(Node { address: address_of(&node)?, is_ready: is_ready(&node), is_reachable })
        });
        let Some(node) = node else {
            self.nodes.lock().remove(&key.name);
            return;
        };
        if self.nodes.lock().insert(key.name.clone(), node) != Some(node) {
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
            self.addresses.lock().hold(&key, &address);
            if !is_finished(pod) {
                self.holders.lock().hold(&PodSpec::of(&part(pod, &[])));
            }
        }
        self.queue.add(key);
    }

    fn wake(&self, changed: Dependency) {
        let (waiting, first) = (self.waiting.lock(), Key { namespace: Str::default(), name: Str::default() });
        let pods = waiting.range((changed.clone(), first)..).take_while(|(dependency, _)| *dependency == changed);
        pods.for_each(|(_, pod)| self.queue.add(pod.clone()));
    }

    fn unmount(&self, pod: &Key) {
        let freed = self.holders.lock().release(pod);
        freed.into_iter().for_each(|claim| self.wake((CLAIMS.resource, claim)));
    }

    /// Records what a pod waits for. A new wait is checked once more, because its object may have come just before.
    fn wait(&self, key: &Key, notes: &mut Notes, dependencies: Vec<Dependency>) {
        if notes.waits_for == dependencies {
            return;
        }
        let mut waiting = self.waiting.lock();
        for dependency in std::mem::replace(&mut notes.waits_for, dependencies) {
            waiting.remove(&(dependency, key.clone()));
        }
        waiting.extend(notes.waits_for.iter().map(|dependency| (dependency.clone(), key.clone())));
        self.queue.add(key.clone());
    }

    async fn sync(self: Arc<Self>, key: Key) -> Result<Outcome, Status> {
        let pod = self.pods.find(&key.namespace, &key.name).await?;
        let mut notes = self.notes.lock().get(&key).cloned().unwrap_or_default();
        let created = pod.as_ref().map_or(0, |pod| pod.create_revision());
        if pod.is_none() || notes.created != 0 && notes.created != created {
            self.wait(&key, &mut notes, Vec::new());
            self.addresses.lock().release(&key);
            self.notes.lock().remove(&key);
            self.admission.lock().forget(&key);
            self.unmount(&key);
            notes = Notes::default();
        } else if pod.as_deref().is_some_and(is_finished) {
            self.unmount(&key);
        }
        let Some((pod, node)) = pod.as_ref().and_then(|pod| Some((pod, node_of(pod)?))) else {
            return Ok(Outcome::Done);
        };
        if !self.programs.is_empty() {
            notes.up_to_date = None;
        }
        let node = self.nodes.lock().get(&node).copied();
        let Some(node) = node.filter(|node| notes.up_to_date != Some((pod.revision(), *node))) else {
            return Ok(Outcome::Done);
        };
        notes.created = created;
        let result = self.advance(&key, pod, node, &mut notes).await;
        self.notes.lock().insert(key, notes);
        result.or_else(|status| written::<()>(Err(status)))
    }

    /// Takes a pod one step further.
    async fn advance(&self, key: &Key, object: &Object, node: Node, notes: &mut Notes) -> Result<Outcome, Status> {
        let pod = self.pods.decode(&object.json())?;
        let Node { address, is_ready, is_reachable } = node;
        if !is_reachable {
            let status = status::unreachable(&pod);
            if pod.get("status") != Some(&status) {
                self.write(key, &pod, status).await?;
                self.events.make(&about("Pod", &pod), "Warning", "NodeNotReady", "Node is not ready").await;
            }
            return Ok(Outcome::Done);
        }
        if admission::is_new(&pod)
            && let Some(outcome) = self.reject(key, object, &pod, notes).await?
        {
            return Ok(outcome);
        }
        let (mut due, mut revision, mut has_ended) = (None, Some(object.revision()), true);
        let mut missing = Missing::default();
        if !is_final(pod.str_at(&["status", "phase"])) {
            let containers = ["containers", "initContainers"].map(|list| items(&pod, &["spec", list]));
            let behavior = self.rules.behavior(&pod, &containers.into_iter().flatten().collect::<Vec<_>>());
            let earlier_attempts =
                behavior.failing_attempts.map_or(0, |most| self.earlier_attempts(object, &pod, most));
            missing = dependencies::missing(&self.shared, &self.holders, &pod, &behavior).await?;
            let is_on_host = pod.at(&["spec", "hostNetwork"]) == Some(&Value::from(true));
            let pod_address = if is_on_host { address } else { self.addresses.lock().take(key)?.into() };
            let programs = &self.programs.of(&self.shared, &pod).await?;
            let clock = Clock { now: Timestamp::now(), written: notes.written };
            let (rules, report) = (&*self.rules, Report::default());
            let step =
                Step { pod: &pod, rules, behavior, earlier_attempts, missing: &missing, programs, clock, report };
            let (status, report) = status::next(step, &Host { address, is_ready, pod_address });
            has_ended = is_final(status.str_at(&["phase"]));
            if pod.get("status") != Some(&status) {
                revision = self.write(key, &pod, status).await?;
                notes.written = Some(clock.now);
            }
            if !programs.is_empty() {
                // The status also depends on their Leases.
                revision = None;
            }
            due = report.due;
            self.record(&pod, report, notes).await;
        }
        self.wait(key, notes, missing.dependencies);
        if has_ended && Meta::of(&pod).deletion_grace_period_seconds().is_some_and(|grace| grace > 0) {
            let deletion = Deletion::unchanged(&pod).in_any_version().immediately();
            return objects::delete(&self.client, &key.path(PODS), deletion).await;
        }
        notes.up_to_date = revision.filter(|_| due.is_none() && notes.waits_for.is_empty()).map(|at| (at, node));
        Ok(due.map_or(Outcome::Done, Outcome::After))
    }

    /// Fails a new pod that its node does not admit. Returns `None` if the pod may go on.
    async fn reject(
        &self,
        key: &Key,
        object: &Object,
        pod: &Value,
        notes: &mut Notes,
    ) -> Result<Option<Outcome>, Status> {
        let node = pod.str_at(&["spec", "nodeName"]).unwrap_or_default();
        let node = self.shared.lister("", "nodes").find("", node).await?;
        // A node that a test has just made has no room until its first report.
        let is_reported = |node: &Arc<Object>| scan::field(&node.json(), &["status", "allocatable", "pods"]).is_some();
        let Some(node) = node.filter(is_reported) else { return Ok(Some(Outcome::Retry)) };
        let rejection = self.admission.lock().rejection(&self.pods, object, pod, &node);
        let Some((reason, message)) = rejection else { return Ok(None) };
        let time = *notes.rejection_time.get_or_insert_with(|| self.admission.lock().rejection_time(pod));
        let delay = time.duration_since(Instant::now());
        if !delay.is_zero() && !Meta::of(pod).is_terminating() {
            return Ok(Some(Outcome::After(delay)));
        }
        let status = object! {
            "phase" => "Failed", "reason" => reason.as_str(), "message" => format!("Pod was rejected: {message}"),
            "startTime" => Timestamp::now().text(TimeForm::Seconds), "observedGeneration" => Meta::of(pod).generation(),
        };
        self.write(key, pod, status).await?;
        self.events.make(&about("Pod", pod), "Warning", &reason, &message).await;
        Ok(Some(Outcome::Done))
    }

    /// Counts the older pods of the same controller and index, up to `most`, for a pod that is replaced when it fails.
    fn earlier_attempts(&self, object: &Object, pod: &Value, most: u32) -> i64 {
        const INDEX: &str = "batch.kubernetes.io/job-completion-index";
        let meta = Meta::of(pod);
        let is_replaced = pod.str_at(&["spec", "restartPolicy"]) == Some("Never") && meta.controller().is_some();
        let Some(snapshot) = self.pods.cache().synced().ok().filter(|_| is_replaced) else { return 0 };
        let owners = ["metadata", "ownerReferences"];
        let earlier = self.pods.objects(&snapshot, meta.namespace()).flatten().filter(|other| {
            other.create_revision() < object.create_revision()
                && other.labels().get(INDEX) == object.labels().get(INDEX)
                && pod.at(&owners) == Some(&part(other, &owners))
        });
        earlier.take(most as usize).map(|_| 1).sum()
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
