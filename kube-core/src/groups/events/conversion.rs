//! Converts `events.k8s.io/v1` Events to and from core Events, which hold the same data under different field names.

use apimachinery::{Map, Str, Value, object};
use registry::resource::Conversion;

use crate::conversion::renamed;

/// Field names that differ, as (events.k8s.io, core group) pairs.
const NAMES: [(&str, &str); 7] = [
    ("deprecatedCount", "count"),
    ("deprecatedFirstTimestamp", "firstTimestamp"),
    ("deprecatedLastTimestamp", "lastTimestamp"),
    ("deprecatedSource", "source"),
    ("note", "message"),
    ("regarding", "involvedObject"),
    ("reportingController", "reportingComponent"),
];

/// String fields that only the core group serializes when empty.
const TEXTS: [&str; 2] = ["reportingComponent", "reportingInstance"];

/// Event conversion. Each side gets the members it always serializes, even when empty.
pub(super) struct Reshaped;

impl Conversion for Reshaped {
    fn from_storage(&self, object: Value) -> Value {
        let mut object = renamed(object, Str::new_static("events.k8s.io/v1"));
        let map = object.make_object();
        map.retain(|key, value| !(TEXTS.contains(&key) && value.as_str() == Some("")));
        for (served, stored) in NAMES {
            rename(map, stored, served);
        }
        for part in ["deprecatedSource", "regarding"] {
            fill(map, part, object! {});
        }
        for time in ["deprecatedFirstTimestamp", "deprecatedLastTimestamp", "eventTime"] {
            fill(map, time, Value::Null);
        }
        if let Some(Value::Object(series)) = map.get_mut("series") {
            fill(series, "count", Value::Int(0));
        }
        object
    }

    fn to_storage(&self, object: Value) -> Value {
        let mut object = renamed(object, Str::new_static("v1"));
        let map = object.make_object();
        for (served, stored) in NAMES {
            rename(map, served, stored);
        }
        for part in ["source", "involvedObject"] {
            fill(map, part, object! {});
        }
        for time in ["firstTimestamp", "lastTimestamp", "eventTime"] {
            fill(map, time, Value::Null);
        }
        for text in TEXTS {
            fill(map, text, Value::String(Str::default()));
        }
        if let Some(Value::Object(series)) = map.get_mut("series")
            && series.get("count") == Some(&Value::Int(0))
        {
            series.remove("count");
        }
        object
    }
}

fn rename(map: &mut Map, from: &str, to: &str) {
    if let Some(value) = map.remove(from) {
        map.insert(to, value);
    }
}

fn fill(map: &mut Map, key: &str, value: Value) {
    if !map.contains_key(key) {
        map.insert(key, value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_survives_the_way_there_and_back() {
        let new = object! {
            "apiVersion" => "events.k8s.io/v1",
            "kind" => "Event",
            "eventTime" => "2020-01-01T00:00:00.123456Z",
            "note" => "a note",
            "regarding" => object! { "kind" => "Pod" },
            "reportingController" => "example.test/ctl",
            "deprecatedSource" => object! {},
            "deprecatedFirstTimestamp" => Value::Null,
            "deprecatedLastTimestamp" => Value::Null,
        };
        let stored = Reshaped.to_storage(new.clone());
        assert_eq!(stored.str_at(&["message"]), Some("a note"));
        assert_eq!(stored.str_at(&["reportingComponent"]), Some("example.test/ctl"));
        assert_eq!(stored.str_at(&["reportingInstance"]), Some(""));
        assert_eq!(stored.get("firstTimestamp"), Some(&Value::Null));
        assert_eq!(Reshaped.from_storage(stored), new);
    }
}
