//! Validates a stored object as if it were created again.

use std::collections::HashMap;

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

/// Returns an error of an object in a field that was valid `before`, or that now breaks more CEL rules. Each state comes
/// with its version's row, and the fields must have the same paths in both.
pub fn new_error(before: (&Resource, &Value), after: (&Resource, &Value), features: &Features) -> Option<FieldError> {
    let found = errors(after.0, after.1, features);
    if found.is_empty() {
        return None;
    }
    // Rules are counted, since a struct has many, and their messages may differ between versions.
    let mut known: HashMap<String, isize> = HashMap::new();
    for error in broken_rules(before.0, before.1, features) {
        *known.entry(error.field).or_default() += 1;
    }
    for error in errors(before.0, before.1, features) {
        known.entry(error.field).or_insert(1);
    }
    if let Some(error) = found.into_iter().find(|error| !known.contains_key(&error.field)) {
        return Some(error);
    }
    broken_rules(after.0, after.1, features).into_iter().find(|error| {
        let left = known.entry(error.field.clone()).or_default();
        *left -= 1;
        *left < 0
    })
}

/// Other errors keep the CEL rules from running on a new object, but not on an unchanged one.
fn broken_rules(row: &Resource, object: &Value, features: &Features) -> Vec<FieldError> {
    let mut errors = row.strategy.validate_update(&context(row, object, &User::loopback(), features), object, object);
    errors.retain(|error| error.tolerated);
    errors
}

fn context<'a>(row: &'a Resource, object: &'a Value, user: &'a User, features: &'a Features) -> WriteContext<'a> {
    let namespace = Meta::of(object).namespace();
    WriteContext { group: &row.group, version: &row.version, namespace, subresource: "", user, features }
}

pub(super) fn errors(row: &Resource, object: &Value, features: &Features) -> Vec<FieldError> {
    let mut errors = row.strategy.validate(&context(row, object, &User::loopback(), features), object);
    // This one only says that the errors before it have kept the CEL rules from running.
    if let [_, .., last] = errors.as_slice()
        && last.field == ROOT
        && last.value == BadValue::Value(Value::Null)
    {
        errors.pop();
    }
    errors
}
