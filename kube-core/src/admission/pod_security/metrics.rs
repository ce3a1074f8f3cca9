//! Counts Pod Security evaluations, exemptions and errors.

use prometheus::{IntCounter, IntCounterVec, Opts};
use registry::admission::{Attributes, Operation};
use server_local::ServerLocal;

use super::policy::{Demand, Level, Version};

/// The families.
struct Families {
    evaluations: IntCounterVec,
    exemptions: IntCounterVec,
    errors: IntCounterVec,
    /// The series of pods that are created and updated where nothing is demanded, which most writes count in.
    privileged: [IntCounter; 2],
}

static FAMILIES: ServerLocal<Families> = ServerLocal::new(|| {
    let family = |name: &str, help: &str, own: &[&str]| {
        let labels = [own, &["request_operation", "resource", "subresource"]].concat();
        IntCounterVec::new(Opts::new(name, help), &labels).expect("constant names are valid")
    };
    let evaluations = family(
        "pod_security_evaluations_total",
        "Policy evaluations, without ignored or exempt requests.",
        &["decision", "policy_level", "policy_version", "mode"],
    );
    let exemptions = family("pod_security_exemptions_total", "Requests that are exempt from Pod Security.", &[]);
    let errors = family("pod_security_errors_total", "Errors that prevented a normal evaluation.", &["fatal"]);
    let privileged = ["create", "update"].map(|operation| {
        for resource in ["pod", "controller"] {
            exemptions.with_label_values(&[operation, resource, ""]);
        }
        evaluations.with_label_values(&["allow", "privileged", "latest", "enforce", operation, "pod", ""])
    });
    Families { evaluations, exemptions, errors, privileged }
});

/// Registers the families.
pub(crate) fn register(metrics: &prometheus::Registry) {
    for family in [&FAMILIES.get().evaluations, &FAMILIES.get().exemptions, &FAMILIES.get().errors] {
        histograms::register(metrics, Ok(family.clone()));
    }
}

/// Counts an evaluation in one mode.
pub(super) fn evaluated(a: &Attributes<'_>, mode: &str, demand: Demand, is_allowed: bool) {
    if is_allowed && demand.level == Level::Privileged && a.subresource.is_empty() {
        return FAMILIES.get().privileged[usize::from(a.operation == Operation::Update)].inc();
    }
    let shown = demand.to_string();
    let (level, version) = shown.split_once(':').unwrap_or_default();
    let version = match demand.version {
        _ if demand.level == Level::Privileged => "latest",
        // Labels can name any version, so the unknown ones share a series.
        Version::Minor(minor) if minor > apimachinery::compatibility::release() => "future",
        _ => version,
    };
    count(&FAMILIES.get().evaluations, &[if is_allowed { "allow" } else { "deny" }, level, version, mode], a);
}

/// Counts an exempt request.
pub(super) fn exempted(a: &Attributes<'_>) {
    count(&FAMILIES.get().exemptions, &[], a);
}

/// Counts an error that prevented the evaluation.
pub(super) fn failed(a: &Attributes<'_>) {
    count(&FAMILIES.get().errors, &["true"], a);
}

/// Counts an evaluation under a policy whose labels are invalid.
pub(super) fn mislabeled(a: &Attributes<'_>) {
    count(&FAMILIES.get().errors, &["false"], a);
}

fn count(family: &IntCounterVec, own: &[&str], a: &Attributes<'_>) {
    let operation = if a.operation == Operation::Create { "create" } else { "update" };
    let resource = if a.is_of("", "pods") { "pod" } else { "controller" };
    family.with_label_values(&[own, &[operation, resource, a.subresource]].concat()).inc();
}
