//! JSON helpers for the patch tests.

use crate::{Value, codec};

/// Parses a JSON string.
pub(crate) fn json(text: &str) -> Value {
    codec::json::decode(text.as_bytes()).unwrap_or_else(|e| panic!("{text}: {e}"))
}

/// Encodes a value as compact JSON.
pub(crate) fn text(value: &Value) -> String {
    String::from_utf8(codec::json::encode(value)).expect("JSON is UTF-8")
}
