//! The result of a validation, and how much of the schema matched.

use crate::meta::FieldError;

/// The maximum number of errors kept per validation, since a document could have one per value.
const MAX_ERRORS: usize = 1000;

/// The approximate limit on total message size, since one error may print all values of a long enum.
const MAX_TEXT: usize = 4 << 20;

/// An error and the message by which upstream deduplicates it.
pub(super) struct Fault {
    pub(super) message: String,
    pub(super) error: FieldError,
}

/// The result of validating one value against one node.
#[derive(Default)]
pub(super) struct Outcome {
    /// Set by any error, including one that is not described.
    has_failed: bool,
    errors: Vec<Fault>,
    /// The total length of the error messages.
    text: usize,
    /// Upstream's match count. If all branches of an `anyOf` fail, the one with the most matches is reported.
    pub(super) matches: u32,
}

impl Outcome {
    pub(super) fn fault(fault: Option<Fault>) -> Self {
        let mut outcome = Outcome::default();
        outcome.add(fault);
        outcome
    }

    pub(super) fn with_matches(matches: u32) -> Self {
        Outcome { matches, ..Outcome::default() }
    }

    pub(super) fn is_valid(&self) -> bool {
        !self.has_failed
    }

    pub(super) fn matched(&mut self) {
        self.matches = self.matches.saturating_add(1);
    }

    /// Returns whether further errors would be dropped.
    pub(super) fn is_full(&self) -> bool {
        self.errors.len() >= MAX_ERRORS || self.text >= MAX_TEXT
    }

    /// Adds an error, unless its message is a duplicate. `None` is an error without a description.
    pub(super) fn add(&mut self, fault: Option<Fault>) {
        self.has_failed = true;
        let Some(fault) = fault else { return };
        if !self.is_full() && !self.errors.iter().any(|e| e.message == fault.message) {
            self.text += fault.message.len();
            self.errors.push(fault);
        }
    }

    pub(super) fn merge(&mut self, other: Outcome) {
        self.matches = self.matches.saturating_add(other.matches);
        self.has_failed |= other.has_failed;
        if self.errors.is_empty() {
            (self.errors, self.text) = (other.errors, other.text);
        } else {
            other.errors.into_iter().for_each(|fault| self.add(Some(fault)));
        }
    }

    /// Drops the errors but keeps the match count.
    pub(super) fn forgive(&mut self) {
        self.has_failed = false;
        self.errors.clear();
        self.text = 0;
    }

    pub(super) fn into_errors(self) -> Vec<FieldError> {
        self.errors.into_iter().map(|f| f.error).collect()
    }
}
