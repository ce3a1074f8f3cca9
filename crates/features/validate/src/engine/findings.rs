//! Turns the server's answers into findings, one for each cause.

use std::collections::HashSet;

use apimachinery::meta::{
    Status,
    refusal::{CauseRecorder, RefusalCause},
};
use registry::resource::Resource;

use super::{
    cause::{Cause, Found, reported},
    cluster::Answer,
    collector::{Notes, REFUSED},
};
use crate::outcome::{Finding, Origin, Rule, Severity};

/// Returns an error at a field.
pub(super) fn error(rule: Rule, field: impl Into<String>, message: impl Into<String>) -> Finding {
    let (field, message) = (field.into(), message.into());
    Finding { severity: Severity::Error, rule, field, message, related: None, offset: None }
}

/// Returns a warning at a field.
pub(super) fn warning(rule: Rule, field: impl Into<String>, message: impl Into<String>) -> Finding {
    Finding { severity: Severity::Warning, ..error(rule, field, message) }
}

/// Returns a note that something about a document was not checked, perhaps because of another.
pub(super) fn unchecked(rule: Rule, message: impl Into<String>, related: Option<Origin>) -> Finding {
    Finding { severity: Severity::Unchecked, related, ..error(rule, "", message) }
}

pub(super) fn has_error(findings: &[Found]) -> bool {
    findings.iter().any(|finding| finding.severity == Severity::Error)
}

/// Returns all that an answer holds.
pub(super) fn of_answer(row: &Resource, answer: &Answer) -> Vec<Found> {
    let mut findings = of_result(answer);
    findings.extend(of_notes(row, &answer.notes));
    for text in &answer.warnings {
        let is_deprecation = row.deprecation.as_ref().is_some_and(|deprecation| deprecation.warning == *text);
        let finding = if is_deprecation { warning(Rule::Deprecation, "apiVersion", text) } else { of_warning(text) };
        findings.push(finding.into());
    }
    findings
}

/// Returns the reasons for a refusal that are not from admission.
pub(super) fn of_result(answer: &Answer) -> Vec<Found> {
    let recorder = &answer.notes.recorder;
    match &answer.result {
        Err(status) if status.is(REFUSED) => Vec::new(),
        Err(status) if status.code == 403 => of_refusal(Rule::Authorization, "", status, recorder),
        Err(status) if status.code == 500 => {
            let found = of_refusal(Rule::Validation, mistyped_field(status), status, recorder);
            found.into_iter().map(|found| Found { cause: Cause::Internal, ..found }).collect()
        }
        Err(status) => of_refusal(Rule::Validation, "", status, recorder),
        Ok(_) => Vec::new(),
    }
}

/// Returns the field that a server-side apply has failed to match with its schema. The 500 has it only in its message.
fn mistyped_field(status: &Status) -> &str {
    status.message.split_once(" .").and_then(|(_, rest)| rest.split(": ").next()).unwrap_or("")
}

/// Returns the errors for a real server's refusal of an apply.
pub fn of_failed_apply(status: &Status) -> Vec<Finding> {
    of_status(Rule::Validation, if status.code == 500 { mistyped_field(status) } else { "" }, status)
}

/// Returns what the admission plugins have said.
pub(super) fn of_notes(row: &Resource, notes: &Notes) -> Vec<Found> {
    let mut findings = Vec::new();
    for (plugin, status) in &notes.refusals {
        let rule = if *plugin == "NoEscalation" { Rule::Authorization } else { Rule::Admission };
        let found = of_refusal(rule, field_of(plugin, &row.kind), status, &notes.recorder);
        findings.extend(found.into_iter().map(|found| Found { plugin, ..found }));
    }
    for (plugin, text) in &notes.warnings {
        let finding = if plugin.ends_with("Webhook") {
            unchecked(Rule::Webhook, text, None)
        } else {
            warning(Rule::Admission, field_of(plugin, &row.kind), text)
        };
        findings.extend(with_causes(finding, "", &notes.recorder).into_iter().map(|found| Found { plugin, ..found }));
    }
    findings
}

/// Returns the field that a plugin's messages are about.
fn field_of(plugin: &str, kind: &str) -> &'static str {
    match (plugin, kind) {
        ("ServiceAccount", "Pod") => "spec.serviceAccountName",
        ("Priority", "Pod") => "spec.priorityClassName",
        ("RuntimeClass", "Pod") => "spec.runtimeClassName",
        ("PodSecurity", "Pod" | "Namespace") => "",
        ("PodSecurity", "PodTemplate") => "template",
        ("PodSecurity", "CronJob") => "spec.jobTemplate.spec.template",
        ("PodSecurity", _) => "spec.template",
        ("NoEscalation", "Role" | "ClusterRole") => "rules",
        ("NoEscalation", _) => "roleRef",
        _ => "",
    }
}

/// Returns an error for each cause of a status, or else one for its message at `field`.
pub(super) fn of_status(rule: Rule, field: &str, status: &Status) -> Vec<Finding> {
    reported(of_refusal(rule, field, status, &CauseRecorder::default()))
}

/// Like [`of_status`], with the typed causes that were recorded.
pub(super) fn of_refusal(rule: Rule, field: &str, status: &Status, recorder: &CauseRecorder) -> Vec<Found> {
    let (mut findings, mut seen) = (Vec::new(), HashSet::new());
    for cause in status.details.iter().flat_map(|details| &details.causes) {
        if seen.insert((&cause.field, &cause.message)) {
            let own = if matches!(cause.field.as_str(), "<nil>" | "[]") { "" } else { &cause.field };
            findings.extend(with_causes(error(rule, own, &cause.message), &cause.field, recorder));
        }
    }
    if findings.is_empty() { with_causes(error(rule, field, &status.message), "", recorder) } else { findings }
}

/// Returns a finding once for each of its causes. `field` is the one that the server gave.
fn with_causes(finding: Finding, field: &str, recorder: &CauseRecorder) -> Vec<Found> {
    let causes = recorder.causes(field, &finding.message);
    if causes.is_empty() {
        return vec![finding.into()];
    }
    let mut all: Vec<Found> = Vec::new();
    for cause in causes {
        let of_policy = all
            .last_mut()
            .filter(|last| matches!(last.cause, Cause::Server(RefusalCause::Denied | RefusalCause::ExpressionFailed)));
        match (cause, of_policy) {
            (RefusalCause::Rule { expression, .. }, Some(refusal)) => refusal.validation = Some(expression),
            (cause, _) => all.push(Found { cause: Cause::Server(cause), ..finding.clone().into() }),
        }
    }
    all
}

/// Reads a warning, which may begin with its field.
fn of_warning(text: &str) -> Finding {
    let is_field = |start: &str| !start.contains(' ') && start.starts_with(|first: char| first.is_ascii_lowercase());
    let (field, message) = text.split_once(": ").filter(|(start, _)| is_field(start)).unwrap_or(("", text));
    warning(Rule::Warning, field, message)
}

/// Removes repetitions: a plugin may speak in both phases, and a server may validate a field twice.
pub(super) fn deduplicate(findings: &mut Vec<Finding>) {
    let mut seen = HashSet::new();
    findings.retain(|found| seen.insert((found.field.clone(), found.message.clone(), found.offset, found.related)));
}
