//! Reads the conditions of objects, and re-exports the accessors for their other fields.

use apimachinery::Value;
pub use apimachinery::fields::{flag, has, int, items, present, shared_text, strings, text};

/// Returns the condition of the given type.
pub fn condition<'a>(object: &'a Value, kind: &str) -> Option<&'a Value> {
    items(object, &["status", "conditions"]).iter().find(|c| c.str_at(&["type"]) == Some(kind))
}

/// Returns whether a condition's status is `True`.
pub fn holds(object: &Value, kind: &str) -> bool {
    condition(object, kind).and_then(|c| c.str_at(&["status"])) == Some("True")
}
