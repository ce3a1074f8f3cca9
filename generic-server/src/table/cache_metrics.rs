//! Watch cache metrics for all resources, collected at scrape time.

use std::{collections::HashSet, sync::Arc};

use apimachinery::compatibility::Change;
use arc_swap::ArcSwap;
use histograms::families;
use prometheus::{
    core::{Collector, Desc},
    proto::{LabelPair, Metric, MetricFamily, MetricType},
};
use registry::{
    Lister,
    features::{Feature, FeatureGate},
};
use storage::cache::{FoundBy, Histogram, Initializations, Latencies, Metrics, Waits};

use super::ResourceTable;

/// A metrics collector for the watch caches of the resources in the given tables.
pub(crate) struct CacheMetrics {
    tables: Vec<Arc<ArcSwap<ResourceTable>>>,
    described: Vec<(&'static Family, Desc)>,
}

/// A metric family.
struct Family {
    name: &'static str,
    help: &'static str,
    kind: MetricType,
    /// The labels in addition to [`LABELS`].
    labels: &'static [&'static str],
    read: Read,
    /// The feature gate that must be on for it to be exported.
    gate: Option<Feature>,
}

/// How a family's values are read from a cache.
enum Read {
    /// A single value.
    One(fn(&Metrics) -> u64),
    /// A single value, omitted if zero.
    Any(fn(&Metrics) -> u64),
    /// Values keyed by the additional labels.
    Several(fn(&Metrics, &Lister) -> Labelled),
    /// Read wait times.
    Waits,
    /// The times that filling it took.
    Initializations,
    /// Histograms, by the value of one additional label.
    Latencies(fn(&Latencies) -> Vec<(&'static str, &Histogram)>),
}

/// Metric values keyed by label values.
type Labelled = Vec<(Vec<String>, u64)>;

const LABELS: [&str; 2] = ["group", "resource"];

const fn family(name: &'static str, help: &'static str, kind: MetricType, read: Read) -> Family {
    Family { name, help, kind, labels: &[], read, gate: None }
}

const fn counter(name: &'static str, help: &'static str, read: fn(&Metrics) -> u64) -> Family {
    family(name, help, MetricType::COUNTER, Read::One(read))
}

const fn gauge(name: &'static str, help: &'static str, read: fn(&Metrics) -> u64) -> Family {
    family(name, help, MetricType::GAUGE, Read::One(read))
}

const fn of_few(name: &'static str, help: &'static str, read: fn(&Metrics) -> u64) -> Family {
    family(name, help, MetricType::COUNTER, Read::Any(read))
}

const fn several(
    name: &'static str,
    help: &'static str,
    labels: &'static [&'static str],
    read: fn(&Metrics, &Lister) -> Labelled,
) -> Family {
    Family { labels, ..family(name, help, MetricType::COUNTER, Read::Several(read)) }
}

static FAMILIES: [Family; 22] = [
    gauge("apiserver_resource_objects", "Stored objects by resource.", |m| m.objects),
    Family {
        gate: Some(Feature::Gate(FeatureGate::SizeBasedListCostEstimate)),
        ..gauge("apiserver_resource_size_estimate_bytes", "Bytes of the JSON of stored objects.", |m| m.object_bytes)
    },
    gauge("apiserver_watch_cache_resource_version", "The resource version of a watch cache.", |m| {
        m.revision % 1_000_000_000_000_000
    }),
    gauge("watch_cache_capacity", "Changes that a watch cache keeps.", |m| m.window_changes),
    counter("apiserver_storage_events_received_total", "Changes that came from the storage.", |m| m.changes),
    counter("apiserver_watch_cache_events_received_total", "Changes that a watch cache has taken up.", |m| m.changes),
    counter("apiserver_watch_cache_events_dispatched_total", "Changes that a watch cache has shown to watches.", |m| {
        m.changes
    }),
    counter("apiserver_watch_cache_initializations_total", "Times that a watch cache was filled.", |m| m.lists),
    of_few("apiserver_terminated_watchers_total", "Watches that were ended because they fell behind.", |m| m.lagged),
    of_few("apiserver_storage_decode_errors_total", "Stored values that could not be decoded.", |m| m.broken),
    of_few("etcd_bookmark_total", "Times that the storage has told how far it is.", |m| m.bookmarks),
    of_few("apiserver_init_events_total", "Objects that watches have begun with.", |m| m.initial_events),
    several("apiserver_cache_list_total", "Lists that a watch cache has answered.", &["index"], |m, lister| {
        searches(m, lister, |(lists, _)| lists)
    }),
    several(
        "apiserver_cache_list_fetched_objects_total",
        "Objects that a watch cache has looked at for lists.",
        &["index"],
        |m, lister| searches(m, lister, |(_, objects)| objects),
    ),
    of_few("apiserver_cache_list_returned_objects_total", "Objects that a watch cache has listed.", |m| m.listed),
    several(
        "apiserver_watch_cache_consistent_read_total",
        "Reads of the latest state, by whether a watch cache has answered them.",
        &["success", "fallback"],
        latest_reads,
    ),
    several(
        "apiserver_storage_consistency_checks_total",
        "Comparisons of a watch cache with etcd, by their outcome.",
        &["status"],
        |_, lister| {
            let seen = lister.cache().consistency_checks().into_iter().filter(|(_, count)| *count > 0);
            seen.map(|(status, count)| (vec![status.to_owned()], count)).collect()
        },
    ),
    family(
        "apiserver_watch_cache_read_wait_seconds",
        "Time that reads have waited for a watch cache to be fresh, in seconds.",
        MetricType::HISTOGRAM,
        Read::Waits,
    ),
    Family {
        gate: Some(Feature::Change(Change::CacheInitializationMetrics)),
        ..family(
            "apiserver_watch_cache_initialization_duration_seconds",
            "Time that filling a watch cache has taken, in seconds.",
            MetricType::HISTOGRAM,
            Read::Initializations,
        )
    },
    Family {
        gate: Some(Feature::Change(Change::CacheInitializationMetrics)),
        ..several(
            "apiserver_watch_cache_initialization_errors_total",
            "Failures to fill a watch cache.",
            &[],
            |_, lister| {
                let errors = lister.cache().initializations().errors;
                Vec::from_iter((errors > 0).then_some((Vec::new(), errors)))
            },
        )
    },
    Family {
        labels: &["streamed"],
        ..family(
            "apiserver_storage_list_duration_seconds",
            "Time that lists from the storage have taken with their decoding, in seconds.",
            MetricType::HISTOGRAM,
            Read::Latencies(|all| vec![("false", &all.lists[0]), ("true", &all.lists[1])]),
        )
    },
    // Upstream's other stages measure the queues before a cache and before a watcher, and there are none.
    Family {
        labels: &["stage"],
        ..family(
            "apiserver_watch_events_dispatch_duration_seconds",
            "Time from the decoding of a change until a watch has taken it, in seconds.",
            MetricType::HISTOGRAM,
            Read::Latencies(|all| vec![("total", &all.dispatches)]),
        )
    },
];

/// The families of lists from the store.
static STORE_LISTS: [Family; 4] = [
    counter("apiserver_storage_list_total", "Lists that were read from the storage.", |m| m.lists + m.store_reads),
    counter("apiserver_storage_list_fetched_objects_total", "Objects that lists have read from the storage.", |m| {
        m.store_objects
    }),
    counter("apiserver_storage_list_evaluated_objects_total", "Objects of the storage that lists have tested.", |m| {
        m.store_objects
    }),
    counter("apiserver_storage_list_returned_objects_total", "Objects that lists of the storage have given.", |m| {
        m.store_objects
    }),
];

/// The same families where they also count the lists from a watch cache.
static UNIFIED_LISTS: [Family; 4] = [
    several("apiserver_storage_list_total", "Lists, by their source.", &["storage", "index"], |m, lister| {
        by_storage_and_index(m.lists + m.store_reads, searches(m, lister, |(lists, _)| lists))
    }),
    several(
        "apiserver_storage_list_fetched_objects_total",
        "Objects that lists have read.",
        &["storage", "index"],
        |m, lister| by_storage_and_index(m.store_objects, searches(m, lister, |(_, objects)| objects)),
    ),
    // Upstream counts none for a watch cache.
    several(
        "apiserver_storage_list_evaluated_objects_total",
        "Objects that lists have tested.",
        &["storage"],
        |m, _| by_storage(m.store_objects, 0),
    ),
    several("apiserver_storage_list_returned_objects_total", "Objects that lists have given.", &["storage"], |m, _| {
        by_storage(m.store_objects, m.listed)
    }),
];

fn by_storage(stored: u64, cached: u64) -> Labelled {
    vec![(vec!["etcd".to_owned()], stored), (vec!["watchcache".to_owned()], cached)]
}

fn by_storage_and_index(stored: u64, mut cached: Labelled) -> Labelled {
    cached.iter_mut().for_each(|(labels, _)| labels.insert(0, "watchcache".to_owned()));
    cached.push((vec!["etcd".to_owned(), String::new()], stored));
    cached
}

/// Returns a search statistic for each index that has been used.
fn searches(metrics: &Metrics, lister: &Lister, read: fn((u64, u64)) -> u64) -> Labelled {
    let kinds = [FoundBy::Walk, FoundBy::Field, FoundBy::Label];
    let there = kinds.iter().zip(metrics.searches).filter(|(_, (lists, _))| *lists > 0);
    there.map(|(by, search)| (vec![index(*by, lister)], read(search))).collect()
}

/// Returns an index's name. All labels share one name, since label keys are user-controlled.
fn index(by: FoundBy, lister: &Lister) -> String {
    let name = |field: &usize| lister.row.selectable_fields[*field].name.to_string();
    match by {
        FoundBy::Walk => String::new(),
        FoundBy::Field => format!("f:{}", lister.indexed_fields().first().map(name).unwrap_or_default()),
        FoundBy::Label => "l".to_owned(),
    }
}

fn latest_reads(metrics: &Metrics, lister: &Lister) -> Labelled {
    let flags = [false, true];
    let all = flags.into_iter().flat_map(|success| flags.map(|fallback| (success, fallback)));
    let read = |(success, fallback): (bool, bool)| {
        let count = metrics.latest_reads[usize::from(success)][usize::from(fallback)];
        (count > 0).then(|| (vec![success.to_string(), fallback.to_string()], count))
    };
    let skipped = lister.cache().skipped_fallbacks();
    let skipped = (skipped > 0).then(|| (vec!["false".to_owned(), "skipped".to_owned()], skipped));
    all.filter_map(read).chain(skipped).collect()
}

impl CacheMetrics {
    /// Creates the collector for the resources in these tables.
    pub(crate) fn new(tables: Vec<Arc<ArcSwap<ResourceTable>>>) -> Self {
        let describe = |family: &'static Family| {
            let labels: Vec<&str> = LABELS.iter().chain(family.labels).copied().collect();
            (family, families::describe(family.name, family.help, &labels))
        };
        let lists = if Change::UnifiedListMetrics.applies() { &UNIFIED_LISTS } else { &STORE_LISTS };
        CacheMetrics { tables, described: FAMILIES.iter().chain(lists).map(describe).collect() }
    }

