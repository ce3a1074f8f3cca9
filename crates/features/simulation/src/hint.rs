//! Tells a new workload why it gets no pods, when nothing would make them.
//!
//! It runs only among the built-in controllers, so a server that replaces the Go one, under envtest or in a cluster,
//! writes nothing. Workloads that exist when a term begins are left alone, so a restart repeats no event.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use apimachinery::{
    json::scan,
    meta::{Meta, status::Status},
};
use controllers::framework::{About, Backoff, ControllerContext, Events, Outcome, Queue, Ready, objects::Key};
use kube_core::{leader_election::NAMESPACE, simulated::NODE_PREFIX};
use storage::cache::Object;

use crate::{
    controller::{Sources, cached, named, work},
    nodes::MANAGER_LEASE,
};

/// The group, plural and kind of each workload.
const KINDS: [(&str, &str, &str); 6] = [
    ("apps", "deployments", "Deployment"),
    ("apps", "replicasets", "ReplicaSet"),
    ("apps", "statefulsets", "StatefulSet"),
    ("apps", "daemonsets", "DaemonSet"),
    ("batch", "jobs", "Job"),
    ("batch", "cronjobs", "CronJob"),
];
/// The time that a controller without a lease has to write the workload's status.
const DELAY: Duration = Duration::from_secs(2);
/// The time that a controller manager has to come back, if its lease shows that there was one.
const DELAY_FOR_MANAGER: Duration = Duration::from_secs(60);
const MESSAGE: &str = "No pods will be created, because no kube-controller-manager is running. Run one, or start \
    kube-apiserver with --simulate-nodes=1 to simulate pods in a test.";

struct Hints {
    shared: Arc<ControllerContext>,
    events: Events,
}

pub(crate) async fn run(shared: Arc<ControllerContext>, ready: Ready) {
    let this = Arc::new(Hints { events: shared.events("kube-apiserver"), shared: shared.clone() });
    let queue = Queue::new("workload_hints", Backoff::default(), &shared.metrics);
    let (leases, has_synced) = (shared.lister("coordination.k8s.io", "leases"), AtomicBool::new(false));
    let manager = leases.key(NAMESPACE, MANAGER_LEASE);
    let (queue, has_synced, manager) = (&queue, &has_synced, manager.as_str());
    let mut sources = Sources::new();
    for (kind, (group, plural, _)) in KINDS.into_iter().enumerate() {
        sources = sources.follow(shared.lister(group, plural), move |key, old, new| {
            let Some(new) = new.filter(|new| has_synced.load(Relaxed) && is_unattended(new)) else { return };
            if !old.is_some_and(|old| old.create_revision() == new.create_revision() && is_unattended(old)) {
                let had_manager = leases.cache().synced().is_ok_and(|leases| leases.get(manager).is_some());
                queue.add_after((kind, key), if had_manager { DELAY_FOR_MANAGER } else { DELAY });
            }
        });
    }
    let synced = async {
        has_synced.store(true, Relaxed);
        let nodes = shared.lister("", "nodes");
        if shared.single && cached(nodes, &named(&format!("{NODE_PREFIX}1"))).await.is_ok_and(|node| node.is_some()) {
            tracing::warn!("the store has simulated nodes, whose pods neither start nor end without --simulate-nodes");
        }
        work(&this, queue, ready, Hints::sync).await;
    };
    sources.run(synced).await;
}

/// Returns whether a workload asks for pods, and no controller has seen it.
fn is_unattended(workload: &Object) -> bool {
    let json = workload.json();
    let field = |part, member| scan::field(&json, &[part, member]);
    let is_idle = field("spec", "replicas") == Some(b"0") || field("spec", "suspend") == Some(b"true");
    let signs = ["observedGeneration", "startTime", "conditions", "lastScheduleTime"];
    !is_idle && signs.into_iter().all(|sign| field("status", sign).is_none())
}

impl Hints {
    async fn sync(self: Arc<Self>, (kind, key): (usize, Key)) -> Result<Outcome, Status> {
        let (group, plural, kind) = KINDS[kind];
        let lister = self.shared.lister(group, plural);
        if let Some(found) = lister.find(&key.namespace, &key.name).await?.filter(|found| is_unattended(found)) {
            let (workload, api_version) = (lister.decode(&found.json())?, format!("{group}/v1"));
            let uid = Meta::of(&workload).uid();
            let about = About { api_version: &api_version, kind, namespace: &key.namespace, name: &key.name, uid };
            self.events.make(&about, "Warning", "NoControllerManager", MESSAGE).await;
        }
        Ok(Outcome::Done)
    }
}
