//! Validates apps/v1 DaemonSets, Deployments, ReplicaSets and ControllerRevisions.

mod rollout;
mod stateful_set;
mod status;

use apimachinery::meta::FieldError;
use registry::resource::WriteContext;
use rollout::{daemon_set_strategy, deployment_strategy};
pub(super) use stateful_set::{stateful_set, stateful_set_update};
pub(super) use status::{daemon_set_status, deployment_status, replica_set_status, stateful_set_status};

use crate::{
    groups::{
        core::pods::template::{is_selected, lasting_template},
        delegation::{self, TEMPLATE_ANNOTATIONS},
    },
    validation::{Errors, Field},
};

type Cx<'a> = WriteContext<'a>;

/// Validates a deployment.
pub(super) fn deployment(_cx: &Cx<'_>, deployment: &Field<'_>, errors: &mut Errors) {
    deployment_spec(deployment, None, errors);
    delegation::complete(deployment, None, errors);
}

pub(super) fn deployment_update(_cx: &Cx<'_>, new: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    deployment_spec(new, Some(&old.at("spec")), errors);
    delegation::unchanged(new, old, &TEMPLATE_ANNOTATIONS, errors);
    keeps_selector(new, old, errors);
}

fn deployment_spec(deployment: &Field<'_>, old: Option<&Field<'_>>, errors: &mut Errors) {
    let spec = &deployment.at("spec");
    spec.at("replicas").non_negative(errors);
    replicated(spec, old, errors);
    deployment_strategy(&spec.at("strategy"), errors);
    spec.none_negative(&["minReadySeconds", "revisionHistoryLimit"], errors);
    let rollback = deployment.value().str_at(&super::workloads::ROLLBACK_TO).and_then(|text| text.parse::<i64>().ok());
    if let Some(revision) = rollback.filter(|revision| *revision < 0) {
        errors.push(FieldError::invalid("spec.rollback.version", revision, "must be greater than or equal to 0"));
    }
    spec.at("progressDeadlineSeconds").non_negative(errors);
    let deadline = spec.at("progressDeadlineSeconds");
    if deadline.int().is_some_and(|seconds| seconds <= spec.at("minReadySeconds").int_or_zero()) {
        deadline.invalid("must be greater than minReadySeconds", errors);
    }
}

/// Strictly validates a selector, then the template that it matches.
fn replicated(spec: &Field<'_>, old: Option<&Field<'_>>, errors: &mut Errors) {
    let selector = spec.at("selector");
    required_selector(&selector, "deployment", errors);
    let pods = spec.at("template");
    if selector.selects_everything() || is_selected(&pods, &selector, errors) {
        lasting_template(&pods, old.map(|old| old.at("template")).as_ref(), "ReplicaSet", errors);
    } else {
        selector.invalid_selector("invalid label selector", errors);
    }
}

fn required_selector(selector: &Field<'_>, controller: &str, errors: &mut Errors) {
    if !selector.is_set() {
        selector.required("", errors);
        return;
    }
    selector.label_selector(errors);
    if selector.selects_everything() {
        selector.invalid_selector(&format!("empty selector is invalid for {controller}"), errors);
    }
}

fn keeps_selector(new: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    let (new, old) = (new.at("spec"), old.at("spec"));
    new.at("selector").immutable_selector(&old.at("selector"), errors);
}

/// Validates a replica set.
pub(super) fn replica_set(_cx: &Cx<'_>, set: &Field<'_>, errors: &mut Errors) {
    replica_set_spec(&set.at("spec"), None, errors);
    delegation::complete(set, None, errors);
}

pub(super) fn replica_set_update(_cx: &Cx<'_>, new: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    delegation::unchanged(new, old, &TEMPLATE_ANNOTATIONS, errors);
    replica_set_spec(&new.at("spec"), Some(&old.at("spec")), errors);
    keeps_selector(new, old, errors);
}

fn replica_set_spec(spec: &Field<'_>, old: Option<&Field<'_>>, errors: &mut Errors) {
    spec.none_negative(&["replicas", "minReadySeconds"], errors);
    replicated(spec, old, errors);
}

/// Validates a daemon set.
pub(super) fn daemon_set(_cx: &Cx<'_>, set: &Field<'_>, errors: &mut Errors) {
    daemon_set_spec(&set.at("spec"), None, errors);
}

pub(super) fn daemon_set_update(_cx: &Cx<'_>, new: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    keeps_selector(new, old, errors);
    daemon_set_spec(&new.at("spec"), Some(&old.at("spec")), errors);
}

fn daemon_set_spec(spec: &Field<'_>, old: Option<&Field<'_>>, errors: &mut Errors) {
    let selector = spec.at("selector");
    selector.label_selector_as_before(old.map(|old| old.at("selector")).as_ref(), errors);
    let pods = spec.at("template");
    is_selected(&pods, &selector, errors);
    if selector.selects_everything() {
        selector.invalid_selector("empty selector is invalid for daemonset", errors);
    }
    lasting_template(&pods, old.map(|old| old.at("template")).as_ref(), "DaemonSet", errors);
    spec.at("minReadySeconds").non_negative(errors);
    daemon_set_strategy(&spec.at("updateStrategy"), errors);
    spec.at("revisionHistoryLimit").non_negative(errors);
}

/// Validates a controller revision.
pub(super) fn controller_revision(_cx: &Cx<'_>, revision: &Field<'_>, errors: &mut Errors) {
    revision.at("revision").non_negative(errors);
    let data = revision.at("data");
    if !data.is_set() {
        data.required("data is mandatory", errors);
    } else if data.value().as_object().is_none() {
        data.required("data must be a valid JSON object", errors);
    }
}

/// Differs: upstream compares the data byte by byte, so it rejects data that a patch merely reserialized.
pub(super) fn controller_revision_update(_cx: &Cx<'_>, new: &Field<'_>, old: &Field<'_>, errors: &mut Errors) {
    new.at("revision").non_negative(errors);
    let (data, before) = (new.at("data"), old.at("data"));
    // Unlike an empty map, an empty raw object differs from none.
    if !data.same(&before) || data.value().as_object().is_some() != before.value().as_object().is_some() {
        data.invalid("field is immutable", errors);
    }
}

#[cfg(test)]
mod tests {
    use apimachinery::codec::json;

    use super::*;

    pub(super) type Rule = fn(&Field<'_>, &mut Errors);

    pub(super) fn check(rule: Rule, text: &str, expect: &[&str]) {
        let value = json::decode(text.as_bytes()).expect("valid JSON");
        let mut errors = Errors::default();
        rule(&Field::root(&value), &mut errors);
        let texts: Vec<String> = errors.into_vec().iter().map(ToString::to_string).collect();
        assert_eq!(texts, expect, "{text}");
    }
}
