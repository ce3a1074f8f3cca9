//! Converts `autoscaling/v1` to and from v2. The CPU target has a field; everything else is preserved in annotations.

use apimachinery::{Map, Str, Value, fields::items, object, schema};
use registry::resource::Conversion;

use super::{
    annotations::{self, ALL, BEHAVIOR, BEHAVIOR_TYPE, CONDITION_TYPE, CONDITIONS, CURRENT_METRICS, METRICS},
    metrics::{Side, flatten, nest},
};
use crate::conversion::renamed;

/// The conversion of v1.
pub(super) struct V1;

impl Conversion for V1 {
    fn from_storage(&self, object: Value) -> Value {
        let mut object = renamed(object, Str::new_static("autoscaling/v1"));
        drop_annotations(&mut object);
        spec_to_v1(&mut object);
        status_to_v1(&mut object);
        object
    }

    fn to_storage(&self, object: Value) -> Value {
        let mut object = renamed(object, Str::new_static("autoscaling/v2"));
        spec_to_v2(&mut object);
        status_to_v2(&mut object);
        drop_annotations(&mut object);
        object
    }

    /// The CPU target becomes the last metric, a second one goes, and a current percentage gains an average value.
    fn is_lossy(&self) -> bool {
        true
    }

    /// Upstream's conversion itself adds the default metric. Pruning thus never sees the metrics go, and an applier that
    /// moves from v2 to v1 leaves them in place.
    fn to_sibling(&self, object: Value) -> Value {
        let mut object = self.to_storage(object);
        super::defaults::default_metrics(object.at_mut(&["spec"]));
        object
    }

    /// The annotation would give a bare CPU percentage an average value of 0.
    fn with_defaults(&self, object: Value, default: &dyn Fn(&mut Value)) -> Value {
        let is_bare = has_bare_percentage(&object);
        let mut stored = self.to_storage(object);
        default(&mut stored);
        let mut served = self.from_storage(stored);
        if is_bare {
            remove_annotations(&mut served, &[CURRENT_METRICS]);
        }
        served
    }

    fn add_derived(&self, object: &mut Value) {
        if has_bare_percentage(object) {
            *object = self.from_storage(self.to_storage(object.clone()));
        }
    }

    /// Differs: without a CPU percentage, upstream keeps the earlier metrics. If there is an annotation too, it keeps the
    /// first, and an empty one for each of the others.
    fn mutation_warning(&self, before: &Value, patched: &Value) -> Option<&'static str> {
        let percent = |object: &Value| object.at(&["spec", "targetCPUUtilizationPercentage"]).and_then(Value::as_i64);
        let others = |object| annotations::parse(object, METRICS).map(|list| list.as_array().map_or(0, <[Value]>::len));
        let earlier = others(before).unwrap_or(0) + usize::from(percent(before).is_some());
        let is_invalid = earlier > 1 && others(patched).is_some() || percent(before).is_some_and(|percent| percent < 1);
        (is_invalid && percent(patched).is_none()).then_some(
            "the Go kube-apiserver refuses this update, because it mixes the metrics from before and after a webhook's \
             patch of autoscaling/v1; let the webhook match autoscaling/v2",
        )
    }
}

/// Returns whether the status of a v1 object has a CPU percentage, and no annotation that overrides it.
fn has_bare_percentage(object: &Value) -> bool {
    object.at(&["status", "currentCPUUtilizationPercentage"]).is_some()
        && annotations::parse(object, CURRENT_METRICS).is_none()
}

/// Removes the annotations that carry fields missing from one version. They are never stored.
pub(super) fn drop_annotations(object: &mut Value) {
    remove_annotations(object, &ALL);
}

fn remove_annotations(object: &mut Value, names: &[&str]) {
    let Some(held) = object.at(&["metadata", "annotations"]) else { return };
    if !names.iter().any(|name| held.get(name).is_some()) {
        return;
    }
    for &name in names {
        object.remove_at(&["metadata", "annotations", name]);
    }
    if object.at(&["metadata", "annotations"]).and_then(Value::as_object).is_some_and(Map::is_empty) {
        object.remove_at(&["metadata", "annotations"]);
    }
}

fn annotate(object: &mut Value, name: &str, text: String) {
    object.set(&["metadata", "annotations", name], text);
}

/// Returns the metric's CPU utilization, if it is a CPU utilization metric.
fn cpu_utilization<'a>(metric: &'a Value, member: &str) -> Option<&'a Value> {
    if metric.str_at(&["type"]) != Some("Resource") || metric.str_at(&["resource", "name"]) != Some("cpu") {
        return None;
    }
    metric.at(&["resource", member, "averageUtilization"]).filter(|v| !v.is_null())
}

