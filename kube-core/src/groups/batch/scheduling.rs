//! Validates how a Job's pods are scheduled as a group. The rules for single fields are declared.

use apimachinery::{Value, compatibility::Change, fields::has, meta::BadValue};

use crate::validation::{Errors, Field};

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
    if errors.enabled(Change::JobSchedulingExcludesGroup) && has_both(spec) && !old.is_some_and(has_both) {
        scheduling.invalid_as(BadValue::Omitted, "must not be set together with template.spec.schedulingGroup", errors);
    }

    // A declared rule refuses two modes. This rule then counts only `single`, as upstream.
    if mode.at("all").is_set() && !mode.at("single").is_set() && !gang.is_set() {
        mode.invalid_as("", "the disruptionMode `all` is not supported with the Basic scheduling policy", errors);
    }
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
