//! Reads the fields of objects, in which a zero value may be left out.

use apimachinery::Value;

/// Returns the integer at a path, or zero.
pub fn int(object: &Value, path: &[&str]) -> i64 {
    object.at(path).and_then(Value::as_i64).unwrap_or(0)
}

/// Returns the boolean at a path, or false.
pub fn flag(object: &Value, path: &[&str]) -> bool {
    object.at(path).and_then(Value::as_bool).unwrap_or(false)
}

/// Returns the items of the list at a path.
pub fn items<'a>(object: &'a Value, path: &[&str]) -> &'a [Value] {
    object.at(path).and_then(Value::as_array).unwrap_or_default()
}

/// Returns the condition of the given type.
pub fn condition<'a>(object: &'a Value, kind: &str) -> Option<&'a Value> {
    items(object, &["status", "conditions"]).iter().find(|c| c.str_at(&["type"]) == Some(kind))
}

/// Returns whether a condition's status is `True`.
pub fn holds(object: &Value, kind: &str) -> bool {
    condition(object, kind).and_then(|c| c.str_at(&["status"])) == Some("True")
}
