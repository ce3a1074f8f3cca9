//! Validates authorization.k8s.io/v1 access reviews.

use apimachinery::{Value, compatibility::Change, meta::names, object};

use super::reviews::ReviewSubject;
use crate::{
    groups::core::pods::validation::internal::shown,
    validation::{Errors, Field},
};

/// Validates a review sent to `namespace` (empty for cluster-scoped reviews).
pub(super) fn validate(review: &Value, subject: ReviewSubject, namespace: &str, errors: &mut Errors) {
    let review = Field::root(review);
    let spec = review.at("spec");
    let (resource, other) = (spec.at("resourceAttributes"), spec.at("nonResourceAttributes"));
    const ONE: &str = "exactly one of nonResourceAttributes or resourceAttributes must be specified";
    match (resource.is_set(), other.is_set(), errors.enabled(Change::DeclarativeWording)) {
        (true, true, true) => spec.invalid_as(shown_path(&other, errors), ONE, errors),
        (false, false, true) => spec.invalid_as(Value::Null, ONE, errors),
        (true, true, false) => {
            other.invalid_as(
                shown_path(&other, errors),
                "cannot be specified in combination with resourceAttributes",
                errors,
            );
        }
        (false, false, false) => resource.invalid(ONE, errors),
        _ => {}
    }
    if subject != ReviewSubject::Oneself && spec.at("user").is_empty() && spec.at("groups").is_empty() {
        spec.at("user").invalid_as("", "at least one of user or group must be specified", errors);
    }
    selector(&resource.at("fieldSelector"), field_requirement, errors);
    selector(&resource.at("labelSelector"), label_requirement, errors);
    let local = subject == ReviewSubject::InNamespace;
    metadata(&review.at("metadata"), local, errors);
    if local && resource.is_set() && resource.at("namespace").text() != namespace {
        let asked = resource.at("namespace");
        asked.invalid_as(asked.text(), "must match metadata.namespace", errors);
    }
    if local && other.is_set() {
        other.invalid_as(shown_path(&other, errors), "disallowed on this kind of request", errors);
    }
}

/// Returns a path and verb under the field names that upstream shows in errors.
fn shown_path(attributes: &Field<'_>, errors: &Errors) -> Value {
    if errors.enabled(Change::VersionedAccessReviews) {
        return attributes.value().clone();
    }
    object! { "Path" => attributes.at("path").text(), "Verb" => attributes.at("verb").text() }
}

/// Validates that a selector has either a raw string or requirements, but not both.
fn selector(selector: &Field<'_>, requirement: fn(&Field<'_>, &mut Errors), errors: &mut Errors) {
    if !selector.is_set() {
        return;
    }
    let (raw, requirements) = (selector.at("rawSelector"), selector.at("requirements"));
    if !raw.is_empty() && !requirements.is_empty() {
        raw.invalid("may not specified at the same time as requirements", errors);
    }
    if raw.is_empty() && requirements.is_empty() {
        let detail = format!("when {selector} is specified, requirements or rawSelector is required");
        requirements.required(detail, errors);
    }
    requirements.each(|item| requirement(&item, errors));
}

fn field_requirement(requirement: &Field<'_>, errors: &mut Errors) {
    if requirement.at("key").is_empty() {
        requirement.at("key").required("must be specified", errors);
    }
    values(requirement, errors);
}

fn label_requirement(requirement: &Field<'_>, errors: &mut Errors) {
    values(requirement, errors);
    requirement.at("key").check(names::qualified_name, errors);
    requirement.at("values").each(|value| value.check(names::label_value, errors));
}

/// Validates a requirement's values. Unknown operators are allowed, since they may come from newer clients.
fn values(requirement: &Field<'_>, errors: &mut Errors) {
    let values = requirement.at("values");
    match requirement.at("operator").text() {
        "In" | "NotIn" if values.is_empty() => {
            values.required("must be specified when `operator` is 'In' or 'NotIn'", errors);
        }
        "Exists" | "DoesNotExist" if !values.is_empty() => {
            values.forbidden("may not be specified when `operator` is 'Exists' or 'DoesNotExist'", errors);
        }
        _ => {}
    }
}

/// Validates that a review has no metadata, except a local review's namespace.
fn metadata(metadata: &Field<'_>, local: bool, errors: &mut Errors) {
    let allowed = |key: &str| key == "managedFields" || (local && key == "namespace");
    let members = metadata.value().as_object();
    if members.is_none_or(|members| members.keys().all(|key| allowed(key))) {
        return;
    }
    let detail = if local { "must be empty except for namespace" } else { "must be empty" };
    metadata.invalid_as(shown("&ObjectMeta", metadata.value()), detail, errors);
}

#[cfg(test)]
mod tests {
    use apimachinery::codec::json;

    use super::*;

    fn check(review: &str, subject: ReviewSubject, expect: &[&str]) {
        let review = json::decode(review.as_bytes()).expect("JSON");
        let mut errors = Errors::default();
        validate(&review, subject, "n", &mut errors);
        let texts: Vec<String> = errors.into_vec().iter().map(ToString::to_string).collect();
        assert_eq!(texts, expect, "{review:?}");
    }

    #[test]
    fn a_review_is_about_somebody_and_one_thing() {
        check(
            r#"{"spec": {}}"#,
            ReviewSubject::Anybody,
            &[
                "spec.resourceAttributes: Invalid value: null: exactly one of nonResourceAttributes or resourceAttributes must be \
                 specified",
                "spec.user: Invalid value: \"\": at least one of user or group must be specified",
            ],
        );
        check(r#"{"spec": {"nonResourceAttributes": {"path": "/x"}}}"#, ReviewSubject::Oneself, &[]);
        check(
            r#"{"spec": {"user": "u", "nonResourceAttributes": {"path": "/x", "verb": "get"}}}"#,
            ReviewSubject::InNamespace,
            &[
                "spec.nonResourceAttributes: Invalid value: {\"Path\":\"/x\",\"Verb\":\"get\"}: disallowed on this kind of \
                 request",
            ],
        );
    }

    #[test]
    fn it_has_no_metadata() {
        check(
            r#"{"metadata": {"managedFields": [], "name": "x"}, "spec": {"resourceAttributes": {}}}"#,
            ReviewSubject::Oneself,
            &["metadata: Invalid value: {\"name\":\"x\",\"managedFields\":[]}: must be empty"],
        );
        check(
            r#"{"metadata": {"namespace": "n"}, "spec": {"user": "u", "resourceAttributes": {"namespace": "n"}}}"#,
            ReviewSubject::InNamespace,
            &[],
        );
    }

    #[test]
    fn selectors_are_text_or_requirements() {
        check(
            r#"{"spec": {"resourceAttributes": {"fieldSelector": {}, "labelSelector": {"requirements": [
                {"key": "a", "operator": "In"}, {"key": "a", "operator": "Near", "values": ["x"]}]}}}}"#,
            ReviewSubject::Oneself,
            &[
                "spec.resourceAttributes.fieldSelector.requirements: Required value: when \
                 spec.resourceAttributes.fieldSelector is specified, requirements or rawSelector is required",
                "spec.resourceAttributes.labelSelector.requirements[0].values: Required value: must be specified when \
                 `operator` is 'In' or 'NotIn'",
            ],
        );
    }
}
