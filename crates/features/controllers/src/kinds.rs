//! The stored kinds of all servers in this process: built-in kinds and the current set of custom kinds.
//!
//! A kind is not served in a version that an APIService hands to an aggregated server.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use apimachinery::{
    Str,
    meta::{GrRef, GroupResource, GvrRef, status::Status},
    request::{Verb, Verbs},
};
use arc_swap::ArcSwap;
use generic_server::{
    pipeline::client::segment,
    table::{Lookup, ResourceTable, TableEntry, confirm, loaded},
};
use imbl::{OrdMap, ordmap::DiffItem};
use parking_lot::Mutex;
use registry::Lister;

use crate::routing::{API_SERVICES, Routing, RoutingReader};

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

/// Compares by identity, since a list shares the kinds that did not change with its predecessor.
impl PartialEq for StoredKind {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl StoredKind {
    /// Describes a resource by its rows. Returns `None` if it is not stored.
    fn of<'a>(rows: impl Iterator<Item = &'a Arc<TableEntry>>) -> Option<Self> {
        let rows: Vec<_> = rows.filter(|entry| entry.registry.is_some() && entry.row.is_stored()).collect();
        let chosen = rows.iter().find(|entry| entry.row.is_storage_version()).or(rows.first())?;
        let row = &chosen.row;
        Some(StoredKind {
            group: row.group.clone(),
            version: row.version.clone(),
            versions: rows.iter().map(|entry| entry.row.version.clone()).collect(),
            plural: row.plural.clone(),
            kind: row.kind.clone(),
            namespaced: row.namespaced,
            verbs: row.verbs,
            has_scale: row.subresource("scale").is_some(),
            lister: chosen.registry.as_ref()?.lister().clone(),
        })
    }

    /// Returns the key in [`List::by_name`].
    fn name(&self) -> [Str; 3] {
        [self.group.clone(), self.kind.clone(), self.plural.clone()]
    }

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
pub fn collection(of: GvrRef<'_>, namespace: &str) -> String {
    let GvrRef { group, version, resource } = of;
    let root = if group.is_empty() { format!("/api/{version}") } else { format!("/apis/{group}/{version}") };
    if namespace.is_empty() {
        format!("{root}/{resource}")
    } else {
        format!("{root}/namespaces/{}/{resource}", segment(namespace))
    }
}

/// Returns whether a reference's `written` kind means `kind`. Upstream's REST mapper also knows each in lower case.
pub(crate) fn names_kind(written: &str, kind: &str) -> bool {
    written == kind || written.bytes().eq(kind.bytes().map(|byte| byte.to_ascii_lowercase()))
}

/// The number of kinds that a pass over all of them reads at once. Each read waits for etcd.
pub(crate) const CONCURRENT_READS: usize = 64;

/// A snapshot of the kinds. Cheap to clone and to change.
#[derive(Clone, Default)]
pub(crate) struct List {
    /// By group, kind and plural, since two CRDs may briefly have one kind.
    by_name: OrdMap<[Str; 3], Arc<StoredKind>>,
    by_plural: OrdMap<GroupResource, Arc<StoredKind>>,
    /// The kinds that an APIService hides in some or all of their versions, as they would be served without it.
    hidden: OrdMap<GroupResource, Arc<StoredKind>>,
    /// The routing that the kinds reflect.
    pub(crate) routing: Arc<Routing>,
}

/// A kind as it was and as it is.
pub(crate) type KindChange<'a> = (Option<&'a Arc<StoredKind>>, Option<&'a Arc<StoredKind>>);

impl List {
    /// Reads a resource from the tables again.
    fn refresh(&mut self, resource: GroupResource, tables: &[Arc<ResourceTable>]) {
        let groups = || tables.iter().filter_map(|table| table.group(&resource.group));
        let is_local = |version: &str| !self.routing.is_aggregated(&resource.group, version);
        let stored = groups().find_map(|rows| StoredKind::of(rows.resource(&resource.resource)));
        match stored {
            Some(stored) if !stored.versions.iter().all(|version| is_local(version)) => {
                let served = groups().find_map(|rows| {
                    StoredKind::of(rows.resource(&resource.resource).filter(|entry| is_local(&entry.row.version)))
                });
                self.hidden.insert(resource.clone(), Arc::new(stored));
                self.set(resource, served);
            }
            served => {
                self.hidden.remove(&resource);
                self.set(resource, served);
            }
        }
    }

    fn set(&mut self, resource: GroupResource, kind: Option<StoredKind>) {
        if let Some(old) = self.by_plural.remove(&resource) {
            self.by_name.remove(&old.name());
        }
        if let Some(kind) = kind.map(Arc::new) {
            self.by_name.insert(kind.name(), kind.clone());
            self.by_plural.insert(resource, kind);
        }
    }

    /// Iterates over all kinds, by group and plural name.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Arc<StoredKind>> {
        self.by_plural.values()
    }

    /// Iterates over the kinds that differ from those of an earlier list, without visiting the others.
    pub(crate) fn changes_since<'a>(&'a self, before: &'a List) -> impl Iterator<Item = KindChange<'a>> {
        before.by_plural.diff(&self.by_plural).map(|item| match item {
            DiffItem::Add(_, new) => (None, Some(new)),
            DiffItem::Update { old: (_, old), new: (_, new) } => (Some(old), Some(new)),
            DiffItem::Remove(_, old) => (Some(old), None),
        })
    }

