//! Values that are known only in the cluster: what SOPS has encrypted, and variables. Stand-ins take their place, and
//! what is found about those is dropped.

use std::collections::{BTreeSet, HashSet};

use apimachinery::{
    Str, Value,
    schema::{Schema, Shape},
};

use super::{
    cause::{Found, plain},
    doubts::Doubt,
    expressions::{Names, uses_all_of_self},
    findings::unchecked,
};
use crate::{
    document::UNKNOWN,
    outcome::{Finding, Rule},
};

/// Stands for an unknown number. It is a valid port and node port, and can be recognized in a refused value.
pub(super) const NUMBER: i64 = crate::document::UNKNOWN_NUMBER;

/// The fields that validation compares with others beside them. The error is at the first.
const BOUNDS: [(&str, &[&str]); 5] = [
    (".default", &["min", "max", "defaultRequest"]),
    (".defaultRequest", &["min", "max", "default"]),
    (".maxLimitRequestRatio", &["min", "max"]),
    (".maxReplicas", &["minReplicas"]),
    (".min", &["max"]),
];

/// The unknown values of a document. Paths have dots between all their steps.
#[derive(Default)]
pub(crate) struct Unknown {
    paths: BTreeSet<String>,
    /// The fields around a value of which nothing is known. Their rules may read it.
    parents: HashSet<String>,
    pub(super) names: Names,
    /// Whether the labels of its pod template fail its selector in a value that is known.
    pub(super) misses_selector: bool,
    /// The resources whose request or limit is among them, such as `cpu`.
    amounts: HashSet<String>,
    /// How often the document has [`NUMBER`].
    numbers: usize,
    notes: Vec<Finding>,
}

/// Removes the metadata of SOPS. Returns whether the document had it.
fn remove_sops(object: &mut Value) -> bool {
    object.at(&["sops", "mac"]).is_some() && object.remove_at(&["sops"]).is_some()
}

impl Unknown {
    /// Gives encrypted values their stand-ins, which `variables` have already. Returns `None` if all is known.
    pub(super) fn take(object: &mut Value, variables: Option<&BTreeSet<String>>) -> Option<Unknown> {
        let encrypted = remove_sops(object).then(|| "the values that SOPS has encrypted were not checked".to_owned());
        let variables = variables.filter(|names| !names.is_empty()).map(|names| {
            let hint = if names.iter().any(|name| name.starts_with("${")) { "; see --substitute" } else { "" };
            format!("the values with {} were not checked{hint}", Vec::from_iter(names.iter().cloned()).join(", "))
        });
        let notes: Vec<_> =
            encrypted.into_iter().chain(variables).map(|note| unchecked(Rule::Validation, note, None)).collect();
        let mut unknown = (!notes.is_empty()).then(|| Unknown { notes, ..Unknown::default() })?;
        unknown.visit(object, &mut String::new(), &mut Vec::new());
        unknown.misses_selector = misses_selector(object);
        // Such a number of pods would use up the quotas of others.
        if unknown.paths.contains(".spec.replicas") {
            object.set(&["spec", "replicas"], 1);
        }
        Some(unknown)
    }

    fn visit(&mut self, value: &mut Value, path: &mut String, steps: &mut Vec<Option<Str>>) {
        if value.as_str().is_some_and(|text| text.starts_with("ENC[")) {
            *value = format!("{UNKNOWN}{}", self.paths.len()).into();
        }
        if let Some(text) = value.as_str().filter(|text| text.contains(UNKNOWN)) {
            self.paths.extend([path.clone(), path.replacen(".stringData.", ".data.", 1)]);
            self.names.add(steps);
            if let Some((_, resource)) =
                path.split_once(".resources.requests.").or(path.split_once(".resources.limits."))
            {
                self.amounts.insert(resource.to_owned());
            }
            if text.starts_with(UNKNOWN) && !text.contains('.') {
                self.parents.extend(path.rmatch_indices('.').take(2).map(|(at, _)| path[..at].to_owned()));
            }
        }
        self.numbers += usize::from(*value == Value::Int(NUMBER));
        if value.as_object().is_some_and(|members| members.keys().any(|key| key.contains(UNKNOWN))) {
            self.names.add(steps);
        }
        let mut enter = |step: &str, key: Option<&Str>, inner: &mut Value| {
            let length = path.len();
            path.extend([".", step]);
            steps.push(key.cloned());
            self.visit(inner, path, steps);
            steps.pop();
            path.truncate(length);
        };
        if let Some(members) = value.as_object_mut() {
            members.iter_mut().for_each(|(key, member)| enter(key, Some(key), member));
        } else if let Some(items) = value.as_array_mut() {
            items.iter_mut().enumerate().for_each(|(index, item)| enter(&index.to_string(), None, item));
        }
        if path.ends_with(".resources") {
            fit_limits(value);
        }
    }

    /// Replaces the findings that depend on unknown values by a note.
    pub(super) fn excuse(&self, findings: &mut Vec<Found>) {
        Doubt::StandIns(self).apply(findings);
        findings.extend(plain(self.notes.iter().cloned()));
    }

    /// Returns whether a field is an unknown value, or lies within one.
    pub(super) fn covers(&self, field: &str) -> bool {
        let path = dotted(field);
        path.match_indices('.').map(|(at, _)| at).chain([path.len()]).any(|end| self.paths.contains(&path[..end]))
    }

