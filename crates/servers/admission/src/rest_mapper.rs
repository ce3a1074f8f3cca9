//! Looks up resources across all servers in the chain.

use std::{collections::HashMap, sync::Arc};

use apimachinery::meta::{GvkRef, GvrRef, Status};
use arc_swap::ArcSwap;
use generic_server::{
    openapi::RowParts,
    table::{Lookup, ResourceTable, TableEntry, confirm},
};

/// The resource tables of all servers, which change at runtime.
#[derive(Clone)]
pub struct RestMapper(pub Vec<Arc<ArcSwap<ResourceTable>>>);

impl RestMapper {
    /// Returns the entry of a resource in a version.
    pub(crate) fn resource(&self, resource: GvrRef<'_>) -> Option<Arc<TableEntry>> {
        self.0.iter().find_map(|table| table.load().get(resource).cloned())
    }

    /// Returns the entry of a stored kind in a version.
    pub fn kind(&self, kind: GvkRef<'_>) -> Option<Arc<TableEntry>> {
        self.0.iter().find_map(|table| {
            let table = table.load();
            let rows = table.group(kind.group)?.entries();
            rows.iter().find(|entry| entry.row.gvk() == kind && entry.registry.is_some()).cloned()
        })
    }

    /// Like [`RestMapper::kind`], but confirms against the store that a kind is missing.
    ///
    /// # Errors
    /// 503 if that cannot be decided now.
    #[boxed::future]
    pub async fn find_kind(&self, kind: GvkRef<'_>) -> Result<Option<Arc<TableEntry>>, Status> {
        if let Some(entry) = self.kind(kind) {
            return Ok(Some(entry));
        }
        Box::pin(confirm(&self.0, Lookup::Version(kind.group, kind.version))).await?;
        Ok(self.kind(kind))
    }

    /// Returns the entries in other versions or groups that serve a resource's objects through the same subresource.
    /// A CRD's versions count even if they are not served, so that retiring one does not switch off its webhooks.
    pub(crate) fn equivalents(&self, resource: GvrRef<'_>, subresource: &str) -> Vec<Arc<TableEntry>> {
        let Some(entry) = self.resource(resource) else { return Vec::new() };
        let row = &entry.row;
        let Some(registry) = &entry.registry else { return Vec::new() };
        let others =
            registry.versions().iter().filter(|other| (&other.group, &other.version) != (&row.group, &row.version));
        let entries = others.filter_map(|other| match self.resource(other.gvr()) {
            None if other.is_of_crd() => Some(Arc::new(TableEntry {
                row: other.clone(),
                registry: Some(registry.clone()),
                endpoints: HashMap::new(),
                after_write: None,
                openapi: RowParts::default(),
            })),
            served => served,
        });
        entries.filter(|e| subresource.is_empty() || e.row.subresource(subresource).is_some()).collect()
    }
}

impl std::fmt::Debug for RestMapper {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Tables({})", self.0.len())
    }
}
