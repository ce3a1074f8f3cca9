//! Prometheus histograms with classic buckets and, after [`enable_native`], native buckets too (KEP-5808). Native
//! buckets are sparse, and narrower for smaller values.
//!
//! The `prometheus` crate does not support native buckets. They are gathered as separate families, which [`split`]
//! extracts again; any code that exposes metrics must call it.

mod buckets;
pub mod families;
pub mod owned;
pub mod recent;
pub mod summary;

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

pub use buckets::{Buckets, ZERO_THRESHOLD};
use parking_lot::Mutex;
use prometheus::{
    HistogramOpts, Result,
    core::{Collector, Desc},
    proto::{self, Metric, MetricFamily, MetricType},
};
use server_local::ServerLocal;

use self::families::{Members, bucket, describe, of_histogram};

/// Whether new histograms have native buckets.
static NATIVE: ServerLocal<AtomicBool> = ServerLocal::new(AtomicBool::default);

/// The name suffix unique to families that carry native buckets.
const CARRIES: char = '\u{1}';

/// Enables native buckets for the histograms that this server creates from now on (feature gate NativeHistograms).
pub fn enable_native() {
    NATIVE.get().store(true, Relaxed);
}

/// Upstream's bucket bounds for request and storage latencies, in seconds.
pub const LATENCY_BUCKETS: [f64; 23] = [
    0.005, 0.025, 0.05, 0.1, 0.2, 0.4, 0.6, 0.8, 1.0, 1.25, 1.5, 2.0, 3.0, 4.0, 5.0, 6.0, 8.0, 10.0, 15.0, 20.0, 30.0,
    45.0, 60.0,
];

/// Registers a new metric family and returns it.
///
/// # Panics
/// If its name or labels are invalid, or the name is taken.
pub fn register<C: Collector + Clone + 'static>(registry: &prometheus::Registry, collector: Result<C>) -> C {
    let collector = collector.expect("constant names and labels are valid");
    registry.register(Box::new(collector.clone())).expect("each name is registered once");
    collector
}

/// A family of histograms, keyed by label values.
#[derive(Clone)]
pub struct HistogramVec {
    classic: prometheus::HistogramVec,
    native: Option<Arc<Members<Arc<Mutex<Buckets>>>>>,
}

/// A histogram.
#[derive(Clone)]
pub struct Histogram {
    classic: prometheus::Histogram,
    native: Option<Arc<Mutex<Buckets>>>,
}

impl HistogramVec {
    /// Creates an empty histogram family.
    ///
    /// # Errors
    /// A name is invalid.
    pub fn new(opts: HistogramOpts, labels: &[&str]) -> Result<Self> {
        Self::with(opts, labels, NATIVE.get().load(Relaxed))
    }

    fn with(opts: HistogramOpts, labels: &[&str], native: bool) -> Result<Self> {
        let (name, help) = (opts.common_opts.fq_name(), opts.common_opts.help.clone());
        let classic = prometheus::HistogramVec::new(opts, labels)?;
        let native = native.then(|| Arc::new(Members::new(describe(&name, &help, labels), MetricType::HISTOGRAM)));
        Ok(HistogramVec { classic, native })
    }

    /// Returns the histogram with these label values.
    ///
    /// # Panics
    /// If the number of values does not match the number of labels.
    pub fn with_label_values(&self, values: &[&str]) -> Histogram {
        let classic = self.classic.with_label_values(values);
        let native = self.native.as_ref().map(|native| native.with(values, Arc::default));
        Histogram { classic, native }
    }

    /// Removes the histogram with these label values.
    ///
    /// # Errors
    /// No such histogram exists.
    pub(crate) fn remove_label_values(&self, values: &[&str]) -> Result<()> {
        if let Some(native) = &self.native {
            native.forget(values);
        }
        self.classic.remove_label_values(values)
    }
}

