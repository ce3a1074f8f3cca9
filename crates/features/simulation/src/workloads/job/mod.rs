//! Runs a Job's pods until it has completed or failed.

mod indexes;
mod pods;
mod policy;
mod tally;

use apimachinery::{
    Value, array,
    meta::{LabelSelector, Meta, status::Status},
    object,
};
use controllers::framework::objects::Key;
use futures_util::future::join_all;
use registry::features::FeatureGate;
use tally::{FAILING, Tally, Verdict};

use super::{
    dependents::Dependent,
    fields::{Fields, count, new_condition, replace_condition, timestamp, true_condition},
    kind::{Kind, Owned},
    owner::{BURST, Owner, batches, patch_metadata},
    pod::{Pod, TRACKING},
    shared::Shared,
};

/// Returns the condition with which a Job has ended: Complete or Failed.
pub(super) fn ending(job: &Value) -> Option<&'static str> {
    let status = job.get("status")?;
    ["Complete", "Failed"].into_iter().find(|kind| true_condition(status, kind).is_some())
}

fn is_managed_elsewhere(job: &Value) -> bool {
    !["", "kubernetes.io/job-controller"].contains(&job.text(&["spec", "managedBy"]))
}

pub(super) async fn sync(owner: &mut Owner) -> Result<(), Status> {
    let job = owner.object.clone();
    if is_managed_elsewhere(&job) || ending(&job).is_some() {
        return Ok(());
    }
    let claimed = owner.claim(Owned::Pods, |_| true).await?;
    let pods: Vec<&Pod> = claimed.iter().map(|pod| pod.pod()).collect();
    let active: Vec<&Pod> = pods.iter().copied().filter(|pod| pod.is_active()).collect();
    let mut status = job.part(&["status"]);
    let event = start_or_suspend(owner, &mut status);
    let mut tally = Tally::new(&job, &pods);
    let verdict = tally.verdict(&pods, is_late(owner, &status));

    let (deleted, created) = match &verdict {
        Some(verdict) => {
            let stopped: Vec<&Pod> = active.iter().copied().take(BURST).collect();
            match verdict.condition {
                FAILING => tally.add(pods.iter().copied()),
                // A pod that a success cuts short has not failed.
                _ => release(&owner.shared, &owner.key, &stopped).await?,
            }
            (stopped, Vec::new())
        }
        None if owner.meta().is_terminating() => {
            release(&owner.shared, &owner.key, &active).await?;
            (Vec::new(), Vec::new())
        }
        None => {
            let surplus = pods::surplus(&job, &tally, &active);
            release(&owner.shared, &owner.key, &surplus).await?;
            (surplus, pods::missing(owner, &tally, &pods))
        }
    };
    let outcome = owner.delete_pods(&deleted).await.and(owner.create_pods(&created).await);

    let is_ready = |pod: &&&Pod| pod.is_ready();
    let (gone, new): (&[&Pod], i64) = if outcome.is_ok() { (&deleted, count(&created)) } else { (&[], 0) };
    tally.write(&mut status);
    status.set(&["active"], count(&active) - count(gone) + new);
    status.set(&["ready"], count(active.iter().filter(is_ready)) - count(gone.iter().filter(is_ready)));
    status.set(&["terminating"], count(pods.iter().filter(|pod| pod.is_stopping())) + count(gone));
    let is_settled = pods.iter().all(|pod| pod.is_finished() && !pod.is_tracked);
    if let Some(verdict) = &verdict {
        conclude(&mut status, verdict, is_settled, owner.now);
    }
    owner.write_status(status).await?;
    match (event, verdict.filter(|_| is_settled)) {
        (_, Some(failure)) if failure.condition == FAILING => owner.warn(&failure.reason, &failure.message).await,
        (_, Some(_)) => owner.note("Completed", "Job completed").await,
        (Some((reason, message)), None) => owner.note(reason, message).await,
        (None, None) => {}
    }
    release(&owner.shared, &owner.key, &tally.released).await.and(outcome)
}

