//! Series that end with their owner: the object, such as a CRD or a webhook, whose name is in their labels.
//!
//! Such families are registered as one [`OwnedSeries`], which removes the series without an owner whenever it is
//! collected. Counting is not involved, and a count that arrives after its owner's end goes with the next collection.
//! Owners are either looked up where they are listed anyway, or announce themselves to [`Owners`].

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use prometheus::{
    Registry,
    core::{Collector, Desc, MetricVec, MetricVecBuilder},
    proto::{LabelPair, Metric, MetricFamily},
};

use crate::{HistogramVec, families::owned};

/// A metric family whose series can be removed.
pub trait Removable: Collector {
    /// Removes the series with these label values, if it exists.
    fn remove_series(&self, values: &[&str]);
}

impl<T: MetricVecBuilder> Removable for MetricVec<T> {
    fn remove_series(&self, values: &[&str]) {
        let _ = self.remove_label_values(values);
    }
}

impl Removable for HistogramVec {
    fn remove_series(&self, values: &[&str]) {
        let _ = self.remove_label_values(values);
    }
}

/// A collector for families whose series have the same kind of owner.
pub struct OwnedSeries {
    families: Vec<Box<dyn Removable>>,
    sweep: Box<dyn Fn(&mut Sweep<'_>) + Send + Sync>,
}

impl OwnedSeries {
    /// Creates the collector. `sweep` runs after the series were read, so it sees the owner of even the newest. While
    /// the owners are unknown, it does nothing.
    pub fn new(families: Vec<Box<dyn Removable>>, sweep: impl Fn(&mut Sweep<'_>) + Send + Sync + 'static) -> Self {
        OwnedSeries { families, sweep: Box::new(sweep) }
    }

    /// Registers the families.
    ///
    /// # Panics
    /// If a name is taken.
    pub fn register(self, registry: &Registry) {
        registry.register(Box::new(self)).expect("each name is registered once");
    }
}

impl Collector for OwnedSeries {
    fn desc(&self) -> Vec<&Desc> {
        self.families.iter().flat_map(|family| family.desc()).collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let mut sweep = Sweep(Vec::new());
        for family in &self.families {
            sweep.0.extend(family.collect().into_iter().map(|collected| (&**family, collected)));
        }
        (self.sweep)(&mut sweep);
        sweep.0.into_iter().map(|(_, collected)| collected).filter(|family| !family.get_metric().is_empty()).collect()
    }
}

/// The series of one collection, each with the family that it came from.
pub struct Sweep<'a>(Vec<(&'a dyn Removable, MetricFamily)>);

impl Sweep<'_> {
    /// Removes the series whose values of these labels have no owner. A label that a family lacks is empty.
    ///
    /// A handle to a removed series counts nothing any more, so whoever caches handles must drop them afterwards.
    pub fn retain<const N: usize>(&mut self, labels: [&str; N], has_owner: impl Fn([&str; N]) -> bool) {
        for (family, collected) in &mut self.0 {
            let descs = family.desc();
            let names = || descs.iter().take(1).flat_map(|desc| &desc.variable_labels);
            collected.mut_metric().retain(|series| {
                let is_kept = has_owner(labels.map(|name| value_of(series, name)));
                if !is_kept {
                    family.remove_series(&names().map(|name| value_of(series, name)).collect::<Vec<_>>());
                }
                is_kept
            });
        }
    }
}

fn value_of<'a>(series: &'a Metric, name: &str) -> &'a str {
    series.get_label().iter().find(|label| label.name() == name).map_or("", LabelPair::value)
}

/// The label values that have an [`Owner`], with the number of owners. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Owners(Arc<Mutex<HashMap<Vec<String>, usize>>>);

/// A guard that keeps the series with some label values until it is dropped.
#[derive(Debug)]
pub struct Owner {
    owners: Owners,
    values: Vec<String>,
}

impl Owners {
    /// Returns a guard for the series with these label values. Handles that are looked up later stay valid as long as
    /// the guard exists.
    pub fn add(&self, values: &[&str]) -> Owner {
        *self.0.lock().entry(owned(values)).or_default() += 1;
        Owner { owners: self.clone(), values: owned(values) }
    }

    /// Removes the series whose values of these labels have no guard.
    pub fn sweep<const N: usize>(&self, sweep: &mut Sweep<'_>, labels: [&str; N]) {
        // Locked throughout, or a new owner could look up a series that is about to be removed.
        let all = self.0.lock();
        sweep.retain(labels, |values| all.contains_key(&owned(&values)));
    }

    /// Creates the collector for families whose owners are named by these labels.
    pub fn series<const N: usize>(&self, labels: [&'static str; N], families: Vec<Box<dyn Removable>>) -> OwnedSeries {
        let owners = self.clone();
        OwnedSeries::new(families, move |sweep| owners.sweep(sweep, labels))
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        let mut all = self.owners.0.lock();
        match all.get_mut(&self.values) {
            Some(count) if *count > 1 => *count -= 1,
            _ => _ = all.remove(&self.values),
        }
    }
}

#[cfg(test)]
mod tests {
    use prometheus::{HistogramOpts, IntCounterVec, Opts};

    use super::*;

    fn count(collector: &dyn Collector) -> usize {
        collector.collect().iter().map(|family| family.get_metric().len()).sum()
    }

    #[test]
    fn series_end_with_their_last_owner() {
        // The labels are not in the order in which they are collected.
        let counters = IntCounterVec::new(Opts::new("a_total", "A."), &["name", "code"]).expect("names");
        let times = HistogramVec::with(HistogramOpts::new("b", "B."), &["verb", "name"], true).expect("names");
        let owners = Owners::default();
        let series = owners.series(["name"], vec![Box::new(counters.clone()), Box::new(times.clone())]);
        let [first, second, _other] = ["one", "one", "other"].map(|name| owners.add(&[name]));
        for name in ["one", "other"] {
            counters.with_label_values(&[name, "200"]).inc();
            times.with_label_values(&["GET", name]).observe(1.0);
        }
        drop(first);
        assert_eq!(count(&series), 6);
        drop(second);
        assert_eq!(count(&series), 3);
        assert_eq!((count(&counters), count(&times)), (1, 2), "they are removed, not hidden");
        counters.with_label_values(&["one", "500"]).inc();
        assert_eq!(count(&series), 3, "a late count goes too");
        assert_eq!(owners.0.lock().len(), 1);
    }
}
