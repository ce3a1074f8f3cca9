//! Keeps the numbered pods of a StatefulSet.

mod claims;
mod plan;

use std::{collections::BTreeMap, sync::Arc};

use apimachinery::{
    Value,
    compatibility::Change,
    meta::{Meta, Timestamp, status::Status},
    object,
};
use claims::Claims;
use kube_core::workload_pods::{POD_NAME, identity, numbered};
use plan::Goal;
use registry::features::FeatureGate;

use super::{
    dependents::Dependent,
    fields::{Fields, condition, count, new_condition, replace_condition},
    history::{self, History},
    kind::Owned,
    owner::{Owner, patch_metadata},
    pod::Pod,
};

const PROGRESSING: &str = "Progressing";

pub(super) async fn sync(owner: &mut Owner) -> Result<(), Status> {
    if owner.meta().is_terminating() {
        return Ok(());
    }
    let name = owner.key.name.clone();
    let claimed = owner.claim(Owned::Pods, |pod| ordinal(&name, pod.object.name()).is_some()).await?;
    let history = History::record(owner).await?;
    let pods: Vec<&Pod> = claimed.iter().map(|pod| pod.pod()).collect();
    let goal = goal(owner, Meta::of(&history.latest).name(), owner.availability_cutoff(&pods));
    let current = history.named(owner.object.text(&["status", "currentRevision"]));
    let status = status(owner, &goal, Meta::of(current).name(), &pods);
    let outcome = advance(owner, &goal, [current, &history.latest], &claimed).await;
    let used = pods.iter().map(|pod| pod.revision.as_str()).chain([Meta::of(current).name()]).collect();
    let trimmed = history.trim(owner, used).await;
    let written = owner.write_status(status).await;
    outcome.and(trimmed).and(written)
}

fn ordinal(set: &str, pod: &str) -> Option<i64> {
    let digits = pod.strip_prefix(set)?.strip_prefix('-')?;
    digits.parse::<u32>().ok().filter(|_| digits == "0" || !digits.starts_with('0')).map(i64::from)
}

fn goal<'a>(owner: &Owner, revision: &'a str, cutoff: i64) -> Goal<'a> {
    let spec = owner.object.part(&["spec"]);
    let (start, replicas) = (spec.int(&["ordinals", "start"]), spec.int(&["replicas"]));
    let (strategy, features) = (spec.text(&["updateStrategy", "type"]), owner.context().features());
    let is_rolling = !matches!(strategy, "OnDelete" | "Recreate");
    let partition = spec.int(&["updateStrategy", "rollingUpdate", "partition"]);
    let unbudgeted = if features.enabled(Change::StatefulSetBudgetFromPartition) { partition.min(replicas) } else { 0 };
    let unavailable =
        spec.amount(&["updateStrategy", "rollingUpdate", "maxUnavailable"]).rounded_down(replicas - unbudgeted);
    Goal {
        ordinals: start..start + replicas,
        is_ordered: spec.text(&["podManagementPolicy"]) != "Parallel",
        updated_from: is_rolling.then_some(start + partition),
        unavailable: features.enabled(FeatureGate::MaxUnavailableStatefulSet).then_some(unavailable.max(1)),
        budgeted: start + unbudgeted..start + replicas,
        replaces_unavailable: features.enabled(Change::StatefulSetReplacesUnavailable),
        recreates: strategy == "Recreate" && features.enabled(FeatureGate::StatefulSetRecreateStrategy),
        revision,
        cutoff,
    }
}

async fn advance(
    owner: &mut Owner,
    goal: &Goal<'_>,
    [current, latest]: [&Value; 2],
    claimed: &[Arc<Dependent>],
) -> Result<(), Status> {
    let claims = Claims::read(owner, goal.ordinals.clone()).await?;
    let mut pods = BTreeMap::new();
    for dependent in claimed {
        let pod = dependent.pod();
        let Some(ordinal) = ordinal(&owner.key.name, &pod.name) else { continue };
        pods.insert(ordinal, pod);
        // A claim must belong to a surplus pod before that is deleted.
        claims.maintain(ordinal, pod).await?;
        if dependent.object.labels().get(POD_NAME) != Some(pod.name.as_str()) {
            let labels = object! { "labels" => identity(&pod.name, ordinal) };
            patch_metadata(owner.client(), &owner.path(Owned::Pods.resource(), &pod.name), &pod.uid, labels).await?;
        }
    }
    let step = goal.step(&pods);
    // Without a partition, the pods that an update has not reached come back as they were.
    let kept = match owner.object.at(&["spec", "updateStrategy", "rollingUpdate"]) {
        Some(_) => goal.updated_from,
        None => goal.updated_from.map(|start| start + owner.object.int(&["status", "currentReplicas"])),
    };
    let (mut new, mut provided) = (Vec::new(), Ok(()));
    for &ordinal in step.create.iter().take(owner.room() + 1) {
        let pod = new_pod(owner, ordinal, if kept.is_some_and(|kept| ordinal < kept) { current } else { latest });
        provided = claims.provide(Meta::of(&pod).name()).await;
        if provided.is_err() {
            break;
        }
        new.push(pod);
    }
    let deleted = owner.delete_pods(&step.delete).await;
    owner.create_pods(&new).await.and(provided).and(deleted)
}

fn new_pod(owner: &Owner, ordinal: i64, revision: &Value) -> Value {
    numbered(owner.new_pod(&history::template_of(revision)), &owner.object, ordinal, Meta::of(revision).name())
}

fn status(owner: &Owner, goal: &Goal<'_>, current: &str, pods: &[&Pod]) -> Value {
    let at = |revision: &str| count(pods.iter().filter(|pod| !pod.is_terminating && pod.revision == revision));
    let ready = count(pods.iter().filter(|pod| pod.is_ready()));
    let is_updated = [count(pods), ready, at(goal.revision)] == [goal.ordinals.end - goal.ordinals.start; 3];
    let completes =
        goal.updated_from.is_some() || owner.context().features().enabled(Change::StatefulSetCompletesAnyUpdate);
    let current = if is_updated && completes { goal.revision } else { current };
    let mut status = object! {
        "observedGeneration" => owner.meta().generation(),
        "replicas" => count(pods),
        "readyReplicas" => ready,
        "availableReplicas" => count(pods.iter().filter(|pod| pod.is_available(goal.cutoff))),
        "currentRevision" => current,
        "currentReplicas" => at(current),
        "updateRevision" => goal.revision,
        "updatedReplicas" => at(goal.revision),
        "collisionCount" => owner.object.int(&["status", "collisionCount"]),
    };
    if goal.recreates {
        status.set(&["conditions"], owner.object.part(&["status", "conditions"]));
        if pods.iter().any(|pod| pod.revision != goal.revision) {
            set_progress(&mut status, "True", "RecreateInProgress", "Deleting old revision pods");
        } else if current != goal.revision {
            set_progress(&mut status, "True", "RecreateInProgress", "Waiting for new-revision pods to be created");
        } else if is_updated && condition(&status, PROGRESSING).is_some() {
            set_progress(&mut status, "False", "RecreateCompleted", "All pods recreated successfully");
        }
    }
    status
}

fn set_progress(status: &mut Value, state: &str, reason: &str, message: &str) {
    let unchanged = condition(status, PROGRESSING).filter(|known| known.text(&["status"]) == state);
    let since = unchanged.and_then(|known| known.time(&["lastTransitionTime"])).unwrap_or(Timestamp::now().seconds());
    replace_condition(status, PROGRESSING, Some(new_condition(PROGRESSING, state, reason, message, since)));
}
