//! Updates the server's resource table as CRDs are added and removed.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use apimachinery::Str;
use arc_swap::ArcSwap;
use generic_server::table::{ResourceTable, TableEntry};
use registry::resource::Resource;
use tokio::sync::watch;

use super::Served;

/// The rows of a group's CRDs, by CRD name.
type Group = BTreeMap<Str, Vec<Arc<TableEntry>>>;

/// Adds and removes rows in the table, one group at a time.
pub(crate) struct Tables {
    table: Arc<ArcSwap<ResourceTable>>,
    groups: Mutex<Groups>,
    changed: watch::Sender<()>,
}

/// The rows of all CRDs, by group.
type Groups = HashMap<Str, Group>;

impl Tables {
    pub(crate) fn new(table: Arc<ArcSwap<ResourceTable>>) -> Self {
        Tables { table, groups: Mutex::default(), changed: watch::Sender::new(()) }
    }

    /// Returns a receiver that is signaled after each change of the table.
    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// Publishes the rows set so far in one step, and marks the table as loaded. Later changes appear immediately.
    pub(crate) fn publish_all(&self) {
        let groups = self.lock();
        let table = groups.keys().fold(self.table.load().to_loaded(), |table, group| with(&table, &groups, group));
        self.table.store(Arc::new(table));
        self.changed.send_replace(());
    }

    fn lock(&self) -> MutexGuard<'_, Groups> {
        self.groups.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Serves the rows of the CRD `name`, replacing its previous ones.
    pub(crate) fn set(&self, name: &str, served: &Served) {
        let mut groups = self.lock();
        groups.entry(served.group.clone()).or_default().insert(name.into(), served.entries.clone());
        self.publish(&groups, &served.group);
    }

    /// Stops serving the CRD's rows.
    pub(crate) fn remove(&self, name: &str, served: &Served) {
        let mut groups = self.lock();
        if let Some(group) = groups.get_mut(&served.group) {
            group.remove(name);
            if group.is_empty() {
                groups.remove(&served.group);
            }
        }
        self.publish(&groups, &served.group);
    }

    fn publish(&self, groups: &Groups, group: &Str) {
        let table = self.table.load();
        if table.is_loaded() {
            self.table.store(Arc::new(with(&table, groups, group)));
            self.changed.send_replace(());
        }
    }
}

/// Returns the table with a group's current rows. Built-in resources win: a CRD adds no rows to a group that an earlier
/// server claims, where no request would reach them, nor to the versions and kinds of this server's own group.
fn with(table: &ResourceTable, groups: &Groups, group: &Str) -> ResourceTable {
    let present = table.group(group).map_or(&[][..], |rows| rows.entries());
    let built_in: Vec<&Arc<TableEntry>> = present.iter().filter(|entry| entry.row.built_in).collect();
    if built_in.is_empty() && table.is_reserved(group) {
        return table.clone();
    }
    let overlaps =
        |row: &Resource| built_in.iter().any(|own| own.row.version == row.version || own.row.kind == row.kind);
    let custom = groups.get(group).into_iter().flat_map(|g| g.values().flatten()).filter(|entry| !overlaps(&entry.row));
    table.with_group(group, built_in.iter().copied().chain(custom).cloned().collect())
}
