//! A value and its field path.

use std::fmt;

use apimachinery::{
    Value,
    meta::field_error::{BadValue, FieldError},
    value::Path,
};

use super::Errors;

/// A cursor: a possibly absent value and its path. As upstream, absent and null are equivalent.
///
/// ```text
/// fn toleration(toleration: &Field<'_>, errors: &mut Errors) {
///     let key = toleration.at("key");
///     if !key.text().is_empty() {
///         key.check(names::qualified_name, errors);
///     }
/// }
/// spec.at("tolerations").each(|item| toleration(&item, errors));
/// ```
#[derive(Clone, Copy)]
pub(crate) struct Field<'a> {
    value: &'a Value,
    path: Path<'a>,
}

impl<'a> Field<'a> {
    /// Creates a field for the object's root.
    pub(crate) fn root(object: &'a Value) -> Self {
        Field { value: object, path: Path::ROOT }
    }

    /// Creates a field with an explicit path.
    pub(crate) fn new(value: Option<&'a Value>, path: Path<'a>) -> Self {
        Field { value: value.unwrap_or(&Value::Null), path }
    }

    /// Returns a member.
    pub(crate) fn at<'b>(&'b self, member: &'b str) -> Field<'b> {
        Field::new(self.value.get(member), self.path.field(member))
    }

    /// Returns a map value, with upstream's path notation: `labels[key]`.
    pub(crate) fn key<'b>(&'b self, key: &'b str) -> Field<'b> {
        Field::new(self.value.get(key), self.path.key(key))
    }

    /// Returns a list item.
    pub(crate) fn index(&self, index: usize) -> Field<'_> {
        Field::new(self.items().get(index), self.path.index(index))
    }

    /// Returns a field with the same path and another value.
    pub(crate) fn with<'b>(&'b self, value: &'b Value) -> Field<'b> {
        Field { value, path: self.path }
    }

    /// Returns a time as Go prints it: the zero time is null.
    pub(crate) fn printed_time(self) -> Self {
        if apimachinery::schema::is_zero_time(self.value) { Field::new(None, self.path) } else { self }
    }

    /// Visits each list item in order.
    pub(crate) fn each(&self, mut rule: impl FnMut(Field<'_>)) {
        for (i, item) in self.items().iter().enumerate() {
            rule(Field { value: item, path: self.path.index(i) });
        }
    }

    /// Visits each map entry in key order, at `path[key]`.
    pub(crate) fn each_key(&self, mut rule: impl FnMut(&str, Field<'_>)) {
        for (key, value) in self.value.as_object().into_iter().flatten() {
            rule(key, Field { value, path: self.path.key(key) });
        }
    }

    /// Returns the map's keys in order.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        self.value.as_object().into_iter().flat_map(|map| map.keys()).map(|key| key.as_str())
    }

    /// Returns the value; null if absent.
    pub(crate) fn value(&self) -> &'a Value {
        self.value
    }

    /// Returns the path.
    pub(crate) fn path(&self) -> &Path<'a> {
        &self.path
    }

    /// Returns whether there is a value. A Go pointer field is set even when empty.
    pub(crate) fn is_set(&self) -> bool {
        !self.value.is_null()
    }

    /// Returns whether the value is absent or an empty string, list or map.
    pub(crate) fn is_empty(&self) -> bool {
        match self.value {
            Value::Null => true,
            Value::String(s) => s.is_empty(),
            Value::Array(items) => items.is_empty(),
            Value::Object(map) => map.is_empty(),
            _ => false,
        }
    }

    /// Returns the string; empty if absent.
    pub(crate) fn text(&self) -> &'a str {
        self.value.as_str().unwrap_or_default()
    }

    /// Returns the integer, if any.
    pub(crate) fn int(&self) -> Option<i64> {
        self.value.as_i64()
    }

    /// Returns the integer; zero if absent.
    pub(crate) fn int_or_zero(&self) -> i64 {
        self.int().unwrap_or_default()
    }

    /// Returns whether the value is present and true.
    pub(crate) fn is_true(&self) -> bool {
        self.value.as_bool() == Some(true)
    }

    /// Returns the list items; empty if absent.
    pub(crate) fn items(&self) -> &'a [Value] {
        self.value.as_array().unwrap_or_default()
    }

    /// Returns the number of items or entries.
    pub(crate) fn len(&self) -> usize {
        match self.value {
            Value::Array(items) => items.len(),
            Value::Object(map) => map.len(),
            _ => 0,
        }
    }

    /// Returns whether the values are equal, treating absent, null and empty alike.
    pub(crate) fn same(&self, other: &Field<'_>) -> bool {
        self.value.semantic_eq(other.value)
    }
}

