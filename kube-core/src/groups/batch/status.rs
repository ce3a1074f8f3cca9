//! Validates status updates of batch/v1 Jobs. Most rules check only changed fields, so an already invalid status can be
//! fixed incrementally.

use std::collections::HashSet;

use apimachinery::meta::BadValue;
use registry::{features::FeatureGate, resource::WriteContext};

use super::indexes;
use crate::{
    groups::delegation::{self, DELEGATION_ANNOTATIONS},
    validation::{Errors, Field, Go, Member, shown},
};

const UNCOUNTED: &[Member] = &[Member("Succeeded", "succeeded", Go::Plain), Member("Failed", "failed", Go::Plain)];

/// Returns whether the condition is present and true.
pub(super) fn is_true(status: &Field<'_>, kind: &str) -> bool {
    has(status, kind, "True")
}

fn has(status: &Field<'_>, kind: &str, state: &str) -> bool {
    let conditions = status.at("conditions");
    let found = conditions.items().iter();
    found.filter(|c| c.str_at(&["type"]) == Some(kind)).any(|c| c.str_at(&["status"]) == Some(state))
}

/// A job's state, derived from its conditions.
#[derive(Clone, Copy)]
struct Standing {
    complete: bool,
    failed: bool,
    failing: bool,
    succeeding: bool,
}

impl Standing {
    fn of(status: &Field<'_>) -> Self {
        Standing {
            complete: is_true(status, "Complete"),
            failed: is_true(status, "Failed"),
            failing: is_true(status, "FailureTarget"),
            succeeding: is_true(status, "SuccessCriteriaMet"),
        }
    }

    fn finished(self) -> bool {
        self.complete || self.failed
    }
}

/// A status update, with the data that most checks need.
struct Update<'a> {
    spec: &'a Field<'a>,
    status: &'a Field<'a>,
    old: &'a Field<'a>,
    now: Standing,
    before: Standing,
}

impl Update<'_> {
    fn changes(&self, member: &str) -> bool {
        !self.status.at(member).same(&self.old.at(member))
    }

    fn changes_completion(&self) -> bool {
        self.now.complete != self.before.complete
    }

    fn changes_finish(&self) -> bool {
        self.now.finished() != self.before.finished()
    }

    fn conditions(&self, detail: &str, errors: &mut Errors) {
        self.status.at("conditions").invalid_as(BadValue::Omitted, detail, errors);
    }
}

/// Validates a job's status.
pub(super) fn job(_cx: &WriteContext<'_>, new: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    delegation::unchanged(new, old, &DELEGATION_ANNOTATIONS, errors);
    let (spec, status, old) = (new.at("spec"), new.at("status"), old.at("status"));
    let (now, before) = (Standing::of(&status), Standing::of(&old));
    let update = Update { spec: &spec, status: &status, old: &old, now, before };
    status.none_negative(&["active", "succeeded", "failed", "ready", "terminating"], errors);
    uncounted_pods(&status, errors);
    // Jobs may be managed externally, so the status is validated in full.
    let is_strict = errors.enabled(FeatureGate::JobManagedBy);
    if is_strict {
        completion(&update, errors);
        finish(&update, errors);
        index_sets(&update, errors);
        running_pods(&update, errors);
    }
    let succeeds_anyhow = is_strict || errors.enabled(FeatureGate::JobPodReplacementPolicy) || before.succeeding;
    success(&update, succeeds_anyhow, errors);
    if is_strict {
        transitions(&update, errors);
    }
    success_transitions(&update, errors);
}

fn uncounted_pods(status: &Field<'_>, errors: &mut Errors) {
    let pods = status.at("uncountedTerminatedPods");
    let mut seen = HashSet::new();
    for list in ["succeeded", "failed"] {
        let uids = pods.at(list);
        for (i, uid) in uids.items().iter().filter_map(|uid| uid.as_str()).enumerate() {
            if uid.is_empty() {
                uids.index(i).invalid("must not be empty", errors);
            } else if !seen.insert(uid) {
                uids.index(i).duplicate(errors);
            }
        }
    }
}