    /// Returns whether a field is covered, or is one of the two around a value of which nothing is known.
    pub(super) fn is_near(&self, field: &str) -> bool {
        self.covers(field) || !field.is_empty() && self.parents.contains(&dotted(field))
    }

    /// Returns whether a CEL rule may read an unknown value.
    pub(super) fn is_read_by(&self, scope: &str, expression: &str) -> bool {
        let prefix = dotted(scope) + ".";
        let is_below = self.paths.range(prefix.clone()..).next().is_some_and(|path| path.starts_with(&prefix));
        self.covers(scope)
            || is_below && self.names.are_read_by(expression)
            || self.is_near(scope) && uses_all_of_self(expression)
    }

    /// Returns whether an update changes something at or below a field that is known both before and after.
    pub(super) fn has_known_change(&self, field: &str, old: &Value, new: &Value) -> bool {
        let steps: Vec<_> = field.split('.').collect();
        old.at(&steps).zip(new.at(&steps)).is_some_and(|(old, new)| self.differ(field, old, new))
    }

    fn differ(&self, field: &str, old: &Value, new: &Value) -> bool {
        match (old, new) {
            _ if old == new || is_stand_in(old) || is_stand_in(new) || self.covers(field) => false,
            (Value::Object(before), Value::Object(after)) => {
                before.keys().chain(after.keys().filter(|key| !before.contains_key(key))).any(|key| {
                    let [old, new] = [old, new].map(|object| object.get(key).unwrap_or(&Value::Null));
                    self.differ(&format!("{field}.{key}"), old, new)
                })
            }
            (Value::Array(before), Value::Array(after)) if before.len() == after.len() => {
                let mut pairs = before.iter().zip(after.iter()).enumerate();
                pairs.any(|(index, (old, new))| self.differ(&format!("{field}.{index}"), old, new))
            }
            _ => true,
        }
    }

    /// Returns whether an amount of a resource is unknown. A quota's name for it may have a prefix.
    pub(super) fn has_amount(&self, resource: &str) -> bool {
        let prefixed = resource.split_once("requests.").or(resource.split_once("limits."));
        self.amounts.contains(prefixed.map_or(resource, |(_, name)| name))
    }

    pub(super) fn repeats_number(&self) -> bool {
        self.numbers > 1
    }

    /// Returns whether a field is compared with an unknown value.
    pub(super) fn bounds(&self, field: &str) -> bool {
        let path = dotted(field);
        BOUNDS.iter().any(|(name, others)| {
            path.rsplit_once(name).is_some_and(|(parent, key)| {
                others.iter().any(|other| self.paths.contains(&format!("{parent}.{other}{key}")))
            })
        })
    }

    /// Returns whether the key or the value that a finding refuses has a stand-in.
    pub(super) fn is_refused_by(found: &Found) -> bool {
        let value = found.encoded_value();
        // The digits may also be part of a name.
        let mut words = value.split(|c: char| !c.is_alphanumeric() && !"-_./".contains(c));
        found.field.contains(UNKNOWN) || value.contains(UNKNOWN) || words.any(|word| word.parse() == Ok(NUMBER))
    }
}

fn is_stand_in(value: &Value) -> bool {
    *value == Value::Int(NUMBER) || value.as_str().is_some_and(|text| text.contains(UNKNOWN))
}

fn misses_selector(workload: &Value) -> bool {
    let map = |path: &[&str]| workload.at(path).and_then(Value::as_object);
    let maps = map(&["spec", "selector", "matchLabels"]).zip(map(&["spec", "template", "metadata", "labels"]));
    maps.is_some_and(|(wanted, labels)| {
        wanted.keys().chain(labels.keys()).all(|key| !key.contains(UNKNOWN))
            && wanted.iter().any(|(key, value)| {
                labels.get(key).is_none_or(|label| label != value && !is_stand_in(label) && !is_stand_in(value))
            })
    })
}

/// Gives the stand-ins of a custom resource the types of its schema. For a wrong type, the server skips all CEL rules.
pub(super) fn fit_types(schema: &Schema, value: &mut Value) {
    let schema = schema.resolve();
    if is_stand_in(value) {
        match (schema.enumeration.first(), &schema.shape) {
            (Some(allowed), _) => *value = allowed.clone(),
            (None, Shape::Integer(_) | Shape::Number) => *value = Value::Int(NUMBER),
            (None, Shape::Boolean) => *value = Value::Bool(false),
            _ => {}
        }
        return;
    }
    match (&schema.shape, value) {
        (Shape::Object(object), Value::Object(members)) => {
            for (name, member) in members.iter_mut() {
                if let Some(field) = object.field(name) {
                    fit_types(&field.schema, member);
                }
            }
        }
        (Shape::Map(values), Value::Object(members)) => {
            members.iter_mut().for_each(|(_, member)| fit_types(values, member))
        }
        (Shape::List(items), list) => list.as_array_mut().into_iter().flatten().for_each(|item| fit_types(items, item)),
        _ => {}
    }
}

/// Gives each unknown limit the amount of its request, which any other stand-in might contradict.
fn fit_limits(resources: &mut Value) {
    let requests = resources.get("requests").cloned().unwrap_or_default();
    for (name, request) in requests.as_object().into_iter().flatten() {
        if resources.at(&["limits", name]).is_some_and(is_stand_in) {
            resources.set(&["limits", name], request.clone());
        }
    }
}

/// Returns the path of a field as the server writes it.
fn dotted(field: &str) -> String {
    if field.is_empty() { String::new() } else { format!(".{}", field.replace('[', ".").replace(']', "")) }
}
