//! Values that are known only in the cluster: what SOPS has encrypted, and variables. Stand-ins take their place, and
//! what is found about those is dropped.

use std::collections::{BTreeSet, HashSet};

use apimachinery::Value;

use super::{
    cause::{Found, plain},
    doubts::Doubt,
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
    /// The names of the fields that hold them, directly or in a list.
    fields: HashSet<String>,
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
        unknown.visit(object, &mut String::new());
        // Such a number of pods would use up the quotas of others.
        if unknown.paths.contains(".spec.replicas") {
            object.set(&["spec", "replicas"], 1);
        }
        Some(unknown)
    }

    fn visit(&mut self, value: &mut Value, path: &mut String) {
        if value.as_str().is_some_and(|text| text.starts_with("ENC[")) {
            *value = format!("{UNKNOWN}{}", self.paths.len()).into();
        }
        if let Some(text) = value.as_str().filter(|text| text.contains(UNKNOWN)) {
            self.paths.extend([path.clone(), path.replacen(".stringData.", ".data.", 1)]);
            self.fields.extend(path.rsplit('.').find(|step| step.parse::<usize>().is_err()).map(str::to_owned));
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
        let mut enter = |step: &str, inner: &mut Value| {
            let length = path.len();
            path.extend([".", step]);
            self.visit(inner, path);
            path.truncate(length);
        };
        if let Some(members) = value.as_object_mut() {
            members.iter_mut().for_each(|(key, member)| enter(key, member));
        } else if let Some(items) = value.as_array_mut() {
            items.iter_mut().enumerate().for_each(|(index, item)| enter(&index.to_string(), item));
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

    /// Returns whether a CEL rule has an unknown value below it, and names the field of one.
    pub(super) fn is_named_by(&self, scope: &str, expression: &str) -> bool {
        let prefix = dotted(scope) + ".";
        let is_below = self.paths.range(prefix.clone()..).next().is_some_and(|path| path.starts_with(&prefix));
        is_below && expression.split(|c: char| !c.is_alphanumeric() && c != '_').any(|word| self.has_field(word))
    }

    pub(super) fn has_field(&self, name: &str) -> bool {
        self.fields.contains(name)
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

/// Gives each unknown limit the amount of its request, which any other stand-in might contradict.
fn fit_limits(resources: &mut Value) {
    let requests = resources.get("requests").cloned().unwrap_or_default();
    let is_unknown =
        |limit: &Value| *limit == Value::Int(NUMBER) || limit.as_str().is_some_and(|text| text.contains(UNKNOWN));
    for (name, request) in requests.as_object().into_iter().flatten() {
        if resources.at(&["limits", name]).is_some_and(is_unknown) {
            resources.set(&["limits", name], request.clone());
        }
    }
}

/// Returns the path of a field as the server writes it.
fn dotted(field: &str) -> String {
    if field.is_empty() { String::new() } else { format!(".{}", field.replace('[', ".").replace(']', "")) }
}