fn spec_to_v1(object: &mut Value) {
    let metrics = items(object, &["spec", "metrics"]).to_vec();
    object.remove_at(&["spec", "metrics"]);
    if let Some(percent) = metrics.iter().find_map(|m| cpu_utilization(m, "target")) {
        object.set(&["spec", "targetCPUUtilizationPercentage"], percent.clone());
    }
    let others: Value =
        metrics.iter().filter(|m| cpu_utilization(m, "target").is_none()).map(|m| flatten(m, Side::Spec)).collect();
    if others.as_array().is_some_and(|o| !o.is_empty()) {
        annotate(object, METRICS, annotations::text(&others, "metric"));
    }
    if let Some(behavior) = object.remove_at(&["spec", "behavior"]).filter(|b| !b.is_null()) {
        annotate(object, BEHAVIOR, annotations::text(&behavior_to_go(&behavior), "behavior"));
    }
}

fn status_to_v1(object: &mut Value) {
    let current = items(object, &["status", "currentMetrics"]).to_vec();
    object.remove_at(&["status", "currentMetrics"]);
    let conditions = items(object, &["status", "conditions"]).to_vec();
    object.remove_at(&["status", "conditions"]);
    if let Some(percent) = current.iter().rev().find_map(|m| cpu_utilization(m, "current")) {
        object.set(&["status", "currentCPUUtilizationPercentage"], percent.clone());
    }
    for name in ["currentReplicas", "desiredReplicas"] {
        if object.at(&["status", name]).is_none() {
            object.set(&["status", name], 0);
        }
    }
    if !current.is_empty() {
        let flat: Value = current.iter().map(|m| flatten(m, Side::Status)).collect();
        annotate(object, CURRENT_METRICS, annotations::text(&flat, "metric"));
    }
    if !conditions.is_empty() {
        annotate(object, CONDITIONS, annotations::text(&conditions.into_iter().collect(), "condition"));
    }
}

/// Decodes a value as a type of v2.
fn typed(name: &str, value: Value) -> Option<Value> {
    schema::decode(annotations::type_in_v2(name).resolve(), value).ok().map(|(value, _)| value)
}

/// Decodes the list in an annotation, whose items `convert` turns into the type `name`.
fn list_in(object: &Value, annotation: &str, name: &str, convert: impl Fn(&Value) -> Value) -> Option<Vec<Value>> {
    let list = annotations::parse(object, annotation)?;
    list.as_array().unwrap_or_default().iter().map(|item| typed(name, convert(item))).collect()
}

/// Drops what earlier releases took from annotations although it does not fit its type. Returns whether there was any.
pub(super) fn drop_mistyped(object: &mut Value) -> bool {
    let mut found = false;
    for (path, name) in [
        (["spec", "metrics"], "MetricSpec"),
        (["spec", "behavior"], BEHAVIOR_TYPE),
        (["status", "currentMetrics"], "MetricStatus"),
        (["status", "conditions"], CONDITION_TYPE),
    ] {
        let Some(value) = object.at(&path) else { continue };
        let parts = value.as_array().unwrap_or(std::slice::from_ref(value));
        if parts.iter().any(|part| typed(name, part.clone()).is_none()) {
            found |= object.remove_at(&path).is_some();
        }
    }
    found
}

fn spec_to_v2(object: &mut Value) {
    let percent = object.remove_at(&["spec", "targetCPUUtilizationPercentage"]).filter(|p| !p.is_null());
    let mut metrics = list_in(object, METRICS, "MetricSpec", |metric| nest(metric, Side::Spec)).unwrap_or_default();
    metrics.extend(percent.map(|percent| {
        let target = object! { "type" => "Utilization", "averageUtilization" => percent };
        object! { "type" => "Resource", "resource" => object! { "name" => "cpu", "target" => target } }
    }));
    if !metrics.is_empty() {
        object.set(&["spec", "metrics"], metrics);
    }
    if let Some(behavior) = annotations::parse(object, BEHAVIOR).and_then(without_defaults) {
        object.set(&["spec", "behavior"], behavior);
    }
}

fn status_to_v2(object: &mut Value) {
    let percent = object.remove_at(&["status", "currentCPUUtilizationPercentage"]).filter(|p| !p.is_null());
    let current = list_in(object, CURRENT_METRICS, "MetricStatus", |metric| nest(metric, Side::Status)).or_else(|| {
        let current = object! { "averageUtilization" => percent? };
        Some(vec![object! { "type" => "Resource", "resource" => object! { "name" => "cpu", "current" => current } }])
    });
    let conditions = list_in(object, CONDITIONS, CONDITION_TYPE, Value::clone).filter(|c| !c.is_empty());
    // Only v1 writes a zero.
    if object.at(&["status", "currentReplicas"]) == Some(&Value::Int(0)) {
        object.remove_at(&["status", "currentReplicas"]);
    }
    // The list is written even if empty.
    object.set(&["status", "currentMetrics"], current.filter(|current| !current.is_empty()));
    if let Some(conditions) = conditions {
        object.set(&["status", "conditions"], conditions);
    }
}