fn completion(update: &Update<'_>, errors: &mut Errors) {
    let Update { status, now, before, .. } = *update;
    let failed_changes = now.failed != before.failed;
    if (update.changes_completion() || failed_changes) && now.complete && now.failed {
        update.conditions("cannot set Complete=True and Failed=true conditions", errors);
    }
    if (update.changes_completion() || now.failing != before.failing) && now.complete && now.failing {
        update.conditions("cannot set Complete=True and FailureTarget=true conditions", errors);
    }
    let (started, completed) = (status.at("startTime"), status.at("completionTime"));
    if update.changes_completion() || update.changes("completionTime") {
        if completed.is_set() && !now.complete {
            completed
                .printed_time()
                .invalid("cannot set completionTime when there is no Complete=True condition", errors);
        }
        if !completed.is_set() && now.complete {
            completed.required("completionTime is required for Complete jobs", errors);
        }
    }
    let times_change = update.changes("startTime") || update.changes("completionTime");
    // Both use the same format, so string order matches time order.
    if times_change && started.is_set() && completed.is_set() && completed.text() < started.text() {
        completed.printed_time().invalid("must be equal to or after `startTime`", errors);
    }
    if (failed_changes || update.changes("failedIndexes")) && now.failed && !now.failing {
        update.conditions("cannot set Failed=True condition without the FailureTarget=true condition", errors);
    }
    if (update.changes_completion() || now.succeeding != before.succeeding) && now.complete && !now.succeeding {
        update.conditions("cannot set Complete=True condition without the SuccessCriteriaMet=true condition", errors);
    }
}

fn finish(update: &Update<'_>, errors: &mut Errors) {
    if !update.now.finished() {
        return;
    }
    let Update { spec, status, .. } = *update;
    let active = status.at("active");
    if (update.changes_finish() || update.changes("active")) && active.int_or_zero() > 0 {
        active.invalid("active>0 is invalid for finished job", errors);
    }
    let never_runs = spec.at("suspend").is_true() && spec.at("completions").int() == Some(0);
    let started = status.at("startTime");
    if (update.changes_finish() || update.changes("startTime")) && !never_runs && !started.is_set() {
        started.required("startTime is required for finished job", errors);
    }
    let uncounted = status.at("uncountedTerminatedPods");
    let some = !uncounted.at("failed").is_empty() || !uncounted.at("succeeded").is_empty();
    if (update.changes_finish() || update.changes("uncountedTerminatedPods")) && some {
        let shown = shown(uncounted.value(), UNCOUNTED);
        uncounted.invalid_as(shown, "must be empty for finished job", errors);
    }
}

fn index_sets(update: &Update<'_>, errors: &mut Errors) {
    let Update { spec, status, .. } = *update;
    let (completed, failed) = (status.at("completedIndexes"), status.at("failedIndexes"));
    let (completed_changes, failed_changes) = (update.changes("completedIndexes"), update.changes("failedIndexes"));
    let completions = spec.at("completions").int();
    let per_index = spec.at("backoffLimitPerIndex").is_set();
    if completed_changes && let Some(Err(why)) = completions.map(|all| indexes::count(completed.text(), all)) {
        completed.invalid(format!("error parsing completedIndexes: {why}"), errors);
    }
    if failed_changes
        && per_index
        && failed.is_set()
        && let Some(Err(why)) = completions.map(|all| indexes::count(failed.text(), all))
    {
        failed.invalid(format!("error parsing failedIndexes: {why}"), errors);
    }
    let indexed = spec.at("completionMode").text() == "Indexed";
    if completed_changes && !completed.is_empty() && !indexed {
        completed.invalid("cannot set non-empty completedIndexes when non-indexed completion mode", errors);
    }
    if failed_changes && failed.is_set() && !per_index {
        failed.invalid("cannot set non-null failedIndexes when backoffLimitPerIndex is null", errors);
    }
    if completed_changes || failed_changes {
        let both = completions.and_then(|all| indexes::overlap(completed.text(), failed.text(), all));
        if let Some(index) = both {
            failed.invalid(format!("failedIndexes and completedIndexes overlap at index: {index}"), errors);
        }
    }
}

