//! The list of errors that validation has found.

use apimachinery::meta::field_error::{BadValue, FieldError, MAX_TEXT, is_full};
use registry::features::{Feature, Features};

/// Validation errors in the order clients see them, and the feature gates that rules depend on.
#[derive(Default)]
pub(crate) struct Errors {
    found: Vec<FieldError>,
    /// The total [`size`] of `found`.
    bytes: usize,
    /// The number of errors after `found`, which are counted but not kept.
    omitted: usize,
    /// The filters of [`Self::ignoring`].
    ignored: Vec<fn(&FieldError) -> bool>,
    features: Features,
}

impl Errors {
    /// Creates an empty list with these features.
    pub(crate) fn with(features: &Features) -> Self {
        Errors { found: Vec::new(), bytes: 0, omitted: 0, ignored: Vec::new(), features: features.clone() }
    }

    /// Creates an empty list with the same features.
    pub(crate) fn afresh(&self) -> Self {
        Errors::with(&self.features)
    }

    /// Returns whether a feature is enabled.
    pub(crate) fn enabled(&self, feature: impl Into<Feature>) -> bool {
        self.features.enabled(feature)
    }

    /// Adds an error.
    pub(crate) fn push(&mut self, error: FieldError) {
        if !self.ignored.iter().any(|is_ignored| is_ignored(&error)) {
            self.push_with(|| error);
        }
    }

    /// Runs a rule, during which [`Self::push`] drops the errors that match. They cannot fill the list.
    pub(crate) fn ignoring(&mut self, filters: &[fn(&FieldError) -> bool], rule: impl FnOnce(&mut Self)) {
        let outer = self.ignored.len();
        self.ignored.extend(filters);
        rule(self);
        self.ignored.truncate(outer);
    }

    /// Adds an error that is built only if it is kept. Use it for an item's error that shows more than the item.
    pub(crate) fn push_with(&mut self, error: impl FnOnce() -> FieldError) {
        if self.is_full() {
            self.omitted += 1;
        } else {
            self.keep(error());
        }
    }

    /// Adds an error `times` times, as upstream's nested loops do. Omitted ones cost nothing.
    pub(crate) fn repeat(&mut self, mut times: usize, error: impl Fn() -> FieldError) {
        while times > 0 && !self.is_full() {
            self.keep(error());
            times -= 1;
        }
        self.omitted = self.omitted.saturating_add(times);
    }

    fn keep(&mut self, error: FieldError) {
        self.bytes += size(&error);
        self.found.push(error);
    }

    /// Returns whether further errors are only counted.
    pub(crate) fn is_full(&self) -> bool {
        self.omitted > 0 || self.bytes > MAX_TEXT || is_full(&self.found)
    }

    /// Adds another rule's errors.
    pub(crate) fn extend(&mut self, errors: impl IntoIterator<Item = FieldError>) {
        errors.into_iter().for_each(|error| self.push(error));
    }

    /// Returns the error count. Comparing it before and after a rule shows whether the rule failed.
    pub(crate) fn len(&self) -> usize {
        self.found.len() + self.omitted
    }

    /// Discards errors after the first `len`.
    pub(crate) fn truncate(&mut self, len: usize) {
        self.omitted = self.omitted.min(len.saturating_sub(self.found.len()));
        self.retain(len, |_| false);
    }

    /// Filters the errors after the first `len`. Those that were not kept still count.
    pub(crate) fn retain(&mut self, len: usize, mut keep: impl FnMut(&FieldError) -> bool) {
        let dropped = self.found.extract_if(len.min(self.found.len()).., |error| !keep(error));
        self.bytes -= dropped.map(|error| size(&error)).sum::<usize>();
    }

    /// Returns the errors.
    pub(crate) fn into_vec(mut self) -> Vec<FieldError> {
        if self.omitted > 0 {
            self.found.push(FieldError::forbidden("", format!("{} more errors are not shown", self.omitted)));
        }
        self.found
    }
}

/// Returns the bytes of an error's texts. A list or map that it shows is shared with the object.
fn size(error: &FieldError) -> usize {
    let value = match &error.value {
        BadValue::Omitted => 0,
        BadValue::Value(value) => value.as_str().map_or(0, str::len),
        BadValue::Verbatim(text) => text.len(),
    };
    error.field.len() + value + error.detail.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn omitted_errors_are_not_built() {
        let mut errors = Errors::default();
        errors.repeat(10_001, || FieldError::required("a", ""));
        errors.repeat(2, || panic!("built"));
        errors.push_with(|| panic!("built"));
        assert_eq!((errors.found.len(), errors.omitted), (10_000, 4));
    }

    #[test]
    fn the_values_that_are_kept_fill_the_list() {
        let long = "x".repeat(MAX_TEXT / 3);
        let mut errors = Errors::default();
        errors.repeat(100, || FieldError::required("a", ""));
        for value in [BadValue::from(long.as_str()), BadValue::verbatim(long.as_str())] {
            errors.repeat(9, || FieldError::invalid("a", value.clone(), ""));
            assert_eq!((errors.found.len(), errors.omitted), (103, 6));
            errors.truncate(100);
        }
    }

    #[test]
    fn ignored_errors_leave_room_for_others() {
        let error = |field| FieldError::required(field, "");
        let mut errors = Errors::default();
        errors.ignoring(&[|error| error.field == "a"], |errors| {
            errors.extend((0..30_000).map(|_| error("a")).chain([error("b")]));
        });
        errors.push(error("a"));
        assert_eq!(errors.into_vec(), [error("b"), error("a")]);
    }

    #[test]
    fn omitted_errors_still_count() {
        let mut errors = Errors::default();
        errors.extend((0..30_000).map(|_| FieldError::required("a", "")));
        errors.truncate(20_000);
        assert_eq!((errors.len(), errors.found.len()), (20_000, 10_000));
        errors.retain(0, |_| false);
        assert_eq!(errors.into_vec(), [FieldError::forbidden("", "10000 more errors are not shown")]);
    }
}
