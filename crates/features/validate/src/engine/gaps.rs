//! What an invalid document leaves unchecked in those that it would govern.

use std::collections::HashMap;

use apimachinery::{
    Value,
    fields::items,
    meta::{GroupKind, Meta, kind_of},
};
use registry::resource::Resource;

use super::{
    findings::unchecked,
    order::{ADMISSION, Stage, configures_admission, defined_kind},
};
use crate::outcome::{Finding, Origin, Rule};

/// The number of invalid documents that are named for one that they would govern.
const MAX_NAMED: usize = 3;

/// The invalid documents, by what they would govern.
#[derive(Default)]
pub(super) struct Gaps {
    kinds: HashMap<GroupKind, Finding>,
    namespaces: HashMap<String, Vec<Finding>>,
    /// Policies and webhooks, with their rules. One whose rules cannot be read may match anything.
    rules: Vec<(Vec<Value>, Finding)>,
}

impl Gaps {
    /// Notes an invalid document. For a binding, `policy` is the one that it names.
    pub(super) fn add(&mut self, object: &Value, policy: Option<&Value>, origin: Option<Origin>) {
        let (kind, meta) = (kind_of(object), Meta::of(object));
        let message = format!("not checked against the {} {:?}, which is invalid", kind.kind, meta.name());
        let finding = unchecked(Rule::Admission, message, origin);
        match Stage::of(object) {
            Stage::Definitions => {
                drop(self.kinds.insert(defined_kind(object), Finding { rule: Rule::Kind, ..finding }))
            }
            Stage::Namespaces => self.namespaces.entry(meta.name().to_owned()).or_default().push(finding),
            Stage::Limits => self.namespaces.entry(meta.namespace().to_owned()).or_default().push(finding),
            // A binding without its policy does nothing.
            _ if configures_admission(object) && (policy.is_some() || !kind.kind.ends_with("Binding")) => {
                let of_policy = items(policy.unwrap_or(object), &["spec", "matchConstraints", "resourceRules"]);
                let of_webhooks = items(object, &["webhooks"]).iter().flat_map(|webhook| items(webhook, &["rules"]));
                self.rules.push((of_policy.iter().chain(of_webhooks).cloned().collect(), finding));
            }
            _ => {}
        }
    }

    /// Returns the note about a kind's CRD, if that is invalid.
    pub(super) fn of_kind(&self, kind: &GroupKind) -> Option<&Finding> {
        self.kinds.get(kind)
    }

    /// Returns the notes for an object of a row.
    pub(super) fn of(&self, row: &Resource, namespace: &str) -> Vec<Finding> {
        let may_list = |rule: &Value, field: &str, name: &str| {
            let names = items(rule, &[field]);
            let is_match = |listed: &str| listed == name || listed == "*" || listed == "*/*";
            names.is_empty() || names.iter().any(|listed| listed.as_str().is_none_or(is_match))
        };
        let may_match =
            |rule: &Value| may_list(rule, "apiGroups", &row.group) && may_list(rule, "resources", &row.plural);
        let rules = self.rules.iter().filter(|_| row.group != ADMISSION);
        let rules = rules.filter(|(rules, _)| rules.is_empty() || rules.iter().any(may_match));
        let of_kind = self.of_kind(&GroupKind::new(row.group.clone(), row.kind.clone()));
        let of_namespace = self.namespaces.get(namespace).filter(|_| row.namespaced).into_iter().flatten();
        let all = of_kind.into_iter().chain(of_namespace).chain(rules.map(|(_, finding)| finding));
        all.take(MAX_NAMED).cloned().collect()
    }
}
