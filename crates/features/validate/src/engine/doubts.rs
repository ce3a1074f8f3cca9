//! The table from a finding's cause, and from what is not known about the real cluster, to its severity.

use apimachinery::meta::refusal::RefusalCause::{
    self, Allocated, Combinator, Denied, ExpressionFailed, LimitRange, MissingParameter, MissingReference, PodSecurity,
    QuotaExceeded, QuotaNeedsAmounts, RulesSkipped,
};

use super::{
    cause::{
        Cause::{Internal, NotInSchema, Other, Removed, Server},
        Found,
    },
    partial_export::PartialExport,
    unknown::Unknown,
};
use crate::{
    document::UNKNOWN,
    outcome::{Rule, Severity},
};

/// A way in which the real cluster may differ from what was judged.
#[derive(Clone, Copy)]
pub(crate) enum Doubt<'a> {
    /// Variables or encrypted values have stand-ins.
    StandIns(&'a Unknown),
    /// A mutating webhook would see the object first.
    Webhook,
    /// The chart was rendered without some of its values.
    ChartValues,
    /// The cluster may have objects that were not given.
    OtherObjects,
    /// An export may lack the parameters of its policies.
    Parameters(&'a PartialExport),
    /// The exported usage of this namespace's quotas may include the object.
    Usage(&'a PartialExport, &'a str),
    /// The object was judged as new beside the one that it replaces.
    Repeat,
    /// Admission has seen an invalid object, as it never does on a server.
    InvalidObject,
    /// The document's kustomization was not built.
    Fragment,
    /// The document may lack a required field, and no kustomization uses it.
    Unused,
    /// No cluster receives the document.
    Leftover,
    /// The command stands in for kubeconform, which judges documents one by one for this minor version.
    Kubeconform(u32),
}

/// What becomes of a finding.
enum Effect {
    Stands,
    Dropped,
    /// An error is only not checked, and these words are added to its message.
    Unchecked(&'static str),
    /// The same, but it becomes a warning.
    Warning(&'static str),
    Error,
}

/// The table. The first row that matches decides.
fn effect(doubt: Doubt<'_>, found: &Found) -> Effect {
    use Doubt::*;
    use Effect::*;
    match (doubt, &found.cause) {
        (StandIns(_), _) if found.severity == Severity::Unchecked || found.is_certain => Stands,
        (StandIns(_), Server(Denied | ExpressionFailed | MissingParameter(_))) => {
            Unchecked(", unless that is for a value that is not known here")
        }
        (StandIns(unknown), _) if is_due_to(unknown, found) => Dropped,
        (Webhook, Server(cause)) if may_be_omission(found, cause) => {
            Unchecked(", unless the mutating webhook sees to that")
        }
        (ChartValues, Server(cause))
            if may_be_omission(found, cause) || found.is_null() || found.text() == Some("") =>
        {
            Unchecked(", unless the values that are not known here see to that")
        }
        (OtherObjects, Server(MissingReference(_))) => Unchecked(", unless the cluster has it; give it with --with"),
        (Parameters(export), Server(MissingParameter(policy))) if export.has_policy(policy) => {
            Unchecked(", unless the cluster has the parameter; give it with --with")
        }
        (Usage(export, namespace), Server(QuotaExceeded(quota, excesses)))
            if export.fits_without_usage(namespace, quota, excesses) =>
        {
            Unchecked(", unless that usage is its own; give what runs with --against")
        }
        (Repeat, Server(Allocated | QuotaExceeded(..))) => Dropped,
        // An expression may count on what validation guarantees.
        (InvalidObject, Server(ExpressionFailed)) => Dropped,
        (Fragment, _) if found.rule != Rule::UnknownField => {
            Unchecked("; its kustomization was not built, and may change that")
        }
        (Unused, _) => Unchecked("; no kustomization uses this, so it may be incomplete"),
        (Leftover, _) => Warning("; no cluster receives this"),
        (Kubeconform(minor), Removed(since)) if *since > minor => Unchecked(""),
        (Kubeconform(_), Server(Allocated)) => Dropped,
        // There a schema that forbids other fields does so without -strict.
        (Kubeconform(_), NotInSchema) if found.field.contains('.') && !found.field.starts_with("metadata.") => Error,
        _ => Stands,
    }
}

/// Returns whether more fields might cure a finding.
fn may_be_omission(found: &Found, cause: &RefusalCause) -> bool {
    match cause {
        RefusalCause::Rule { kind: None, .. } | QuotaNeedsAmounts => true,
        // Mutating policies run before webhooks.
        Denied | ExpressionFailed => found.plugin == "ValidatingAdmissionPolicy",
        LimitRange(violations) => violations.iter().all(|violation| violation.is_unset),
        PodSecurity { is_unset, .. } => *is_unset,
        _ => found.is_required(),
    }
}

/// Returns whether a finding is about a stand-in.
fn is_due_to(unknown: &Unknown, found: &Found) -> bool {
    match (&found.cause, found.rule) {
        (_, Rule::UnknownField | Rule::DuplicateField) => found.field.contains(UNKNOWN),
        (Server(RefusalCause::Rule { scope, expression, .. }), _) => {
            unknown.covers(&found.field) || unknown.is_read_by(scope, expression)
        }
        (Server(Combinator(scope)), _) => unknown.is_near(scope),
        (Server(MissingReference(name)), _) => name.contains(UNKNOWN),
        (Server(QuotaExceeded(_, excesses)), _) => excesses.iter().all(|excess| unknown.has_amount(&excess.resource)),
        (Server(LimitRange(violations)), _) => {
            violations.iter().all(|violation| unknown.has_amount(&violation.resource))
        }
        (_, Rule::Admission) => found.plugin == "Priority" && unknown.names.has_field("priority"),
        (_, Rule::Validation) if unknown.misses_selector && found.field == "spec.template.metadata.labels" => {
            // The refused value is all the labels. Any other error there is about a single one.
            found.text().is_some() && Unknown::is_refused_by(found)
        }
        // What a changed CRD breaks in another object may quote a rule.
        (Other, Rule::Validation) if found.related.is_some() => false,
        // The items of a list may have the same stand-in as their key.
        (Internal, _) => unknown.repeats_number(),
        (_, Rule::Kind) => unknown.covers("apiVersion") || unknown.covers("kind"),
        (_, Rule::Authorization) => {
            ["metadata.name", "metadata.namespace", &found.field].iter().any(|field| unknown.covers(field))
        }
        _ => unknown.covers(&found.field) || Unknown::is_refused_by(found) || unknown.bounds(&found.field),
    }
}

impl Doubt<'_> {
    /// Changes findings as the table says.
    pub(crate) fn apply(self, findings: &mut Vec<Found>) {
        findings.retain_mut(|found| {
            match effect(self, found) {
                Effect::Dropped => return false,
                Effect::Unchecked(words) if found.severity == Severity::Error => {
                    found.severity = Severity::Unchecked;
                    found.message.push_str(words);
                }
                Effect::Warning(words) if found.severity == Severity::Error => {
                    found.severity = Severity::Warning;
                    found.message.push_str(words);
                }
                Effect::Error => found.severity = Severity::Error,
                Effect::Stands | Effect::Unchecked(_) | Effect::Warning(_) => {}
            }
            true
        });
        drop_lone_sequel(findings);
    }
}

/// Applies [`Doubt::Webhook`] to the findings of one request, if a mutating webhook matches it.
pub(super) fn of_webhooks(findings: &mut Vec<Found>) {
    if findings.iter().any(|found| found.rule == Rule::Webhook && found.plugin == "MutatingAdmissionWebhook") {
        Doubt::Webhook.apply(findings);
    }
}

/// Removes the server's remark that it has skipped the CEL rules of an invalid object, if no other error is left.
pub(crate) fn drop_lone_sequel(findings: &mut Vec<Found>) {
    let is_sequel = |found: &Found| matches!(found.cause, Server(RulesSkipped));
    let is_invalid = |found: &Found| found.severity == Severity::Error && found.rule == Rule::Validation;
    if findings.iter().all(|found| is_sequel(found) || !is_invalid(found)) {
        findings.retain(|found| !is_sequel(found));
    }
}
