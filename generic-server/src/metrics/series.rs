//! Caches the metric series that nearly every response updates, so one lookup finds them all.

use std::{
    collections::HashMap,
    sync::{Arc, OnceLock},
};

use histograms::Histogram;
use http::StatusCode;
use parking_lot::RwLock;
use prometheus::IntCounter;

use super::{Labels, Metrics};

/// The key of a response's series: its labels, its code, and whether it was a dry run.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct SeriesKey {
    pub(super) labels: Labels,
    pub(super) code: StatusCode,
    pub(super) dry_run: &'static str,
}

impl SeriesKey {
    /// Returns the label values of the request counter.
    pub(super) fn values(&self) -> [&str; 9] {
        let [verb, group, version, resource, subresource, scope, component] = self.labels.values();
        [verb, group, version, resource, subresource, scope, component, self.code.as_str(), self.dry_run]
    }
}

/// The series for responses with one key. Those that only some responses use are created lazily.
pub(super) struct Series {
    pub(super) requests: IntCounter,
    pub(super) durations: Histogram,
    slis: OnceLock<Histogram>,
    sizes: OnceLock<Histogram>,
}

/// All series looked up so far: as many as the request counter family has. Clones share them.
#[derive(Clone, Default)]
pub(super) struct AllSeries(Arc<RwLock<HashMap<SeriesKey, Series>>>);

impl AllSeries {
    /// Drops the handles whose labels are not kept.
    pub(super) fn retain(&self, keeps: impl Fn(&Labels) -> bool) {
        // Responses wait for the write lock, and usually nothing is gone.
        if self.0.read().keys().all(|key| keeps(&key.labels)) {
            return;
        }
        let mut all = self.0.write();
        all.retain(|key, _| keeps(&key.labels));
        all.shrink_to_fit();
    }
}

impl Series {
    pub(super) fn slis(&self, metrics: &Metrics, key: &SeriesKey) -> &Histogram {
        self.slis.get_or_init(|| metrics.slis.with_label_values(&key.labels.values()))
    }

    pub(super) fn sizes(&self, metrics: &Metrics, key: &SeriesKey) -> &Histogram {
        self.sizes.get_or_init(|| metrics.sizes.with_label_values(&key.labels.values()))
    }
}

impl Metrics {
    /// Counts a response.
    pub(super) fn count(&self, key: &SeriesKey, count: impl FnOnce(&Series)) {
        if let Some(series) = self.series.0.read().get(key) {
            return count(series);
        }
        let [verb, group, version, resource, subresource, scope, component, _, dry_run] = key.values();
        let with_dry_run = [verb, group, version, resource, subresource, scope, component, dry_run];
        let look_up = || Series {
            requests: self.requests.with_label_values(&key.values()),
            durations: self.durations.with_label_values(&with_dry_run),
            slis: OnceLock::new(),
            sizes: OnceLock::new(),
        };
        // Looked up under the lock, so that a sweep which removes the series also finds these handles.
        let mut all = self.series.0.write();
        count(all.entry(key.clone()).or_insert_with(look_up));
    }
}

#[cfg(test)]
mod tests {
    use prometheus::proto::Metric;

    use super::*;

    #[test]
    fn answers_that_differ_in_a_label_or_their_code_are_counted_apart() {
        let metrics = Metrics::new();
        let key = |scope: &'static str, code: StatusCode| SeriesKey {
            labels: Labels::bare("GET", scope, ""),
            code,
            dry_run: "",
        };
        let (one, other) = (key("resource", StatusCode::OK), key("resource", StatusCode::CONFLICT));
        for key in [&one, &one, &other, &key("cluster", StatusCode::OK)] {
            metrics.count(key, |series| {
                series.requests.inc();
                series.durations.observe(0.1);
                series.slis(&metrics, key).observe(0.1);
            });
        }
        let families = metrics.registry().gather();
        let counts = |name: &str| {
            let family = families.iter().find(|family| family.name() == name).expect("it has series");
            let count =
                |metric: &Metric| (metric.get_counter().get_value() as u64) + metric.get_histogram().get_sample_count();
            let mut counts: Vec<u64> = family.get_metric().iter().map(count).filter(|count| *count > 0).collect();
            counts.sort_unstable();
            counts
        };
        assert_eq!(counts("apiserver_request_total"), [1, 1, 2]);
        assert_eq!(counts("apiserver_request_duration_seconds"), [1, 3], "only requests are told apart by codes");
        assert_eq!(counts("apiserver_request_sli_duration_seconds"), [1, 3]);
    }
}
