//! Updates the server's resource table as CRDs are added and removed.

use std::{collections::HashMap, sync::Arc};

use apimachinery::meta::GroupResource;
use arc_swap::ArcSwap;
use generic_server::table::{ResourceTable, TableEntry, Visibility};
use parking_lot::Mutex;
use registry::resource::Resource;
use tokio::sync::watch;

use super::Served;

/// Adds and removes rows in the table, one CRD at a time.
pub(crate) struct Tables {
    table: Arc<ArcSwap<ResourceTable>>,
    /// The rows that wait for the table to be loaded. Also held while the table is changed.
    pending: Mutex<Pending>,
    changed: watch::Sender<()>,
}

type Pending = HashMap<GroupResource, (Vec<Arc<TableEntry>>, Visibility)>;

impl Tables {
    pub(crate) fn new(table: Arc<ArcSwap<ResourceTable>>) -> Self {
        Tables { table, pending: Mutex::default(), changed: watch::Sender::new(()) }
    }

    /// Returns a receiver that is signaled after each change of the table.
    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// Publishes the rows set so far in one step, and marks the table as loaded. Later changes appear immediately.
    pub(crate) fn publish_all(&self) {
        let mut pending = self.pending.lock();
        let (rows, loaded) = (std::mem::take(&mut *pending), self.table.load().to_loaded());
        self.publish(
            rows.into_iter()
                .fold(loaded, |table, (resource, (rows, visibility))| with(&table, &resource, rows, visibility)),
        );
    }

    /// Serves the rows of a CRD, replacing its previous ones.
    pub(crate) fn set(&self, served: &Served) {
        self.replace(served, served.entries.clone());
    }

    /// Stops serving a CRD's rows.
    pub(crate) fn remove(&self, served: &Served) {
        self.replace(served, Vec::new());
    }

    fn replace(&self, served: &Served, rows: Vec<Arc<TableEntry>>) {
        let (mut pending, resource) = (self.pending.lock(), served.registry.group_resource());
        let table = self.table.load();
        if table.is_loaded() {
            self.publish(with(&table, &resource, rows, served.visibility));
        } else {
            pending.insert(resource, (rows, served.visibility));
        }
    }

    fn publish(&self, table: ResourceTable) {
        self.table.store(Arc::new(table));
        self.changed.send_replace(());
    }
}

/// Returns the table with a CRD's current rows. Built-in resources win: a CRD adds no rows to a group that an earlier
/// server claims, where no request would reach them, nor to the versions and kinds of this server's own group.
fn with(
    table: &ResourceTable,
    resource: &GroupResource,
    mut rows: Vec<Arc<TableEntry>>,
    visibility: Visibility,
) -> ResourceTable {
    let built_in: Vec<_> = table.group(&resource.group).into_iter().flat_map(|rows| rows.built_in()).collect();
    if built_in.is_empty() && table.is_reserved(&resource.group) {
        return table.clone();
    }
    let overlaps =
        |row: &Resource| built_in.iter().any(|own| own.row.version == row.version || own.row.kind == row.kind);
    rows.retain(|entry| !overlaps(&entry.row));
    table.with_custom(resource, rows, visibility)
}
