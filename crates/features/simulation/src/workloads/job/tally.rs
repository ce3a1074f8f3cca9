//! Counts each finished pod of a Job exactly once, and judges the Job by the counts.
//!
//! As upstream, a pod's UID is first listed in the status, then its finalizer is removed, and then it moves from the
//! list to a counter. Either implementation can continue after any of these steps.

use std::collections::HashSet;

use apimachinery::{Str, Value};

use super::{indexes::Indexes, policy};
use crate::workloads::{
    fields::{Fields, count, true_condition},
    owner::BURST,
    pod::{Phase, Pod},
};

pub(super) const SUCCEEDING: &str = "SuccessCriteriaMet";
pub(super) const FAILING: &str = "FailureTarget";

/// How a Job ends.
pub(super) struct Verdict {
    /// The condition that announces the end: [`SUCCEEDING`] or [`FAILING`].
    pub(super) condition: &'static str,
    pub(super) reason: String,
    pub(super) message: String,
}

/// The pods that succeeded, or those that failed.
struct Counter {
    counted: i64,
    /// The UIDs of those that still have the finalizer.
    uncounted: Vec<Str>,
}

impl Counter {
    fn read(job: &Value, name: &str, tracked: &HashSet<&Str>) -> Self {
        let listed = job.items(&["status", "uncountedTerminatedPods", name]);
        let uids = listed.iter().filter_map(Value::as_shared_str);
        let uncounted: Vec<Str> = uids.filter(|uid| tracked.contains(uid)).cloned().collect();
        Counter { counted: job.int(&["status", name]) + count(listed) - count(&uncounted), uncounted }
    }

    fn total(&self) -> i64 {
        self.counted + count(&self.uncounted)
    }
}

/// The results of a Job's pods.
pub(super) struct Tally<'a> {
    job: &'a Value,
    succeeded: Counter,
    failed: Counter,
    /// The indexes that succeeded, or `None` if the Job has no indexes.
    pub(super) completed: Option<Indexes>,
    /// The indexes that are given up.
    pub(super) abandoned: Indexes,
    /// The pods whose finalizer may be removed once the status is written.
    pub(super) released: Vec<&'a Pod>,
    /// Whether more pods have ended than one sync counts.
    pub(super) is_behind: bool,
}

/// Returns whether a terminating pod is replaced only after it has failed.
pub(super) fn awaits_termination(job: &Value) -> bool {
    job.text(&["spec", "podReplacementPolicy"]) == "Failed" || job.at(&["spec", "podFailurePolicy"]).is_some()
}

/// Returns how many pods of a failed pod's index have failed, itself included unless the policy ignores it.
pub(super) fn index_failures(job: &Value, pod: &Pod) -> i64 {
    pod.index_failures + i64::from(!matches!(policy::on_failure(job, pod), Some(("Ignore", _))))
}

