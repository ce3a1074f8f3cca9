//! Errors that are not certain, because the real cluster has more than is known here.

use std::collections::{HashMap, HashSet};

use apimachinery::{
    Str, Value,
    meta::{Meta, Quantity},
};

use super::{
    context::{Context, Source},
    order::Stage,
};
use crate::outcome::{Finding, Rule, Severity};

fn errors(findings: &mut [Finding]) -> impl Iterator<Item = &mut Finding> {
    findings.iter_mut().filter(|finding| finding.severity == Severity::Error)
}

fn doubt(finding: &mut Finding, unless: &str) {
    finding.severity = Severity::Unchecked;
    finding.message.extend([", unless ", unless]);
}

/// Removes the server's remark that it has skipped the CEL rules of an invalid object, if no other error is left.
pub(crate) fn drop_lone_sequel(findings: &mut Vec<Finding>) {
    let is_sequel = |finding: &Finding| finding.message.contains("some validation rules were not checked");
    if errors(findings).all(|finding| is_sequel(finding) || finding.rule != Rule::Validation) {
        findings.retain(|finding| !is_sequel(finding));
    }
}

/// Doubts the errors about what is missing in a request, if a mutating webhook would see it first.
pub(super) fn of_webhooks(findings: &mut Vec<Finding>) {
    if !findings.iter().any(|finding| finding.rule == Rule::Webhook && finding.message.starts_with("the mutating")) {
        return;
    }
    for finding in errors(findings) {
        let says = |words| finding.message.contains(words);
        let is_curable = match finding.rule {
            Rule::Validation => says("Required value") || says("no such key"),
            Rule::Admission => {
                says("ValidatingAdmissionPolicy")
                    || says("must specify")
                    || says("is specified")
                    || says("must set") && !says("must not")
            }
            _ => false,
        };
        if is_curable {
            doubt(finding, "the mutating webhook sees to that");
        }
    }
    drop_lone_sequel(findings);
}

/// Doubts that a pod's service account, priority class or runtime class is missing.
pub(crate) fn of_references(findings: &mut [Finding]) {
    for finding in errors(findings).filter(|finding| super::pods::REFERENCES.contains(&&*finding.field)) {
        if finding.message.ends_with("found") {
            doubt(finding, "the cluster has it; give it with --with");
        }
    }
}

/// What `--with` shows of a cluster, without all that belongs to it.
#[derive(Default)]
pub(super) struct PartialExport {
    /// The policies and bindings with parameters.
    policies: HashSet<Str>,
    /// The usage that quotas came with, by namespace and name.
    usage: HashMap<(Str, Str), Value>,
    /// The namespaces whose workloads are known.
    with_workloads: HashSet<Str>,
}

impl PartialExport {
    pub(super) fn of(context: &[Context], default: &str) -> Self {
        let mut export = PartialExport::default();
        for Context { value, source, .. } in context {
            let meta = Meta::of(value);
            let namespace = Str::from(if meta.namespace().is_empty() { default } else { meta.namespace() });
            match (Stage::of(value), source) {
                (Stage::BindingsWithParameters, Source::With) => {
                    export.policies.extend(value.str_at(&["spec", "policyName"]).map(Str::from))
                }
                (Stage::Limits, Source::With) => export
                    .usage
                    .extend(value.at(&["status", "used"]).map(|used| ((namespace, meta.name().into()), used.clone()))),
                (Stage::Pods, _) => drop(export.with_workloads.insert(namespace)),
                _ => {}
            }
        }
        export
    }

    /// Doubts missing parameters, and quotas whose usage may be that of an object which only seems new.
    pub(super) fn doubt(&self, object: &Value, is_new: bool, findings: &mut [Finding]) {
        let namespace = Meta::of(object).namespace();
        for finding in errors(findings).filter(|finding| finding.rule == Rule::Admission) {
            let message = &finding.message;
            let lacks_parameter = message.contains("no params found") || message.contains("referenced by paramKind");
            let may_exist = is_new && !(Stage::of(object) == Stage::Pods && self.with_workloads.contains(namespace));
            if lacks_parameter && message.split(['\'', '"']).any(|name| self.policies.contains(name)) {
                doubt(finding, "the cluster has the parameter; give it with --with");
            } else if may_exist && self.fits_without_usage(namespace, message) == Some(true) {
                doubt(finding, "that usage is its own; give what runs with --against");
            }
        }
    }

    /// Reads a quota's refusal, and returns whether the request fits once the exported usage is taken away.
    fn fits_without_usage(&self, namespace: &str, message: &str) -> Option<bool> {
        let (name, rest) = message.split_once("exceeded quota: ")?.1.split_once(", requested: ")?;
        let (requested, rest) = rest.split_once(", used: ")?;
        let (used, limited) = rest.split_once(", limited: ")?;
        let exported = self.usage.get(&(namespace.into(), name.into()))?;
        let copies = match message.splitn(5, ' ').collect::<Vec<_>>()[..] {
            ["only", created, "of", wanted, _] => wanted.parse::<i64>().ok()? - created.parse::<i64>().ok()?,
            _ => 1,
        };
        let amount = |pair: &str| Quantity::from_value(&pair.split_once('=')?.1.into()).ok();
        for ((requested, used), limited) in requested.split(',').zip(used.split(',')).zip(limited.split(',')) {
            let (mut needed, mut room) = (amount(requested)?, amount(limited)?);
            needed.mul(copies);
            needed.add(&amount(used)?);
            room.add(&Quantity::from_value(exported.get(requested.split_once('=')?.0)?).ok()?);
            if needed > room {
                return Some(false);
            }
        }
        Some(true)
    }
}
