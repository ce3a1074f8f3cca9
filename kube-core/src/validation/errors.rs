//! The list of errors that validation has found.

use apimachinery::meta::field_error::FieldError;
use registry::features::Features;

/// Validation errors in the order clients see them, and the feature gates that rules depend on.
#[derive(Default)]
pub(crate) struct Errors {
    found: Vec<FieldError>,
    features: Features,
}

impl Errors {
    /// Creates an empty list with these features.
    pub(crate) fn with(features: &Features) -> Self {
        Errors { found: Vec::new(), features: features.clone() }
    }

    /// Creates an empty list with the same features.
    pub(crate) fn afresh(&self) -> Self {
        Errors::with(&self.features)
    }

    /// Returns whether a feature is enabled.
    pub(crate) fn has(&self, feature: &str) -> bool {
        self.features.is_on(feature)
    }

    /// Adds an error.
    pub(crate) fn push(&mut self, error: FieldError) {
        self.found.push(error);
    }

    /// Adds another rule's errors.
    pub(crate) fn extend(&mut self, errors: impl IntoIterator<Item = FieldError>) {
        self.found.extend(errors);
    }

    /// Returns the error count. Comparing it before and after a rule shows whether the rule failed.
    pub(crate) fn len(&self) -> usize {
        self.found.len()
    }

    /// Discards errors after the first `len`.
    pub(crate) fn truncate(&mut self, len: usize) {
        self.found.truncate(len);
    }

    /// Filters the errors after the first `len`.
    pub(crate) fn retain(&mut self, len: usize, mut keep: impl FnMut(&FieldError) -> bool) {
        let mut position = 0;
        self.found.retain(|error| {
            position += 1;
            position <= len || keep(error)
        });
    }

    /// Returns the errors.
    pub(crate) fn into_vec(self) -> Vec<FieldError> {
        self.found
    }
}