impl<'a> Tally<'a> {
    /// Continues the count in the Job's status with the pods that have ended since.
    pub(super) fn new(job: &'a Value, pods: &[&'a Pod]) -> Self {
        let tracked = pods.iter().filter(|pod| pod.is_tracked).map(|pod| &pod.uid).collect();
        let indexes = |name: &str| Indexes::parse(job.text(&["status", name]), job.int(&["spec", "completions"]));
        let mut tally = Tally {
            job,
            succeeded: Counter::read(job, "succeeded", &tracked),
            failed: Counter::read(job, "failed", &tracked),
            completed: (job.text(&["spec", "completionMode"]) == "Indexed").then(|| indexes("completedIndexes")),
            abandoned: indexes("failedIndexes"),
            released: Vec::new(),
            is_behind: false,
        };
        // No kubelet will report the end of a pod that is deleted before it is bound.
        let awaits = awaits_termination(job);
        let is_over = |pod: &&Pod| pod.is_finished() || (pod.is_terminating && !(awaits && pod.is_bound));
        tally.add(pods.iter().copied().filter(is_over));
        tally
    }

    /// Counts pods that are over. Those that have not succeeded have failed.
    pub(super) fn add(&mut self, pods: impl Iterator<Item = &'a Pod>) {
        let listed: HashSet<Str> = self.succeeded.uncounted.iter().chain(&self.failed.uncounted).cloned().collect();
        let released: HashSet<&Str> = self.released.iter().map(|pod| &pod.uid).collect();
        let mut pods = pods.filter(|pod| pod.is_tracked && !released.contains(&pod.uid));
        let now: Vec<&Pod> = pods.by_ref().take(BURST.saturating_sub(self.released.len())).collect();
        self.is_behind |= pods.next().is_some();
        let (mut completed, mut abandoned) = (Vec::new(), Vec::new());
        let limit = self.job.number(&["spec", "backoffLimitPerIndex"]);
        for pod in now.iter().filter(|pod| !listed.contains(&pod.uid)) {
            let index = pod.index.filter(|index| *index < self.job.int(&["spec", "completions"]));
            let action = policy::on_failure(self.job, pod).map_or("Count", |(action, _)| action);
            match (self.completed.is_some(), pod.phase) {
                (true, _) if index.is_none() => {}
                (true, Phase::Succeeded) => completed.extend(index),
                (false, Phase::Succeeded) => self.succeeded.uncounted.push(pod.uid.clone()),
                _ if action == "Ignore" => {}
                _ => {
                    self.failed.uncounted.push(pod.uid.clone());
                    let is_last = limit.is_some_and(|limit| action == "FailIndex" || pod.index_failures >= limit);
                    abandoned.extend(index.filter(|_| is_last && !pod.is_active()));
                }
            }
        }
        self.released.extend(now);
        // No index may be in both sets.
        if let Some(done) = &mut self.completed {
            *done = done.with(completed.into_iter().filter(|i| !self.abandoned.contains(*i)).map(|i| i..i + 1));
            self.abandoned =
                self.abandoned.with(abandoned.into_iter().filter(|i| !done.contains(*i)).map(|i| i..i + 1));
        }
    }

    pub(super) fn successes(&self) -> i64 {
        self.completed.as_ref().map_or(self.succeeded.total(), Indexes::count)
    }

    /// Returns how the Job ends, if that is decided. `is_late` is whether its deadline has passed.
    pub(super) fn verdict(&self, pods: &[&Pod], is_late: bool) -> Option<Verdict> {
        let (job, spec) = (self.job, |name: &str| self.job.number(&["spec", name]));
        let end = |condition: &'static str, reason: &str, message: &str| {
            Some(Verdict { condition, reason: reason.into(), message: message.into() })
        };
        for kind in [SUCCEEDING, FAILING] {
            if let Some(known) = job.get("status").and_then(|status| true_condition(status, kind)) {
                return end(kind, known.text(&["reason"]), known.text(&["message"]));
            }
        }
        let mut matched = self.released.iter().filter_map(|pod| policy::on_failure(job, pod));
        if let Some((_, message)) = matched.find(|(action, _)| *action == "FailJob") {
            return end(FAILING, "PodFailurePolicy", &message);
        }
        let limit = spec("backoffLimit").unwrap_or(i64::MAX);
        let restarts: i64 = pods.iter().filter(|pod| !pod.is_finished()).map(|pod| pod.restarts).sum();
        let restarts_in_place = job.text(&["spec", "template", "spec", "restartPolicy"]) == "OnFailure";
        let (successes, abandoned) = (self.successes(), self.abandoned.count());
        if self.failed.total() > limit || (restarts_in_place && restarts >= limit.max(1)) {
            end(FAILING, "BackoffLimitExceeded", "Job has reached the specified backoff limit")
        } else if is_late {
            end(FAILING, "DeadlineExceeded", "Job was active longer than specified deadline")
        } else if spec("maxFailedIndexes").is_some_and(|most| abandoned > most) {
            end(FAILING, "MaxFailedIndexesExceeded", "Job has exceeded the specified maximal number of failed indexes")
        } else if abandoned > 0 && Some(abandoned + successes) >= spec("completions") {
            end(FAILING, "FailedIndexes", "Job has failed indexes")
        } else if let Some(rule) = self.completed.as_ref().and_then(|done| policy::on_success(job, done)) {
            end(SUCCEEDING, "SuccessPolicy", &format!("Matched rules at index {rule}"))
        } else if successes >= spec("completions").unwrap_or(1) && !pods.iter().any(|pod| pod.is_active()) {
            end(SUCCEEDING, "CompletionsReached", "Reached expected number of succeeded pods")
        } else {
            None
        }
    }

    pub(super) fn write(&self, status: &mut Value) {
        status.set(&["uncountedTerminatedPods"], Value::object());
        for (name, counter) in [("succeeded", &self.succeeded), ("failed", &self.failed)] {
            status.set(&[name], counter.counted);
            if !counter.uncounted.is_empty() {
                status.set(&["uncountedTerminatedPods", name], counter.uncounted.clone());
            }
        }
        if let Some(completed) = &self.completed {
            status.set(&["succeeded"], completed.count());
            status.set(&["completedIndexes"], completed.to_string());
        }
        if self.job.at(&["spec", "backoffLimitPerIndex"]).is_some() {
            status.set(&["failedIndexes"], self.abandoned.to_string());
        }
    }
}

#[cfg(test)]
mod tests {
    use apimachinery::object;

    use super::*;

    #[test]
    fn interrupted_counts_continue() {
        let pod = |name: &str, phase: Phase| Pod { phase, is_tracked: true, ..Pod::ready(name) };
        let mut pods = [pod("a", Phase::Succeeded), pod("b", Phase::Failed), pod("c", Phase::Succeeded)];
        let mut job = object! { "spec" => object! { "completions" => 3, "backoffLimit" => 1 } };
        // Each sync is cut short after it has released one pod.
        for released in [0, 1, 2, 2] {
            let mut status = job.part(&["status"]);
            let all: Vec<&Pod> = pods.iter().collect();
            let tally = Tally::new(&job, &all);
            assert_eq!((tally.successes(), tally.failed.total()), (2, 1));
            assert!(tally.verdict(&all, false).is_none());
            tally.write(&mut status);
            job.set(&["status"], status);
            pods[released].is_tracked = false;
        }
        let counted = object! { "succeeded" => 2, "failed" => 1, "uncountedTerminatedPods" => Value::object() };
        assert_eq!(job.part(&["status"]), counted);
    }
}
