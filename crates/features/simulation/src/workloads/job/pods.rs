//! Decides which pods a Job that is not over creates and deletes, and makes them.

use std::collections::{HashMap, HashSet};

use apimachinery::Value;
use kube_core::workload_pods::{indexed, tracked};

use super::tally::{Tally, awaits_termination, index_failures};
use crate::workloads::{
    fields::{Fields, count, length},
    owner::{BURST, Owner},
    pod::{INDEX_FAILURES, Phase, Pod, most_expendable},
};

/// The failures in a row after which a pod is still replaced at once: the default `backoffLimit`.
///
/// Differs: upstream waits 10 seconds after the first, so a test would wait 10 minutes for a Job to fail.
const PROMPT_RETRIES: i64 = 6;
/// The longest wait before a failed pod is replaced, in seconds.
const MAX_BACKOFF: i64 = 600;

/// Returns the number of pods that should be active.
fn wanted(job: &Value, tally: &Tally<'_>, active: i64) -> i64 {
    let parallelism = job.int(&["spec", "parallelism"]);
    match job.number(&["spec", "completions"]) {
        _ if job.is_true(&["spec", "suspend"]) => 0,
        Some(completions) => (completions - tally.successes()).clamp(0, parallelism),
        // One success shows that the work queue is empty.
        None if tally.successes() > 0 => active,
        None => parallelism,
    }
}

/// Returns the active pods that are too many, or whose index is taken or invalid.
pub(super) fn surplus<'a>(job: &Value, tally: &Tally<'_>, active: &[&'a Pod]) -> Vec<&'a Pod> {
    let (mut taken, completions) = (HashSet::new(), job.int(&["spec", "completions"]));
    let (useful, mut surplus): (Vec<&Pod>, Vec<&Pod>) = active.iter().partition(|pod| {
        tally.completed.is_none() || pod.index.is_some_and(|index| index < completions && taken.insert(index))
    });
    surplus.extend(most_expendable(&useful, length(count(&useful) - wanted(job, tally, count(active)))));
    surplus.truncate(BURST);
    surplus
}

/// Returns the pods to create now. Sets the timer if they must wait.
pub(super) fn missing(owner: &Owner, tally: &Tally<'_>, pods: &[&Pod]) -> Vec<Value> {
    let job = &owner.object;
    let awaits = awaits_termination(job);
    let present: Vec<_> = pods.iter().filter(|pod| pod.is_active() || (awaits && pod.is_stopping())).collect();
    let active = count(present.iter().filter(|pod| pod.is_active()));
    let missing = length(wanted(job, tally, active) - count(&present)).min(BURST);
    if missing == 0 || tally.is_behind {
        return Vec::new();
    }
    let mut failures: HashMap<i64, i64> = HashMap::new();
    let is_per_index = job.at(&["spec", "backoffLimitPerIndex"]).is_some();
    for pod in pods.iter().filter(|pod| is_per_index && pod.phase != Phase::Succeeded && !pod.is_active()) {
        let known = failures.entry(pod.index.unwrap_or(-1)).or_default();
        *known = index_failures(job, pod).max(*known);
    }
    if let Some(time) = backoff(pods, is_per_index).filter(|time| *time > owner.now) {
        owner.wake_at(time);
        return Vec::new();
    }
    let pod = tracked(owner.new_pod(&job.part(&["spec", "template"])));
    let Some(completed) = &tally.completed else { return vec![pod; missing] };
    let running = present.iter().filter_map(|pod| pod.index).map(|index| index..index + 1);
    let taken = completed.with(tally.abandoned.ranges().chain(running));
    let with_index = |index: i64| {
        let mut pod = indexed(pod.clone(), &owner.key.name, index);
        if is_per_index {
            pod.set(&["metadata", "annotations", INDEX_FAILURES], failures.get(&index).unwrap_or(&0).to_string());
        }
        pod
    };
    taken.missing(job.int(&["spec", "completions"])).take(missing).map(with_index).collect()
}

/// Returns the time before which no pod is created, after too many failures since the last success. Unlike
/// `supervisor::Backoff`, it is in the whole seconds of the API's timestamps.
fn backoff(pods: &[&Pod], is_per_index: bool) -> Option<i64> {
    let success = pods.iter().filter(|pod| pod.phase == Phase::Succeeded).map(|pod| pod.created).max();
    let mut streaks: HashMap<Option<i64>, (i64, i64)> = HashMap::new();
    for pod in pods.iter().filter(|pod| pod.phase == Phase::Failed && Some(pod.created) > success) {
        let (failures, last) = streaks.entry(pod.index.filter(|_| is_per_index)).or_default();
        (*failures, *last) = (*failures + 1, pod.ended.max(*last));
    }
    let long = streaks.into_values().filter(|(failures, _)| *failures > PROMPT_RETRIES);
    long.map(|(failures, last)| last + MAX_BACKOFF.min(1 << (failures - PROMPT_RETRIES - 1).min(10))).max()
}
