//! One server's rows, by group. Tables are immutable, and changing a group yields a table that shares all other groups,
//! so thousands of groups can be added and removed individually.

mod cache_metrics;
mod group;
mod install;
mod metrics;
mod source;
mod status_metrics;
mod store_metrics;

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use apimachinery::{
    Str,
    meta::{GroupResource, GvrRef},
};
pub(crate) use cache_metrics::CacheMetrics;
pub use group::{GroupRows, Visibility};
use imbl::{OrdMap, ordmap::DiffItem};
pub use install::{Endpoints, entries};
pub(crate) use metrics::StorageMetrics;
use registry::{Registry, resource::Resource};
pub(crate) use source::confirm_in;
pub use source::{Lookup, TableSource, confirm, loaded};
pub(crate) use store_metrics::StoreMetrics;

use crate::{
    endpoint::{AfterWrite, Endpoint},
    openapi::RowParts,
};

/// A row with the registry and endpoints that serve it.
#[derive(boxed::ThreadSafe)]
pub struct TableEntry {
    /// The row.
    pub row: Resource,
    /// The row's registry, or `None` for a virtual resource.
    pub registry: Option<Arc<Registry>>,
    /// The endpoints for a virtual resource (under the empty key) and for subresources with custom behavior.
    pub endpoints: HashMap<Str, Arc<dyn Endpoint>>,
    /// A hook that runs after a write, before the response is sent.
    pub after_write: Option<Arc<dyn AfterWrite>>,
    /// The row's part of the OpenAPI documents.
    pub openapi: RowParts,
}

impl TableEntry {
    /// Creates an entry with neither a registry nor endpoints.
    pub(crate) fn unstored(row: Resource) -> Self {
        TableEntry { row, registry: None, endpoints: HashMap::new(), after_write: None, openapi: RowParts::default() }
    }
}

/// One server's rows, indexed by group, version, and plural name. Readers that act on a missing row go through
/// [`loaded`] or [`confirm`].
#[derive(Clone, Default, boxed::ThreadSafe)]
pub struct ResourceTable {
    groups: OrdMap<Str, Arc<GroupRows>>,
    /// The number of rows.
    size: usize,
    /// The stored definitions that add to what the server serves, if any do.
    source: Option<Arc<dyn TableSource>>,
    /// Whether the source has yet to be read for the first time.
    loading: bool,
    /// The groups that servers earlier in the chain claim in full.
    shadowed: Arc<HashSet<Str>>,
}

impl ResourceTable {
    /// Builds a table from these rows, preserving their order within each group for listings.
    pub fn new(entries: impl IntoIterator<Item = Arc<TableEntry>>) -> Self {
        let mut groups: Vec<(Str, Vec<Arc<TableEntry>>)> = Vec::new();
        for entry in entries {
            match groups.iter_mut().find(|(group, _)| *group == entry.row.group) {
                Some((_, rows)) => rows.push(entry),
                None => groups.push((entry.row.group.clone(), vec![entry])),
            }
        }
        let size = groups.iter().map(|(_, rows)| rows.len()).sum();
        let groups = groups.into_iter().map(|(group, rows)| (group, Arc::new(GroupRows::new(rows))));
        ResourceTable { groups: groups.collect(), size, ..ResourceTable::default() }
    }

    /// Returns a copy of the table with one group's rows replaced.
    #[must_use]
    pub(crate) fn with_group(&self, group: &Str, entries: Vec<Arc<TableEntry>>) -> Self {
        self.with_rows(group, GroupRows::new(entries))
    }

    /// Returns a copy of the table with the rows of one custom resource added, replaced or, if there are none, removed.
    /// Fast regardless of the number of groups and resources.
    #[must_use]
    pub fn with_custom(&self, resource: &GroupResource, entries: Vec<Arc<TableEntry>>, visibility: Visibility) -> Self {
        let rows = self.group(&resource.group).cloned().unwrap_or_default();
        self.with_rows(&resource.group, rows.with_custom(&resource.resource, entries, visibility))
    }

    fn with_rows(&self, group: &Str, rows: GroupRows) -> Self {
        let size = self.size + rows.size() - self.group(group).map_or(0, |old| old.size());
        let groups = match rows.size() {
            0 => self.groups.without(group),
            _ => self.groups.update(group.clone(), Arc::new(rows)),
        };
        ResourceTable { groups, size, ..self.clone() }
    }

    /// Returns the number of rows.
    pub(crate) fn size(&self) -> usize {
        self.size
    }

    /// Returns a copy of the table for a server that comes after those of `earlier` in the chain.
    #[must_use]
    pub fn behind(&self, earlier: &[&ResourceTable]) -> Self {
        let shadowed = earlier.iter().flat_map(|table| table.group_names()).cloned().collect();
        ResourceTable { shadowed: Arc::new(shadowed), ..self.clone() }
    }

    /// Returns whether a group belongs to built-in resources, here or earlier in the chain, and so takes no others.
    pub fn is_reserved(&self, group: &str) -> bool {
        self.shadowed.contains(group) || self.group(group).is_some_and(|rows| rows.is_built_in())
    }

    /// Returns the groups whose rows differ from a table that this one was derived from. Fast regardless of the number
    /// of groups.
    pub fn changed_groups(&self, before: &ResourceTable) -> Vec<Str> {
        let name = |item: DiffItem<'_, '_, Str, Arc<GroupRows>>| match item {
            DiffItem::Add(name, _) | DiffItem::Remove(name, _) | DiffItem::Update { new: (name, _), .. } => {
                name.clone()
            }
        };
        before.groups.diff(&self.groups).map(name).collect()
    }

    /// Returns the resources whose rows may differ from a table that this one was derived from. Fast regardless of the
    /// number of groups and custom resources.
    pub fn changed_resources(&self, before: &ResourceTable) -> Vec<GroupResource> {
        let mut changed = Vec::new();
        for group in self.changed_groups(before) {
            let [now, before] = [self, before].map(|table| table.group(&group).cloned().unwrap_or_default());
            let plurals = now.changed_resources(&before);
            changed.extend(plurals.into_iter().map(|plural| GroupResource::new(group.clone(), plural)));
        }
        changed
    }

    /// Returns the row of a resource.
    pub fn get(&self, resource: GvrRef<'_>) -> Option<&Arc<TableEntry>> {
        self.group(resource.group)?.get(resource.version, resource.resource)
    }

    /// Returns the rows of a group, or `None` if it has none.
    pub fn group(&self, group: &str) -> Option<&Arc<GroupRows>> {
        self.groups.get(group)
    }

    /// Iterates over the groups in name order.
    pub fn groups(&self) -> impl Iterator<Item = &Arc<GroupRows>> {
        self.groups.values()
    }

    /// Returns the group names.
    pub(crate) fn group_names(&self) -> impl Iterator<Item = &Str> {
        self.groups.keys()
    }

    /// Returns whether any row belongs to this group version.
    pub fn has_version(&self, group: &str, version: &str) -> bool {
        self.group(group).is_some_and(|rows| rows.has_version(version))
    }

    /// Returns whether any row belongs to this group.
    pub(crate) fn has_group(&self, group: &str) -> bool {
        self.groups.contains_key(group)
    }

    /// Iterates over all rows, by group name and then in their original order.
    pub fn entries(&self) -> impl Iterator<Item = &Arc<TableEntry>> {
        self.groups.values().flat_map(|rows| rows.entries())
    }
}
