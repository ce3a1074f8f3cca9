//! Time-weighted histograms of ratios: a value counts as one observation for every nanosecond that it lasts.

use std::sync::{Arc, LazyLock, Mutex, PoisonError};

use histograms::{
    families::{Members, describe, histogram},
    owned::Removable,
};
use prometheus::{
    core::{Collector, Desc},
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
#[derive(Clone)]
pub(crate) struct TimingHistogram(Arc<Mutex<State>>);

struct State {
    bounds: &'static [f64],
    /// The nanoseconds spent in each bucket, including the overflow bucket.
    nanos: Vec<u64>,
    sum: f64,
    numerator: f64,
    denominator: f64,
    since: Nanos,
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
                nanos: vec![0; self.bounds.len() + 1],
                sum: 0.0,
                numerator: 0.0,
                denominator: 1.0,
                since: now(),
            };
            TimingHistogram(Arc::new(Mutex::new(state)))
        })
    }
}

impl TimingHistogram {
    /// Sets the numerator as of `now`.
    pub(crate) fn set(&self, now: Nanos, numerator: f64) {
        let mut state = self.lock();
        if state.numerator != numerator {
            state.advance(now);
            state.numerator = numerator;
        }
    }

    /// Adds to the numerator.
    pub(crate) fn add(&self, now: Nanos, change: f64) {
        let mut state = self.lock();
        state.advance(now);
        state.numerator += change;
    }

    /// Sets the denominator as of `now`.
    pub(crate) fn set_denominator(&self, now: Nanos, denominator: f64) {
        let mut state = self.lock();
        state.advance(now);
        state.denominator = denominator.max(f64::MIN_POSITIVE);
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn advance(&mut self, now: Nanos) {
        let passed = now.saturating_sub(self.since);
        self.since = self.since.max(now);
        let ratio = self.numerator / self.denominator;
        let bucket = self.bounds.partition_point(|bound| *bound < ratio);
        self.nanos[bucket] += passed;
        self.sum += ratio * passed as f64;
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
            let mut state = member.lock();
            state.advance(now());
            histogram(labels, state.bounds.iter().copied(), state.nanos.iter().copied(), state.sum)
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
        member.lock().since = 0;
        member.set_denominator(0, 4.0);
        member.set(10, 2.0);
        member.add(30, 6.0);
        member.set(35, 0.0);
        let state = member.lock();
        assert_eq!(state.nanos, [10, 20, 0, 5]);
        assert_eq!(state.sum, 0.5 * 20.0 + 2.0 * 5.0);
        drop(state);
        assert!(Arc::ptr_eq(&family.with(&["a"]).0, &member.0), "the same labels are the same member");
    }
}
