//! Where the outcome of a write depends on how the client wrote the object, as it does upstream.

use std::sync::Arc;

use apimachinery::{
    Value,
    meta::field_error::FieldError,
    schema::{Notation, NotationReader, raw},
};

use super::{Change, Write, field_manager};
use crate::resource::{Converter, Resource};

/// Warns if upstream refuses the text that an immutable raw extension has there after admission.
pub(super) fn check_raw_text(
    write: &mut Write<'_>,
    change: &dyn Change,
    (new, old): (&Value, &Value),
    is_mutated: bool,
) {
    // Upstream does not rewrite the object for an apply that changes nothing.
    if change.tracks_fields() && !is_mutated && field_manager::same_fields(new, old) {
        return;
    }
    write.warnings.extend(raw_text_warning(new, old, write.subresource, is_mutated || change.compacts_raw_text()));
}

/// Returns the warning for an update that changes only the text of an immutable raw extension.
pub(super) fn raw_text_warning(new: &Value, old: &Value, subresource: &str, is_patch: bool) -> Option<String> {
    let field = raw::other_notation(new, old, subresource, is_patch)?;
    Some(format!(
        "{field}: the stored text is kept; the Go kube-apiserver refuses this update, because it changes the spacing \
         or the order of keys in an immutable field"
    ))
}

/// Returns `old` with the empty maps and zero times that `sent` has and its form `to_store` lacks, so that they are no
/// change to an immutable part. Upstream takes an empty map for an absent one, and it stores a zero time.
///
/// The members of the object itself, its metadata, and the members of its status are left out. Upstream's rules do tell
/// empty from absent there, as in a StorageClass's parameters and a Job's completion time.
pub(super) fn with_unstored_values(old: &Value, sent: &Value, to_store: &Value) -> Option<Value> {
    let mut aligned = None;
    let mut align = |path: &[&str]| {
        let part = align_unstored(old.at(path)?, sent.at(path)?, to_store.at(path)?)?;
        aligned.get_or_insert_with(|| old.clone()).set(path, part);
        Some(())
    };
    align(&["spec"]);
    if let (Some(Value::Object(status)), Some(Value::Object(kept))) = (sent.get("status"), to_store.get("status"))
        && !status.shares(kept)
    {
        for (name, _) in status {
            align(&["status", name]);
        }
    }
    aligned
}

fn align_unstored(old: &Value, sent: &Value, to_store: &Value) -> Option<Value> {
    match (old, sent, to_store) {
        (Value::Object(old), Value::Object(sent), Value::Object(kept)) if !sent.shares(kept) => {
            let mut aligned = None;
            for (name, value) in sent {
                let member = match (old.get(name), kept.get(name)) {
                    (Some(old), Some(kept)) => align_unstored(old, value, kept),
                    // Comparisons take an empty list for an absent one anyway.
                    (None, None) if value.as_array().is_none() => Some(value.clone()),
                    _ => None,
                };
                if let Some(member) = member {
                    *aligned.get_or_insert_with(|| old.clone()).entry(name) = member;
                }
            }
            aligned.map(Value::Object)
        }
        (Value::Array(old), Value::Array(sent), Value::Array(kept)) if !Arc::ptr_eq(sent, kept) => {
            let mut aligned = None;
            for (index, ((before, sent), kept)) in old.iter().zip(sent.iter()).zip(kept.iter()).enumerate() {
                if let Some(item) = align_unstored(before, sent, kept) {
                    aligned.get_or_insert_with(|| old.to_vec())[index] = item;
                }
            }
            aligned.map(Value::from)
        }
        _ => None,
    }
}

/// Makes errors print the object as it was sent. `validate` prepares it and finds them again; what else it finds is
/// ignored, because rules expect the decoded form.
pub(super) fn show_in_errors(
    row: &Resource,
    errors: &mut [FieldError],
    (new, notation): (&Value, &Notation),
    validate: &dyn Fn(Value) -> Vec<FieldError>,
) {
    let restored = |mut object: Value| {
        notation.restore(&mut object, NotationReader::Message);
        object
    };
    // The notation has the paths of the request's version.
    let sent = match &row.conversion {
        Some(Converter::Rule(rule)) if !notation.is_empty() => {
            rule.to_storage(restored(rule.from_storage(new.clone())))
        }
        _ => restored(new.clone()),
    };
    let mut again = validate(sent).into_iter();
    for error in errors {
        let is_same = |it: &FieldError| {
            (it.kind, &it.field, it.tolerated) == (error.kind, &error.field, error.tolerated)
                && it.detail.lines().next() == error.detail.lines().next()
        };
        if let Some(shown) = again.find(is_same) {
            *error = shown;
        }
    }
}
