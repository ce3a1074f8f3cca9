//! Validates custom resources against their schema, with the errors and error order of upstream's kube-openapi.

mod enumeration;
mod formats;
mod lists;
mod logic;
mod number;
mod ratchet;
mod result;
mod semantics;

use std::{
    cell::{Cell, RefCell},
    fmt::Display,
    time::{Duration, Instant},
};

pub(crate) use self::formats::is_known_format;
use self::{
    enumeration::Enumerations,
    ratchet::Old,
    result::{Fault, Outcome},
};
pub use self::{
    formats::{has_format, is_format_of},
    lists::validate_lists,
    semantics::Semantics,
};
use super::{Object, Schema, Shape, Validation, types::TYPES};
use crate::{
    Map, Value,
    compatibility::Change,
    meta::{FieldError, FieldErrorKind},
    value::Path,
};

/// Validates a value: types, enums, ranges, lengths, patterns, formats, counts, required fields, and `allOf`, `anyOf`,
/// `oneOf`, `not`. `at` is the value's path (the resource root, `status`, a default in a CRD); paths inside upstream's
/// messages are relative to it. Fields are visited in name order.
///
/// Differs: validation stops after a thousand errors.
pub fn validate(schema: &Schema, value: &Value, at: &Path<'_>) -> Vec<FieldError> {
    Semantics::Exact.validate(schema, value, at)
}

/// Like [`validate`], for a schema default, where upstream accepts any value as an int-or-string.
pub(super) fn validate_default(schema: &Schema, value: &Value, at: &Path<'_>, semantics: Semantics) -> Vec<FieldError> {
    Walk::new(at, true, semantics).value(schema, value, None, &Path::ROOT).into_errors()
}

/// Like [`validate`], for an update: invalid values are accepted if unchanged (ratcheting, KEP-4008). Old and new list
/// items are matched by key (`x-kubernetes-list-type: map`); other lists are compared as a whole.
pub fn validate_update(schema: &Schema, old: &Value, new: &Value, at: &Path<'_>) -> Vec<FieldError> {
    ratchet(schema, old, new, at).0
}

/// Like [`validate_update`], but also returns the time spent comparing old and new values, which happens only where
/// validation fails.
pub(crate) fn ratchet(schema: &Schema, old: &Value, new: &Value, at: &Path<'_>) -> (Vec<FieldError>, Duration) {
    Semantics::Exact.ratchet(schema, old, new, at)
}

/// Returns whether ratcheting counts a value as unchanged. The order of a map list does not matter, and an object with
/// members that its schema does not specify always counts as changed.
pub fn is_unchanged(schema: &Schema, old: &Value, new: &Value) -> bool {
    Old { value: old, schema }.equals(new)
}

/// The state of validating one value.
struct Walk<'w> {
    at: &'w Path<'w>,
    of_default: bool,
    semantics: Semantics,
    /// The total length of the error messages built so far, including those that ratcheting has forgiven.
    text: Cell<usize>,
    /// Whether a branch is being tried, of which only the verdict and the match count are needed.
    is_trial: Cell<bool>,
    enumerations: RefCell<Enumerations>,
    /// The time spent comparing old and new values.
    compared: Cell<Duration>,
}

/// The total message size after which errors are built without messages, since most would not be shown.
const MAX_TEXT: usize = 32 << 20;

/// Stands for a `type` that no value has.
const UNKNOWN_TYPE: &[&str] = &["unknown"];

impl<'w> Walk<'w> {
    fn new(at: &'w Path<'w>, of_default: bool, semantics: Semantics) -> Self {
        Walk {
            at,
            of_default,
            semantics,
            text: Cell::new(0),
            is_trial: Cell::new(false),
            enumerations: RefCell::default(),
            compared: Cell::default(),
        }
    }
}