/// Error reporting.
impl Field<'_> {
    /// Reports `Required value: detail`.
    pub(crate) fn required(&self, detail: impl Into<String>, errors: &mut Errors) {
        errors.push(FieldError::required(self, detail));
    }

    /// Reports `Invalid value: VALUE: detail`.
    pub(crate) fn invalid(&self, detail: impl Into<String>, errors: &mut Errors) {
        errors.push(FieldError::invalid(self, self.value, detail));
    }

    /// Reports `Invalid value: VALUE: detail` with a different value.
    pub(crate) fn invalid_as(&self, shown: impl Into<BadValue>, detail: impl Into<String>, errors: &mut Errors) {
        errors.push(FieldError::invalid(self, shown, detail));
    }

    /// Reports `Forbidden: detail`.
    pub(crate) fn forbidden(&self, detail: impl Into<String>, errors: &mut Errors) {
        errors.push(FieldError::forbidden(self, detail));
    }

    /// Reports `Duplicate value: VALUE`.
    pub(crate) fn duplicate(&self, errors: &mut Errors) {
        errors.push(FieldError::duplicate(self, self.value));
    }

    /// Reports `Duplicate value: VALUE` with a custom rendering of the value.
    pub(crate) fn duplicate_as(&self, shown: BadValue, errors: &mut Errors) {
        errors.push(FieldError::duplicate(self, shown));
    }

    /// Reports `Not found: VALUE`.
    pub(crate) fn not_found(&self, errors: &mut Errors) {
        errors.push(FieldError::not_found(self, self.value));
    }

    /// Reports `Unsupported value: VALUE: supported values: …`, in the order given.
    pub(crate) fn not_supported(&self, supported: &[&str], errors: &mut Errors) {
        errors.push(FieldError::not_supported(self, self.shown_text(), supported));
    }

    /// Returns the value for an error, showing an absent string as empty.
    fn shown_text(&self) -> BadValue {
        if self.value.is_null() { BadValue::from("") } else { BadValue::from(self.value) }
    }
}

/// Basic checks.
impl Field<'_> {
    /// Returns whether the string is non-empty, and reports it as required if not.
    pub(crate) fn is_given(&self, errors: &mut Errors) -> bool {
        if self.is_empty() {
            self.required("", errors);
        }
        !self.is_empty()
    }

    /// Validates the string with a rule that returns error messages.
    pub(crate) fn check(&self, rule: impl Fn(&str) -> Vec<String>, errors: &mut Errors) {
        for message in rule(self.text()) {
            errors.push(FieldError::invalid(self, self.shown_text(), message));
        }
    }

    /// Checks that the string is a supported value.
    pub(crate) fn one_of(&self, supported: &[&str], errors: &mut Errors) {
        if !supported.contains(&self.text()) {
            self.not_supported(supported, errors);
        }
    }

    /// Checks that the string is present and a supported value.
    pub(crate) fn required_one_of(&self, supported: &[&str], errors: &mut Errors) {
        if self.is_given(errors) {
            self.one_of(supported, errors);
        }
    }

    /// Checks that the number, if set, is not negative.
    pub(crate) fn non_negative(&self, errors: &mut Errors) {
        if self.int().is_some_and(|n| n < 0) {
            self.invalid("must be greater than or equal to 0", errors);
        }
    }

    /// Checks that none of these members is negative.
    pub(crate) fn none_negative(&self, members: &[&str], errors: &mut Errors) {
        for member in members {
            self.at(member).non_negative(errors);
        }
    }

    /// Checks that the number (0 if absent) is at most `other`, which `detail` names.
    pub(crate) fn at_most(&self, other: i64, detail: &str, errors: &mut Errors) {
        if self.int_or_zero() > other {
            self.invalid_as(self.int_or_zero(), detail, errors);
        }
    }

    /// Checks that the number, if set, is at most `other`, which `detail` names.
    pub(crate) fn at_most_if_set(&self, other: i64, detail: &str, errors: &mut Errors) {
        if self.is_set() {
            self.at_most(other, detail, errors);
        }
    }

    /// Reports duplicate strings in the list.
    pub(crate) fn unique_texts(&self, errors: &mut Errors) {
        let mut seen = std::collections::HashSet::new();
        for (i, item) in self.items().iter().enumerate() {
            if !seen.insert(item.as_str()) {
                self.index(i).duplicate(errors);
            }
        }
    }

    /// Checks that the value is unchanged.
    pub(crate) fn immutable(&self, old: &Field<'_>, errors: &mut Errors) {
        if !self.same(old) {
            self.invalid("field is immutable", errors);
        }
    }
}

