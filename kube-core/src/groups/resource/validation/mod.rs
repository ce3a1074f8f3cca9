//! Validates resource.k8s.io DeviceClasses, ResourceClaims and ResourceSlices.

mod attributes;
mod capacity;
mod claim;
mod class;
mod config;
mod derived;
mod names;
mod node;
mod requests;
mod selector;
mod slice;
mod status;
mod taints;
#[cfg(test)]
mod tests;

use apimachinery::{Value, meta::field_error::FieldError};
pub(super) use claim::{claim, claim_update, template, template_again, template_update};
pub(super) use class::{class, class_update};
pub(super) use slice::{slice, slice_update, slice_warnings};
pub(super) use status::claim_status;
pub(super) use taints::{taint_rule, taint_rule_status, taint_rule_warnings};

use crate::validation::{Errors, Field, Seen};

/// Validates each item of a list of at most `most` items; those of a longer list are skipped. Returns whether the items
/// were validated.
fn list(list: &Field<'_>, most: usize, mut rule: impl FnMut(Field<'_>, &mut Errors), errors: &mut Errors) -> bool {
    if list.len() > most {
        errors.push(FieldError::too_many(list, list.len(), most));
        return false;
    }
    list.each(|item| rule(item, errors));
    true
}

/// Like `list`, but also requires a unique name in each item's `key` member.
fn named(field: &Field<'_>, most: usize, key: &str, rule: impl FnMut(Field<'_>, &mut Errors), errors: &mut Errors) {
    if list(field, most, rule, errors) {
        unique(field, |item| item.get(key).and_then(Value::as_str).unwrap_or_default(), errors);
    }
}

/// Like `list`, for unique strings.
fn texts(field: &Field<'_>, most: usize, rule: impl FnMut(Field<'_>, &mut Errors), errors: &mut Errors) {
    if list(field, most, rule, errors) {
        unique(field, |item| item.as_str().unwrap_or_default(), errors);
    }
}

fn unique<'a>(list: &Field<'a>, key: impl Fn(&'a Value) -> &'a str, errors: &mut Errors) {
    let mut seen = Seen::default();
    for (i, item) in list.items().iter().enumerate() {
        if !seen.insert(key(item)) {
            errors.push(FieldError::duplicate(list.index(i), key(item)));
        }
    }
}
