//! Whether a CEL rule or a policy may read an unknown value. The names in its source tell, and in doubt it does.

use std::collections::{HashMap, HashSet};

use apimachinery::{
    Str, Value,
    fields::{items, text},
    json,
    meta::{Meta, kind_of, refusal::RefusalCause},
};

use super::{
    cause::{Cause, Found},
    order::configures_admission,
};
use crate::document::UNKNOWN;

/// The fields from which the server derives another.
const DERIVED: [(&str, &str); 6] = [
    ("generateName", "name"),
    ("image", "imagePullPolicy"),
    ("limits", "requests"),
    ("port", "targetPort"),
    ("priorityClassName", "priority"),
    ("stringData", "data"),
];

/// Texts in the JSON of a policy or a binding, each with the field that then decides what the policy applies to.
const SELECTORS: [(&str, &str); 5] = [
    ("namespaceObject", "namespace"),
    ("namespaceSelector\":{\"", "namespace"),
    ("objectSelector\":{\"", "labels"),
    ("paramKind", "namespace"),
    ("resourceNames", "name"),
];

/// The names on the way to the unknown values of a document, each by its last word.
#[derive(Default)]
pub(super) struct Names {
    /// The fields that have such a value, directly or in a list.
    fields: HashSet<String>,
    /// The maps that have those fields. An expression can go through one without naming a key.
    maps: HashSet<String>,
    /// All that is above them.
    above: HashSet<String>,
}

impl Names {
    /// Notes an unknown value by the steps to it. An item of a list is `None`.
    pub(super) fn add(&mut self, steps: &[Option<Str>]) {
        let Some(last) = steps.iter().rposition(Option::is_some) else { return };
        self.above.extend(["object", "oldObject", "oldSelf", "self"].map(str::to_owned));
        for (index, step) in steps.iter().enumerate() {
            let Some((word, _)) = step.as_ref().and_then(|step| words(step).last()) else { continue };
            let derived = DERIVED.iter().filter(|(from, _)| *from == word).map(|(_, to)| *to);
            let names = match last - index {
                0 => &mut self.fields,
                1 => &mut self.maps,
                _ => &mut self.above,
            };
            names.extend(derived.chain([word]).map(str::to_owned));
        }
    }

    pub(super) fn has_field(&self, name: &str) -> bool {
        self.fields.contains(name)
    }

    pub(super) fn are_read_by(&self, expression: &str) -> bool {
        words(expression).any(|(word, rest)| {
            self.fields.contains(word)
                || self.maps.contains(word) && !selects_field(rest)
                || self.above.contains(word) && (rest.starts_with("==") || rest.starts_with("!="))
        })
    }
}

/// Returns whether a rule does more with `self` than to select its fields.
pub(super) fn uses_all_of_self(expression: &str) -> bool {
    words(expression).any(|(word, rest)| word == "self" && !selects_field(rest))
}

/// Returns each word with the text after it. An underscore ends one too, because CEL writes `a-b` as `a__dash__b`.
fn words(mut rest: &str) -> impl Iterator<Item = (&str, &str)> {
    std::iter::from_fn(move || {
        let start = &rest[rest.find(char::is_alphanumeric)?..];
        let (word, after) = start.split_at(start.find(|c: char| !c.is_alphanumeric()).unwrap_or(start.len()));
        rest = after;
        Some((word, after.trim_start()))
    })
}

/// Returns whether a text begins by selecting a field or a constant key.
fn selects_field(rest: &str) -> bool {
    let is_call = || words(rest).next().is_some_and(|(_, after)| after.starts_with('('));
    rest.starts_with('.') && !is_call() || rest.starts_with("['") || rest.starts_with("[\"")
}

#[derive(Default)]
struct Policy {
    validations: HashSet<String>,
    /// Each variable's name and expression. It can only use those before it.
    variables: Vec<(String, String)>,
    /// Its match conditions, and the fields that its selectors read.
    conditions: String,
    /// Whether the policy itself, its parameters or the namespaces that it reads have unknown values.
    is_unknown: bool,
}

