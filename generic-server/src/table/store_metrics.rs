//! Exports the internal counters of the store and its encryption under upstream's names.

use histograms::families::{describe, family, histogram, number};
use prometheus::{
    core::{Collector, Desc},
    proto::{MetricFamily, MetricType},
};
use storage::tally::{Count, DATA_KEY_FAILURES, DATA_KEY_MISSES, DATA_KEYS, LEASE_KEYS, Spread, Tally};

/// The histogram families, and whether each is exposed before its first observation.
const SPREADS: [(&str, &str, &Tally, bool); 2] = [
    ("etcd_lease_object_counts", "Keys that a lease had when another one took its place.", &LEASE_KEYS, false),
    (
        "apiserver_storage_data_key_generation_duration_seconds",
        "Time to make a data key, in seconds.",
        &DATA_KEYS,
        true,
    ),
];

const COUNTS: [(&str, &str, &Count); 2] = [
    ("apiserver_storage_data_key_generation_failures_total", "Data keys that could not be made.", &DATA_KEY_FAILURES),
    (
        "apiserver_storage_envelope_transformation_cache_misses_total",
        "Data keys that were not known when values were read, so that a plugin was asked for them.",
        &DATA_KEY_MISSES,
    ),
];

/// The store's metric families, collected at scrape time.
pub(crate) struct StoreMetrics(Vec<Desc>);

impl Default for StoreMetrics {
    fn default() -> Self {
        let names = SPREADS.iter().map(|(name, help, ..)| (name, help));
        let names = names.chain(COUNTS.iter().map(|(name, help, _)| (name, help)));
        StoreMetrics(names.map(|(name, help)| describe(name, help, &[])).collect())
    }
}

impl Collector for StoreMetrics {
    fn desc(&self) -> Vec<&Desc> {
        self.0.iter().collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let spreads = SPREADS.iter().map(|(.., tally, always)| {
            let Spread { bounds, counts, sum } = tally.read();
            let series =
                (*always || !counts.is_empty()).then(|| histogram(Vec::new(), bounds.iter().copied(), counts, sum));
            (MetricType::HISTOGRAM, Vec::from_iter(series))
        });
        let counts = COUNTS.iter().map(|(.., count)| {
            (MetricType::COUNTER, vec![number(Vec::new(), MetricType::COUNTER, count.get() as f64)])
        });
        let described = self.0.iter().zip(spreads.chain(counts));
        described.filter_map(|(desc, (kind, series))| family(desc, kind, series)).collect()
    }
}
