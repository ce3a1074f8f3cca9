//! Adjusts the server's findings to where a document comes from, and to the repository's exceptions.

use std::{path::Path, sync::Arc};

use apimachinery::{Value, meta::BadValue};

use crate::{
    document::Deliveries,
    engine::{Doubt, Found, drop_lone_sequel},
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
    pub(crate) fn revise(&self, origin: Origin, object: &Identity, findings: &mut Vec<Found>) {
        if findings.is_empty() {
            return;
        }
        if !self.knows_cluster && self.reader.unit(origin).is_some() || self.kubeconform.is_some() {
            Doubt::OtherObjects.apply(findings);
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
            Doubt::Kubeconform(minor).apply(findings);
        }
        for found in findings.iter_mut() {
            advise(object, found);
        }
        if let Some(delivery) = self.deliveries.get(&origin) {
            if delivery.lacks_values {
                Doubt::ChartValues.apply(findings);
            }
            if delivery.is_fragment {
                Doubt::Fragment.apply(findings);
            }
            // It may be a patch that is no longer used, or need one.
            if delivery.is_unused && findings.iter().any(Found::may_be_incomplete) {
                Doubt::Unused.apply(findings);
            }
        }
        findings.retain(|finding| {
            self.exceptions.iter().filter(|exception| exception.accepts(origin, object, finding)).count() == 0
        });
        drop_lone_sequel(findings);
        if self.deliveries.get(&origin).is_some_and(|delivery| delivery.is_leftover) {
            Doubt::Leftover.apply(findings);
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

/// Adds to a message the flag that may cure its error.
fn advise(object: &Identity, found: &mut Found) {
    let is_minimum = object.kind == "HorizontalPodAutoscaler" && found.field == "spec.minReplicas";
    if is_minimum && matches!(found.value(), Some(BadValue::Value(Value::Int(0)))) {
        found.message.push_str("; 0 needs --feature-gates=HPAScaleToZero=true");
    }
    if found.severity == Severity::Error && found.encoded_value().contains("${") {
        found.message.push_str("; the variable was not replaced, which takes Flux's postBuild or --substitute");
    }
}
