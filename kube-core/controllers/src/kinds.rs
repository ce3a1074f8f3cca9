//! The stored kinds of all servers in this process: built-in kinds and the current set of custom kinds.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use apimachinery::{
    Str,
    meta::{GrRef, GroupKind, GroupResource, GvrRef, status::Status},
    request::{Verb, Verbs},
};
use arc_swap::ArcSwap;
use generic_server::table::{Lookup, ResourceTable, TableEntry, confirm, loaded};
use registry::Lister;

use crate::client::segment;

/// The interval at which tables are checked until they are loaded.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// One stored resource, across all its served versions.
pub(crate) struct StoredKind {
    /// The API group.
    pub(crate) group: Str,
    /// The version used in requests: the storage version, if it is served.
    pub(crate) version: Str,
    /// All served versions.
    pub(crate) versions: Vec<Str>,
    /// The plural name.
    pub(crate) plural: Str,
    /// The kind.
    pub(crate) kind: Str,
    /// Whether the resource is namespaced.
    pub(crate) namespaced: bool,
    /// The supported verbs.
    pub(crate) verbs: Verbs,
    /// Whether the resource has a scale subresource.
    pub(crate) has_scale: bool,
    /// The lister for its objects.
    pub(crate) lister: Arc<Lister>,
}

impl StoredKind {
    /// Returns the apiVersion, such as `v1` or `apps/v1`.
    pub(crate) fn api_version(&self) -> Str {
        if self.group.is_empty() { self.version.clone() } else { format!("{}/{}", self.group, self.version).into() }
    }

    /// Returns the group and resource.
    pub(crate) fn group_resource(&self) -> GroupResource {
        GroupResource::new(self.group.clone(), self.plural.clone())
    }

    /// Returns the collection path. An empty namespace means all namespaces.
    pub(crate) fn collection(&self, namespace: &str) -> String {
        collection(GvrRef::new(&self.group, &self.version, &self.plural), namespace)
    }

    /// Returns the path of an object.
    pub(crate) fn path(&self, namespace: &str, name: &str) -> String {
        format!("{}/{}", self.collection(namespace), segment(name))
    }
}

/// Returns the collection path. An empty namespace means all namespaces.
pub(crate) fn collection(of: GvrRef<'_>, namespace: &str) -> String {
    let GvrRef { group, version, resource } = of;
    let root = if group.is_empty() { format!("/api/{version}") } else { format!("/apis/{group}/{version}") };
    if namespace.is_empty() {
        format!("{root}/{resource}")
    } else {
        format!("{root}/namespaces/{}/{resource}", segment(namespace))
    }
}

/// A snapshot of the kinds.
#[derive(Default)]
pub(crate) struct List {
    kinds: Vec<Arc<StoredKind>>,
    by_name: HashMap<GroupKind, Arc<StoredKind>>,
    by_plural: HashMap<GroupResource, Arc<StoredKind>>,
}

impl List {
    fn of<'a>(entries: impl Iterator<Item = &'a Arc<TableEntry>>) -> Self {
        let mut places: Vec<(&Arc<Lister>, Vec<&TableEntry>)> = Vec::new();
        let mut at: HashMap<(usize, &str), usize> = HashMap::new();
        for entry in entries {
            let Some(registry) = entry.registry.as_ref().filter(|_| entry.row.is_stored()) else { continue };
            let lister = registry.lister();
            let place = *at.entry((Arc::as_ptr(lister) as usize, &entry.row.group)).or_insert_with(|| {
                places.push((lister, Vec::new()));
                places.len() - 1
            });
            places[place].1.push(entry);
        }
        let mut list = List::default();
        for (lister, rows) in places {
            let chosen = rows.iter().find(|entry| entry.row.is_storage_version()).unwrap_or(&rows[0]);
            let row = &chosen.row;
            let kind = Arc::new(StoredKind {
                group: row.group.clone(),
                version: row.version.clone(),
                versions: rows.iter().map(|entry| entry.row.version.clone()).collect(),
                plural: row.plural.clone(),
                kind: row.kind.clone(),
                namespaced: row.namespaced,
                verbs: row.verbs,
                has_scale: row.subresource("scale").is_some(),
                lister: lister.clone(),
            });
            list.by_name.insert(GroupKind::new(row.group.clone(), row.kind.clone()), kind.clone());
            list.by_plural.insert(kind.group_resource(), kind.clone());
            list.kinds.push(kind);
        }
        list
    }

    /// Returns all kinds.
    pub(crate) fn all(&self) -> &[Arc<StoredKind>] {
        &self.kinds
    }

    /// Resolves an owner reference's apiVersion and kind. The kind must be served in that version.
    pub(crate) fn find(&self, api_version: &str, kind: &str) -> Option<&Arc<StoredKind>> {
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        let found = self.kind(group, kind)?;
        found.versions.iter().any(|served| served == version).then_some(found)
    }

    /// Returns a kind, in whichever versions it is served.
    pub(crate) fn kind(&self, group: &str, kind: &str) -> Option<&Arc<StoredKind>> {
        self.by_name.get(&GroupKind::new(group, kind))
    }

    /// Returns the kind for a resource.
    pub(crate) fn resource(&self, of: GrRef<'_>) -> Option<&Arc<StoredKind>> {
        self.by_plural.get(&of.to_owned())
    }

    /// Returns the deletable namespaced kinds, one per storage prefix.
    pub(crate) fn in_namespaces(&self) -> Vec<Arc<StoredKind>> {
        let mut seen = std::collections::HashSet::new();
        let deletable = |kind: &&Arc<StoredKind>| kind.namespaced && kind.verbs.contains(Verb::Delete);
        let first = |kind: &&Arc<StoredKind>| seen.insert(kind.lister.prefix().to_owned());
        self.kinds.iter().filter(deletable).filter(first).cloned().collect()
    }
}

