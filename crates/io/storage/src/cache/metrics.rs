//! Plain counters of a cache; the server exports them under upstream's names.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use histograms::families;
use parking_lot::Mutex;
use prometheus::proto::{LabelPair, Metric};

use super::Cache;

/// The current counter and gauge values of one cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Metrics {
    /// The number of cached objects.
    pub objects: u64,
    /// The size of their JSON, in bytes.
    pub object_bytes: u64,
    /// The size of cached alternate forms, in bytes.
    pub form_bytes: u64,
    /// The revision up to which the cache is complete.
    pub revision: u64,
    /// Changes in the window.
    pub window_changes: u64,
    /// The size of objects retained only by the window, in bytes.
    pub window_bytes: u64,
    /// Changes received from the store.
    pub changes: u64,
    /// Values that could not be decoded.
    pub broken: u64,
    /// Lists from the store (the first included).
    pub lists: u64,
    /// Watches opened on the store.
    pub store_watches: u64,
    /// Active watchers.
    pub watchers: u64,
    /// Watchers that were too slow and fell out of the window.
    pub lagged: u64,
    /// Tasks woken for a change.
    pub wakeups: u64,
    /// Reads at a past revision that had to go to the store.
    pub store_reads: u64,
    /// Objects returned by lists from the store.
    pub store_objects: u64,
    /// Progress notifications received from the store.
    pub bookmarks: u64,
    /// Objects sent as initial watch events.
    pub initial_events: u64,
    /// Reads of the latest state, indexed by outcome (failed, succeeded) and then by source (cache, store).
    pub latest_reads: [[u64; 2]; 2],
    /// Client lists and the objects they examined, indexed by [`FoundBy`].
    pub searches: [(u64, u64); 3],
    /// Objects returned by those lists.
    pub listed: u64,
    /// How long reads have waited for the cache to be fresh enough.
    pub waits: Waits,
}

/// The lookup method used to serve a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FoundBy {
    /// A full scan.
    Walk,
    /// A selectable field index.
    Field,
    /// A label index.
    Label,
}

/// A histogram of wait times.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Waits {
    /// Non-cumulative counts for each of [`Waits::BOUNDS`], plus an overflow bucket.
    pub counts: [u64; 14],
    /// The total wait time.
    pub sum: Duration,
}

impl Waits {
    /// The buckets' upper bounds, in seconds.
    pub const BOUNDS: [f64; 13] = [0.005, 0.025, 0.05, 0.1, 0.2, 0.4, 0.6, 0.8, 1.0, 1.25, 1.5, 2.0, 3.0];
}

/// The lists that have filled a cache, or failed to.
#[derive(Clone, Copy, Debug, Default)]
pub struct Initializations {
    /// Non-cumulative counts for each of [`Initializations::BOUNDS`], plus an overflow bucket.
    pub counts: [u64; 13],
    /// The total time of those that succeeded.
    pub sum: Duration,
    /// The number that failed.
    pub errors: u64,
}

impl Initializations {
    /// The buckets' upper bounds, in seconds.
    pub const BOUNDS: [f64; 12] = [0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 180.0, 600.0];
}

/// The upper bounds of the buckets for lists from the store, in seconds.
const LIST_BOUNDS: &[f64] = &[
    0.005, 0.025, 0.05, 0.1, 0.2, 0.4, 0.6, 0.8, 1.0, 1.25, 1.5, 2.0, 3.0, 4.0, 5.0, 6.0, 8.0, 10.0, 15.0, 20.0, 30.0,
    45.0, 60.0,
];
/// The same for watch events.
const DISPATCH_BOUNDS: &[f64] = &[0.0001, 0.0005, 0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0];

/// The times that a cache measures in later releases.
pub struct Latencies {
    /// Lists from the store with their decoding, by whether the store streamed them.
    pub lists: [Histogram; 2],
    /// From the decoding of a change until a watcher takes it.
    pub dispatches: Histogram,
}

impl Default for Latencies {
    fn default() -> Self {
        Latencies { lists: [LIST_BOUNDS; 2].map(Histogram::new), dispatches: Histogram::new(DISPATCH_BOUNDS) }
    }
}

/// A histogram of times.
pub struct Histogram {
    bounds: &'static [f64],
    counts: Box<[Counter]>,
    nanos: Counter,
}

impl Histogram {
    fn new(bounds: &'static [f64]) -> Self {
        Histogram {
            bounds,
            counts: (0..=bounds.len()).map(|_| Counter::default()).collect(),
            nanos: Counter::default(),
        }
    }