impl Walk<'_> {
    /// Returns the types that a node allows, as written.
    fn allowed(&self, schema: &Schema) -> &'static [&'static str] {
        if self.of_default
            && let Some(validation) = &schema.validation
            && !validation.type_name.is_empty()
        {
            let known = TYPES.iter().find(|name| **name == validation.type_name.as_str());
            return known.map_or(UNKNOWN_TYPE, std::slice::from_ref);
        }
        let implied: &[&str] = match &schema.shape {
            Shape::IntOrString if self.of_default => &[],
            Shape::IntOrString => return &["integer", "string"],
            Shape::Any | Shape::Ref(_) | Shape::Quantity | Shape::SchemaOr(_) => &[],
            Shape::Object(_) | Shape::Map(_) => &["object"],
            Shape::List(_) => &["array"],
            Shape::String(_) => &["string"],
            Shape::Integer(_) => &["integer"],
            Shape::Number => &["number"],
            Shape::Boolean => &["boolean"],
        };
        match &schema.validation {
            Some(v) if v.type_name.is_empty() => &[],
            _ => implied,
        }
    }

    /// Returns a node's format, unless upstream drops it. For a default, it keeps unknown ones and those of other types.
    fn format_of<'s>(&self, schema: &'s Schema) -> Option<&'s str> {
        let format = schema.validation.as_deref()?.format.as_deref()?;
        let applies = match self.allowed(schema) {
            [] if self.of_default && self.semantics == Semantics::Exact => is_known_format(format),
            _ if self.of_default => true,
            [one] => is_format_of(format, one),
            _ => is_format_of(format, ""),
        };
        applies.then_some(format)
    }

    /// Validates a member or item with ratcheting: if it equals its old value, errors count as warnings.
    fn ratcheted(&self, schema: &Schema, value: &Value, old: Option<Old<'_>>, path: &Path<'_>) -> Outcome {
        // Errors that will be forgiven must leave room for the text of those that will not.
        if self.text.get() > MAX_TEXT / 4 && old.is_some_and(|old| old.equals(value)) {
            return Outcome::default();
        }
        let mut outcome = self.value(schema, value, old, path);
        if !outcome.is_valid()
            && let Some(old) = old
        {
            let begun = Instant::now();
            let equal = old.equals(value);
            self.compared.set(self.compared.get() + begun.elapsed());
            if equal {
                outcome.forgive();
            }
        }
        outcome
    }

    fn value(&self, schema: &Schema, value: &Value, old: Option<Old<'_>>, path: &Path<'_>) -> Outcome {
        let mut outcome = Outcome::default();
        let validation = schema.validation.as_deref();
        if value.is_null() {
            outcome.merge(self.types(schema, None, value, path));
            self.enumeration(schema, value, path, &mut outcome);
            return outcome;
        }
        let format = self.format_of(schema);
        if !self.allowed(schema).is_empty() || format.is_some() {
            outcome.merge(self.types(schema, format, value, path));
            outcome.matched();
        }
        outcome.merge(match validation {
            Some(validation) => self.logic(validation, value, path),
            None => Outcome::with_matches(1),
        });
        outcome.matched();
        match value {
            Value::String(text) => {
                if let Some(validation) = validation {
                    self.text(validation, text, path, &mut outcome);
                }
                if let Some(format) = format {
                    self.format(format, text, path, &mut outcome);
                }
                outcome.matched();
            }
            Value::Int(_) | Value::Float(_) => {
                outcome.merge(number::check(self, schema, value, path));
                outcome.matched();
            }
            Value::Array(array) => {
                outcome.merge(self.list(schema, array, old, path));
                outcome.matched();
            }
            _ => {}
        }
        self.enumeration(schema, value, path, &mut outcome);
        outcome.matched();
        if let Value::Object(members) = value {
            outcome.merge(self.object(schema, members, old, path));
            outcome.matched();
        }
        outcome.matched();
        outcome
    }

    /// Builds an error, unless nobody would read it. Every error passes through here, which bounds their cost.
    fn described(&self, kind: FieldErrorKind, build: impl FnOnce() -> Fault) -> Option<Fault> {
        if self.is_trial.get() {
            return None;
        }
        if self.text.get() > MAX_TEXT {
            return Some(Fault {
                message: String::new(),
                error: FieldError::new(kind, self.at, "", "too many errors"),
            });
        }
        let fault = build();
        self.text.set(self.text.get() + 2 * fault.message.len());
        Some(fault)
    }

    /// Builds an error for the value at `path`; `what` follows upstream's `PATH in body`.
    fn fault(
        &self,
        kind: FieldErrorKind,
        path: &Path<'_>,
        value: impl Into<Value>,
        what: impl Display,
    ) -> Option<Fault> {
        self.described(kind, || {
            let message = format!("{path} in body {what}");
            let value: Value = value.into();
            self.text.set(self.text.get() + value.as_str().map_or(0, str::len));
            Fault { error: FieldError::new(kind, self.field(path), value, message.clone()), message }
        })
    }

    /// Builds an error that upstream reports as a plain message, at the root path.
    fn plain(&self, message: String) -> Fault {
        Fault { error: FieldError::invalid(self.at, "", message.clone()), message }
    }

    fn too_many(&self, path: &Path<'_>, count: usize, max: i64, what: &str) -> Option<Fault> {
        self.described(FieldErrorKind::TooMany, || Fault {
            message: format!("{path} in body should have at most {max} {what}"),
            error: FieldError::too_many(self.field(path), count, max),
        })
    }

    fn too_few(&self, path: &Path<'_>, count: usize, min: i64, what: &str) -> Option<Fault> {
        let problem = format!("should have at least {min} {what}");
        if !Change::CRDTooFewAndTooShort.applies() {
            return self.fault(FieldErrorKind::Invalid, path, count as i64, problem);
        }
        self.described(FieldErrorKind::TooFew, || Fault {
            message: format!("{path} in body {problem}"),
            error: FieldError::too_few(self.field(path), count, min),
        })
    }

    fn too_short(&self, path: &Path<'_>, text: &str, min: i64) -> Option<Fault> {
        let problem = format_args!("should be at least {min} chars long");
        if !Change::CRDTooFewAndTooShort.applies() {
            return self.fault(FieldErrorKind::Invalid, path, text, problem);
        }
        self.described(FieldErrorKind::TooShort, || Fault {
            message: format!("{path} in body {problem}"),
            error: FieldError::too_short(self.field(path), min),
        })
    }

    fn field(&self, path: &Path<'_>) -> String {
        let path = path.to_string();
        match path.strip_prefix('.').unwrap_or(&path) {
            "" => self.at.to_string(),
            path if self.at.is_root() => path.to_owned(),
            path => format!("{}.{path}", self.at),
        }
    }

    fn types(&self, schema: &Schema, format: Option<&str>, value: &Value, path: &Path<'_>) -> Outcome {
        let allowed = self.allowed(schema);
        let mismatch = |wanted: &str, found: &str| {
            let what = format_args!("must be of type {wanted}: \"{found}\"");
            Outcome::fault(self.fault(FieldErrorKind::TypeInvalid, path, found, what))
        };
        let wanted = || match &schema.validation {
            Some(validation) if allowed == UNKNOWN_TYPE => validation.type_name.to_string(),
            _ => allowed.join(","),
        };
        if value.is_null() {
            return if allowed.is_empty() || schema.nullable {
                Outcome::with_matches(1)
            } else {
                mismatch(&wanted(), "null")
            };
        }
        let (found, found_format) = match value {
            Value::Int(_) => ("integer", "int64"),
            Value::Float(_) => ("number", "float64"),
            other => (other.type_name(), ""),
        };
        let allows = |t: &str| allowed.contains(&t);
        let whole = matches!(value, Value::Float(f) if number::is_whole(*f)) && allows("integer");
        let fits = allows(found) || whole;
        if let Some(format) = format {
            let texts = matches!(value, Value::String(_) | Value::Array(_));
            let integer_as_number = found == "integer" && allows("number");
            if !(texts || fits || integer_as_number || found_format == format) {
                return mismatch(format, found_format);
            }
            if texts && !allows("number") && !allows("integer") {
                return Outcome::with_matches(1);
            }
        }
        if fits || (found == "integer" && allows("number")) || allowed.is_empty() {
            Outcome::with_matches(1)
        } else {
            mismatch(&wanted(), found)
        }
    }

    fn enumeration(&self, schema: &Schema, value: &Value, path: &Path<'_>, outcome: &mut Outcome) {
        let allowed = &schema.enumeration;
        if allowed.is_empty() || self.enumerations.borrow_mut().contains(allowed, value) {
            return;
        }
        let texts = allowed.iter().map(|a| match a {
            Value::String(s) => s.to_string(),
            other => crate::json::encode_text(other),
        });
        outcome.add(self.described(FieldErrorKind::NotSupported, || {
            let error = FieldError::not_supported(self.field(path), value, texts);
            Fault { message: format!("{path} in body should be one of {}", error.detail), error }
        }));
    }

    fn text(&self, validation: &Validation, text: &str, path: &Path<'_>, outcome: &mut Outcome) {
        let length = |limit: Option<i64>| limit.map(|limit| (limit, text.chars().count() as i64));
        let invalid = |what: &dyn Display| self.fault(FieldErrorKind::Invalid, path, text, what);
        if let Some((max, length)) = length(validation.max_length)
            && length > max
        {
            outcome.add(self.described(FieldErrorKind::TooLong, || Fault {
                message: format!("{path} in body should be at most {max} chars long"),
                error: FieldError::too_long(self.field(path), max),
            }));
        } else if let Some((min, length)) = length(validation.min_length)
            && length < min
        {
            outcome.add(self.too_short(path, text, min));
        } else if let Some(pattern) = &validation.pattern {
            match pattern.regex() {
                Ok(regex) if regex.is_match(text) => {}
                Ok(_) => outcome.add(invalid(&format_args!("should match '{}'", pattern.as_str()))),
                Err(error) => {
                    outcome.add(invalid(&format_args!(
                        "should match '{}, but pattern is invalid: {error}'",
                        pattern.as_str()
                    )));
                }
            }
        }
    }

    fn format(&self, format: &str, text: &str, path: &Path<'_>, outcome: &mut Outcome) {
        if formats::has_format(format, text) == Some(false) {
            let what = format!("must be of type {format}: {}", crate::meta::go_text::quote(text));
            outcome.add(self.fault(FieldErrorKind::TypeInvalid, path, text, what));
        }
    }

    fn list(&self, schema: &Schema, array: &[Value], old: Option<Old<'_>>, path: &Path<'_>) -> Outcome {
        let mut outcome = Outcome::default();
        if let Shape::List(items) = &schema.shape {
            let corresponding = old.map(|old| old.items(array));
            for (i, value) in array.iter().enumerate() {
                if outcome.is_full() {
                    break;
                }
                let old = corresponding.as_ref().and_then(|c| c.get(i));
                outcome.merge(self.ratcheted(items, value, old, &path.index(i)));
            }
        }
        if let Some(validation) = schema.validation.as_deref() {
            let size = array.len() as i64;
            if let Some(min) = validation.min_items
                && size < min
            {
                outcome.add(self.too_few(path, array.len(), min, "items"));
            }
            if let Some(max) = validation.max_items
                && size > max
            {
                outcome.add(self.too_many(path, array.len(), max, "items"));
            }
            if validation.unique_items && lists::duplicates(array).next().is_some() {
                outcome.add(self.fault(FieldErrorKind::Invalid, path, "", "shouldn't contain duplicates"));
            }
        }
        outcome.matched();
        outcome
    }

    fn object(&self, schema: &Schema, members: &Map, old: Option<Old<'_>>, path: &Path<'_>) -> Outcome {
        let validation = schema.validation.as_deref();
        let size = members.len() as i64;
        let mut outcome = Outcome::default();
        if let Some(min) = validation.and_then(|v| v.min_properties)
            && size < min
        {
            outcome.add(self.too_few(path, members.len(), min, "properties"));
        }
        if let Some(max) = validation.and_then(|v| v.max_properties)
            && size > max
        {
            outcome.add(self.too_many(path, members.len(), max, "properties"));
        }
        let empty = Object::default();
        let (object, values) = match &schema.shape {
            Shape::Object(object) => (&**object, object.additional.as_deref()),
            Shape::Map(values) => (&empty, Some(&**values)),
            _ => (&empty, None),
        };
        // Upstream's messages put a dot before unspecified and missing keys, even at the root.
        let unnamed = Path::ROOT.field("");
        let dotted = if path.is_root() { &unnamed } else { path };
        // Values of unspecified keys come first.
        if let Some(values) = values {
            for (name, value) in members.iter().filter(|(name, _)| object.field(name).is_none()) {
                if outcome.is_full() {
                    break;
                }
                if is_false(values) {
                    outcome.add(self.described(FieldErrorKind::Invalid, || {
                        let message = format!("{} in body is a forbidden property", dotted.field(name));
                        Fault { error: FieldError::invalid(self.field(path), name, message.clone()), message }
                    }));
                    continue;
                }
                let old = old.and_then(|old| old.member(name));
                outcome.merge(self.ratcheted(values, value, old, &dotted.field(name)));
            }
        }
        for (_, value, field) in object.join(members) {
            let Some(field) = field else { continue };
            // The old object is converted to the request's version, so these two always look unchanged.
            // Upstream excepts them at the top of a status too.
            let is_type = path.is_root() && matches!(field.name.as_str(), "apiVersion" | "kind");
            let old = old.and_then(|old| old.member(&field.name)).filter(|_| !is_type);
            outcome.merge(self.ratcheted(&field.schema, value, old, &path.field(&field.name)));
        }
        for name in validation.map_or(&[][..], |v| &v.required).iter().filter(|name| !members.contains_key(name)) {
            let path = dotted.field(name);
            outcome.add(self.described(FieldErrorKind::Required, || Fault {
                message: format!("{path} in body is required"),
                error: FieldError::required(self.field(&path), ""),
            }));
            if outcome.is_full() || self.is_trial.get() || self.text.get() > MAX_TEXT {
                break;
            }
        }
        outcome
    }
}

/// Returns whether this is the schema `false`, which is parsed as `{"not": {}}`.
fn is_false(schema: &Schema) -> bool {
    let is_untyped = |schema: &Schema| matches!(schema.shape, Shape::Any) && !schema.preserve_unknown_fields;
    let not = schema.validation.as_deref().and_then(|validation| validation.not.as_deref());
    is_untyped(schema) && not.is_some_and(|not| is_untyped(not) && not.validation.is_none())
}

#[cfg(test)]
mod tests;
