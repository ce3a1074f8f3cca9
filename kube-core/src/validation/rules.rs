//! Simple validation rules shared by many kinds, in addition to those on [`Field`].

use apimachinery::{Value, meta::field_error::FieldError};

use super::{Errors, Field};

impl<'a> Field<'a> {
    /// Visits each list item in order, also passing its value with the object's lifetime so it can be kept for later
    /// items.
    pub(crate) fn each_item(&self, mut rule: impl FnMut(Field<'_>, &'a Value)) {
        for (i, item) in self.items().iter().enumerate() {
            rule(self.index(i), item);
        }
    }

    /// Validates the number (zero if absent) with a rule that returns error messages.
    pub(crate) fn check_int(&self, rule: impl Fn(i64) -> Vec<String>, errors: &mut Errors) {
        for message in rule(self.int_or_zero()) {
            self.invalid_as(self.int_or_zero(), message, errors);
        }
    }

    /// Validates the number, if set, with a rule that returns error messages.
    pub(crate) fn check_some_int(&self, rule: impl Fn(i64) -> Vec<String>, errors: &mut Errors) {
        if self.is_set() {
            self.check_int(rule, errors);
        }
    }

    /// Validates the string, unless empty, with a rule that returns error messages.
    pub(crate) fn check_some(&self, rule: impl Fn(&str) -> Vec<String>, errors: &mut Errors) {
        if !self.text().is_empty() {
            self.check(rule, errors);
        }
    }

    /// Requires the string and validates it with a rule that returns error messages.
    pub(crate) fn check_given(&self, rule: impl Fn(&str) -> Vec<String>, errors: &mut Errors) {
        if self.is_given(errors) {
            self.check(rule, errors);
        }
    }

    /// Checks that the string, if set (even to empty), is a supported value.
    pub(crate) fn some_one_of(&self, supported: &[&str], errors: &mut Errors) {
        if self.is_set() {
            self.one_of(supported, errors);
        }
    }

    /// Reports `Invalid value: "TEXT": detail`, showing an absent string as empty.
    pub(crate) fn invalid_text(&self, detail: impl Into<String>, errors: &mut Errors) {
        self.invalid_as(self.text(), detail, errors);
    }

    /// Reports `Duplicate value: "TEXT"`, showing an absent string as empty.
    pub(crate) fn duplicate_text(&self, errors: &mut Errors) {
        errors.push(FieldError::duplicate(self, self.text()));
    }

    /// Reports `Not found: "TEXT"`, showing an absent string as empty.
    pub(crate) fn not_found_text(&self, errors: &mut Errors) {
        errors.push(FieldError::not_found(self, self.text()));
    }

    /// Checks that the value is unset.
    pub(crate) fn forbid(&self, detail: &str, errors: &mut Errors) {
        if self.is_set() {
            self.forbidden(detail, errors);
        }
    }
}
