//! Validates opaque configuration and data of drivers.

use apimachinery::{Map, Value, codec::json, meta::field_error::FieldError};

use super::names;
use crate::validation::{Errors, Field};

/// Maximum number of configurations.
pub(super) const MAX_ITEMS: usize = 32;
const MAX_PARAMETERS: usize = 10 * 1024;

/// Validates a configuration. One that is already stored may exceed the size limit.
pub(super) fn opaque(config: &Field<'_>, stored: bool, errors: &mut Errors) {
    let opaque = config.at("opaque");
    if !opaque.is_set() {
        return opaque.required("", errors);
    }
    names::driver(&opaque.at("driver"), errors);
    document(&opaque.at("parameters"), stored, MAX_PARAMETERS, errors);
}

/// Validates a JSON object of at most `most` bytes.
pub(super) fn document(document: &Field<'_>, stored: bool, most: usize, errors: &mut Errors) {
    match document.value() {
        Value::Null => document.required("", errors),
        value if !stored && len(value) > most => errors.push(FieldError::too_long(document, most)),
        Value::Object(_) => {}
        _ => document.invalid_as("<value omitted>", "must be a valid JSON object", errors),
    }
}

/// Returns the length of a value as it was sent.
fn len(value: &Value) -> usize {
    value.as_object().and_then(Map::sent_text).map_or_else(|| json::encode(value).len(), str::len)
}
