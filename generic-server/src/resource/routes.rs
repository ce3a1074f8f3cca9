//! The endpoints of a resource, and the verbs that they depend on.

use std::{collections::HashMap, sync::Arc};

use apimachinery::{
    Str,
    meta::GroupVersionKind,
    request::{Verb, Verbs},
};
use registry::{
    admission::Admission,
    resource::{self, SubresourceKind},
};

use super::{
    codec::{Codecs, Object, TypeInfo},
    connect::{ConnectEndpoint, Connector},
    definition::Resource,
    error::DefinitionFault,
    handle::Handle,
    session::{BackendEndpoint, Objects},
    subresource::{Document, Handler, SubresourceEndpoint},
};
use crate::{
    endpoint::{Endpoint, WILDCARD},
    table::TableEntry,
};

type Row = resource::Resource;
type Endpoints = HashMap<Str, Arc<dyn Endpoint>>;

/// What a resource serves with its own code.
pub(super) trait Routes: Send + Sync {
    /// Builds the endpoints of one of its rows.
    fn endpoints(&self, row: &Row, objects: &Objects, admission: &Arc<dyn Admission>) -> Endpoints;
}

pub(super) struct TypedRoutes<T> {
    pub(super) codecs: Arc<Codecs<T>>,
    pub(super) subresources: Vec<(Str, Arc<TypeInfo>, Arc<Handler<T>>)>,
    pub(super) connectors: Vec<(Str, Arc<Connector>)>,
    pub(super) wildcard: Option<(Arc<TypeInfo>, Arc<Handler<T>>)>,
    pub(super) handle: Handle<T>,
}

impl<T: Object> Routes for TypedRoutes<T> {
    fn endpoints(&self, row: &Row, objects: &Objects, admission: &Arc<dyn Admission>) -> Endpoints {
        self.handle.bind(&objects.registry, &self.codecs);
        let mut endpoints = untyped_endpoints(row, objects, &self.connectors);
        let subresources = self.subresources.iter().map(|(name, info, handler)| (&**name, &*info.name, info, handler));
        let wildcard = self.wildcard.iter().map(|(info, handler)| (WILDCARD, &*row.kind, info, handler));
        for (name, kind, info, handler) in subresources.chain(wildcard) {
            let kind = GroupVersionKind { kind: kind.into(), ..row.gvk().to_owned() };
            let endpoint = SubresourceEndpoint {
                row: row.clone(),
                document: Arc::new(Document { info: info.clone(), kind }),
                handler: handler.clone(),
                parent: objects.clone(),
                codecs: self.codecs.clone(),
                admission: admission.clone(),
            };
            endpoints.insert(name.into(), Arc::new(endpoint));
        }
        endpoints
    }
}

fn untyped_endpoints(row: &Row, objects: &Objects, connectors: &[(Str, Arc<Connector>)]) -> Endpoints {
    let mut endpoints = Endpoints::new();
    if objects.keeper.is_some() {
        let entry = TableEntry { registry: Some(objects.registry.clone()), ..TableEntry::unstored(row.clone()) };
        let endpoint: Arc<dyn Endpoint> =
            Arc::new(BackendEndpoint { entry: Arc::new(entry), objects: objects.clone() });
        let views = row
            .subresources
            .iter()
            .filter(|sub| matches!(sub.kind, SubresourceKind::Status | SubresourceKind::Scale { .. }));
        let names = views.map(|sub| sub.name.clone()).chain([Str::default()]);
        endpoints.extend(names.map(|name| (name, endpoint.clone())));
    }
    for (name, connector) in connectors {
        let endpoint = ConnectEndpoint::new(row.clone(), objects.registry.clone(), connector.clone());
        endpoints.insert(name.clone(), Arc::new(endpoint));
    }
    endpoints
}

/// Checks that a definition has nothing that its backend cannot serve.
pub(super) fn check_verbs<T>(resource: &Resource<T>) -> Result<(), DefinitionFault> {
    let Some(backend) = &resource.backend else { return Ok(()) };
    let has = |verb| resource.wildcard.is_none() && backend.verbs.contains(&verb);
    let reads = ("get or list", has(Verb::Get) || has(Verb::List));
    let patches = ("get and update", has(Verb::Get) && has(Verb::Update));
    let writes = ("create or update", has(Verb::Create) || has(Verb::Update));
    let has_handler = |is: fn(&Handler<T>) -> bool| resource.subresources.iter().any(|sub| is(&sub.handler));
    let changes_converted = resource.versions.len() > 1 && (has(Verb::Update) || has(Verb::Delete));
    let needs = [
        ("a status subresource", resource.has_status, patches),
        ("a scale subresource", resource.scale.is_some(), patches),
        ("defaulting", resource.defaulting.is_some(), writes),
        ("validation", resource.validation.is_some() || resource.async_validation.is_some(), writes),
        ("an update subresource", has_handler(|handler| matches!(handler, Handler::Update(_))), patches),
        ("a subresource that gets the object", has_handler(|h| matches!(h, Handler::Get(_) | Handler::Post(_))), reads),
        ("an update or delete in several versions", changes_converted, reads),
    ];
    match needs.into_iter().find(|(_, is_set, (_, is_met))| *is_set && !is_met) {
        Some((what, ..)) if backend.is_computed => Err(DefinitionFault::NotStored(what)),
        Some((what, _, (verbs, _))) => Err(DefinitionFault::MissingVerb { what, verbs }),
        None => Ok(()),
    }
}

/// Returns the verbs without which some deletions of a resource's objects, or of their owners, never finish.
pub(super) fn missing_for_deletion(verbs: Verbs) -> Vec<&'static str> {
    let has = |verb| verbs.contains(verb);
    // The garbage collector has to remove a deletion policy's finalizer, and reads each dependent that it has seen.
    let takes_finalizers = has(Verb::Update) && (has(Verb::Get) || has(Verb::List));
    let needs_collector = has(Verb::Delete) && (takes_finalizers || has(Verb::List) && has(Verb::Watch));
    let needed = [Verb::Get, Verb::List, Verb::Watch].into_iter();
    needed.filter(|verb| needs_collector && !has(*verb)).map(Verb::name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hanging_deletions_name_their_verbs() {
        use Verb::{Delete, Get, List, Update, Watch};
        let missing = |verbs: &[Verb]| missing_for_deletion(Verbs::of(verbs)).join(" ");
        assert_eq!(missing(&[List, Watch, Delete]), "get");
        assert_eq!(missing(&[Get, Update, Delete]), "list watch");
        assert_eq!(missing(&[Get, List, Delete]), "");
        assert_eq!(missing(&[Get, List, Watch, Update, Delete]), "");
    }
}
