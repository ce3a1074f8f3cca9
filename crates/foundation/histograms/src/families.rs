//! Metric families built at scrape time, for values counted elsewhere and for types that the `prometheus` crate lacks.

use std::collections::HashMap;

use parking_lot::Mutex;
use prometheus::{
    core::Desc,
    proto::{self, Bucket, Counter, Gauge, LabelPair, Metric, MetricFamily, MetricType, Summary},
};

/// Builds the descriptor of a metric family.
///
/// # Panics
/// If a name is invalid.
pub fn describe(name: &str, help: &str, labels: &[&str]) -> Desc {
    let desc = Desc::new(name.to_owned(), help.to_owned(), owned(labels), HashMap::new());
    desc.expect("names of families and labels are constants, and valid")
}

/// Builds a family from its series. Returns `None` if there are none.
pub fn family(desc: &Desc, kind: MetricType, series: Vec<Metric>) -> Option<MetricFamily> {
    if series.is_empty() {
        return None;
    }
    let mut family = MetricFamily::default();
    family.set_name(desc.fq_name.clone());
    family.set_help(desc.help.clone());
    family.set_field_type(kind);
    family.set_metric(series);
    Some(family)
}

/// Builds the label pairs of a series, sorted by name as usual.
pub fn labels<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> Vec<LabelPair> {
    let pair = |(name, value): (&str, &str)| {
        let mut pair = LabelPair::default();
        pair.set_name(name.to_owned());
        pair.set_value(value.to_owned());
        pair
    };
    let mut labels: Vec<LabelPair> = pairs.into_iter().map(pair).collect();
    labels.sort_by(|a, b| a.name().cmp(b.name()));
    labels
}

/// Builds a gauge series, or a counter series for any other `kind`.
pub fn number(labels: Vec<LabelPair>, kind: MetricType, value: f64) -> Metric {
    let mut metric = Metric::from_label(labels);
    if kind == MetricType::GAUGE {
        let mut gauge = Gauge::default();
        gauge.set_value(value);
        metric.set_gauge(gauge);
    } else {
        let mut counter = Counter::default();
        counter.set_value(value);
        metric.set_counter(counter);
    }
    metric
}

/// Builds a summary series.
pub(crate) fn summary(labels: Vec<LabelPair>, summary: Summary) -> Metric {
    let mut metric = Metric::from_label(labels);
    metric.set_summary(summary);
    metric
}

/// Builds a histogram series. `counts` holds the non-cumulative count for each bound, followed by the count above the
/// last bound.
pub fn histogram(
    labels: Vec<LabelPair>,
    bounds: impl IntoIterator<Item = f64>,
    counts: impl IntoIterator<Item = u64>,
    sum: f64,
) -> Metric {
    let (mut counts, mut count) = (counts.into_iter(), 0);
    let buckets = bounds.into_iter().map(|bound| {
        count += counts.next().unwrap_or(0);
        bucket(bound, count)
    });
    let buckets = buckets.collect();
    let mut histogram = proto::Histogram::default();
    histogram.set_bucket(buckets);
    histogram.set_sample_count(count + counts.sum::<u64>());
    histogram.set_sample_sum(sum);
    of_histogram(labels, histogram)
}

pub(crate) fn of_histogram(labels: Vec<LabelPair>, histogram: proto::Histogram) -> Metric {
    let mut metric = Metric::from_label(labels);
    metric.set_histogram(histogram);
    metric
}

pub(crate) fn bucket(bound: f64, count: u64) -> Bucket {
    let mut bucket = Bucket::default();
    bucket.set_upper_bound(bound);
    bucket.set_cumulative_count(count);
    bucket
}

/// The per-series state of a family, keyed by label values.
pub struct Members<T> {
    desc: Desc,
    kind: MetricType,
    all: Mutex<HashMap<Vec<String>, T>>,
}

impl<T: Clone> Members<T> {
    /// Creates an empty family.
    pub fn new(desc: Desc, kind: MetricType) -> Self {
        Members { desc, kind, all: Mutex::default() }
    }

    /// Returns the family's descriptor.
    pub fn desc(&self) -> &Desc {
        &self.desc
    }

    /// Returns the member with these label values, creating it if needed.
    pub fn with(&self, values: &[&str], make: impl FnOnce() -> T) -> T {
        self.all.lock().entry(owned(values)).or_insert_with(make).clone()
    }

    /// Removes the member with these label values.
    pub fn forget(&self, values: &[&str]) {
        self.all.lock().remove(&owned(values));
    }

    /// Collects the family, building one series from each member and its labels.
    pub fn collect(&self, series: impl Fn(Vec<LabelPair>, &T) -> Metric) -> Option<MetricFamily> {
        let all = self.all.lock();
        let series = all.iter().map(|(values, member)| {
            let names = self.desc.variable_labels.iter().map(String::as_str);
            series(labels(names.zip(values.iter().map(String::as_str))), member)
        });
        family(&self.desc, self.kind, series.collect())
    }
}

pub(crate) fn owned(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|text| (*text).to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use prometheus::TextEncoder;

    use super::*;

    fn shown(family: Option<MetricFamily>) -> String {
        TextEncoder::new().encode_to_string(&Vec::from_iter(family)).expect("text")
    }

    #[test]
    fn a_histogram_counts_up_to_its_bounds() {
        let desc = describe("a_seconds", "A.", &["to", "from"]);
        let series = histogram(labels([("to", "x"), ("from", "y")]), [0.5, 1.0], [2, 3, 4], 7.5);
        let expect = concat!(
            "# HELP a_seconds A.\n# TYPE a_seconds histogram\n",
            "a_seconds_bucket{from=\"y\",to=\"x\",le=\"0.5\"} 2\n",
            "a_seconds_bucket{from=\"y\",to=\"x\",le=\"1\"} 5\n",
            "a_seconds_bucket{from=\"y\",to=\"x\",le=\"+Inf\"} 9\n",
            "a_seconds_sum{from=\"y\",to=\"x\"} 7.5\n",
            "a_seconds_count{from=\"y\",to=\"x\"} 9\n",
        );
        assert_eq!(shown(family(&desc, MetricType::HISTOGRAM, vec![series])), expect);
        assert_eq!(family(&desc, MetricType::HISTOGRAM, Vec::new()), None);
    }

    #[test]
    fn a_member_is_made_once_until_it_is_forgotten() {
        let members = Members::new(describe("a", "A.", &["of"]), MetricType::GAUGE);
        let series = |labels, value: &u64| number(labels, MetricType::GAUGE, *value as f64);
        assert_eq!([1, 2].map(|value| members.with(&["one"], || value)), [1, 1]);
        assert_eq!(shown(members.collect(series)), "# HELP a A.\n# TYPE a gauge\na{of=\"one\"} 1\n");
        members.forget(&["one"]);
        assert_eq!(members.collect(series), None);
    }
}
