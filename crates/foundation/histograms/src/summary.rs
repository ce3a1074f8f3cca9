//! Summaries, which the metrics library lacks: quantiles over the last few hours. Quantiles are accurate to one
//! sixteenth; durations below a microsecond count as one microsecond.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use prometheus::{
    core::{Collector, Desc},
    proto::{MetricFamily, MetricType, Quantile, Summary as Shown},
};

use crate::families::{Members, describe, summary};

/// The reported quantiles.
const QUANTILES: [f64; 3] = [0.5, 0.9, 0.99];
/// Half the age beyond which observations are excluded from the quantiles.
const HALF_LIFE: Duration = Duration::from_secs(9000);
/// The number of buckets per power of two.
const PARTS: usize = 16;
/// The number of powers of two of microseconds, covering more than nineteen hours.
const POWERS: usize = 36;

/// A family of duration summaries, in seconds.
#[derive(Clone)]
pub struct Summaries(Arc<Members<Summary>>);

/// The observed durations of one series.
#[derive(Clone)]
pub struct Summary(Arc<Times>);

struct Times {
    count: AtomicU64,
    nanos: AtomicU64,
    recent: Box<[AtomicU32]>,
    /// The time of the last rotation and the counts before it. Collection moves the recent counts here.
    older: Mutex<(Instant, Vec<u32>)>,
}

impl Summaries {
    /// Creates an empty family.
    pub fn new(name: &str, help: &str, labels: &[&str]) -> Self {
        Summaries(Arc::new(Members::new(describe(name, help, labels), MetricType::SUMMARY)))
    }

    /// Returns the summary with these label values.
    pub fn with(&self, values: &[&str]) -> Summary {
        self.0.with(values, || {
            Summary(Arc::new(Times {
                count: AtomicU64::default(),
                nanos: AtomicU64::default(),
                recent: (0..PARTS * POWERS).map(|_| AtomicU32::default()).collect(),
                older: Mutex::new((Instant::now(), Vec::new())),
            }))
        })
    }
}

impl Summary {
    /// Records one duration.
    pub fn observe(&self, took: Duration) {
        let nanos = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        self.0.count.fetch_add(1, Ordering::Relaxed);
        self.0.nanos.fetch_add(nanos, Ordering::Relaxed);
        self.0.recent[place(nanos / 1000)].fetch_add(1, Ordering::Relaxed);
    }

    fn shown(&self, now: Instant) -> Shown {
        let Times { count, nanos, recent, older } = &*self.0;
        let mut older = older.lock();
        let counts: Vec<u32> = recent
            .iter()
            .enumerate()
            .map(|(at, recent)| older.1.get(at).unwrap_or(&0).saturating_add(recent.load(Ordering::Relaxed)))
            .collect();
        if now.saturating_duration_since(older.0) >= HALF_LIFE {
            *older = (now, recent.iter().map(|count| count.swap(0, Ordering::Relaxed)).collect());
        }
        let quantiles = QUANTILES.map(|quantile| {
            let mut shown = Quantile::default();
            shown.set_quantile(quantile);
            shown.set_value(of_quantile(&counts, quantile));
            shown
        });
        let mut shown = Shown::default();
        shown.set_sample_count(count.load(Ordering::Relaxed));
        shown.set_sample_sum(nanos.load(Ordering::Relaxed) as f64 / 1e9);
        shown.set_quantile(quantiles.to_vec());
        shown
    }
}

/// Returns the bucket for a duration in microseconds.
fn place(micros: u64) -> usize {
    let Some(power) = micros.checked_ilog2() else { return 0 };
    let part = ((micros as u128 * PARTS as u128) >> power) as usize % PARTS;
    (power as usize * PARTS + part).min(PARTS * POWERS - 1)
}

/// Returns the midpoint of a bucket, in seconds.
fn seconds(place: usize) -> f64 {
    let (power, part) = (place / PARTS, place % PARTS);
    let micros = (power as f64).exp2() * (1.0 + (part as f64 + 0.5) / PARTS as f64);
    micros / 1e6
}

fn of_quantile(counts: &[u32], quantile: f64) -> f64 {
    let all: u64 = counts.iter().map(|count| u64::from(*count)).sum();
    if all == 0 {
        return f64::NAN; // unknown
    }
    let wanted = (all as f64 * quantile).ceil() as u64;
    let mut below = 0;
    let found = counts.iter().position(|count| {
        below += u64::from(*count);
        below >= wanted
    });
    seconds(found.unwrap_or(counts.len() - 1))
}

impl Collector for Summaries {
    fn desc(&self) -> Vec<&Desc> {
        vec![self.0.desc()]
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let now = Instant::now();
        Vec::from_iter(self.0.collect(|labels, member| summary(labels, member.shown(now))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_right_to_a_sixteenth() {
        let summaries = Summaries::new("a", "a", &["of"]);
        let one = summaries.with(&["one"]);
        for millis in 1..=1000 {
            one.observe(Duration::from_millis(millis));
        }
        let shown = one.shown(Instant::now());
        assert_eq!(shown.sample_count(), 1000);
        assert!((shown.sample_sum() - 500.5).abs() < 1e-6);
        for (quantile, expect) in shown.get_quantile().iter().zip([0.5, 0.9, 0.99]) {
            assert!((quantile.value() / expect - 1.0).abs() < 1.0 / 16.0, "{expect}: {}", quantile.value());
        }
        assert_eq!(summaries.collect()[0].get_metric().len(), 1);
    }

    #[test]
    fn what_is_old_is_forgotten() {
        let one = Summaries::new("a", "a", &["of"]).with(&["one"]);
        one.observe(Duration::from_secs(1));
        let mut now = Instant::now();
        for expect in [true, true, false] {
            now += HALF_LIFE;
            assert_eq!(one.shown(now).get_quantile()[0].value() > 0.9, expect);
        }
        assert_eq!(one.shown(now).sample_count(), 1, "how many there were in all is not");
    }

    #[test]
    fn every_time_has_its_place() {
        for (micros, expect) in [(0, 0), (1, 0), (2, PARTS), (3, PARTS + PARTS / 2), (u64::MAX, PARTS * POWERS - 1)] {
            assert_eq!(place(micros), expect, "{micros}");
        }
    }
}
