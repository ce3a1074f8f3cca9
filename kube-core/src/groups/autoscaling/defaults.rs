//! Defaults for HorizontalPodAutoscalers, in the storage version.

use apimachinery::{Value, array, object};
use registry::features::{Feature, FeatureGate};

use super::{
    annotations,
    conversion::{drop_annotations, drop_mistyped},
    validation,
};
use crate::{
    defaults::{is_empty, part, pointer, within},
    strategy::Rules,
};

/// The rules for autoscalers.
pub(super) const RULES: Rules = UNCOUNTED.when(Feature::Gate(FeatureGate::HPAGeneration), &COUNTED);
const COUNTED: Rules = UNCOUNTED.counts(crate::strategy::SPEC);
const UNCOUNTED: Rules = Rules { on_read: |autoscaler, _| on_read(autoscaler), ..Rules::STATUS }
    .hidden_annotations(&annotations::ALL)
    .defaults(defaults)
    .validate(validation::autoscaler)
    .validate_update(validation::autoscaler_update)
    .validate_status(validation::autoscaler_status);

fn on_read(autoscaler: &mut Value) {
    if drop_mistyped(autoscaler) {
        defaults(autoscaler);
    }
}

fn defaults(autoscaler: &mut Value) {
    drop_annotations(autoscaler);
    within(autoscaler, "spec", |spec| {
        pointer(spec, "minReplicas", 1);
        default_metrics(spec);
        within(spec, "behavior", |behavior| {
            let policy = |kind: &str, value: i64| object! { "type" => kind, "value" => value, "periodSeconds" => 15 };
            let up = part(behavior, "scaleUp");
            pointer(up, "stabilizationWindowSeconds", 0);
            rules(up, array![policy("Pods", 4), policy("Percent", 100)]);
            rules(part(behavior, "scaleDown"), array![policy("Percent", 100)]);
        });
    });
}

/// Gives a spec without metrics a CPU target of 80%.
pub(super) fn default_metrics(spec: &mut Value) {
    if is_empty(spec.get("metrics")) {
        let target = object! { "type" => "Utilization", "averageUtilization" => 80 };
        let resource = object! { "name" => "cpu", "target" => target };
        spec.set(&["metrics"], array![object! { "type" => "Resource", "resource" => resource }]);
    }
}

fn rules(rules: &mut Value, policies: Value) {
    pointer(rules, "selectPolicy", "Max");
    pointer(rules, "policies", policies);
}
