//! Computes a Deployment's status from its ReplicaSets.

use apimachinery::Value;

use super::plan::Strategy;
use crate::workloads::{
    fields::{Fields, condition, new_condition, replace_condition},
    replica_set::FAILURE,
};

const PROGRESSING: &str = "Progressing";
const COMPLETE: &str = "NewReplicaSetAvailable";
const TIMED_OUT: &str = "ProgressDeadlineExceeded";
const PAUSED: &str = "DeploymentPaused";

/// A status that is being computed.
pub(super) struct Report {
    pub(super) status: Value,
    before: Value,
    /// `progressDeadlineSeconds`. Without one, progress is not reported.
    deadline: Option<i64>,
    now: i64,
}

impl Report {
    pub(super) fn new(deployment: &Value, now: i64) -> Self {
        let deadline = deployment.number(&["spec", "progressDeadlineSeconds"]);
        let deadline = deadline.filter(|seconds| *seconds != i64::from(i32::MAX));
        Report { status: deployment.part(&["status"]), before: deployment.part(&["status"]), deadline, now }
    }

    /// Returns the reason of the Progressing condition, or an empty string.
    pub(super) fn progress_reason(&self) -> &str {
        condition(&self.status, PROGRESSING).map_or("", |progress| progress.text(&["reason"]))
    }

    /// Sets the Progressing condition.
    pub(super) fn set_progress(&mut self, state: &str, reason: &str, message: &str) {
        if self.deadline.is_some() {
            self.set(new_condition(PROGRESSING, state, reason, message, self.now));
        }
    }

    /// Sets a condition, unless it has this state for this reason already.
    fn set(&mut self, new: Value) {
        let is_same = |old: &Value| ["status", "reason"].iter().all(|field| old.get(field) == new.get(field));
        if !condition(&self.status, new.text(&["type"])).is_some_and(is_same) {
            self.renew(new);
        }
    }

    fn renew(&mut self, mut new: Value) {
        let kind = new.text(&["type"]).to_owned();
        new.set(&["lastUpdateTime"], new.part(&["lastTransitionTime"]));
        if let Some(old) = condition(&self.status, &kind).filter(|old| old.get("status") == new.get("status")) {
            new.set(&["lastTransitionTime"], old.part(&["lastTransitionTime"]));
        }
        replace_condition(&mut self.status, &kind, Some(new));
    }

    /// Notes a pause or its end, so that the time in between does not count towards the deadline.
    pub(super) fn set_paused(&mut self, is_paused: bool) {
        match (self.progress_reason(), is_paused) {
            (TIMED_OUT, _) => {}
            (_, true) => self.set_progress("Unknown", PAUSED, "Deployment is paused"),
            (PAUSED, false) => self.set_progress("Unknown", "DeploymentResumed", "Deployment is resumed"),
            (_, false) => {}
        }
    }

    /// Sets the numbers of pods, and the Available condition.
    pub(super) fn count(&mut self, strategy: Strategy, sets: &[Value], new: Option<&Value>) {
        let sum = |path: &[&str]| sets.iter().map(|set| set.int(path)).sum::<i64>();
        for field in ["replicas", "readyReplicas", "availableReplicas", "terminatingReplicas"] {
            self.status.set(&[field], sum(&["status", field]));
        }
        let available = self.status.int(&["availableReplicas"]);
        self.status.set(&["updatedReplicas"], new.map_or(0, |new| new.int(&["status", "replicas"])));
        self.status.set(&["unavailableReplicas"], (sum(&["spec", "replicas"]) - available).max(0));
        let (state, reason, message) = match available >= strategy.fewest() {
            true => ("True", "MinimumReplicasAvailable", "Deployment has minimum availability."),
            false => ("False", "MinimumReplicasUnavailable", "Deployment does not have minimum availability."),
        };
        self.set(new_condition("Available", state, reason, message, self.now));
    }

    /// Returns whether all pods are of the new template, and available.
    pub(super) fn is_complete(&self, strategy: Strategy) -> bool {
        let counts = ["replicas", "updatedReplicas", "availableReplicas"];
        counts.into_iter().all(|field| self.status.int(&[field]) == strategy.replicas)
    }

    /// Judges a rollout by the change in the numbers. `subject` names what is rolled out. Returns when to judge again.
    pub(super) fn judge(&mut self, strategy: Strategy, subject: &str) -> Option<i64> {
        let Some(deadline) = self.deadline else {
            replace_condition(&mut self.status, PROGRESSING, None);
            return None;
        };
        let outdated = |status: &Value| status.int(&["replicas"]) - status.int(&["updatedReplicas"]);
        let rose = |field: &str| self.status.int(&[field]) > self.before.int(&[field]);
        let has_advanced = outdated(&self.status) < outdated(&self.before)
            || ["updatedReplicas", "readyReplicas", "availableReplicas"].into_iter().any(rose);
        if self.progress_reason() == COMPLETE && outdated(&self.status) == 0 {
            // Scaling, or the loss of a pod, is no rollout.
        } else if self.is_complete(strategy) {
            self.set_progress("True", COMPLETE, &format!("{subject} has successfully progressed."));
        } else if has_advanced {
            let message = format!("{subject} is progressing.");
            self.renew(new_condition(PROGRESSING, "True", "ReplicaSetUpdated", &message, self.now));
        }
        if [COMPLETE, TIMED_OUT].contains(&self.progress_reason()) {
            return None;
        }
        let due = condition(&self.status, PROGRESSING)?.time(&["lastUpdateTime"])? + deadline + 1;
        if self.now >= due {
            self.set_progress("False", TIMED_OUT, &format!("{subject} has timed out progressing."));
        }
        (self.now < due).then_some(due)
    }

    /// Repeats the first ReplicaFailure among the sets.
    pub(super) fn copy_failure<'a>(&mut self, mut sets: impl Iterator<Item = &'a Value>) {
        match sets.find_map(|set| condition(set.get("status")?, FAILURE)) {
            Some(failure) => self.set(failure.clone()),
            None => replace_condition(&mut self.status, FAILURE, None),
        }
    }
}
