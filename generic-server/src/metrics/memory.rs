//! What the process's memory is used for.

use histograms::families;
use prometheus::{
    core::{Collector, Desc},
    proto::{MetricFamily, MetricType},
};

/// Returns bytes by the value of a label.
type Reading = fn() -> Vec<(&'static str, usize)>;

/// The name, description, label and reading of each family.
const FAMILIES: &[(&str, &str, &str, Reading)] = &[
    (
        "apiserver_storage_memory_bytes",
        "Bytes that the caches and the store hold besides current objects.",
        "part",
        storage::cache::memory_by_part,
    ),
    #[cfg(all(feature = "profiling", feature = "jemalloc"))]
    ("jemalloc_memory_bytes", "Bytes that the allocator holds.", "state", || {
        profiles::allocator_memory().into_iter().flatten().collect()
    }),
];

/// Returns the bytes that the program has allocated from jemalloc and not freed.
#[cfg(all(feature = "profiling", feature = "jemalloc"))]
pub fn allocated_bytes() -> Option<u64> {
    profiles::allocator_memory().map(|[(_, allocated), ..]| allocated as u64)
}

pub(super) struct Memory(Vec<(Desc, Reading)>);

impl Memory {
    pub(super) fn new() -> Self {
        Memory(
            FAMILIES
                .iter()
                .map(|(name, help, label, read)| (families::describe(name, help, &[label]), *read))
                .collect(),
        )
    }
}

impl Collector for Memory {
    fn desc(&self) -> Vec<&Desc> {
        self.0.iter().map(|(desc, _)| desc).collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let family = |(desc, read): &(Desc, Reading)| {
            let series = read().into_iter().map(|(value, bytes)| {
                let labels = families::labels([(desc.variable_labels[0].as_str(), value)]);
                families::number(labels, MetricType::GAUGE, bytes as f64)
            });
            families::family(desc, MetricType::GAUGE, series.collect())
        };
        self.0.iter().filter_map(family).collect()
    }
}