impl Histogram {
    /// Records a non-negative value.
    pub fn observe(&self, value: f64) {
        self.classic.observe(value);
        if let Some(native) = &self.native {
            native.lock().observe(value);
        }
    }
}

impl Collector for HistogramVec {
    fn desc(&self) -> Vec<&Desc> {
        self.classic.desc()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let mut families = self.classic.collect();
        families.extend(self.native.as_ref().and_then(|native| carried(native)));
        families
    }
}

/// Builds a family that carries native buckets.
fn carried(native: &Members<Arc<Mutex<Buckets>>>) -> Option<MetricFamily> {
    let mut family = native.collect(|labels, buckets| of_histogram(labels, buckets.lock().carried()))?;
    family.set_name(format!("{}{CARRIES}", family.name()));
    Some(family)
}

/// Sorted label names and values.
pub type Labels = Vec<(String, String)>;

/// Returns the labels of a series.
pub fn labels_of(metric: &Metric) -> Labels {
    metric.get_label().iter().map(|label| (label.name().to_owned(), label.value().to_owned())).collect()
}

/// Separates the native buckets from gathered metrics, keyed by family and labels.
pub fn split(families: Vec<MetricFamily>) -> (Vec<MetricFamily>, BTreeMap<String, BTreeMap<Labels, Buckets>>) {
    let (mut others, mut natives) = (Vec::with_capacity(families.len()), BTreeMap::new());
    for family in families {
        match family.name().strip_suffix(CARRIES) {
            Some(name) => {
                let series = family.get_metric().iter();
                let series = series.map(|metric| (labels_of(metric), Buckets::of_carried(metric.get_histogram())));
                natives.insert(name.to_owned(), series.collect());
            }
            None => others.push(family),
        }
    }
    (others, natives)
}

impl Buckets {
    /// Encodes these buckets as a classic histogram whose buckets each hold an index and a count.
    fn carried(&self) -> proto::Histogram {
        let mut histogram = proto::Histogram::default();
        histogram.set_sample_count(self.zero());
        histogram.set_sample_sum(self.schema().into());
        let buckets = self.counts().iter().map(|(index, count)| bucket((*index).into(), *count));
        histogram.set_bucket(buckets.collect());
        histogram
    }

    fn of_carried(histogram: &proto::Histogram) -> Self {
        let counts = histogram.get_bucket().iter();
        let counts = counts.map(|bucket| (bucket.upper_bound() as i32, bucket.cumulative_count()));
        Buckets::new(histogram.get_sample_sum() as i32, histogram.get_sample_count(), counts.collect())
    }
}

#[cfg(test)]
mod tests {
    use prometheus::Registry;

    use super::*;

    #[test]
    fn native_buckets_come_beside_the_others_and_go_with_their_series() {
        let opts = || HistogramOpts::new("a_seconds", "a").buckets(vec![1.0, 2.0]);
        let check = |native: bool| {
            let (registry, vec) =
                (Registry::new(), HistogramVec::with(opts(), &["verb", "code"], native).expect("names"));
            registry.register(Box::new(vec.clone())).expect("new");
            vec.with_label_values(&["GET", "200"]).observe(1.5);
            vec.with_label_values(&["PUT", "409"]).observe(0.0);
            vec.remove_label_values(&["PUT", "409"]).expect("it is there");
            let (families, natives) = split(registry.gather());
            assert_eq!(families.len(), 1);
            assert_eq!(families[0].get_metric()[0].get_histogram().get_sample_count(), 1);
            natives
        };
        assert!(check(false).is_empty());
        let natives = check(true);
        let mut expect = Buckets::default();
        expect.observe(1.5);
        let labels = vec![("code".to_owned(), "200".to_owned()), ("verb".to_owned(), "GET".to_owned())];
        assert_eq!(natives, BTreeMap::from([("a_seconds".to_owned(), BTreeMap::from([(labels, expect)]))]));
    }
}
