//! Workloads of apps/v1beta1 and extensions/v1beta1. Those of apps/v1beta2 equal v1's.

use apimachinery::{Value, object};

use crate::defaults::{is_empty, part, pointer, text};

/// Defaults the selector and the labels to the template's labels.
pub(super) fn select_template(workload: &mut Value) {
    let labels = workload.at(&["spec", "template", "metadata", "labels"]).filter(|labels| !is_empty(Some(labels)));
    let Some(labels) = labels.cloned() else { return };
    pointer(part(workload, "spec"), "selector", object! { "matchLabels" => labels.clone() });
    if is_empty(workload.at(&["metadata", "labels"])) {
        workload.set(&["metadata", "labels"], labels);
    }
}

pub(super) fn apps_deployment(deployment: &mut Value) {
    select_template(deployment);
    rollback(deployment);
    pointer(part(deployment, "spec"), "revisionHistoryLimit", 2);
}

pub(super) fn extensions_deployment(deployment: &mut Value) {
    select_template(deployment);
    rollback(deployment);
    let spec = part(deployment, "spec");
    pointer(spec, "progressDeadlineSeconds", i64::from(i32::MAX));
    pointer(spec, "revisionHistoryLimit", i64::from(i32::MAX));
    let strategy = part(spec, "strategy");
    text(strategy, "type", "RollingUpdate");
    if strategy.str_at(&["type"]) == Some("RollingUpdate")
        || strategy.get("rollingUpdate").is_some_and(|v| !v.is_null())
    {
        let rolling = part(strategy, "rollingUpdate");
        pointer(rolling, "maxUnavailable", 1);
        pointer(rolling, "maxSurge", 1);
    }
}

/// Moves a pending rollback to its annotation.
fn rollback(deployment: &mut Value) {
    let annotation = ["metadata", "annotations", "deprecated.deployment.rollback.to"];
    deployment.remove_at(&annotation);
    if let Some(to) = deployment.remove_at(&["spec", "rollbackTo"]).filter(|to| !to.is_null()) {
        deployment.set(&annotation, to.get("revision").and_then(Value::as_i64).unwrap_or(0).to_string());
    }
}

pub(super) fn daemon_set(set: &mut Value) {
    select_template(set);
    text(part(part(set, "spec"), "updateStrategy"), "type", "OnDelete");
    let generation = set.remove_at(&["spec", "templateGeneration"]).and_then(|v| v.as_i64()).unwrap_or(0);
    set.set(&["metadata", "annotations", "deprecated.daemonset.template.generation"], generation.to_string());
}

pub(super) fn stateful_set(set: &mut Value) {
    select_template(set);
    text(part(part(set, "spec"), "updateStrategy"), "type", "OnDelete");
}
