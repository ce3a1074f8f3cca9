//! `matchLabelKeys` and `mismatchLabelKeys`: merges the pod's own labels into the corresponding selectors.

use apimachinery::{Map, Str, Value, array, object};
use registry::features::{FeatureGate, Features};

use crate::defaults::{each, within};

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";
/// A longer label value gets the pod refused anyway, and each expression would validate and show it again.
const MAX_MERGED_VALUE: usize = 256;

/// Expands the label keys of affinity terms and spread constraints into selector expressions.
pub(super) fn merge_label_keys(features: &Features, pod: &mut Value) {
    let spreads =
        [FeatureGate::MatchLabelKeysInPodTopologySpread, FeatureGate::MatchLabelKeysInPodTopologySpreadSelectorMerge];
    let spreads = spreads.iter().all(|gate| features.enabled(*gate));
    let Some(labels) = pod.at(&["metadata", "labels"]).and_then(Value::as_object).cloned() else { return };
    within(pod, "spec", |spec| {
        within(spec, "affinity", |affinity| {
            for side in ["podAffinity", "podAntiAffinity"] {
                within(affinity, side, |side| {
                    each(side, REQUIRED, |term| merge(term, &labels));
                    each(side, PREFERRED, |term| within(term, "podAffinityTerm", |term| merge(term, &labels)));
                });
            }
        });
        if spreads {
            each(spec, "topologySpreadConstraints", |constraint| merge(constraint, &labels));
        }
    });
}

fn merge(term: &mut Value, labels: &Map) {
    if !term.get("labelSelector").is_some_and(|s| matches!(s, Value::Object(_))) {
        return; // a nil selector matches nothing, and stays nil
    }
    let mut expressions = Vec::new();
    for (list, operator) in [("matchLabelKeys", "In"), ("mismatchLabelKeys", "NotIn")] {
        for key in term.get(list).and_then(Value::as_array).unwrap_or_default() {
            let Some((key, value)) = key.as_shared_str().and_then(|k| Some((k, labels.get(k)?))) else { continue };
            if value.as_str().map_or(0, str::len) <= MAX_MERGED_VALUE {
                expressions.push(expression(key, operator, value));
            }
        }
    }
    if expressions.is_empty() {
        return;
    }
    let held = term.at_mut(&["labelSelector", "matchExpressions"]);
    let mut all = held.as_array().unwrap_or_default().to_vec();
    all.extend(expressions);
    *held = all.into();
}

fn expression(key: &Str, operator: &str, value: &Value) -> Value {
    object! { "key" => key.clone(), "operator" => operator, "values" => array![value.clone()] }
}
