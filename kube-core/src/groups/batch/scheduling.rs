//! Validates how a Job's pods are scheduled as a group. The rules for single fields are declared.

use apimachinery::{Value, compatibility::Change, fields::has, meta::BadValue};

use crate::validation::{Errors, Field};

/// The annotations with which a job names a template in a Workload that it does not own.
const DELEGATION: [&str; 2] = ["scheduling.k8s.io/workload-name", "scheduling.k8s.io/group-template-name"];
const PARENT: &str = "scheduling.k8s.io/parent-compositepodgroup";

/// Validates a job spec's `scheduling`.
pub(super) fn check(spec: &Field<'_>, old: Option<&Field<'_>>, errors: &mut Errors) {
    let scheduling = spec.at("scheduling");
    if !scheduling.is_set() {
        return;
    }
    let (policy, mode) = (scheduling.at("schedulingPolicy"), scheduling.at("disruptionMode"));
    let (gang, parallelism) = (policy.at("gang"), spec.at("parallelism").int().unwrap_or(1));
    let detail = format!("must not be greater than parallelism ({parallelism})");
    gang.at("minCount").at_most_if_set(parallelism, &detail, errors);

    let has_both = |spec: &Field<'_>| {
        spec.at("scheduling").is_set() && has(spec.value(), &["template", "spec", "schedulingGroup"])
    };
    if errors.enabled(Change::JobSchedulingSources) && has_both(spec) && !old.is_some_and(has_both) {
        scheduling.invalid_as(BadValue::Omitted, "must not be set together with template.spec.schedulingGroup", errors);
    }

    if mode.at("all").is_set() && !gang.is_set() {
        mode.invalid_as("", "the disruptionMode `all` is not supported with the Basic scheduling policy", errors);
    }
}

/// Validates the annotations that name a Workload, in a new job or in a CronJob's template. What `old` had passes.
pub(super) fn delegation(job: &Field<'_>, old: Option<&Field<'_>>, errors: &mut Errors) {
    if !errors.enabled(Change::JobSchedulingSources) {
        return;
    }
    one_source(job, old, errors);

    let is_kept = |old: &Field<'_>| DELEGATION.iter().all(|key| annotation(job, key) == annotation(old, key));
    if DELEGATION.iter().all(|key| annotation(job, key).is_none()) || old.is_some_and(is_kept) {
        return;
    }
    let [workload, template] = DELEGATION;
    for key in DELEGATION.into_iter().filter(|key| annotation(job, key).is_none_or(str::is_empty)) {
        let detail = format!("must be set to a non-empty value when {workload} or {template} is set");
        job.at("metadata").at("annotations").key(key).required(detail, errors);
    }
}

/// Validates that an update of a job, or of its status, keeps the annotations that place it in a Workload.
pub(super) fn delegation_change(new: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    if !errors.enabled(Change::JobSchedulingSources) {
        return;
    }
    one_source(new, Some(old), errors);

    for key in DELEGATION.into_iter().chain([PARENT]).filter(|key| annotation(new, key) != annotation(old, key)) {
        new.at("metadata").at("annotations").key(key).invalid_text("field is immutable", errors);
    }
}

/// Checks that a job does not both describe its own group and name one in a Workload, unless it did so before.
fn one_source(job: &Field<'_>, old: Option<&Field<'_>>, errors: &mut Errors) {
    let has_both =
        |job: &Field<'_>, key: &str| has(job.value(), &["spec", "scheduling"]) && annotation(job, key).is_some();
    if let Some(key) =
        DELEGATION.into_iter().find(|key| has_both(job, key) && !old.is_some_and(|old| has_both(old, key)))
    {
        let detail = format!("must not be set together with the {key} annotation");
        job.at("spec").at("scheduling").invalid_as(BadValue::Omitted, detail, errors);
    }
}

fn annotation<'a>(job: &Field<'a>, key: &str) -> Option<&'a str> {
    job.value().str_at(&["metadata", "annotations", key])
}

/// Validates that a job keeps its kind of policy.
pub(super) fn change(new: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    let (new, old) = (new.at("schedulingPolicy"), old.at("schedulingPolicy"));
    if new.is_set() && old.is_set() && new.at("basic").is_set() != old.at("basic").is_set() {
        let detail = "the basic/gang policy variant is immutable after creation; only schedulingPolicy.gang.minCount may \
                      be updated";
        new.invalid_as(Value::Null, detail, errors);
    }
}
