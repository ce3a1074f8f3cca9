//! Exports the condition of each store at scrape time: its health, its room and its etcd members.

use std::{collections::BTreeMap, sync::Arc};

use histograms::families::{describe, family, labels, number};
use parking_lot::Mutex;
use prometheus::{
    core::{Collector, Desc},
    proto::{Metric, MetricFamily, MetricType},
};
use storage::Store;

/// The label that tells stores apart, as in upstream's `apiserver_storage_size_bytes`.
const STORE: &str = "storage_cluster_id";

/// A collector for a server's stores. Clones share the list of stores.
#[derive(Clone)]
pub(super) struct StatusMetrics {
    /// The main store first.
    stores: Arc<Mutex<Vec<Arc<dyn Store>>>>,
    descs: [Desc; 6],
}

impl StatusMetrics {
    pub(super) fn new(main: Arc<dyn Store>) -> Self {
        let descs = [
            describe("apiserver_storage_healthy", "0 if the store has a fault or no etcd member answers.", &[STORE]),
            describe("apiserver_storage_disk_free_bytes", "Free space on the embedded store's disk.", &[STORE]),
            describe("apiserver_storage_full", "1 if the embedded store refuses to grow.", &[STORE]),
            describe("apiserver_storage_memory_used_bytes", "Memory that counts against the store's bound.", &[STORE]),
            describe("apiserver_storage_memory_bound_bytes", "Memory at which the embedded store is full.", &[STORE]),
            describe("apiserver_etcd_member_up", "1 if an etcd member passed its last probe.", &[STORE, "member"]),
        ];
        StatusMetrics { stores: Arc::new(Mutex::new(vec![main])), descs }
    }

    pub(super) fn extend(&self, stores: Vec<Arc<dyn Store>>) {
        self.stores.lock().extend(stores);
    }

    /// Returns each store with the value of its label.
    pub(super) fn stores(&self) -> Vec<(String, Arc<dyn Store>)> {
        let stores = self.stores.lock();
        stores.iter().enumerate().map(|(index, store)| (format!("etcd-{index}"), store.clone())).collect()
    }
}

impl Collector for StatusMetrics {
    fn desc(&self) -> Vec<&Desc> {
        self.descs.iter().collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let (mut healthy, mut free, mut members) = (Vec::new(), Vec::new(), Vec::new());
        let (mut full, mut used, mut bound) = (Vec::new(), Vec::new(), Vec::new());
        for (id, store) in self.stores() {
            let (status, store) = (store.status(), (STORE, id.as_str()));
            healthy.push(gauge([store], f64::from(!status.is_failing)));
            free.extend(status.free_bytes.map(|bytes| gauge([store], bytes as f64)));
            if status.members.is_empty() {
                full.push(gauge([store], f64::from(status.full.is_some())));
            }
            used.extend(status.memory.map(|memory| gauge([store], memory.used as f64)));
            bound.extend(status.memory.map(|memory| gauge([store], memory.bound as f64)));
            // An address may be listed twice, but a series may not.
            for (address, is_up) in BTreeMap::from_iter(status.members) {
                members.push(gauge([store, ("member", address.as_str())], f64::from(is_up)));
            }
        }
        let families = self.descs.iter().zip([healthy, free, full, used, bound, members]);
        families.filter_map(|(desc, series)| family(desc, MetricType::GAUGE, series)).collect()
    }
}

fn gauge<const N: usize>(pairs: [(&str, &str); N], value: f64) -> Metric {
    number(labels(pairs), MetricType::GAUGE, value)
}