/// The resource tables that kinds are read from, and the cached result.
pub(crate) struct Kinds {
    tables: Vec<Arc<ArcSwap<ResourceTable>>>,
    last: Mutex<(Vec<Arc<ResourceTable>>, Arc<List>)>,
}

impl Kinds {
    pub(crate) fn new(tables: Vec<Arc<ArcSwap<ResourceTable>>>) -> Self {
        Kinds { tables, last: Mutex::default() }
    }

    /// Waits until the tables are loaded.
    pub(crate) async fn loaded(&self) {
        while loaded(&self.tables).is_err() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the kinds, which agree with the store's CRDs as far as `lookup` is concerned.
    ///
    /// # Errors
    /// 503 if the tables are not loaded, or a CRD or the store cannot be read.
    pub(crate) async fn confirmed(&self, lookup: Lookup<'_>) -> Result<Arc<List>, Status> {
        confirm(&self.tables, lookup).await?;
        Ok(self.list())
    }

    /// Returns whether a kind is still served from the same place. Its CRD may have been deleted, or replaced by one
    /// with another scope or plural.
    pub(crate) async fn is_current(&self, kind: &StoredKind) -> Result<bool, Status> {
        let resource = GvrRef::new(&kind.group, &kind.version, &kind.plural);
        let list = self.confirmed(Lookup::Resource(resource)).await?;
        Ok(list.kind(&kind.group, &kind.kind).is_some_and(|now| Arc::ptr_eq(&now.lister, &kind.lister)))
    }

    /// Returns the kinds that are served now. Custom kinds may be missing: see [`Kinds::confirmed`].
    pub(crate) fn list(&self) -> Arc<List> {
        let tables: Vec<_> = self.tables.iter().map(|table| table.load_full()).collect();
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        let same = last.0.len() == tables.len() && last.0.iter().zip(&tables).all(|(a, b)| Arc::ptr_eq(a, b));
        if !same {
            let list = List::of(tables.iter().flat_map(|table| table.entries()));
            *last = (tables, Arc::new(list));
        }
        last.1.clone()
    }

    /// Returns a served version of a resource, whether or not it is stored.
    pub(crate) fn version_of(&self, group: &str, plural: &str) -> Option<Str> {
        let is_it = |row: &registry::resource::Resource| row.group == group && row.plural == plural;
        self.tables.iter().find_map(|table| {
            let table = table.load();
            let mut entries = table.entries();
            entries.find(|entry| is_it(&entry.row)).map(|entry| entry.row.version.clone())
        })
    }

    /// Returns whether any kind has this group version, meaning that it is served locally rather than by an aggregated
    /// server.
    pub(crate) fn has_version(&self, group: &str, version: &str) -> bool {
        self.tables.iter().any(|table| table.load().has_version(group, version))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_those_of_the_api() {
        assert_eq!(collection(GvrRef::new("", "v1", "pods"), "a"), "/api/v1/namespaces/a/pods");
        assert_eq!(collection(GvrRef::new("apps", "v1", "deployments"), ""), "/apis/apps/v1/deployments");
        assert_eq!(
            collection(GvrRef::new("example.com", "v1", "ws"), "x y"),
            "/apis/example.com/v1/namespaces/x%20y/ws"
        );
    }
}
