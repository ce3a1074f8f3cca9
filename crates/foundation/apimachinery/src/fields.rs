//! Reads the fields of objects, in which a zero value may be left out. A field of another type reads as zero too.

use crate::{Str, Value};

/// Returns the string at a path, or an empty one.
pub fn text<'a>(object: &'a Value, path: &[&str]) -> &'a str {
    object.str_at(path).unwrap_or_default()
}

/// Returns the same as [`text`], as a string that can outlive the object.
pub fn shared_text(object: &Value, path: &[&str]) -> Str {
    object.at(path).and_then(Value::as_shared_str).cloned().unwrap_or_default()
}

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

/// Returns the strings in the list at a path, and skips its other items.
pub fn strings(object: &Value, path: &[&str]) -> Vec<Str> {
    items(object, path).iter().filter_map(Value::as_shared_str).cloned().collect()
}

/// Returns the value at a path, unless it is null.
pub fn present<'a>(object: &'a Value, path: &[&str]) -> Option<&'a Value> {
    object.at(path).filter(|value| !value.is_null())
}

/// Returns whether a path has a value other than null.
pub fn has(object: &Value, path: &[&str]) -> bool {
    present(object, path).is_some()
}
