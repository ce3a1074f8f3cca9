//! Reads the conditions of objects.

use apimachinery::{Value, fields::items};

/// Returns the condition of the given type.
pub fn condition<'a>(object: &'a Value, kind: &str) -> Option<&'a Value> {
    items(object, &["status", "conditions"]).iter().find(|c| c.str_at(&["type"]) == Some(kind))
}

/// Returns whether a condition's status is `True`.
pub fn holds(object: &Value, kind: &str) -> bool {
    condition(object, kind).and_then(|c| c.str_at(&["status"])) == Some("True")
}
