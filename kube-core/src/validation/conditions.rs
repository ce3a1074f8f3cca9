//! Validates lists of metav1.Condition.

use apimachinery::{
    compatibility::Change,
    meta::{BadValue, FieldErrorKind, field_error::FieldError, validation::validate_conditions},
};

use super::{Errors, Field};

impl Field<'_> {
    /// Validates a list of standard conditions.
    pub(crate) fn standard_conditions(&self, errors: &mut Errors) {
        let mut found = validate_conditions(self.items(), self.path());
        if errors.enabled(Change::DeclarativeWording) {
            found = found.into_iter().map(reworded).collect();
            // An empty type breaks two rules for names.
            found.dedup();
        }
        errors.extend(found);
    }
}

/// Reports a duplicate at its item, and an empty type or status as missing.
fn reworded(error: FieldError) -> FieldError {
    let is_empty = error.value == BadValue::from("");
    match error.field.rsplit_once('.') {
        Some((item, _)) if error.kind == FieldErrorKind::Duplicate => FieldError::duplicate(item, error.value.clone()),
        Some((_, "type")) if is_empty => FieldError::required(&error.field, "is required"),
        Some((_, "status")) if is_empty => FieldError::required(&error.field, ""),
        _ => error,
    }
}
