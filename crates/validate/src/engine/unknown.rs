//! Values that are known only in the cluster: what SOPS has encrypted, and variables. Stand-ins take their place, and
//! what is found about those is dropped.

use std::collections::{BTreeSet, HashSet};

use apimachinery::Value;

use super::{doubts::drop_lone_sequel, findings::unchecked};
use crate::{
    document::UNKNOWN,
    outcome::{Finding, Rule, Severity},
};

/// Stands for an unknown number. It is a valid port and node port, and can be recognized in a message.
pub(super) const NUMBER: i64 = 31_397;

/// The unknown values of a document. Paths have dots between all their steps.
#[derive(Default)]
pub(super) struct Unknown {
    paths: HashSet<String>,
    /// The fields around a value of which nothing is known. Their rules may read it.
    parents: HashSet<String>,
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
            format!(
                "the values with {} were not checked; see --substitute",
                Vec::from_iter(names.iter().cloned()).join(", ")
            )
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
            if text.starts_with(UNKNOWN) && !text.contains('.') {
                self.parents.extend(path.rmatch_indices('.').take(2).map(|(at, _)| path[..at].to_owned()));
            }
        }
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
    }

    /// Replaces the findings that depend on unknown values by a note.
    pub(super) fn excuse(&self, findings: &mut Vec<Finding>) {
        findings.retain(|finding| finding.severity == Severity::Unchecked || !self.explains(finding));
        // A policy's message does not tell which values it has read.
        for finding in findings.iter_mut().filter(|finding| finding.severity == Severity::Error) {
            if finding.rule == Rule::Admission && finding.message.contains("AdmissionPolicy") {
                finding.severity = Severity::Unchecked;
                finding.message.push_str(", unless that is for a value that is not known here");
            }
        }
        drop_lone_sequel(findings);
        findings.extend(self.notes.iter().cloned());
    }

    fn explains(&self, Finding { rule, field, message, .. }: &Finding) -> bool {
        let has_number = message.contains(&NUMBER.to_string());
        match rule {
            Rule::UnknownField | Rule::DuplicateField => return field.contains(UNKNOWN),
            // These messages name the object, whatever they are about.
            Rule::Admission => return has_number || message.contains(UNKNOWN) && message.ends_with("found"),
            _ => {}
        }
        let path = format!(".{}", field.replace('[', ".").replace(']', ""));
        let mut ends = path.match_indices('.').map(|(at, _)| at).chain([path.len()]);
        // A failed `oneOf` has its field only in the message.
        let quoted = message
            .split('"')
            .nth(3)
            .filter(|_| field.is_empty())
            .map(|field| format!(".{}", field.replace('[', ".").replace(']', "")));
        let is_of_rule =
            ["Invalid value: \"object\"", "Invalid value: \"array\""].iter().any(|start| message.starts_with(start))
                || message.strip_prefix("Invalid value: ").is_some_and(|rest| rest.starts_with(char::is_alphabetic));
        has_number
            || message.contains(UNKNOWN)
            || ends.any(|end| self.paths.contains(&path[..end]))
            || is_of_rule && self.parents.contains(&path)
            || quoted.is_some_and(|path| self.paths.contains(&path) || self.parents.contains(&path))
    }
}
