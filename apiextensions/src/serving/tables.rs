//! Updates the server's resource table as CRDs are added and removed.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use apimachinery::Str;
use arc_swap::ArcSwap;
use generic_server::table::{ResourceTable, TableEntry};

use super::Served;

/// The rows of a group's CRDs, by CRD name.
type Group = BTreeMap<Str, Vec<Arc<TableEntry>>>;

/// Adds and removes rows in the table, one group at a time.
pub(crate) struct Tables {
    table: Arc<ArcSwap<ResourceTable>>,
    groups: Mutex<Groups>,
}

#[derive(Default)]
struct Groups {
    all: HashMap<Str, Group>,
    /// The groups awaiting publication while it is deferred.
    held: Option<HashSet<Str>>,
}

impl Tables {
    pub(crate) fn new(table: Arc<ArcSwap<ResourceTable>>) -> Self {
        Tables { table, groups: Mutex::default() }
    }

    /// Defers publication until [`Tables::release`], to batch many changes.
    pub(crate) fn hold(&self) {
        self.lock().held.get_or_insert_default();
    }

    /// Publishes the deferred changes.
    pub(crate) fn release(&self) {
        let mut groups = self.lock();
        let mut table = ResourceTable::clone(&self.table.load());
        for group in groups.held.take().into_iter().flatten() {
            table = table.with_group(&group, groups.entries(&group, &table));
        }
        self.table.store(Arc::new(table));
    }

    fn lock(&self) -> MutexGuard<'_, Groups> {
        self.groups.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Serves the rows of the CRD `name`, replacing its previous ones.
    pub(crate) fn set(&self, name: &str, served: &Served) {
        let mut groups = self.lock();
        groups.all.entry(served.group.clone()).or_default().insert(name.into(), served.entries.clone());
        self.publish(&mut groups, &served.group);
    }

    /// Stops serving the CRD's rows.
    pub(crate) fn remove(&self, name: &str, served: &Served) {
        let mut groups = self.lock();
        if let Some(group) = groups.all.get_mut(&served.group) {
            group.remove(name);
            if group.is_empty() {
                groups.all.remove(&served.group);
            }
        }
        self.publish(&mut groups, &served.group);
    }

    fn publish(&self, groups: &mut Groups, group: &Str) {
        if let Some(held) = &mut groups.held {
            held.insert(group.clone());
            return;
        }
        let table = self.table.load();
        let table = table.with_group(group, groups.entries(group, &table));
        self.table.store(Arc::new(table));
    }
}

impl Groups {
    /// Returns a group's rows: the permanent built-in ones and those of its CRDs.
    fn entries(&self, group: &Str, table: &ResourceTable) -> Vec<Arc<TableEntry>> {
        let before = table.group(group).into_iter().flat_map(|rows| rows.entries());
        let fixed = before.filter(|entry| entry.row.built_in);
        let custom = self.all.get(group).into_iter().flat_map(|g| g.values().flatten());
        fixed.chain(custom).cloned().collect()
    }
}
