//! The strategy of v1 Pods: what creates and updates keep, drop and reset.

use std::collections::{HashMap, VecDeque};

use apimachinery::{
    Str, Value, array,
    compatibility::Change,
    meta::{TimeForm, Timestamp},
    object,
};
use registry::{
    features::{Feature, FeatureGate},
    resource::{KindTraits, WriteContext},
};

use super::{
    affinity, apparmor, defaults, ephemeral_containers, image_volumes, pod_network, resize, resources, validation,
    volume_statuses, warnings,
};
use crate::{
    defaults::{each, is_empty},
    strategy::{FeatureRules, Rules, restore},
};

/// The rules for pods.
pub(crate) const RULES: Rules = ALL_FEATURES
    .unless(FeatureGate::PodLevelResources, &WITHOUT_POD_LEVEL)
    .when(Feature::Gate(resources::LATE_DEFAULTS), &WITHOUT_POD_LEVEL);

const WITHOUT_POD_LEVEL: Rules = ALL_FEATURES.defaults(|pod| defaults::pod_with(pod, |_| {}));

const ALL_FEATURES: Rules = Rules {
    defaults: defaults::pod,
    features: &[
        image_volumes::OF_PODS,
        pod_network::OF_PODS,
        FeatureRules::defaults(FeatureGate::H2CContainerProbe, defaults::http_protocols),
    ],
    create,
    update,
    status_update,
    validate: validation::validate,
    validate_update: Some(validation::validate_update),
    validate_status: validation::validate_status,
    warn: warnings::pod,
    subresources: &[ephemeral_containers::EPHEMERAL_CONTAINERS, resize::RESIZE],
    status_leaves: &[&["spec"], &["metadata", "deletionTimestamp"], &["metadata", "ownerReferences"]],
    keeps_status: true,
    traits: KindTraits {
        warnings_on_status_update: warnings::status_addresses,
        early_warnings: warnings::annotated_armor,
        grace_period: grace,
        ..Rules::WORKLOAD.returns_deleted().traits
    },
    ..Rules::PLAIN
};

fn create(cx: &WriteContext<'_>, pod: &mut Value) {
    resources::default_late(cx.features, pod);
    let given = pod
        .str_at(&["status", "qosClass"])
        .filter(|class| !class.is_empty() && !cx.features.enabled(Change::ComputedQOSClass));
    let class = Str::from(
        given.unwrap_or_else(|| resources::qos_class_with(cx.features, pod.get("spec").unwrap_or(&Value::Null))),
    );
    let mut status = object! { "phase" => "Pending", "qosClass" => class };
    if let Some(condition) = gated(pod) {
        status.set(&["conditions"], array![condition]);
    }
    pod.set(&["status"], status);
    affinity::merge_label_keys(cx.features, pod);
    apparmor::sync(pod);
    if let Some(spec) = pod.get_mut("spec") {
        defaults::service_account(spec);
    }
}

/// Returns the initial condition for a pod with scheduling gates.
fn gated(pod: &Value) -> Option<Value> {
    if is_empty(pod.at(&["spec", "schedulingGates"])) {
        return None;
    }
    let now = Timestamp::now().text(TimeForm::Seconds);
    Some(object! {
        "type" => "PodScheduled",
        "status" => "False",
        "lastProbeTime" => Value::Null,
        "lastTransitionTime" => now,
        "reason" => "SchedulingGated",
        "message" => "Scheduling is blocked due to non-empty scheduling gates",
    })
}

/// Keeps the two names of the service account in step, and drops an empty overhead.
fn update(cx: &WriteContext<'_>, new: &mut Value, old: &Value) {
    resources::keep_pod_level(cx.features, new, old);
    if let Some(spec) = new.get_mut("spec") {
        defaults::service_account(spec);
        defaults::drop_empty_overhead(spec);
    }
}

fn status_update(cx: &WriteContext<'_>, new: &mut Value, old: &Value) {
    if is_empty(new.at(&["status", "qosClass"]))
        && let Some(class) = old.at(&["status", "qosClass"])
    {
        new.set(&["status", "qosClass"], class.clone());
    }
    keep_observed_generations(new, old);
    volume_statuses::drop_disabled(cx.features, new, old);
    if cx.features.enabled(Change::PreservedClaimStatuses) {
        // Older clients drop these. An empty list still clears one.
        for member in [
            "resourceClaimStatuses",
            "extendedResourceClaimStatus",
            "nodeAllocatableResourceClaimStatuses",
            super::claimed::extra::MEMBER,
        ] {
            if old.at(&["status", member]).is_some() && new.at(&["status", member]).is_none_or(Value::is_null) {
                restore(new, old, &["status", member]);
            }
        }
    }
}

/// Keeps the observed generations that an update omits, as clients that do not know the field do.
fn keep_observed_generations(new: &mut Value, old: &Value) {
    let observed = |holder: &Value| holder.get("observedGeneration").and_then(Value::as_i64).filter(|n| *n != 0);
    let keep = |holder: &mut Value, before: Option<i64>| {
        if let (None, Some(generation)) = (observed(holder), before) {
            holder.set(&["observedGeneration"], generation);
        }
    };
    let (Some(status), Some(old)) = (new.get_mut("status"), old.get("status")) else { return };
    keep(status, observed(old));
    let old_conditions = old.get("conditions").and_then(Value::as_array).unwrap_or_default();
    let new_conditions = status.get("conditions").and_then(Value::as_array).unwrap_or_default();
    if old_conditions.iter().all(|c| observed(c).is_none()) || new_conditions.iter().all(|c| observed(c).is_some()) {
        return;
    }
    // Conditions of the same type are paired in order.
    let mut by_type: HashMap<&str, VecDeque<Option<i64>>> = HashMap::new();
    for condition in old_conditions {
        by_type.entry(condition.str_at(&["type"]).unwrap_or_default()).or_default().push_back(observed(condition));
    }
    each(status, "conditions", |condition| {
        let before = by_type.get_mut(condition.str_at(&["type"]).unwrap_or_default()).and_then(VecDeque::pop_front);
        keep(condition, before.flatten());
    });
}

/// Returns the deletion grace period in seconds. A pod not running on a node is deleted immediately.
fn grace(pod: &Value, asked: Option<i64>) -> Option<i64> {
    let phase = pod.str_at(&["status", "phase"]).unwrap_or_default();
    let unscheduled = pod.str_at(&["spec", "nodeName"]).is_none_or(str::is_empty);
    if unscheduled || matches!(phase, "Failed" | "Succeeded") {
        return Some(0);
    }
    let own = || pod.at(&["spec", "terminationGracePeriodSeconds"]).and_then(Value::as_i64).unwrap_or(30);
    let seconds = asked.unwrap_or_else(own);
    Some(if seconds < 0 { 1 } else { seconds })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pod_level_defaults_need_their_gate() {
        let requests = |rules: &Rules| {
            let mut pod = Value::object();
            pod.set(&["spec", "resources", "limits", "cpu"], "1");
            (rules.defaults)(&mut pod);
            pod.at(&["spec", "resources", "requests"]).cloned()
        };
        assert_eq!(requests(&RULES), Some(object! { "cpu" => "1" }));
        assert_eq!(
            RULES.older.map(|(gate, rules)| (gate, requests(rules))),
            Some((FeatureGate::PodLevelResources, None))
        );
    }
}
