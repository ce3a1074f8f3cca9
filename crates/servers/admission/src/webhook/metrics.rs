//! Metrics for webhook calls and their outcomes, under upstream's names.

use std::time::Duration;

use apimachinery::compatibility::Change;
use histograms::owned::{Owners, Removable};
use prometheus::{HistogramOpts, HistogramVec, IntCounterVec, Opts, Registry};
use registry::admission::Operation;

/// The metrics of both plugins; `kind` is `admit` or `validating`.
#[derive(Clone)]
pub(crate) struct Metrics {
    durations: HistogramVec,
    requests: IntCounterVec,
    /// Under each of the names that the release has for them.
    rejections: Vec<IntCounterVec>,
    open: Vec<IntCounterVec>,
    exclusions: IntCounterVec,
    /// The names of the webhooks in effect.
    pub(super) owners: Owners,
}

/// The histogram buckets, in seconds.
const BUCKETS: [f64; 8] = [0.005, 0.025, 0.1, 0.5, 1.0, 2.5, 10.0, 25.0];

impl Metrics {
    pub(crate) fn new() -> Self {
        let valid = "constant names and labels are valid";
        let counter =
            |name: &str, help: &str, labels: &[&str]| IntCounterVec::new(Opts::new(name, help), labels).expect(valid);
        let twins = |names: [&str; 2], help: &str, labels: &[&str]| {
            let served = if Change::RevisedMetrics.applies() { &names[..] } else { &names[..1] };
            served.iter().map(|name| counter(name, help, labels)).collect::<Vec<_>>()
        };
        let durations = HistogramOpts::new(
            "apiserver_admission_webhook_admission_duration_seconds",
            "Time of calls of admission webhooks, in seconds.",
        );
        Metrics {
            durations: HistogramVec::new(
                durations.buckets(BUCKETS.to_vec()),
                &["name", "type", "operation", "rejected"],
            )
            .expect(valid),
            requests: counter(
                "apiserver_admission_webhook_request_total",
                "Calls of admission webhooks by the code of what came of them.",
                &["name", "type", "operation", "code", "rejected"],
            ),
            rejections: twins(
                ["apiserver_admission_webhook_rejection_count", "apiserver_admission_webhook_rejection_total"],
                "Writes that webhooks, or their failures, have refused.",
                &["name", "type", "operation", "error_type", "rejection_code"],
            ),
            open: twins(
                ["apiserver_admission_webhook_fail_open_count", "apiserver_admission_webhook_fail_open_total"],
                "Failures of admission webhooks that were ignored.",
                &["name", "type"],
            ),
            exclusions: counter(
                "apiserver_admission_match_condition_exclusions_total",
                "Writes that match conditions have kept from webhooks.",
                &["name", "kind", "type", "operation"],
            ),
            owners: Owners::default(),
        }
    }

    pub(crate) fn register(&self, registry: &Registry) {
        let mut families: Vec<Box<dyn Removable>> =
            vec![Box::new(self.durations.clone()), Box::new(self.requests.clone()), Box::new(self.exclusions.clone())];
        for family in self.rejections.iter().chain(&self.open) {
            families.push(Box::new(family.clone()));
        }
        self.owners.series(["name"], families).register(registry);
    }

    pub(super) fn called(
        &self,
        name: &str,
        kind: &str,
        operation: Operation,
        rejected: bool,
        code: u16,
        elapsed: Duration,
    ) {
        let (rejected, operation) = (if rejected { "true" } else { "false" }, operation.name());
        self.durations.with_label_values(&[name, kind, operation, rejected]).observe(elapsed.as_secs_f64());
        self.requests.with_label_values(&[name, kind, operation, &code.min(600).to_string(), rejected]).inc();
    }

    pub(super) fn rejected(&self, name: &str, kind: &str, operation: Operation, error: &str, code: u16) {
        // Each code outside the HTTP range would otherwise create a series.
        let code = code.min(600).to_string();
        for family in &self.rejections {
            family.with_label_values(&[name, kind, operation.name(), error, &code]).inc();
        }
    }

    pub(super) fn failed_open(&self, name: &str, kind: &str) {
        for family in &self.open {
            family.with_label_values(&[name, kind]).inc();
        }
    }

    pub(super) fn excluded(&self, name: &str, kind: &str, operation: Operation) {
        self.exclusions.with_label_values(&[name, "webhook", kind, operation.name()]).inc();
    }
}
