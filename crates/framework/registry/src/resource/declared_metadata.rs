//! The errors in an object's metadata as upstream's declared rules word them, for the kinds without a table of those.

use std::collections::HashSet;

use apimachinery::{
    Value,
    meta::{BadValue, FieldError, FieldErrorKind},
};

const IMMUTABLE: [&str; 4] =
    ["metadata.uid", "metadata.creationTimestamp", "metadata.deletionTimestamp", "metadata.deletionGracePeriodSeconds"];
const LISTS: [&str; 2] = ["metadata.ownerReferences[", "metadata.managedFields["];

/// Replaces hand-written errors with their declared twins, which show no changed value and explain no missing one.
///
/// An update's metadata is validated again after the checks that all kinds share, and only that last pass uses the
/// declared rules. So of several errors of one kind at one field, only the last is replaced.
pub(super) fn reword_as_declared(errors: &mut [FieldError]) {
    let mut replaced = HashSet::new();
    for error in errors.iter_mut().rev() {
        let is_change = error.kind == FieldErrorKind::Invalid && IMMUTABLE.contains(&error.field.as_str());
        let is_in_list = LISTS.iter().any(|list| error.field.starts_with(list));
        let is_missing = error.kind == FieldErrorKind::Required && is_in_list;
        if !(is_change || is_missing) || !replaced.insert(error.field.clone()) {
            continue;
        }

        if is_change {
            error.value = BadValue::from(Value::Null);
        } else {
            error.detail.clear();
        }
    }
}
