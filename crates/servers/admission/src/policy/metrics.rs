//! Metrics for policy evaluations and their outcomes, under upstream's names.

use std::time::Duration;

use histograms::owned::{OwnedSeries, Owners};
use prometheus::{HistogramOpts, HistogramVec, IntCounterVec, Opts, Registry};

use crate::{activation::OUT_OF_BUDGET, source::Binding};

/// The metrics of one policy kind.
#[derive(Clone)]
pub(crate) struct Metrics {
    checks: IntCounterVec,
    durations: HistogramVec,
    /// The policies in effect, and the bindings with their policies.
    pub(crate) owners: Owners,
}

/// The histogram buckets, in seconds.
const BUCKETS: [f64; 5] = [0.000_000_5, 0.001, 0.01, 0.1, 1.0];

impl Metrics {
    /// Creates the metrics. `kind` is `validating`, which adds an enforcement action label, or `mutating`.
    pub(crate) fn new(kind: &str) -> Self {
        let labels = ["policy", "policy_binding", "error_type", "enforcement_action"];
        let labels = if kind == "validating" { &labels[..] } else { &labels[..3] };
        let name = |what: &str| format!("apiserver_{kind}_admission_policy_check_{what}");
        let help = "Findings of admission policies by policy, binding, kind of error and what was done.";
        let checks = IntCounterVec::new(Opts::new(name("total"), help), labels);
        let help = "Time of evaluations of admission policies that had findings, in seconds.";
        let durations = HistogramOpts::new(name("duration_seconds"), help).buckets(BUCKETS.to_vec());
        let valid = "constant names and labels are valid";
        Metrics {
            checks: checks.expect(valid),
            durations: HistogramVec::new(durations, labels).expect(valid),
            owners: Owners::default(),
        }
    }

    pub(crate) fn register(&self, registry: &Registry) {
        let owners = self.owners.clone();
        let series =
            OwnedSeries::new(vec![Box::new(self.checks.clone()), Box::new(self.durations.clone())], move |sweep| {
                owners.sweep(sweep, ["policy"]);
                owners.sweep(sweep, ["policy", "policy_binding"]);
            });
        series.register(registry);
    }

    /// Records an evaluation. `error` is the failure type and `action` the enforcement action.
    pub(crate) fn observe(
        &self,
        policy: &str,
        binding: &Binding,
        error: Option<&str>,
        action: Option<&str>,
        elapsed: Duration,
    ) {
        let error = match error {
            None => "no_error",
            Some(text) if text.starts_with("compilation") => "compile_error",
            Some(text) if text.starts_with(OUT_OF_BUDGET) => "out_of_budget",
            Some(_) => "invalid_error",
        };
        let labels: Vec<&str> = [policy, binding.name.as_str(), error].into_iter().chain(action).collect();
        self.checks.with_label_values(&labels).inc();
        self.durations.with_label_values(&labels).observe(elapsed.as_secs_f64());
    }
}