fn running_pods(update: &Update<'_>, errors: &mut Errors) {
    let status = update.status;
    let terminating = status.at("terminating");
    let changes = update.changes_finish() || update.changes("terminating");
    if changes && update.now.finished() && terminating.int_or_zero() > 0 {
        terminating.invalid("terminating>0 is invalid for finished job", errors);
    }
    if update.changes("ready") || update.changes("active") {
        let active = status.at("active").int_or_zero();
        status.at("ready").at_most_if_set(active, "cannot set more ready pods than active", errors);
    }
}

/// Validates the success conditions. `anyhow` also allows them on jobs without a success policy.
fn success(update: &Update<'_>, anyhow: bool, errors: &mut Errors) {
    let now = update.now;
    let is_indexed = update.spec.at("completionMode").text() == "Indexed";
    if !anyhow && !is_indexed && now.succeeding {
        update.conditions("cannot set SuccessCriteriaMet to NonIndexed Job", errors);
    }
    if now.succeeding && now.failed {
        update.conditions("cannot set SuccessCriteriaMet=True and Failed=true conditions", errors);
    }
    if now.succeeding && now.failing {
        update.conditions("cannot set SuccessCriteriaMet=True and FailureTarget=true conditions", errors);
    }
    if !anyhow && !update.spec.at("successPolicy").is_set() && now.succeeding {
        update.conditions("cannot set SuccessCriteriaMet=True for Job without SuccessPolicy", errors);
    }
    if update.spec.at("successPolicy").is_set() && !now.succeeding && now.complete {
        let detail = "cannot set Complete=True for Job with SuccessPolicy unless SuccessCriteriaMet=True";
        update.conditions(detail, errors);
    }
}

/// Validates transitions from the old status.
fn transitions(update: &Update<'_>, errors: &mut Errors) {
    let Update { spec, status, old, now, before } = *update;
    let terminal = [
        ("Failed", before.failed, now.failed),
        ("Complete", before.complete, now.complete),
        ("FailureTarget", before.failing, now.failing),
    ];
    for (name, before, now) in terminal {
        if before && !now {
            update.conditions(&format!("cannot disable the terminal {name}=True condition"), errors);
        }
    }
    let failed = status.at("failed");
    if failed.int_or_zero() < old.at("failed").int_or_zero() {
        failed.invalid_as(failed.int_or_zero(), "cannot decrease the failed counter", errors);
    }
    let resizable =
        spec.at("completionMode").text() == "Indexed" && spec.at("completions").int() == spec.at("parallelism").int();
    let succeeded = status.at("succeeded");
    if !resizable && succeeded.int_or_zero() < old.at("succeeded").int_or_zero() {
        succeeded.invalid_as(succeeded.int_or_zero(), "cannot decrease the succeeded counter", errors);
    }
    let completed = status.at("completionTime");
    if completed.is_set() && old.at("completionTime").is_set() {
        completed.printed_time().immutable(&old.at("completionTime"), errors);
    }
    let started = status.at("startTime");
    let resumes = is_true(old, "Suspended") && has(status, "Suspended", "False");
    if old.at("startTime").is_set() && update.changes("startTime") && !resumes && !spec.at("suspend").is_true() {
        started.printed_time().invalid("field is immutable for unsuspended job once set", errors);
    }
}

fn success_transitions(update: &Update<'_>, errors: &mut Errors) {
    let Update { now, before, .. } = *update;
    if before.succeeding && !now.succeeding {
        update.conditions("cannot disable the SuccessCriteriaMet=True condition", errors);
    }
    if before.complete && !before.succeeding && now.succeeding {
        let detail = "cannot set SuccessCriteriaMet=True for Job already has Complete=true conditions";
        update.conditions(detail, errors);
    }
}