/// Converts to upstream's format: every field of the internal type, under its Go name.
fn behavior_to_go(behavior: &Value) -> Value {
    let rules = |name: &str| {
        let Some(rules) = behavior.get(name).filter(|r| !r.is_null()) else { return Value::Null };
        let policies = rules.get("policies").and_then(Value::as_array).map(|list| {
            let policy = |p: &Value| {
                object! {
                    "Type" => p.get("type").cloned(),
                    "Value" => p.get("value").cloned(),
                    "PeriodSeconds" => p.get("periodSeconds").cloned(),
                }
            };
            list.iter().map(policy).collect::<Vec<_>>()
        });
        object! {
            "StabilizationWindowSeconds" => rules.get("stabilizationWindowSeconds").cloned(),
            "SelectPolicy" => rules.get("selectPolicy").cloned(),
            "Policies" => policies,
            "Tolerance" => rules.get("tolerance").cloned(),
        }
    };
    object! { "ScaleUp" => rules("scaleUp"), "ScaleDown" => rules("scaleDown") }
}

/// Keeps missing policies from being defaulted, so that validation reports them. Returns `None` if nothing is set.
fn without_defaults(mut behavior: Value) -> Option<Value> {
    let directions = behavior.make_object();
    for (_, rules) in directions.iter_mut() {
        let policies = rules.make_object().entry("policies");
        if policies.is_null() {
            *policies = Vec::<Value>::new().into();
        }
    }
    (!directions.is_empty()).then_some(behavior)
}

#[cfg(test)]
mod tests {
    use apimachinery::codec::json;

    use super::*;

    fn parse(text: &str) -> Value {
        json::decode(text.as_bytes()).expect("valid JSON")
    }

    #[test]
    fn what_v1_has_no_fields_for_travels_in_annotations_and_back() {
        let stored = parse(
            r#"{"apiVersion":"autoscaling/v2","kind":"HorizontalPodAutoscaler","metadata":{"annotations":{"keep":"me"}},
            "spec":{"maxReplicas":9,"metrics":[
              {"type":"Resource","resource":{"name":"memory","target":{"type":"AverageValue","averageValue":"100Mi"}}},
              {"type":"Pods","pods":{"metric":{"name":"qps","selector":{"matchLabels":{"a":"b"}}},"target":{"type":"AverageValue","averageValue":"1500m"}}},
              {"type":"Object","object":{"describedObject":{"kind":"Service","name":"s","apiVersion":"v1"},"target":{"type":"Value","value":"2k"},"metric":{"name":"hits"}}},
              {"type":"External","external":{"metric":{"name":"queue"},"target":{"type":"AverageValue","averageValue":"30"}}},
              {"type":"ContainerResource","containerResource":{"name":"cpu","target":{"type":"Utilization","averageUtilization":50},"container":"app"}},
              {"type":"Resource","resource":{"name":"cpu","target":{"type":"Utilization","averageUtilization":60}}}],
             "behavior":{"scaleDown":{"stabilizationWindowSeconds":60,"policies":[{"type":"Pods","value":2,"periodSeconds":30}]}}},
            "status":{"desiredReplicas":0,"currentMetrics":null}}"#,
        );
        let served = V1.from_storage(stored.clone());
        assert_eq!(served.at(&["spec", "targetCPUUtilizationPercentage"]), Some(&Value::Int(60)));
        assert_eq!(
            served.str_at(&["metadata", "annotations", BEHAVIOR]),
            Some(
                r#"{"ScaleUp":null,"ScaleDown":{"StabilizationWindowSeconds":60,"SelectPolicy":null,"Policies":[{"Type":"Pods","Value":2,"PeriodSeconds":30}],"Tolerance":null}}"#
            )
        );
        assert_eq!(V1.to_storage(served), stored);
    }

    #[test]
    fn object_average_gains_no_value() {
        let stored = parse(
            r#"{"metadata":{},"spec":{"maxReplicas":9,"metrics":[{"type":"Object","object":{"metric":{"name":"a"},
            "describedObject":{"kind":"a","name":"a"},"target":{"type":"AverageValue","averageValue":"2"}}}]}}"#,
        );
        assert_eq!(V1.to_storage(V1.from_storage(stored.clone())).get("spec"), stored.get("spec"));
    }

    #[test]
    fn rules_without_policies_are_not_completed() {
        let text = r#"{"metadata":{"annotations":{"autoscaling.alpha.kubernetes.io/behavior":"{\"ScaleUp\":{\"Policies\":null}}"}},
            "spec":{"maxReplicas":5}}"#;
        let stored = V1.to_storage(parse(text));
        assert_eq!(stored.at(&["spec", "behavior"]), Some(&parse(r#"{"scaleUp":{"policies":[]}}"#)));
    }

    #[test]
    fn an_annotation_that_is_not_json_says_nothing_and_goes() {
        let served = parse(
            r#"{"metadata":{"annotations":{"autoscaling.alpha.kubernetes.io/metrics":"not json"}},"spec":{"maxReplicas":5}}"#,
        );
        let stored = V1.to_storage(served);
        assert_eq!(stored.at(&["metadata", "annotations"]), None);
        assert_eq!(stored.at(&["spec", "metrics"]), None);
    }
}
