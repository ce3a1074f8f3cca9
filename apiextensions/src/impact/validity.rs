//! Validates a stored object as if it were created again.

use std::collections::HashSet;

use apimachinery::{
    Value,
    meta::{FieldError, Meta, field_error::BadValue},
};
use auth::User;
use registry::{
    features::Features,
    resource::{Resource, WriteContext},
};

/// The path of an error about the whole object.
pub(super) const ROOT: &str = "<nil>";

/// Returns the first error of an object in a field that was valid `before`. Each state comes with its version's row, and
/// the fields must have the same paths in both.
pub fn new_error(before: (&Resource, &Value), after: (&Resource, &Value), features: &Features) -> Option<FieldError> {
    let found = errors(after.0, after.1, features);
    if found.is_empty() {
        return None;
    }
    let known: HashSet<String> = errors(before.0, before.1, features).into_iter().map(|error| error.field).collect();
    found.into_iter().find(|error| !known.contains(&error.field))
}

pub(super) fn errors(row: &Resource, object: &Value, features: &Features) -> Vec<FieldError> {
    let context = WriteContext {
        group: &row.group,
        version: &row.version,
        namespace: Meta::of(object).namespace(),
        subresource: "",
        user: &User::loopback(),
        features,
    };
    let mut errors = row.strategy.validate(&context, object);
    // This one only says that the errors before it have kept the CEL rules from running.
    if let [_, .., last] = errors.as_slice()
        && last.field == ROOT
        && last.value == BadValue::Value(Value::Null)
    {
        errors.pop();
    }
    errors
}