/// Sets the start time and the Suspended condition. Returns the event for a change of that condition.
fn start_or_suspend(owner: &Owner, status: &mut Value) -> Option<(&'static str, &'static str)> {
    let is_suspended = owner.object.is_true(&["spec", "suspend"]);
    let is_decided = [FAILING, tally::SUCCEEDING].iter().any(|kind| true_condition(status, kind).is_some());
    let changes = !is_decided && is_suspended != true_condition(status, "Suspended").is_some();
    if !is_suspended && (changes || status.get("startTime").is_none()) {
        status.set(&["startTime"], timestamp(owner.now));
    } else if changes && owner.context().features().enabled(FeatureGate::MutableSchedulingDirectivesForSuspendedJobs) {
        status.remove_at(&["startTime"]);
    }
    let (state, reason, message) = match is_suspended {
        _ if !changes => return None,
        true => ("True", "Suspended", "Job suspended"),
        false => ("False", "Resumed", "Job resumed"),
    };
    set_condition(status, new_condition("Suspended", state, &format!("Job{reason}"), message, owner.now));
    Some((reason, message))
}

/// Returns whether `activeDeadlineSeconds` have passed, and otherwise sets the timer.
fn is_late(owner: &Owner, status: &Value) -> bool {
    let seconds = owner.object.number(&["spec", "activeDeadlineSeconds"]);
    let started = status.time(&["startTime"]).filter(|_| !owner.object.is_true(&["spec", "suspend"]));
    let Some(deadline) = seconds.zip(started).map(|(seconds, started)| started.saturating_add(seconds)) else {
        return false;
    };
    if owner.now < deadline {
        owner.wake_at(deadline);
    }
    owner.now >= deadline
}

/// Announces the end of a Job, and makes it final if all its pods have stopped and are counted.
fn conclude(status: &mut Value, verdict: &Verdict, is_settled: bool, now: i64) {
    let last = if verdict.condition == FAILING { "Failed" } else { "Complete" };
    if true_condition(status, verdict.condition).is_none() {
        set_condition(status, new_condition(verdict.condition, "True", &verdict.reason, &verdict.message, now));
    }
    if is_settled {
        set_condition(status, new_condition(last, "True", &verdict.reason, &verdict.message, now));
        // A Job can end while it is suspended, and then lacks the start time that a finished one needs.
        let started = status.time(&["startTime"]).unwrap_or(now);
        status.set(&["startTime"], timestamp(started));
        if last == "Complete" {
            status.set(&["completionTime"], timestamp(now.max(started)));
        }
    }
}

fn set_condition(status: &mut Value, mut new: Value) {
    new.set(&["lastProbeTime"], new.part(&["lastTransitionTime"]));
    let kind = new.text(&["type"]).to_owned();
    replace_condition(status, &kind, Some(new));
}

fn without_finalizer() -> Value {
    object! { "$deleteFromPrimitiveList/finalizers" => array![TRACKING] }
}

fn pod_path(job: &Key, pod: &Pod) -> String {
    Key { namespace: job.namespace.clone(), name: pod.name.clone() }.path(Owned::Pods.resource().in_version("v1"))
}

/// Removes the finalizer from a Job's pods.
async fn release(shared: &Shared, job: &Key, pods: &[&Pod]) -> Result<(), Status> {
    let client = &shared.actor(Kind::Job).client;
    let tracked: Vec<_> = pods.iter().filter(|pod| pod.is_tracked).map(|pod| (pod_path(job, pod), &pod.uid)).collect();
    for batch in batches(&tracked) {
        let writes: Vec<_> =
            batch.iter().map(|(path, uid)| patch_metadata(client, path, uid, without_finalizer())).collect();
        join_all(writes).await.into_iter().collect::<Result<(), Status>>()?;
    }
    Ok(())
}

/// Removes the finalizer from the pods of a Job that has ended or is gone. `job` is what has that name now. Returns
/// the number of those pods.
pub(super) async fn release_abandoned(shared: &Shared, key: &Key, job: Option<&Value>) -> Result<usize, Status> {
    let counting = job.filter(|job| is_managed_elsewhere(job) || ending(job).is_none());
    let counting = counting.map_or("", |job| Meta::of(job).uid());
    let found = shared.dependents(Owned::Pods).find(Kind::Job, key, &LabelSelector::nothing()).await?;
    let pods: Vec<&Pod> =
        found.controlled.iter().filter(|pod| pod.owner_uid != counting).map(|pod| pod.pod()).collect();
    release(shared, key, &pods).await.map(|()| pods.len())
}

/// Removes the finalizer from a pod that has no controller, unless a Job has adopted it meanwhile.
pub(super) async fn release_orphan(shared: &Shared, orphan: &Dependent) -> Result<(), Status> {
    let mut metadata = without_finalizer();
    metadata.set(&["resourceVersion"], orphan.object.revision().to_string());
    let path = pod_path(&Key::of(&orphan.object), orphan.pod());
    patch_metadata(&shared.actor(Kind::Job).client, &path, &orphan.pod().uid, metadata).await
}
