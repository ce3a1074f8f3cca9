//! Adjusts the server's findings to where a document comes from, and to the repository's exceptions.

use std::{path::Path, sync::Arc};

use crate::{
    document::Deliveries,
    engine::{BY_SCHEMA, doubt_references, drop_lone_sequel},
    input::Reader,
    kustomization,
    outcome::{Finding, Identity, Origin, Rule, Severity},
    settings::Exception,
};

pub(crate) struct Reviser<'a> {
    pub(crate) reader: &'a Reader,
    pub(crate) deliveries: &'a Deliveries,
    pub(crate) exceptions: &'a [Exception],
    /// Whether a snapshot gives all objects of the cluster.
    pub(crate) knows_cluster: bool,
    /// The minor version that was asked for, if the command stands in for kubeconform.
    pub(crate) kubeconform: Option<u32>,
}

impl Reviser<'_> {
    pub(crate) fn revise(&self, origin: Origin, object: &Identity, findings: &mut Vec<Finding>) {
        if findings.is_empty() {
            return;
        }
        if !self.knows_cluster && self.reader.unit(origin).is_some() || self.kubeconform.is_some() {
            doubt_references(findings);
        }
        findings.retain_mut(|finding| match (finding.rule, finding.related) {
            (Rule::DuplicateObject, Some(first)) => self.keeps_duplicate(origin, first, finding),
            // Helm drops the first value before it sends the object.
            (Rule::DuplicateField, _) if self.reader.is_rendered(origin) => {
                finding.severity = Severity::Warning;
                true
            }
            _ => true,
        });
        if let Some(minor) = self.kubeconform {
            findings.iter_mut().for_each(|finding| as_kubeconform(finding, minor));
        }
        let is_scaled_to_zero = |finding: &&mut Finding| {
            finding.field == "spec.minReplicas" && finding.message.ends_with(" 0: must be greater than or equal to 1")
        };
        if let Some(finding) = findings.iter_mut().find(is_scaled_to_zero) {
            finding.message.push_str("; 0 needs --feature-gates=HPAScaleToZero=true");
        }
        let has_variable = |finding: &&mut Finding| {
            finding.severity == Severity::Error && finding.rule == Rule::Validation && finding.message.contains("${")
        };
        for finding in findings.iter_mut().filter(has_variable) {
            finding.message.push_str("; the variable was not replaced, which takes Flux's postBuild or --substitute");
        }
        if self.deliveries.get(&origin).is_some_and(|delivery| delivery.is_fragment) {
            for finding in findings
                .iter_mut()
                .filter(|finding| finding.severity == Severity::Error && finding.rule != Rule::UnknownField)
            {
                finding.severity = Severity::Unchecked;
                finding.message.push_str("; its kustomization was not built, and may change that");
            }
        }
        let is_unused = self.deliveries.get(&origin).is_some_and(|delivery| delivery.is_unused);
        // It may be a patch that is no longer used, or need one.
        if is_unused && findings.iter().any(|finding| finding.message.contains("Required value")) {
            for finding in findings.iter_mut().filter(|finding| finding.severity == Severity::Error) {
                finding.severity = Severity::Unchecked;
                finding.message.push_str("; no kustomization uses this, so it may be incomplete");
            }
        }
        findings.retain(|finding| {
            self.exceptions.iter().filter(|exception| exception.accepts(origin, object, finding)).count() == 0
        });
        drop_lone_sequel(findings);
        if self.deliveries.get(&origin).is_some_and(|delivery| delivery.is_leftover) {
            for finding in findings.iter_mut().filter(|finding| finding.severity == Severity::Error) {
                finding.severity = Severity::Warning;
                finding.message.push_str("; no cluster receives this");
            }
        }
    }

    fn keeps_duplicate(&self, origin: Origin, first: Origin, finding: &mut Finding) -> bool {
        if let Some((one, other)) = self.reader.unit(origin).zip(self.reader.unit(first)) {
            // Files side by side that no tool applies may be alternatives.
            let is_loose = !self.reader.is_rendered(origin) && self.reader.name(origin) != self.reader.name(first);
            if is_loose && self.deliveries.get(&origin).is_some_and(|delivery| delivery.mode.is_none()) {
                finding.severity = Severity::Warning;
            }
            return Arc::ptr_eq(one, other);
        }
        let [one, other] = [origin, first].map(|origin| Path::new(self.reader.name(origin)));
        let is_of_overlay = |file: &Path| file.parent().and_then(kustomization::file_in).is_some();
        if one.parent() != other.parent()
            && (one.file_name() == other.file_name() || is_of_overlay(one) || is_of_overlay(other))
        {
            finding.severity = Severity::Warning;
            finding.message.push_str("; if the directories are for different clusters, use --render");
        }
        self.kubeconform.is_none()
    }
}

fn as_kubeconform(finding: &mut Finding, minor: u32) {
    let removed = finding
        .message
        .split_once("it was removed in v1.")
        .and_then(|(_, rest)| rest.split(';').next()?.parse::<u32>().ok());
    if removed.is_some_and(|removed| removed > minor) || finding.message.contains("already allocated") {
        finding.severity = Severity::Unchecked;
    }
    // There a schema that forbids other fields does so without -strict.
    if finding.message.ends_with(BY_SCHEMA) && finding.field.contains('.') && !finding.field.starts_with("metadata.") {
        finding.severity = Severity::Error;
    }
}
