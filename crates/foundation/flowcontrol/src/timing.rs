//! Time-weighted histograms of ratios: a value counts as one observation for every nanosecond that it lasts.

use std::sync::{
    Arc, LazyLock,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use histograms::{
    families::{Members, describe, histogram},
    owned::Removable,
};
use prometheus::{
    core::{Atomic as _, AtomicF64, Collector, Desc},
    proto::{MetricFamily, MetricType},
};
use tokio::time::Instant;

use crate::Nanos;

/// Returns the nanoseconds since the first call in this process, on a clock that tests can advance.
pub(crate) fn now() -> Nanos {
    static EPOCH: LazyLock<Instant> = LazyLock::new(Instant::now);
    u64::try_from(EPOCH.elapsed().as_nanos()).unwrap_or(Nanos::MAX)
}

/// A family of timing histograms.
#[derive(Clone)]
pub(crate) struct TimingHistograms {
    bounds: &'static [f64],
    members: Arc<Members<TimingHistogram>>,
}

/// One ratio: a numerator and a denominator.
///
/// All priority levels share some of them, so there is no lock. Each nanosecond is counted once, and those between two
/// concurrent changes may go to either value.
#[derive(Clone)]
pub(crate) struct TimingHistogram(Arc<State>);

struct State {
    bounds: &'static [f64],
    /// The nanoseconds spent in each bucket, including the overflow bucket.
    nanos: Vec<AtomicU64>,
    sum: AtomicF64,
    numerator: AtomicF64,
    denominator: AtomicF64,
    since: AtomicU64,
}

impl TimingHistograms {
    pub(crate) fn new(name: &str, help: &str, bounds: &'static [f64], labels: &[&str]) -> Self {
        let members = Members::new(describe(name, help, labels), MetricType::HISTOGRAM);
        TimingHistograms { bounds, members: Arc::new(members) }
    }

    /// Returns the histogram with these label values.
    pub(crate) fn with(&self, values: &[&str]) -> TimingHistogram {
        self.members.with(values, || {
            let state = State {
                bounds: self.bounds,
                nanos: (0..=self.bounds.len()).map(|_| AtomicU64::new(0)).collect(),
                sum: AtomicF64::new(0.0),
                numerator: AtomicF64::new(0.0),
                denominator: AtomicF64::new(1.0),
                since: AtomicU64::new(now()),
            };
            TimingHistogram(Arc::new(state))
        })
    }
}

impl TimingHistogram {
    /// Sets the numerator as of `now`.
    pub(crate) fn set(&self, now: Nanos, numerator: f64) {
        if self.0.numerator.get() != numerator {
            self.0.advance(now);
            self.0.numerator.set(numerator);
        }
    }

    /// Adds to the numerator.
    pub(crate) fn add(&self, now: Nanos, change: f64) {
        self.0.advance(now);
        self.0.numerator.inc_by(change);
    }

    /// Sets the denominator as of `now`.
    pub(crate) fn set_denominator(&self, now: Nanos, denominator: f64) {
        self.0.advance(now);
        self.0.denominator.set(denominator.max(f64::MIN_POSITIVE));
    }
}

impl State {
    fn advance(&self, now: Nanos) {
        let ratio = self.numerator.get() / self.denominator.get();
        let passed = now.saturating_sub(self.since.fetch_max(now, Relaxed));
        self.nanos[self.bounds.partition_point(|bound| *bound < ratio)].fetch_add(passed, Relaxed);
        self.sum.inc_by(ratio * passed as f64);
    }

    fn counts(&self) -> Vec<u64> {
        self.nanos.iter().map(|nanos| nanos.load(Relaxed)).collect()
    }
}

impl Removable for TimingHistograms {
    fn remove_series(&self, values: &[&str]) {
        self.members.forget(values);
    }
}

impl Collector for TimingHistograms {
    fn desc(&self) -> Vec<&Desc> {
        vec![self.members.desc()]
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let family = self.members.collect(|labels, member| {
            let state = &member.0;
            state.advance(now());
            histogram(labels, state.bounds.iter().copied(), state.counts(), state.sum.get())
        });
        Vec::from_iter(family)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_is_counted_where_the_ratio_was() {
        let family = TimingHistograms::new("ratio", "A ratio.", &[0.0, 0.5, 1.0], &["level"]);
        let member = family.with(&["a"]);
        member.0.since.store(0, Relaxed);
        member.set_denominator(0, 4.0);
        member.set(10, 2.0);
        member.add(30, 6.0);
        member.set(35, 0.0);
        assert_eq!(member.0.counts(), [10, 20, 0, 5]);
        assert_eq!(member.0.sum.get(), 0.5 * 20.0 + 2.0 * 5.0);
        assert!(Arc::ptr_eq(&family.with(&["a"]).0, &member.0), "the same labels are the same member");
    }

    #[test]
    fn concurrent_changes_lose_no_time() {
        let member = TimingHistograms::new("ratio", "A ratio.", &[0.0, 1.0], &[]).with(&[]);
        member.0.since.store(0, Relaxed);
        let clock = AtomicU64::new(1);
        let change = || {
            for change in [1.0, -1.0].repeat(10_000) {
                member.add(clock.fetch_add(1, Relaxed), change);
            }
        };
        std::thread::scope(|scope| (0..4).for_each(|_| drop(scope.spawn(change))));
        assert_eq!((member.0.counts().iter().sum::<u64>(), member.0.numerator.get()), (80_000, 0.0));
    }
}
