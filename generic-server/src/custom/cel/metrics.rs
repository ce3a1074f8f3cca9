//! Latency metrics for CEL validation rules and for ratcheting comparisons, under upstream's names.

use std::time::Duration;

use prometheus::{Histogram, HistogramOpts, Registry, exponential_buckets};
use server_local::ServerLocal;

/// The metric families.
static FAMILIES: ServerLocal<[Histogram; 3]> = ServerLocal::new(|| {
    let compilations =
        HistogramOpts::new("apiserver_cel_compilation_duration_seconds", "Time to compile rules, in seconds.");
    let evaluations =
        HistogramOpts::new("apiserver_cel_evaluation_duration_seconds", "Time to evaluate rules, in seconds.");
    let comparisons = HistogramOpts::new(
        "apiextensions_apiserver_validation_ratcheting_seconds",
        "Time of updates to compare what is wrong with what was there before, in seconds.",
    );
    let comparisons = comparisons.buckets(exponential_buckets(0.00001, 4.0, 10).expect("constant arguments"));
    [compilations, evaluations, comparisons].map(|opts| Histogram::with_opts(opts).expect("constant names are valid"))
});

/// Registers the metrics with the server.
pub fn register(registry: &Registry) {
    for family in &*FAMILIES.get() {
        registry.register(Box::new(family.clone())).expect("each name is registered once");
    }
}

/// Records the time taken to compile a schema's rules.
pub(super) fn compiled(took: Duration) {
    FAMILIES.get()[0].observe(took.as_secs_f64());
}

/// Records the time taken to evaluate a schema's rules on a value.
pub(super) fn evaluated(took: Duration) {
    FAMILIES.get()[1].observe(took.as_secs_f64());
}

/// Records the time taken to ratchet an update's errors against the old object.
pub(crate) fn compared(took: Duration) {
    FAMILIES.get()[2].observe(took.as_secs_f64());
}
