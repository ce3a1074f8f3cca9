//! Converts an autoscaler metric between the nested `autoscaling/v2` form and the flat form in v1 annotations.

use apimachinery::{Map, Str, Value, object};

/// Whether a metric is a target (`spec.metrics`) or a measurement (`status.currentMetrics`).
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    /// The target value.
    Spec,
    /// The measured value.
    Status,
}

impl Side {
    /// Returns the v2 member that holds the values.
    fn member(self) -> &'static str {
        match self {
            Side::Spec => "target",
            Side::Status => "current",
        }
    }

    /// Returns a value's v1 name, such as `targetAverageValue`.
    fn flat(self, number: &str) -> String {
        format!("{}{number}", self.member())
    }
}

const SOURCES: [&str; 5] = ["object", "pods", "resource", "containerResource", "external"];

/// Converts a metric from v2 to v1.
pub(super) fn flatten(metric: &Value, side: Side) -> Value {
    let mut out = object! { "type" => metric.str_at(&["type"]).unwrap_or_default() };
    for source in SOURCES {
        if let Some(from) = metric.get(source).filter(|v| !v.is_null()) {
            out.set(&[source], flat_source(source, from, side));
        }
    }
    out
}

fn flat_source(source: &str, from: &Value, side: Side) -> Value {
    let mut out = Map::new();
    let mut put = |name: &str, value: Option<&Value>| {
        if let Some(value) = value.filter(|v| !v.is_null()) {
            out.insert(name, value.clone());
        }
    };
    let numbers = from.get(side.member());
    let number = |name: &str| numbers.and_then(|n| n.get(name)).filter(|v| !v.is_null());
    let zero = Value::from("0");
    match source {
        "resource" | "containerResource" => {
            put("name", from.get("name"));
            put("container", from.get("container"));
            put(&side.flat("AverageUtilization"), number("averageUtilization"));
            let always = (side == Side::Status).then_some(&zero);
            put(&side.flat("AverageValue"), number("averageValue").or(always));
        }
        "pods" => {
            put("metricName", from.at(&["metric", "name"]));
            put("selector", from.at(&["metric", "selector"]));
            put(&side.flat("AverageValue"), number("averageValue").or(Some(&zero)));
        }
        "object" => {
            put("target", from.get("describedObject"));
            put("metricName", from.at(&["metric", "name"]));
            put("selector", from.at(&["metric", "selector"]));
            put(&side.flat("Value"), number("value").or(Some(&zero)));
            put("averageValue", number("averageValue"));
        }
        _ => {
            put("metricName", from.at(&["metric", "name"]));
            put("metricSelector", from.at(&["metric", "selector"]));
            let always = (side == Side::Status).then_some(&zero);
            put(&side.flat("Value"), number("value").or(always));
            put(&side.flat("AverageValue"), number("averageValue"));
        }
    }
    Value::Object(out)
}

/// Converts a metric from v1 to v2.
pub(super) fn nest(metric: &Value, side: Side) -> Value {
    let mut out = object! { "type" => metric.str_at(&["type"]).unwrap_or_default() };
    for source in SOURCES {
        if let Some(from) = metric.get(source).filter(|v| !v.is_null()) {
            out.set(&[source], nested_source(source, from, side));
        }
    }
    out
}

fn nested_source(source: &str, from: &Value, side: Side) -> Value {
    let flat = |name: &str| from.get(&side.flat(name)).filter(|v| !v.is_null()).cloned();
    let zero = || Some(Value::from("0"));
    let mut numbers = Map::new();
    let mut put = |name: &str, value: Option<Value>| {
        if let Some(value) = value {
            numbers.insert(name, value);
        }
    };
    let kind = match source {
        "resource" | "containerResource" => {
            let utilization = flat("AverageUtilization");
            let kind = if utilization.is_some() { "Utilization" } else { "AverageValue" };
            put("averageUtilization", utilization);
            put("averageValue", flat("AverageValue").or_else(|| zero().filter(|_| side == Side::Status)));
            kind
        }
        "pods" => {
            put("averageValue", flat("AverageValue").or_else(zero));
            "AverageValue"
        }
        "object" => {
            let average = from.get("averageValue").filter(|v| !v.is_null()).cloned();
            let kind = if average.is_some() { "AverageValue" } else { "Value" };
            // v1 writes a zero where an average has no value, and that would be an invalid target.
            let is_filler = |value: &Value| side == Side::Spec && average.is_some() && value.as_str() == Some("0");
            put("value", flat("Value").or_else(zero).filter(|value| !is_filler(value)));
            put("averageValue", average);
            kind
        }
        _ => {
            let value = flat("Value");
            let kind = if value.is_some() { "Value" } else { "AverageValue" };
            put("value", if side == Side::Status { value.or_else(zero) } else { value });
            put("averageValue", flat("AverageValue"));
            kind
        }
    };
    if side == Side::Spec {
        numbers.insert("type", kind);
    }
    let mut out = names(source, from);
    out.insert(side.member(), numbers);
    Value::Object(out)
}

/// Returns the identifying fields of a v2 metric source.
fn names(source: &str, from: &Value) -> Map {
    let mut out = Map::new();
    if let "resource" | "containerResource" = source {
        for name in ["name", "container"] {
            if let Some(value) = from.get(name) {
                out.insert(name, value.clone());
            }
        }
        return out;
    }
    let mut metric = object! { "name" => from.str_at(&["metricName"]).unwrap_or_default() };
    let selector = if source == "external" { "metricSelector" } else { "selector" };
    if let Some(selector) = from.get(selector).filter(|v| !v.is_null()) {
        metric.set(&["selector"], selector.clone());
    }
    out.insert("metric", metric);
    if source == "object" {
        let target = from.get("target").cloned().unwrap_or_else(Value::object);
        out.insert("describedObject", with_required(target, &["kind", "name"]));
    }
    out
}

/// Adds the string members that are serialized even when empty.
fn with_required(mut object: Value, names: &[&str]) -> Value {
    let map = object.make_object();
    for name in names {
        if !map.contains_key(name) {
            map.insert(*name, Value::String(Str::default()));
        }
    }
    object
}
