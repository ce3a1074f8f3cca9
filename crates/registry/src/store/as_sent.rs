//! Where the outcome of a write depends on how the client wrote the object, as it does upstream.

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
    write.warnings.extend(raw_text_warning(new, old, write.subresource, is_mutated || !change.replaces()));
}

/// Returns the warning for an update that changes only the text of an immutable raw extension.
pub(super) fn raw_text_warning(new: &Value, old: &Value, subresource: &str, is_patch: bool) -> Option<String> {
    let field = raw::other_notation(new, old, subresource, is_patch)?;
    Some(format!(
        "{field}: the stored text is kept; the Go kube-apiserver refuses this update, because it changes the spacing \
         or the order of keys in an immutable field"
    ))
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
