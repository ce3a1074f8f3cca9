//! Validates the annotations with which a Deployment, ReplicaSet or Job leaves its pods' group to another's Workload.
//!
//! These rules have no feature gate, although nothing reads the annotations without one.

use apimachinery::{Value, compatibility::Change, meta::BadValue};

use crate::validation::{Errors, Field};

const WORKLOAD: &str = "scheduling.k8s.io/workload-name";
const TEMPLATE: &str = "scheduling.k8s.io/group-template-name";
const PARENT: &str = "scheduling.k8s.io/parent-compositepodgroup";

/// The annotations that name a Workload's template. They come together.
pub(super) const TEMPLATE_ANNOTATIONS: [&str; 2] = [WORKLOAD, TEMPLATE];
/// The annotations that place a controller's pods in a Workload that the controller does not own.
pub const DELEGATION_ANNOTATIONS: [&str; 3] = [WORKLOAD, TEMPLATE, PARENT];

fn annotation<'a>(object: &Field<'a>, key: &str) -> Option<&'a Value> {
    object.value().get("metadata")?.get("annotations")?.get(key)
}

/// Validates that an object has both [`TEMPLATE_ANNOTATIONS`] or neither, unless they are those of `old`.
pub(super) fn complete(object: &Field<'_>, old: Option<&Field<'_>>, errors: &mut Errors) {
    if !errors.enabled(Change::DelegationAnnotations) {
        return;
    }
    let given = TEMPLATE_ANNOTATIONS.map(|key| annotation(object, key));
    let is_unchanged = old.is_some_and(|old| given == TEMPLATE_ANNOTATIONS.map(|key| annotation(old, key)));
    if is_unchanged || given.iter().all(Option::is_none) {
        return;
    }

    let metadata = object.at("metadata");
    let annotations = metadata.at("annotations");
    for key in TEMPLATE_ANNOTATIONS {
        if annotations.key(key).is_empty() {
            let detail = format!("must be set to a non-empty value when {WORKLOAD} or {TEMPLATE} is set");
            annotations.key(key).required(detail, errors);
        }
    }
}

/// Validates that an update does not add, change or remove one of these annotations.
pub(super) fn unchanged(new: &Field<'_>, old: &Field<'_>, keys: &[&str], errors: &mut Errors) {
    if !errors.enabled(Change::DelegationAnnotations) {
        return;
    }
    let metadata = new.at("metadata");
    let annotations = metadata.at("annotations");
    for key in keys {
        if annotation(new, key) != annotation(old, key) {
            annotations.key(key).invalid_text("field is immutable", errors);
        }
    }
}

/// Validates that a Job or its template does not both delegate and have `spec.scheduling`, unless `old` did so too.
pub(super) fn not_self_scheduled(job: &Field<'_>, old: Option<&Field<'_>>, errors: &mut Errors) {
    let has_both =
        |job: &Field<'_>, key: &str| job.at("spec").at("scheduling").is_set() && annotation(job, key).is_some();
    let is_new_conflict = |key: &&str| has_both(job, key) && !old.is_some_and(|old| has_both(old, key));
    if errors.enabled(Change::DelegationAnnotations)
        && let Some(key) = TEMPLATE_ANNOTATIONS.into_iter().find(is_new_conflict)
    {
        let detail = format!("must not be set together with the {key} annotation");
        job.at("spec").at("scheduling").invalid_as(BadValue::Omitted, detail, errors);
    }
}
