//! The metrics about metrics: how many families there are, and how many are disabled or hidden.

use std::collections::{BTreeMap, BTreeSet};

use apimachinery::compatibility::{self, Change};
use histograms::families;
use parking_lot::Mutex;
use prometheus::proto::{Metric, MetricFamily, MetricType};

use super::MetricsFilter;

/// Upstream's families that are not ALPHA, each with its stability level and any release that has deprecated it.
const STABILITY: &str = include_str!("stability.tsv");
/// The families that join them with [`Change::RevisedMetrics`].
const REVISED_STABILITY: &str = include_str!("revised_stability.tsv");

/// The families that have had a series. The registry cannot list the others.
#[derive(Default)]
pub(super) struct Census(Mutex<BTreeSet<String>>);

impl Census {
    /// Adds the counts to the gathered families.
    pub(super) fn add_to(&self, gathered: &mut Vec<MetricFamily>, filter: &MetricsFilter) {
        let mut seen = self.0.lock();
        seen.extend(gathered.iter().map(|family| family.name().to_owned()));
        let mut levels = BTreeMap::new();
        for name in seen.iter() {
            *levels.entry(stability(name)).or_default() += 1;
        }
        let by_level =
            |((level, since), number)| count(&[("stability_level", level), ("deprecated_version", since)], number);
        let hidden =
            MetricsFilter::hidden_in(compatibility::release()).filter(|name| filter.disabled.contains(*name)).count();
        let disabled = filter.disabled.len() - hidden;
        for (name, help, series) in [
            ("disabled_metrics_total", "Families that --disabled-metrics names.", vec![count(&[], disabled)]),
            ("hidden_metrics_total", "Deprecated families that this release hides.", vec![count(&[], hidden)]),
            (
                "registered_metrics_total",
                "Families that have had a series.",
                levels.into_iter().map(by_level).collect(),
            ),
        ] {
            gathered.extend(families::family(&families::describe(name, help, &[]), MetricType::COUNTER, series));
        }
        gathered.sort_by(|a, b| a.name().cmp(b.name()));
    }
}

fn count(labels: &[(&str, &str)], number: usize) -> Metric {
    families::number(families::labels(labels.iter().copied()), MetricType::COUNTER, number as f64)
}

fn stability(name: &str) -> (&'static str, &'static str) {
    let revised = if Change::RevisedMetrics.applies() { REVISED_STABILITY } else { "" };
    let mut rows = STABILITY.lines().chain(revised.lines());
    let columns = rows.find_map(|row| row.strip_prefix(name)?.strip_prefix('\t')).unwrap_or("ALPHA");
    columns.split_once('\t').unwrap_or((columns, ""))
}
