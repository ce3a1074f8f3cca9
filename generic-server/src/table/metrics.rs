//! Storage metrics: object counts per resource and database size.

use std::{collections::HashSet, sync::Arc, time::Duration};

use apimachinery::Str;
use arc_swap::ArcSwap;
use futures_util::future::join_all;
use histograms::{owned::OwnedSeries, register};
use prometheus::{GaugeVec, Opts, Registry as Prometheus};
use storage::Store;

use super::{ResourceTable, status_metrics::StatusMetrics};
use crate::tasks::Task;

/// The value reported when a resource's objects cannot be counted, matching upstream.
const FAILED: f64 = -1.0;

/// Periodically sampled storage metrics.
#[derive(Clone)]
pub(crate) struct StorageMetrics {
    objects: GaugeVec,
    bytes: GaugeVec,
    status: StatusMetrics,
    tables: Vec<Arc<ArcSwap<ResourceTable>>>,
}

impl StorageMetrics {
    /// Creates the metrics for a store and the resources in these tables.
    pub(crate) fn new(registry: &Prometheus, store: Arc<dyn Store>, tables: Vec<Arc<ArcSwap<ResourceTable>>>) -> Self {
        let objects =
            Opts::new("apiserver_storage_objects", "Stored objects by resource; -1 if they cannot be counted.");
        let bytes = Opts::new("apiserver_storage_size_bytes", "Bytes of the database on its disk.");
        let objects = GaugeVec::new(objects, &["resource"]).expect("constant names are valid");
        let served = tables.clone();
        let series = OwnedSeries::new(vec![Box::new(objects.clone())], move |sweep| {
            let mut names: HashSet<Str> = HashSet::new();
            for table in &served {
                let table = table.load();
                names.extend(table.entries().filter_map(|entry| Some(entry.registry.as_ref()?.row.qualified())));
            }
            sweep.retain(["resource"], |[name]| names.contains(name));
        });
        series.register(registry);
        StorageMetrics {
            objects,
            bytes: register(registry, GaugeVec::new(bytes, &["storage_cluster_id"])),
            status: register(registry, Ok(StatusMetrics::new(store))),
            tables,
        }
    }

    /// Also measures the stores of `--etcd-servers-overrides`.
    #[must_use]
    pub(crate) fn with_overrides(self, stores: Vec<Arc<dyn Store>>) -> Self {
        self.status.extend(stores);
        self
    }

    /// Counts objects every `count` (`--etcd-count-metric-poll-period`) and measures the database every `size`
    /// (`--etcd-db-metric-poll-interval`). Zero means never.
    pub(crate) fn task(self, count: Duration, size: Duration) -> Task {
        Task::new("storage-object-count-tracker-hook", move |context| {
            let (counted, measured) = (self.clone(), self.clone());
            async move {
                context.ready();
                let counting = every(count, || counted.count());
                let measuring = every(size, || measured.measure());
                tokio::select! {
                    () = context.cancelled() => {}
                    ((), ()) = async { tokio::join!(counting, measuring) } => {}
                }
                Ok(())
            }
        })
    }

    async fn count(&self) {
        let mut seen: HashSet<Str> = HashSet::new();
        let tables: Vec<_> = self.tables.iter().map(|table| table.load_full()).collect();
        for registry in tables.iter().flat_map(|table| table.entries()).filter_map(|entry| entry.registry.as_ref()) {
            let name = registry.row.qualified();
            if registry.is_in_store() && seen.insert(name.clone()) {
                let count = registry.count().await.map_or(FAILED, |count| count as f64);
                self.objects.with_label_values(&[name.as_str()]).set(count);
            }
        }
    }

    /// Measures the stores concurrently, since one that is down blocks until it times out.
    async fn measure(&self) {
        join_all(self.status.stores().into_iter().map(|(id, store)| async move {
            match store.size().await {
                Ok(bytes) => self.bytes.with_label_values(&[id.as_str()]).set(bytes as f64),
                Err(error) => tracing::debug!(%error, "failed to get the database size"),
            }
        }))
        .await;
    }
}

/// Runs an action now and every `period`, or never if that is zero.
async fn every<F: Future<Output = ()>>(period: Duration, act: impl Fn() -> F) {
    if period.is_zero() {
        return std::future::pending().await;
    }
    loop {
        act().await;
        tokio::time::sleep(period).await;
    }
}