impl Policy {
    fn may_read(&self, validation: &str, names: &Names) -> bool {
        let mut sources = vec![validation, &self.conditions];
        let mut used: HashSet<_> = words(validation).chain(words(&self.conditions)).map(|(word, _)| word).collect();
        for (name, expression) in self.variables.iter().rev() {
            if words(name).all(|(word, _)| used.contains(word)) {
                used.extend(words(expression).map(|(word, _)| word));
                sources.push(expression);
            }
        }
        self.is_unknown || sources.iter().any(|source| names.are_read_by(source))
    }
}

/// What the policies of a cluster read.
#[derive(Default)]
pub(super) struct Policies {
    validating: HashMap<String, Policy>,
    /// The sources of the mutating ones, which may copy a value to any field.
    mutations: String,
}

impl Policies {
    pub(super) fn of<'a>(objects: impl Iterator<Item = &'a Value> + Clone) -> Policies {
        let (mut policies, mut kinds) = (Policies::default(), HashMap::new());
        let mut has_unknown = |kind: &'a str| {
            *kinds.entry(kind).or_insert_with(|| {
                let mut texts = objects.clone().filter(|other| text(other, &["kind"]) == kind).map(json::encode_text);
                texts.any(|text| text.contains(UNKNOWN) || text.contains("ENC["))
            })
        };
        for object in objects.clone().filter(|object| configures_admission(object)) {
            let Some(spec) = object.get("spec") else { continue };
            let (written, expression) = (without_messages(spec), |item: &'a Value| text(item, &["expression"]));
            let name = match kind_of(object).kind.as_str() {
                "ValidatingAdmissionPolicy" => Meta::of(object).name(),
                "ValidatingAdmissionPolicyBinding" => text(spec, &["policyName"]),
                _ => {
                    policies.mutations.push_str(&written);
                    continue;
                }
            };
            let policy = policies.validating.entry(name.to_owned()).or_default();
            policy.validations.extend(items(spec, &["validations"]).iter().map(expression).map(str::to_owned));
            for variable in items(spec, &["variables"]) {
                policy.variables.push((text(variable, &["name"]).to_owned(), expression(variable).to_owned()));
            }
            let selected = SELECTORS.iter().filter(|(mark, _)| written.contains(mark)).map(|(_, field)| *field);
            for source in items(spec, &["matchConditions"]).iter().map(expression).chain(selected) {
                policy.conditions.extend([source, ";"]);
            }
            policy.is_unknown |= written.contains(UNKNOWN)
                || spec.str_at(&["paramKind", "kind"]).is_some_and(&mut has_unknown)
                || policy.conditions.contains("namespace") && has_unknown("Namespace");
        }
        policies
    }

    /// Returns whether a finding is the refusal of a policy that reads none of these names.
    pub(super) fn refuse_regardless(&self, found: &Found, names: &Names) -> bool {
        let validation = found.validation.as_deref();
        let candidates: Vec<_> = match (&found.cause, validation) {
            (Cause::Server(RefusalCause::MissingParameter(name)), _) => {
                Vec::from_iter(self.validating.get(name.as_str()))
            }
            (_, Some(source)) => {
                self.validating.values().filter(|policy| policy.validations.contains(source)).collect()
            }
            _ => Vec::new(),
        };
        !candidates.is_empty()
            && !names.are_read_by(&self.mutations)
            && candidates.iter().all(|policy| !policy.may_read(validation.unwrap_or_default(), names))
    }
}

/// Returns the JSON of a policy's spec without its messages, which decide nothing.
fn without_messages(spec: &Value) -> String {
    let mut spec = spec.clone();
    for validation in spec.get_mut("validations").and_then(Value::as_array_mut).into_iter().flatten() {
        validation.make_object().retain(|field, _| field == "expression");
    }
    json::encode_text(&spec)
}
