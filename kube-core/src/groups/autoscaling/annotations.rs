//! The JSON that `autoscaling/v1` keeps in annotations. It follows Go's struct field order because clients compare the
//! strings.

use std::sync::LazyLock;

use apimachinery::{
    Value,
    codec::json,
    compatibility,
    config::{self, built_in, pointer},
    schema::{Field, Schema, Shape, builtin},
};

pub(super) const METRICS: &str = "autoscaling.alpha.kubernetes.io/metrics";
pub(super) const CURRENT_METRICS: &str = "autoscaling.alpha.kubernetes.io/current-metrics";
pub(super) const CONDITIONS: &str = "autoscaling.alpha.kubernetes.io/conditions";
pub(super) const BEHAVIOR: &str = "autoscaling.alpha.kubernetes.io/behavior";
pub(super) const BEHAVIOR_TYPE: &str = "HorizontalPodAutoscalerBehavior";
pub(super) const CONDITION_TYPE: &str = "HorizontalPodAutoscalerCondition";
/// The last two are dropped without being read.
pub(super) const ALL: [&str; 6] = [
    METRICS,
    CURRENT_METRICS,
    CONDITIONS,
    BEHAVIOR,
    "autoscaling.alpha.kubernetes.io/scale-down-tolerance",
    "autoscaling.alpha.kubernetes.io/scale-up-tolerance",
];

/// Returns the serialization order of an object's members, most specific location first. `parent` is the member that
/// holds the object.
fn order(parent: &str) -> &'static [&'static str] {
    match parent {
        "metric" => &["type", "object", "pods", "resource", "containerResource", "external"],
        "object" => &["target", "metricName", "targetValue", "currentValue", "selector", "averageValue"],
        "pods" => &["metricName", "targetAverageValue", "currentAverageValue", "selector"],
        "resource" | "containerResource" => &[
            "name",
            "targetAverageUtilization",
            "targetAverageValue",
            "currentAverageUtilization",
            "currentAverageValue",
            "container",
        ],
        "external" => &[
            "metricName",
            "metricSelector",
            "targetValue",
            "currentValue",
            "targetAverageValue",
            "currentAverageValue",
        ],
        "target" => &["kind", "name", "apiVersion"],
        "selector" | "metricSelector" => &["matchLabels", "matchExpressions"],
        "matchExpressions" => &["key", "operator", "values"],
        "condition" => &["type", "status", "lastTransitionTime", "reason", "message", "observedGeneration"],
        "behavior" => &["ScaleUp", "ScaleDown"],
        "ScaleUp" | "ScaleDown" => &["StabilizationWindowSeconds", "SelectPolicy", "Policies", "Tolerance"],
        "Policies" => &["Type", "Value", "PeriodSeconds"],
        _ => &[],
    }
}

/// Serializes the value of the member `parent`. Unknown members come last, sorted by name.
pub(super) fn text(value: &Value, parent: &str) -> String {
    let mut out = String::new();
    write(value, parent, &mut out);
    out
}

fn write(value: &Value, parent: &str, out: &mut String) {
    match value {
        Value::Array(items) => {
            out.push('[');
            for (i, item) in items.iter().enumerate() {
                if i > 0 {
                    out.push(',');
                }
                write(item, parent, out);
            }
            out.push(']');
        }
        Value::Object(map) => {
            let known = order(parent);
            let rest = map.keys().map(|k| k.as_str()).filter(|k| !known.contains(k));
            let members = known.iter().copied().chain(rest).filter_map(|k| Some((k, map.get(k)?)));
            out.push('{');
            for (i, (key, member)) in members.enumerate() {
                if i > 0 {
                    out.push(',');
                }
                out.push_str(&leaf(&Value::from(key)));
                out.push(':');
                write(member, key, out);
            }
            out.push('}');
        }
        _ => out.push_str(&leaf(value)),
    }
}

fn leaf(value: &Value) -> String {
    String::from_utf8_lossy(&json::encode(value)).into_owned()
}

/// The types of the annotations that hold metrics.
static METRIC_LISTS: LazyLock<[Schema; 2]> = LazyLock::new(|| {
    let numbers = |value, average, utilization| [quantity(value), quantity(average), integer(utilization)];
    let wanted = numbers("targetValue", "targetAverageValue", "targetAverageUtilization");
    let current = numbers("currentValue", "currentAverageValue", "currentAverageUtilization");
    [wanted, current].map(|numbers| config::list("", metric(&numbers)).schema)
});

/// Returns a type of v2 as the server's release has it. The fields of other releases are unknown in an annotation too.
pub(super) fn type_in_v2(name: &str) -> Schema {
    let id = builtin::by_name(&format!("io.k8s.api.autoscaling.v2.{name}")).expect("the table has the types of v2");
    Schema::of(Shape::Ref(builtin::in_release(id, compatibility::release())))
}

fn quantity(name: &'static str) -> Field {
    pointer(name, built_in("io.k8s.apimachinery.pkg.api.resource.Quantity"))
}

fn integer(name: &'static str) -> Field {
    pointer(name, config::int32(name).schema)
}

/// Returns the type of a v1 metric, which the OpenAPI documents lack.
fn metric([value, average, utilization]: &[Field; 3]) -> Schema {
    let selector = |name| pointer(name, built_in("io.k8s.apimachinery.pkg.apis.meta.v1.LabelSelector"));
    let target = config::field("target", built_in("io.k8s.api.autoscaling.v1.CrossVersionObjectReference"));
    let source = |name, fields: &[Field]| pointer(name, config::object(name, fields.to_vec()));
    let (name, metric_name) = (config::text("name"), config::text("metricName"));
    let sources = [
        source("object", &[target, metric_name.clone(), selector("selector"), value.clone(), quantity("averageValue")]),
        source("pods", &[metric_name.clone(), selector("selector"), average.clone()]),
        source("resource", &[name.clone(), average.clone(), utilization.clone()]),
        source("containerResource", &[name, config::text("container"), average.clone(), utilization.clone()]),
        source("external", &[metric_name, selector("metricSelector"), value.clone(), average.clone()]),
    ];
    config::object("metric", sources.into_iter().chain([config::text("type")]))
}

/// Decodes an annotation. Annotations are free text, and one that does not fit its type is ignored, as upstream does.
pub(super) fn parse(object: &Value, annotation: &str) -> Option<Value> {
    let text = object.str_at(&["metadata", "annotations", annotation])?;
    let [metrics, current] = &*METRIC_LISTS;
    let schema = match annotation {
        METRICS => metrics.clone(),
        CURRENT_METRICS => current.clone(),
        CONDITIONS => config::list("", type_in_v2(CONDITION_TYPE)).schema,
        BEHAVIOR => type_in_v2(BEHAVIOR_TYPE),
        _ => return None,
    };
    config::unmarshal(&schema, text.as_bytes()).ok().map(|(value, _)| value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_stand_in_the_order_of_gos_structs() {
        let value = json::decode(br#"[{"object":{"metricName":"hits","target":{"apiVersion":"v1","kind":"Service","name":"s"},"targetValue":"2k"},"type":"Object"}]"#).expect("valid");
        assert_eq!(
            text(&value, "metric"),
            r#"[{"type":"Object","object":{"target":{"kind":"Service","name":"s","apiVersion":"v1"},"metricName":"hits","targetValue":"2k"}}]"#
        );
    }
}
