//! Keeps a pod of a DaemonSet on each node that fits.

mod plan;

use std::collections::HashMap;

use apimachinery::{
    Value,
    meta::{GrRef, status::Status},
    object,
};
use kube_core::workload_pods::{daemon_template, pinned};
use plan::{Node, Update};
use storage::cache::Object;

use super::{
    fields::{Fields, count, scanned},
    history::{self, History},
    kind::{Kind, Owned},
    owner::{BURST, Owner},
    pod::{Phase, Pod},
};
use crate::placement::{matches_node, tolerates};

pub(super) const NODES: GrRef<'static> = GrRef::new("", "nodes");

/// The seconds after its creation at which a finished pod is replaced at the earliest.
const REPLACEMENT_DELAY: i64 = 2;

pub(super) async fn sync(owner: &mut Owner) -> Result<(), Status> {
    if owner.meta().is_terminating() {
        return Ok(());
    }
    let claimed = owner.claim(Owned::Pods, |_| true).await?;
    let history = History::record(owner).await?;
    let revision = history::label(Kind::DaemonSet, &history.latest);
    let template = daemon_template(&owner.object, revision);
    let mut pods: Vec<&Pod> = claimed.iter().map(|pod| pod.pod()).collect();
    pods.retain(|pod| !(pod.is_finished() && pod.is_terminating));
    pods.sort_by_key(|pod| (!pod.is_bound, pod.created));

    let lister = owner.context().lister(NODES.group, NODES.resource).clone();
    let snapshot = lister.current().await?;
    let mut by_node: HashMap<&str, Vec<&Pod>> = HashMap::new();
    for pod in &pods {
        by_node.entry(&pod.node).or_default().push(pod);
    }
    let mut nodes = Vec::new();
    for node in lister.objects(&snapshot, "") {
        let node = node?;
        nodes.push(judge(&template.part(&["spec"]), node, by_node.remove(node.name()).unwrap_or_default()));
    }
    owner.scanned += nodes.len();

    let update = update(owner, revision, count(nodes.iter().filter(|node| node.is_wanted)), &pods);
    let mut step = update.step(&nodes);
    // Nobody else deletes a pod that waits for a node that is gone.
    step.delete.extend(by_node.into_values().flatten().filter(|pod| !pod.is_bound && pod.is_active()));
    step.delete.extend(finished(owner, &pods).await);
    step.delete.truncate(BURST);
    let new: Vec<Value> = step.create.iter().take(BURST).map(|node| pinned(owner.new_pod(&template), node)).collect();
    let created = owner.create_pods(&new).await;
    let deleted = owner.delete_pods(&step.delete).await;
    let used = claimed.iter().map(|pod| pod.pod().revision.as_str()).collect();
    let outcome = match created.and(deleted) {
        Ok(()) => history.trim(owner, used).await,
        failed => failed,
    };
    let written = owner.write_status(status(&owner.object, &update, &nodes)).await;
    outcome.and(written)
}

fn judge<'a>(spec: &Value, node: &'a Object, pods: Vec<&'a Pod>) -> Node<'a> {
    let name = node.name();
    let matches = ["", name].contains(&spec.text(&["nodeName"])) && matches_node(spec, name, node.labels());
    let taints = scanned(&node.json(), &["spec", "taints"]);
    let bears = |effect: &str| {
        let mut taints = taints.items(&[]).iter().filter(|taint| taint.text(&["effect"]) == effect);
        taints.all(|taint| tolerates(spec.items(&["tolerations"]), taint))
    };
    let is_tolerated = matches && bears("NoExecute");
    Node { name, is_wanted: is_tolerated && bears("NoSchedule"), is_tolerated, pods }
}

fn update<'a>(owner: &Owner, revision: &'a str, wanted: i64, pods: &[&Pod]) -> Update<'a> {
    let strategy = owner.object.part(&["spec", "updateStrategy"]);
    let is_rolling = strategy.text(&["type"]) != "OnDelete";
    let limit = |name: &str| strategy.amount(&["rollingUpdate", name]).rounded_up(wanted);
    Update {
        revision,
        surge: if is_rolling { limit("maxSurge") } else { 0 },
        unavailable: is_rolling.then(|| limit("maxUnavailable").max(1)),
        cutoff: owner.availability_cutoff(pods),
    }
}

/// Returns the finished pods that are due to be replaced, and says so in events.
async fn finished<'a>(owner: &Owner, pods: &[&'a Pod]) -> Vec<&'a Pod> {
    let mut due = Vec::new();
    for &pod in pods {
        if !pod.is_finished() {
            continue;
        }
        if owner.now < pod.created.0 + REPLACEMENT_DELAY {
            owner.wake_at(pod.created.0 + REPLACEMENT_DELAY);
            continue;
        }
        let found = format!("daemon pod {}/{} on node {}, will try to", owner.key.namespace, pod.name, pod.node);
        match pod.phase {
            Phase::Failed => owner.warn("FailedDaemonPod", &format!("Found failed {found} kill it")).await,
            _ => owner.note("SucceededDaemonPod", &format!("Found succeeded {found} delete it")).await,
        }
        due.push(pod);
    }
    due
}

fn status(set: &Value, update: &Update<'_>, nodes: &[Node<'_>]) -> Value {
    let wanted = || nodes.iter().filter(|node| node.is_wanted);
    let oldest = || wanted().filter_map(|node| node.pods.first());
    let available = count(oldest().filter(|pod| pod.is_available(update.cutoff)));
    object! {
        "observedGeneration" => set.int(&["metadata", "generation"]),
        "desiredNumberScheduled" => count(wanted()),
        "currentNumberScheduled" => count(oldest()),
        "updatedNumberScheduled" => count(oldest().filter(|pod| pod.revision == update.revision)),
        "numberMisscheduled" => count(nodes.iter().filter(|node| !node.is_wanted && !node.pods.is_empty())),
        "numberReady" => count(oldest().filter(|pod| pod.is_ready())),
        "numberAvailable" => available,
        "numberUnavailable" => count(wanted()) - available,
        "collisionCount" => set.part(&["status", "collisionCount"]),
    }
}
