//! What the server has now. Objects are read from the store, since a plan must not rest on a cache's word.

use std::{collections::HashMap, sync::Arc};

use apimachinery::{
    Str, Value,
    fields::{shared_text, strings, text},
    meta::{GrRef, GroupResource, Status},
};
use generic_server::table::ResourceTable;
use registry::Registry;

use crate::{
    failed,
    object::{Content, Owner, Place},
    values::Layout,
};

pub(crate) struct Present {
    pub(crate) layout: Arc<Layout>,
    by_resource: HashMap<GroupResource, Arc<Registry>>,
    by_kind: HashMap<(Str, Str), Arc<Registry>>,
    /// The objects that have been read, by key.
    known: HashMap<Arc<str>, Option<Content>>,
}

impl Present {
    pub(crate) fn new(layout: Arc<Layout>, tables: &[Arc<ResourceTable>]) -> Present {
        let (mut by_resource, mut by_kind) = (HashMap::new(), HashMap::new());
        for entry in tables.iter().flat_map(|table| table.entries()) {
            if let Some(registry) = &entry.registry {
                by_resource.entry(registry.group_resource()).or_insert_with(|| registry.clone());
                by_kind.entry((entry.row.group.clone(), entry.row.kind.clone())).or_insert_with(|| registry.clone());
            }
        }
        Present { layout, by_resource, by_kind, known: HashMap::new() }
    }

    /// Returns the registry of a resource that is served.
    pub(crate) fn registry(&self, resource: GrRef<'_>) -> Option<&Arc<Registry>> {
        self.by_resource.get(&resource.to_owned())
    }

    /// Returns one of a CRD's accepted names that a served resource has, and that resource.
    pub(crate) fn taken_name(&self, definition: &Value) -> Option<(Str, &GroupResource)> {
        let names = definition.at(&["status", "acceptedNames"])?;
        let wanted = |members: [&str; 2]| Vec::from(members.map(|member| shared_text(names, &[member])));
        let (kinds, resources) =
            (wanted(["kind", "listKind"]), [wanted(["plural", "singular"]), strings(names, &["shortNames"])].concat());
        let mut of_group =
            self.by_resource.iter().filter(|(resource, _)| resource.group == text(definition, &["spec", "group"]));
        of_group.find_map(|(resource, registry)| {
            let row = &registry.row;
            let kind = [&row.kind, &row.list_kind].into_iter().find(|kind| kinds.contains(kind));
            let name =
                [&row.plural, &row.singular].into_iter().chain(&row.short_names).find(|name| resources.contains(name));
            Some((kind.or(name)?.clone(), resource))
        })
    }

    pub(crate) async fn get(&mut self, place: &Place) -> Result<Option<Content>, Status> {
        if let Some(known) = self.known.get(&place.key) {
            return Ok(known.clone());
        }
        let unreadable = |why| Status::service_unavailable(format!("{place} exists, and cannot be read: {why}"));
        let found = match self.layout.backing.store.get(&place.key).await.map_err(failed)?.0 {
            Some(found) => Some(self.layout.read(place, found.value).await.map_err(unreadable)?),
            None => None,
        };
        self.known.insert(place.key.clone(), found.clone());
        Ok(found)
    }

    /// Reads an object of a resource that is served. `namespace` is ignored for a cluster-scoped one.
    pub(crate) async fn get_in(
        &mut self,
        registry: Option<Arc<Registry>>,
        namespace: &str,
        name: &str,
    ) -> Result<Option<Content>, Status> {
        match registry.and_then(|registry| self.layout.place(&registry.key(namespace, name))) {
            Some(place) => self.get(&place).await,
            None => Ok(None),
        }
    }

    /// Returns whether the store has the owner of an object in a namespace, and will keep it.
    pub(crate) async fn has_owner(&mut self, owner: &Owner, namespace: &str) -> Result<bool, Status> {
        let registry = self.by_kind.get(&(owner.group.clone(), owner.kind.clone())).cloned();
        let found = self.get_in(registry, namespace, &owner.name).await?;
        Ok(found.is_some_and(|found| found.uid() == owner.uid && !found.is_being_deleted()))
    }

    /// Visits all objects of a resource, if it is served.
    pub(crate) async fn each(&self, resource: GrRef<'_>, mut visit: impl FnMut(Value) + Send) -> Result<(), Status> {
        let Some(registry) = self.registry(resource) else { return Ok(()) };
        let mut visit = |object| {
            visit(object);
            Ok(())
        };
        registry.for_each("", &mut visit).await
    }
}
