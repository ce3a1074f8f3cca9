//! Finds all that the server's decoder refuses in a document, which by itself stops at the first wrong type.

use apimachinery::{
    Map, Str, Value,
    codec::{Media, json},
    schema::{self, Schema, Shape, builtin},
};
use registry::{
    decode::{Expected, decode_object},
    options::FieldValidation,
    resource::Resource,
};

use super::{cause::Found, findings::error, merge::without_nulls, unknown::NUMBER};
use crate::{
    document::UNKNOWN,
    outcome::{Finding, Rule, Severity},
};

/// The number of values of a wrong type that are reported for one document.
const MAX_MISMATCHES: usize = 100;

/// Reports unknown fields and values of a wrong type. The latter are replaced, so that validation can go on.
pub(super) fn check(row: &Resource, object: &mut Value) -> Vec<Finding> {
    // Most documents have neither, which the decoder tells without text and defaults.
    if row.built_in && schema::decode(&row.schema, object.clone()).is_ok_and(|(_, unknown)| unknown.is_empty()) {
        return Vec::new();
    }
    if let Some(unknown) = unknown_fields(row, object) {
        return unknown;
    }
    let mut repair = Repair { row, path: Vec::new(), findings: Vec::new() };
    // Numbers are judged as they are sent, where 1.0 is 1.
    if let Ok(sent) = json::decode(&json::encode(object)) {
        *object = sent;
    }
    if row.built_in {
        repair.value(&row.schema, object);
    } else if let Some(metadata) = object.get_mut("metadata") {
        repair.step(Step::Field("metadata".into()), builtin::object_meta(), metadata);
    }
    // What is still wrong, the request itself reports.
    repair.findings.extend(unknown_fields(row, object).unwrap_or_default());
    repair.findings
}

/// Returns `None` if the document cannot be decoded. An unknown field that is null is never sent, so it is a warning.
fn unknown_fields(row: &Resource, object: &Value) -> Option<Vec<Finding>> {
    let problems = |object: &Value| {
        let (body, expected) = (json::encode(object).into(), Expected { gvk: row.gvk(), row });
        let decoded = decode_object(&body, Media::Json, &expected, FieldValidation::Strict, &mut Vec::new());
        decoded.ok().map(|(_, problems)| problems)
    };
    let (written, pruned) = (problems(object)?, without_nulls(object));
    let sent = if written.is_empty() || pruned == *object { written.clone() } else { problems(&pruned)? };
    let nulls = written.iter().filter(|problem| !sent.contains(problem));
    let nulls = nulls.map(|problem| Finding { severity: Severity::Warning, ..unknown_field(problem) });
    Some(sent.iter().map(|problem| unknown_field(problem)).chain(nulls).collect())
}

/// Reads the decoder's message about an unknown field.
fn unknown_field(problem: &str) -> Finding {
    let quoted = problem.strip_prefix("unknown field ").unwrap_or_default();
    let unquoted = json::decode(quoted.as_bytes()).unwrap_or_default();
    error(Rule::UnknownField, unquoted.as_str().unwrap_or(quoted.trim_matches('"')), problem)
}

enum Step {
    Field(Str),
    Key(Str),
    Index(usize),
}

/// A descent into the parts of a document that the decoder refuses.
struct Repair<'a> {
    row: &'a Resource,
    path: Vec<Step>,
    findings: Vec<Finding>,
}

impl Repair<'_> {
    fn step(&mut self, step: Step, schema: &Schema, value: &mut Value) {
        self.path.push(step);
        self.value(schema, value);
        self.path.pop();
    }

    fn value(&mut self, schema: &Schema, value: &mut Value) {
        let schema = schema.resolve();
        let is_full = self.findings.len() >= MAX_MISMATCHES;
        let Some(refusal) = (!is_full).then(|| schema::decode(schema, value.clone()).err()).flatten() else { return };
        if refusal.is_too_large() {
            return;
        }
        match (&schema.shape, &mut *value) {
            (Shape::Object(object), Value::Object(members)) => {
                for (name, member) in members.iter_mut() {
                    if let Some(field) = object.field(name) {
                        self.step(Step::Field(name.clone()), &field.schema, member);
                    }
                }
            }
            (Shape::Map(values), Value::Object(members)) => {
                members.iter_mut().for_each(|(key, member)| self.step(Step::Key(key.clone()), values, member));
            }
            (Shape::List(items), list @ Value::Array(_)) => {
                let list = list.as_array_mut().into_iter().flatten();
                list.enumerate().for_each(|(index, item)| self.step(Step::Index(index), items, item));
            }
            _ => {
                let message = self.message(value).unwrap_or(refusal.0);
                self.findings.push(error(Rule::Validation, self.field(), message));
                *value = stand_in(schema, value);
            }
        }
    }

    /// Returns the server's message for a document that has only this value.
    fn message(&self, value: &Value) -> Option<String> {
        let alone = self.path.iter().rev().fold(value.clone(), |inner, step| match step {
            Step::Field(name) | Step::Key(name) => Map::from_entries(vec![(name.clone(), inner)]).into(),
            Step::Index(_) => vec![inner].into(),
        });
        let refusal = match self.row.built_in {
            true => schema::decode(&self.row.schema, alone).err(),
            false => schema::read_metadata(&mut alone.clone()).err(),
        };
        refusal.map(|refusal| refusal.0)
    }

    fn field(&self) -> String {
        let steps = self.path.iter().enumerate().map(|(depth, step)| match step {
            Step::Field(name) if depth == 0 => name.to_string(),
            Step::Field(name) => format!(".{name}"),
            Step::Key(key) => format!("[{key}]"),
            Step::Index(index) => format!("[{index}]"),
        });
        steps.collect()
    }
}

/// Returns what a value of the wrong type probably means: itself with or without quotes. Otherwise, null.
fn stand_in(schema: &Schema, value: &Value) -> Value {
    if value.as_str().is_some_and(|text| text.contains(UNKNOWN)) {
        // The last is `{}` in base64, which suits every type of Secret.
        let mut candidates = [Value::Int(NUMBER), Value::Bool(false), "e30=".into()].into_iter();
        return candidates.find(|candidate| schema::decode(schema, candidate.clone()).is_ok()).unwrap_or_default();
    }
    let meant = match value {
        Value::String(text) => json::decode(text.as_bytes()).unwrap_or_default(),
        Value::Bool(_) | Value::Int(_) | Value::Float(_) => json::encode_text(value).into(),
        _ => Value::Null,
    };
    if schema::decode(schema, meant.clone()).is_ok() { meant } else { Value::Null }
}

/// Returns whether a finding is within a value that has been reported as invalid, such as one that `check` replaced.
pub(super) fn is_consequence(finding: &Finding, reported: &[Found]) -> bool {
    let is_within = |field: &str| {
        finding.field.strip_prefix(field).is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
    };
    reported.iter().any(|mismatch| mismatch.rule == Rule::Validation && is_within(&mismatch.field))
}
