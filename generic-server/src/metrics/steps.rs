//! Measures pipeline step latency for every request. Counters are per thread, so recording a step takes a few
//! nanoseconds and avoids cache line contention.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use histograms::families::{describe, family, histogram, labels};
use parking_lot::Mutex;
use prometheus::{
    core::{Collector, Desc},
    proto::{MetricFamily, MetricType},
};
use server_local::ServerLocal;

/// The timed steps, which correspond to upstream's filters.
#[derive(Clone, Copy)]
pub(crate) enum PipelineStep {
    Authentication,
    Audit,
    Impersonation,
    ConstrainedImpersonation,
    PriorityAndFairness,
    Authorization,
}

impl PipelineStep {
    /// Returns the step's name in metrics and traces.
    pub(crate) fn name(self) -> &'static str {
        NAMES[self as usize]
    }
}

/// The metric labels, in [`PipelineStep`] order.
const NAMES: [&str; 6] =
    ["authentication", "audit", "impersonation", "constrainedimpersonation", "priorityandfairness", "authorization"];

/// Bucket bounds, in nanoseconds.
const BOUNDS: [u64; 13] = [
    100_000,
    300_000,
    1_000_000,
    3_000_000,
    10_000_000,
    30_000_000,
    100_000_000,
    300_000_000,
    1_000_000_000,
    5_000_000_000,
    10_000_000_000,
    15_000_000_000,
    30_000_000_000,
];

const NAME: &str = "apiserver_request_filter_duration_seconds";
const HELP: &str = "Time that a step of the pipeline took, in seconds.";

/// One thread's counts, written only by that thread.
#[derive(Default)]
struct Counted {
    steps: [OfStep; 6],
}

#[derive(Default)]
struct OfStep {
    /// The counts by bucket, including the overflow bucket.
    counts: [AtomicU64; BOUNDS.len() + 1],
    nanos: AtomicU64,
}

impl Counted {
    fn note(&self, step: PipelineStep, took: Duration) {
        let nanos = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        let place = BOUNDS.iter().position(|bound| nanos <= *bound).unwrap_or(BOUNDS.len());
        let OfStep { counts, nanos: sum } = &self.steps[step as usize];
        add(&counts[place], 1);
        add(sum, nanos);
    }

    fn take_over(&self, other: &Counted) {
        for (mine, others) in self.steps.iter().zip(&other.steps) {
            mine.counts.iter().zip(&others.counts).for_each(|(mine, other)| add(mine, other.load(Ordering::Relaxed)));
            add(&mine.nanos, others.nanos.load(Ordering::Relaxed));
        }
    }
}

/// Adds to a counter that has a single writer.
fn add(to: &AtomicU64, more: u64) {
    to.store(to.load(Ordering::Relaxed).wrapping_add(more), Ordering::Relaxed);
}

/// The counts of live threads, and the totals of exited ones.
#[derive(Default)]
struct All {
    threads: Vec<Arc<Counted>>,
    gone: Option<Counted>,
}

static ALL: ServerLocal<Arc<Mutex<All>>> = ServerLocal::new(Arc::default);

/// A thread's counts, and those of its server.
struct Own(Arc<Counted>, Arc<Mutex<All>>);

impl Own {
    fn begin() -> Self {
        let (own, all) = (Arc::<Counted>::default(), ALL.get().clone());
        all.lock().threads.push(own.clone());
        Own(own, all)
    }
}

impl Drop for Own {
    fn drop(&mut self) {
        let mut all = self.1.lock();
        all.threads.retain(|thread| !Arc::ptr_eq(thread, &self.0));
        all.gone.get_or_insert_default().take_over(&self.0);
    }
}

thread_local! {
    static OWN: Own = Own::begin();
}

/// Records a step's duration.
pub(crate) fn note(step: PipelineStep, took: Duration) {
    // An exiting thread has no requests left.
    let _ = OWN.try_with(|own| own.0.note(step, took));
}

/// The metric family.
pub(super) struct StepTimes(Desc);

impl StepTimes {
    pub(super) fn new() -> Self {
        StepTimes(describe(NAME, HELP, &["filter"]))
    }
}

impl Collector for StepTimes {
    fn desc(&self) -> Vec<&Desc> {
        vec![&self.0]
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let sum = Counted::default();
        {
            let all = ALL.get();
            let all = all.lock();
            all.threads.iter().map(|thread| &**thread).chain(&all.gone).for_each(|counted| sum.take_over(counted));
        }
        let series = NAMES.iter().zip(&sum.steps).filter_map(|(name, step)| {
            let counts = step.counts.each_ref().map(|count| count.load(Ordering::Relaxed));
            let sum = step.nanos.load(Ordering::Relaxed) as f64 / 1e9;
            let bounds = BOUNDS.map(|bound| bound as f64 / 1e9);
            (counts.iter().sum::<u64>() > 0).then(|| histogram(labels([("filter", *name)]), bounds, counts, sum))
        });
        Vec::from_iter(family(&self.0, MetricType::HISTOGRAM, series.collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(name: &str) -> (u64, u64, f64) {
        let families = StepTimes::new().collect();
        let mut metrics = families.iter().flat_map(MetricFamily::get_metric);
        let found = metrics.find(|metric| metric.get_label()[0].value() == name).map(|metric| {
            let histogram = metric.get_histogram();
            let first = histogram.get_bucket()[0].cumulative_count();
            (first, histogram.get_sample_count(), histogram.get_sample_sum())
        });
        found.unwrap_or_default()
    }

    #[test]
    fn what_threads_have_counted_is_one_sum_whether_or_not_they_are_gone() {
        // No other test in this crate uses only legacy impersonation.
        let before = of("impersonation");
        note(PipelineStep::Impersonation, Duration::from_micros(100));
        std::thread::spawn(|| note(PipelineStep::Impersonation, Duration::from_secs(60))).join().expect("no panic");
        let after = of("impersonation");
        assert_eq!((after.0 - before.0, after.1 - before.1), (1, 2));
        assert!((after.2 - before.2 - 60.0001).abs() < 1e-6, "{after:?}");
    }
}
