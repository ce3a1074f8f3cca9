//! Measures the time spent checking whether a write changes only timestamps.

use std::time::{Duration, Instant};

use apimachinery::{
    Value,
    patch::apply::{Compared, keep_times},
};
use prometheus::{Histogram, HistogramOpts, HistogramVec};
use server_local::ServerLocal;

/// Bucket bounds, in seconds.
const BUCKETS: [f64; 10] = [0.0001, 0.0003, 0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1.0, 5.0];

/// The metric family and its series by outcome.
static COMPARISONS: ServerLocal<(HistogramVec, [Histogram; 3])> = ServerLocal::new(|| {
    let opts = HistogramOpts::new(
        "apiserver_request_timestamp_comparison_time",
        "Time to tell whether an update changes nothing but times, in seconds.",
    );
    let family = HistogramVec::new(opts.buckets(BUCKETS.to_vec()), &["code_path"]).expect("constant names are valid");
    let paths = ["unequal_objects_fast", "unequal_objects_slow", "equal_objects"];
    let of_paths = paths.map(|path| family.with_label_values(&[path]));
    (family, of_paths)
});

/// Registers `apiserver_request_timestamp_comparison_time`.
pub fn register_timestamp_comparisons(metrics: &prometheus::Registry) {
    histograms::register(metrics, Ok(COMPARISONS.get().0.clone()));
}

/// Calls [`keep_times`] and records its duration.
pub(crate) fn keep_times_timed(old: &Value, new: &mut Value) -> Compared {
    let begun = Instant::now();
    let outcome = keep_times(old, new);
    note(outcome, begun.elapsed());
    outcome
}

fn note(outcome: Compared, took: Duration) {
    COMPARISONS.get().1[outcome as usize].observe(took.as_secs_f64());
}
