//! Label selectors.

use apimachinery::{
    Value,
    meta::selector::{LabelSelector, LabelSelectorRules, validate_label_selector, validate_labels},
};

use super::{Errors, Field, shown_selector};

impl Field<'_> {
    /// Validates the label selector, if set.
    pub(crate) fn label_selector(&self, errors: &mut Errors) {
        errors.extend(validate_label_selector(self.value(), LabelSelectorRules::default(), self.path()));
    }

    /// Validates the label selector, tolerating invalid values if the old selector was invalid.
    pub(crate) fn label_selector_as_before(&self, old: Option<&Field<'_>>, errors: &mut Errors) {
        let any_values = old.is_some_and(|old| {
            !validate_label_selector(old.value(), LabelSelectorRules::default(), old.path()).is_empty()
        });
        errors.extend(validate_label_selector(self.value(), LabelSelectorRules { any_values }, self.path()));
    }

    /// Validates label keys and values.
    pub(crate) fn labels(&self, errors: &mut Errors) {
        if let Some(labels) = self.value().as_object() {
            errors.extend(validate_labels(labels, self.path()));
        }
    }

    /// Reports `Invalid value: SELECTOR: detail`.
    pub(crate) fn invalid_selector(&self, detail: &str, errors: &mut Errors) {
        self.invalid_as(shown_selector(self.value()), detail, errors);
    }

    /// Checks that the label selector is unchanged.
    pub(crate) fn immutable_selector(&self, old: &Field<'_>, errors: &mut Errors) {
        if !self.same(old) || self.is_set() != old.is_set() {
            self.invalid_selector("field is immutable", errors);
        }
    }

    /// Returns whether the selector is set and matches everything.
    pub(crate) fn selects_everything(&self) -> bool {
        self.is_set() && self.at("matchLabels").is_empty() && self.at("matchExpressions").is_empty()
    }
}

/// The error for a template that its selector does not match.
pub(crate) const MISMATCH: &str = "`selector` does not match template `labels`";

/// Returns whether the selector matches these labels; `None` if it cannot be parsed. An absent selector matches
/// nothing.
pub(crate) fn selects(selector: &Value, labels: &Value) -> Option<bool> {
    let selector = LabelSelector::from_value(selector).ok()?;
    Some(selector.matches(labels.as_object()))
}