    /// Returns the lister and cache metrics of each distinct resource whose cache is running.
    fn read(&self) -> Vec<(Arc<Lister>, Metrics)> {
        let mut seen: HashSet<(apimachinery::Str, apimachinery::Str)> = HashSet::new();
        let mut all = Vec::new();
        for table in &self.tables {
            for registry in table.load().entries().filter_map(|entry| entry.registry.as_ref()) {
                let lister = registry.lister();
                let Some(cache) = lister.running_cache() else { continue };
                if seen.insert((lister.row.group.clone(), lister.row.plural.clone())) {
                    all.push((lister.clone(), cache.metrics()));
                }
            }
        }
        all
    }
}

impl Collector for CacheMetrics {
    fn desc(&self) -> Vec<&Desc> {
        self.described.iter().map(|(_, desc)| desc).collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let caches = self.read();
        let collect = |(family, desc): &(&Family, Desc)| {
            let series = caches.iter().flat_map(|(lister, seen)| family.series(lister, seen));
            families::family(desc, family.kind, series.collect())
        };
        self.described.iter().filter_map(collect).collect()
    }
}

impl Family {
    /// Returns this family's series for one cache.
    fn series(&self, lister: &Lister, seen: &Metrics) -> Vec<Metric> {
        if self.gate.is_some_and(|gate| !lister.settings().features.enabled(gate)) {
            return Vec::new();
        }
        let number =
            |others: &[String], value: u64| families::number(self.labels(lister, others), self.kind, value as f64);
        match self.read {
            Read::One(read) => vec![number(&[], read(seen))],
            Read::Any(read) if read(seen) > 0 => vec![number(&[], read(seen))],
            Read::Several(read) => read(seen, lister).iter().map(|(others, value)| number(others, *value)).collect(),
            Read::Waits if seen.waits != Waits::default() => {
                let Waits { counts, sum } = &seen.waits;
                let labels = self.labels(lister, &[]);
                vec![families::histogram(labels, Waits::BOUNDS, counts.iter().copied(), sum.as_secs_f64())]
            }
            Read::Initializations => {
                let Initializations { counts, sum, .. } = lister.cache().initializations();
                let labels = self.labels(lister, &[]);
                vec![families::histogram(labels, Initializations::BOUNDS, counts.iter().copied(), sum.as_secs_f64())]
            }
            Read::Latencies(read) => {
                let all = lister.cache().latencies().into_iter().flat_map(read);
                all.filter_map(|(label, times)| times.series(self.labels(lister, &[label.to_owned()]))).collect()
            }
            Read::Any(_) | Read::Waits => Vec::new(),
        }
    }

    /// Builds the labels of a cache's series from the family-specific label values.
    fn labels(&self, lister: &Lister, others: &[String]) -> Vec<LabelPair> {
        let own = LABELS.into_iter().zip([lister.row.group.as_str(), lister.row.plural.as_str()]);
        families::labels(own.chain(self.labels.iter().copied().zip(others.iter().map(String::as_str))))
    }
}
