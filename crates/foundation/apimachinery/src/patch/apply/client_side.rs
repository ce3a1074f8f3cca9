//! Handles the last-applied-configuration annotation of objects previously managed by client-side `kubectl apply`.

use super::{compare::compare, field_set::FieldSet, of_value::field_set, types::Type, validate::validate};
use crate::{Value, json, schema::Schema};

const ANNOTATION: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// The maximum total size of an object's annotations, in bytes.
const MAX_ANNOTATIONS: usize = 256 * 1024;

/// Returns the fields that still have the values client-side apply set, which kubectl may take over. None if the
/// annotation is missing or unusable.
pub(super) fn owned(live: &Value, schema: &Schema, version: &str) -> Option<FieldSet> {
    let text = live.str_at(&["metadata", "annotations", ANNOTATION]).filter(|t| !t.is_empty())?;
    let last = json::decode(text.as_bytes()).ok()?;
    if last.str_at(&["apiVersion"]) != Some(version) {
        return None;
    }
    let ty = Type::root(schema);
    validate(&last, ty, false).ok()?;
    let found = compare(&last, live, ty).ok()?;
    let set = field_set(&last, ty);
    Some(set.difference(&found.modified).difference(&found.added).difference(&found.removed))
}

/// Updates the annotation, if present, to the applied configuration, so that client-side apply can take over again.
pub(super) fn synced(mut object: Value, config: &Value) -> Value {
    let path = ["metadata", "annotations", ANNOTATION];
    if object.str_at(&path).is_none_or(str::is_empty) {
        return object;
    }
    let mut applied = config.clone();
    applied.remove_at(&path);
    if applied.at(&["metadata", "annotations"]).is_some_and(Value::is_null) {
        applied.remove_at(&["metadata", "annotations"]);
    }
    let mut text = json::encode(&applied);
    text.push(b'\n');
    let text = String::from_utf8(text).expect("JSON is UTF-8");
    object.set(&path, text);
    let annotations = object.at(&["metadata", "annotations"]).and_then(Value::as_object);
    let size: usize = annotations.into_iter().flatten().map(|(k, v)| k.len() + v.as_str().map_or(0, str::len)).sum();
    if size > MAX_ANNOTATIONS {
        object.remove_at(&path);
    }
    object
}