    /// Resolves an owner reference's apiVersion and kind. The kind must be served in that version.
    pub(crate) fn find(&self, api_version: &str, kind: &str) -> Option<&Arc<StoredKind>> {
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        let found = self.kind(group, kind).or_else(|| {
            let from = self.by_name.range([Str::from(group), Str::default(), Str::default()]..).map(|(_, found)| found);
            from.take_while(|found| found.group == group).find(|found| names_kind(kind, &found.kind))
        })?;
        found.versions.iter().any(|served| served == version).then_some(found)
    }

    /// Returns a kind, in whichever versions it is served.
    pub(crate) fn kind(&self, group: &str, kind: &str) -> Option<&Arc<StoredKind>> {
        let (_, found) = self.by_name.get_next(&[Str::from(group), Str::from(kind), Str::default()])?;
        (found.group == group && found.kind == kind).then_some(found)
    }

    /// Returns the kind for a resource.
    pub(crate) fn resource(&self, of: GrRef<'_>) -> Option<&Arc<StoredKind>> {
        self.by_plural.get(&of.to_owned())
    }

    /// Like [`List::resource`], whether or not an APIService hides the kind.
    pub(crate) fn stored(&self, of: GrRef<'_>) -> Option<&Arc<StoredKind>> {
        self.hidden.get(&of.to_owned()).or_else(|| self.resource(of))
    }

    /// Resolves an owner reference's group and kind among the kinds that an APIService hides.
    pub(crate) fn find_hidden(&self, group: &str, kind: &str) -> Option<&Arc<StoredKind>> {
        self.hidden.values().find(|hidden| hidden.group == group && names_kind(kind, &hidden.kind))
    }

    /// Returns the deletable namespaced kinds, one per storage prefix.
    pub(crate) fn in_namespaces(&self) -> Vec<Arc<StoredKind>> {
        let mut seen = std::collections::HashSet::new();
        let deletable = |kind: &&Arc<StoredKind>| kind.namespaced && kind.verbs.contains(Verb::Delete);
        let first = |kind: &&Arc<StoredKind>| seen.insert(kind.lister.prefix().to_owned());
        self.all().filter(deletable).filter(first).cloned().collect()
    }
}

/// The resource tables that kinds are read from, and the cached result.
pub(crate) struct Kinds {
    tables: Vec<Arc<ArcSwap<ResourceTable>>>,
    /// The aggregator's table among them, and the lister of its APIServices.
    aggregator: Option<(Arc<ArcSwap<ResourceTable>>, Arc<Lister>)>,
    cached: Mutex<CachedList>,
}

/// The last list, and what it was made from.
#[derive(Default)]
struct CachedList {
    list: Arc<List>,
    tables: Vec<Arc<ResourceTable>>,
    routing: RoutingReader,
}

impl Kinds {
    pub(crate) fn new(tables: Vec<Arc<ArcSwap<ResourceTable>>>) -> Self {
        let aggregator = tables.iter().find_map(|table| {
            let entry = table.load().get(API_SERVICES.in_version("v1"))?.clone();
            Some((table.clone(), entry.registry.as_ref()?.lister().clone()))
        });
        let cached = CachedList { tables: tables.iter().map(|_| Arc::default()).collect(), ..CachedList::default() };
        Kinds { tables, aggregator, cached: Mutex::new(cached) }
    }

    /// Returns the lister of APIServices.
    pub(crate) fn api_services(&self) -> Option<&Arc<Lister>> {
        self.aggregator.as_ref().map(|(_, services)| services)
    }

    /// Asks the store whether an APIService hands a group version to an aggregated server.
    ///
    /// # Errors
    /// 503 if the APIService cannot be read, or if the aggregator does not proxy its requests yet.
    pub(crate) async fn confirm_aggregated(&self, group: &str, version: &str) -> Result<bool, Status> {
        let Some((table, _)) = &self.aggregator else { return Ok(false) };
        confirm(std::slice::from_ref(table), Lookup::Version(group, version)).await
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
        let cached = &mut *self.cached.lock();
        let tables: Vec<_> = self.tables.iter().map(|table| table.load_full()).collect();
        let differing = tables.iter().zip(&cached.tables).filter(|(now, before)| !Arc::ptr_eq(now, before));
        let mut changed: BTreeSet<GroupResource> =
            differing.flat_map(|(now, before)| now.changed_resources(before)).collect();

        if let Some(routing) = self.api_services().and_then(|services| cached.routing.changed(services)) {
            for group in routing.changed_groups(&cached.list.routing) {
                let entries = tables.iter().filter_map(|table| table.group(group)).flat_map(|rows| rows.entries());
                changed.extend(entries.map(|entry| GroupResource::new(group.clone(), entry.row.plural.clone())));
            }
            Arc::make_mut(&mut cached.list).routing = routing;
        }

        for resource in changed {
            Arc::make_mut(&mut cached.list).refresh(resource, &tables);
        }
        cached.tables = tables;
        cached.list.clone()
    }

    /// Returns a version in which this server serves a resource itself, whether or not it is stored.
    pub(crate) fn version_of(&self, group: &str, plural: &str) -> Option<Str> {
        self.tables.iter().find_map(|table| {
            let rows = table.load().group(group)?.clone();
            let mut versions = rows.resource(plural).map(|entry| &entry.row.version);
            versions.find(|version| self.is_local(group, version)).cloned()
        })
    }

    /// Returns whether this server serves a group version itself.
    pub(crate) fn is_local(&self, group: &str, version: &str) -> bool {
        self.tables.iter().any(|table| table.load().has_version(group, version))
            && !self.list().routing.is_aggregated(group, version)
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