impl fmt::Display for Field<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.path.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use apimachinery::{meta::names, object};

    use super::*;

    fn check(rule: impl Fn(&Field<'_>, &mut Errors), expect: &[&str]) {
        let object = object! {
            "spec" => object! {
                "name" => "Bad_Name", "empty" => "", "count" => -1, "policy" => "Never",
                "labels" => object! { "a" => "x", "b" => "y" },
                "items" => Value::from(vec![Value::from("p"), Value::from("q")]),
            },
        };
        let mut errors = Errors::default();
        rule(&Field::root(&object).at("spec"), &mut errors);
        let texts: Vec<String> = errors.into_vec().iter().map(ToString::to_string).collect();
        assert_eq!(texts, expect);
    }

    #[test]
    fn plain_rules_report_path_value_and_detail() {
        check(|f, e| assert!(!f.at("empty").is_given(e)), &["spec.empty: Required value"]);
        check(|f, e| f.at("absent").required_one_of(&["A"], e), &["spec.absent: Required value"]);
        check(
            |f, e| f.at("absent").one_of(&["A"], e),
            &[r#"spec.absent: Unsupported value: "": supported values: "A""#],
        );
        check(|f, e| f.at("policy").one_of(&["Never"], e), &[]);
        check(
            |f, e| f.at("count").non_negative(e),
            &["spec.count: Invalid value: -1: must be greater than or equal to 0"],
        );
        check(|f, e| f.at("absent").non_negative(e), &[]);
        let label = "a lowercase RFC 1123 label must consist of lower case alphanumeric characters or '-', and must start and \
                     end with an alphanumeric character (e.g. 'my-name',  or '123-abc', regex used for validation is \
                     '[a-z0-9]([-a-z0-9]*[a-z0-9])?')";
        check(
            |f, e| f.at("name").check(names::dns1123_label, e),
            &[&format!("spec.name: Invalid value: \"Bad_Name\": {label}")],
        );
        check(
            |f, e| f.at("name").immutable(&f.at("policy"), e),
            &[r#"spec.name: Invalid value: "Bad_Name": field is immutable"#],
        );
    }

    #[test]
    fn items_and_entries_know_their_place() {
        check(
            |f, e| f.at("items").each(|item| item.duplicate(e)),
            &[r#"spec.items[0]: Duplicate value: "p""#, r#"spec.items[1]: Duplicate value: "q""#],
        );
        check(
            |f, e| {
                f.at("labels").each_key(|key, label| {
                    if key == "b" {
                        label.forbidden("no", e)
                    }
                })
            },
            &["spec.labels[b]: Forbidden: no"],
        );
        check(|f, e| f.at("items").index(1).not_found(e), &[r#"spec.items[1]: Not found: "q""#]);
    }
}