    pub(super) fn observe(&self, time: Duration) {
        self.counts[self.bounds.partition_point(|bound| *bound < time.as_secs_f64())].add(1);
        self.nanos.add(usize::try_from(time.as_nanos()).unwrap_or(usize::MAX));
    }

    /// Returns it as a series with these labels, unless it is empty.
    pub fn series(&self, labels: Vec<LabelPair>) -> Option<Metric> {
        let (counts, sum) = (self.counts.iter().map(Counter::get), Duration::from_nanos(self.nanos.get()));
        let is_used = counts.clone().any(|count| count > 0);
        is_used.then(|| families::histogram(labels, self.bounds.iter().copied(), counts, sum.as_secs_f64()))
    }
}

impl Cache {
    /// Returns the times of lists and watch events, if the server's release measures them.
    pub fn latencies(&self) -> Option<&Latencies> {
        self.shared.latencies.as_deref()
    }

    /// Returns how often [`Cache::list_without_fallback`] has spared the store. [`Metrics::latest_reads`] leaves
    /// those out.
    pub fn skipped_fallbacks(&self) -> u64 {
        self.shared.counters.skipped_fallbacks.get()
    }

    /// Returns the durations and failures of the lists that fill the cache.
    pub fn initializations(&self) -> Initializations {
        *self.shared.counters.initializations.lock()
    }
}

#[derive(Default)]
pub(super) struct Counters {
    pub(super) changes: Counter,
    pub(super) broken: Counter,
    pub(super) lists: Counter,
    pub(super) store_watches: Counter,
    pub(super) watchers: Counter,
    pub(super) lagged: Counter,
    pub(super) wakeups: Counter,
    pub(super) store_reads: Counter,
    pub(super) store_objects: Counter,
    pub(super) bookmarks: Counter,
    pub(super) initial_events: Counter,
    pub(super) latest_reads: [[Counter; 2]; 2],
    pub(super) skipped_fallbacks: Counter,
    pub(super) consistency_checks: [Counter; 3],
    searches: [(Counter, Counter); 3],
    listed: Counter,
    waits: [Counter; 14],
    waited: Counter,
    initializations: Mutex<Initializations>,
}

impl Counters {
    /// Records how long it took to fill the cache, or `None` for a failure.
    pub(super) fn initialized(&self, time: Option<Duration>) {
        let mut all = self.initializations.lock();
        match time {
            Some(time) => {
                all.counts[Initializations::BOUNDS.partition_point(|bound| *bound < time.as_secs_f64())] += 1;
                all.sum += time;
            }
            None => all.errors += 1,
        }
    }

    /// Records a served client list.
    pub(super) fn found(&self, by: FoundBy, looked_at: usize, answered: usize) {
        let (lists, objects) = &self.searches[by as usize];
        lists.add(1);
        objects.add(looked_at);
        self.listed.add(answered);
    }

    /// Records a read that did not have to wait, if it required freshness.
    pub(super) fn was_fresh(&self, it_matters: bool) {
        self.waits[0].add(usize::from(it_matters));
    }

    /// Records a read's wait time.
    pub(super) fn waited(&self, time: Duration) {
        let place = Waits::BOUNDS.iter().position(|bound| time.as_secs_f64() <= *bound);
        self.waits[place.unwrap_or(Waits::BOUNDS.len())].add(1);
        self.waited.add(usize::try_from(time.as_nanos()).unwrap_or(usize::MAX));
    }

    /// Returns all counters. The other fields are zero.
    pub(super) fn read(&self) -> Metrics {
        Metrics {
            changes: self.changes.get(),
            broken: self.broken.get(),
            lists: self.lists.get(),
            store_watches: self.store_watches.get(),
            watchers: self.watchers.get(),
            lagged: self.lagged.get(),
            wakeups: self.wakeups.get(),
            store_reads: self.store_reads.get(),
            store_objects: self.store_objects.get(),
            bookmarks: self.bookmarks.get(),
            initial_events: self.initial_events.get(),
            latest_reads: self.latest_reads.each_ref().map(|reads| reads.each_ref().map(Counter::get)),
            searches: self.searches.each_ref().map(|(lists, objects)| (lists.get(), objects.get())),
            listed: self.listed.get(),
            waits: Waits {
                counts: self.waits.each_ref().map(Counter::get),
                sum: Duration::from_nanos(self.waited.get()),
            },
            ..Metrics::default()
        }
    }
}

#[derive(Default)]
pub(super) struct Counter(AtomicU64);

impl Counter {
    pub(super) fn add(&self, n: usize) {
        self.0.fetch_add(n as u64, Ordering::Relaxed);
    }

    pub(super) fn sub(&self, n: usize) {
        self.0.fetch_sub(n as u64, Ordering::Relaxed);
    }

    pub(super) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}
