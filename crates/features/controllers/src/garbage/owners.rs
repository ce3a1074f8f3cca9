//! Checks an object's owners for existence against live state. Not even absence is cached, because restoring the store
//! may bring an owner back.

use std::{collections::HashMap, hash::BuildHasher, sync::Arc, time::Duration};

use apimachinery::{
    Str,
    json::scan,
    meta::{GrRef, GvrRef, status::Status},
};
use generic_server::{pipeline::client::segment, table::Lookup};
use parking_lot::Mutex;
use registry::Lister;
use storage::cache::{CacheEntry, ReadAt};
use tokio::time::Instant;

use super::{
    facts::{Facts, Reference},
    graph::Place,
    live::Live,
    source::Source,
    warnings::{Warnings, shown},
};
use crate::{
    client::Client,
    context::ControllerContext,
    kinds::{Kinds, StoredKind, collection},
    remote,
};

/// Minimum interval between searches of all namespaces for a misplaced owner, however many dependents it has.
const SEARCH_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of owner searches remembered.
const SEARCHED: usize = 1024;

/// The state of an owner.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Owner {
    /// The owner does not exist, or another object has its name.
    Absent,
    /// The owner exists, and is either not terminating or not waiting for dependents.
    Solid { is_terminating: bool },
    /// The owner is terminating and waiting for its dependents.
    Waiting,
}

/// Why an owner cannot be looked up.
#[derive(Debug)]
pub(super) enum Unresolved {
    /// The kind is not served in this version, but may be later.
    NoKind,
    /// A cluster-scoped object references a namespaced owner, which cannot be resolved.
    InNamespace,
    /// No object can have the name, but upstream may keep the dependent.
    InvalidName,
    /// The kind's CRD changed during the lookup.
    Redefined,
    /// The request failed.
    Failed(Status),
}

/// Returns whether an invalid name may get another answer than 404 upstream, which puts it into a path as it is.
fn is_ambiguous(name: &str) -> bool {
    let is_subresource = name.ends_with("/status") || name.ends_with("/scale");
    is_subresource || name.contains('%') || name.split('/').any(|segment| matches!(segment, "" | "." | ".."))
}

/// Looks up owners.
pub(super) struct Owners {
    client: Client,
    kinds: Arc<Kinds>,
    definitions: Arc<Lister>,
    warnings: Arc<Warnings>,
    /// When each owner was searched for in all namespaces and whether it was found, by a hash of its UID, which
    /// may be any text.
    searched: Mutex<HashMap<u64, (Instant, bool)>>,
}

impl Owners {
    pub(super) fn new(shared: &ControllerContext, warnings: Arc<Warnings>) -> Self {
        let (kinds, definitions) = (shared.kinds.clone(), shared.definitions.clone());
        Owners { client: shared.client(), kinds, definitions, warnings, searched: Mutex::default() }
    }

    /// Returns the state of an owner of the dependent at `place`.
    pub(super) async fn find(
        &self,
        reference: &Reference,
        place: &Place<Source>,
        dependent: &Live,
    ) -> Result<Owner, Unresolved> {
        if is_ambiguous(&reference.name) {
            return Err(Unresolved::InvalidName);
        }
        let found = match self.kinds.list().find(&reference.api_version, &reference.kind) {
            Some(kind) => self.read_local(kind, reference, place, &dependent.facts.uid).await,
            None => self.read_remote(reference, &place.namespace).await,
        };
        let facts = match found {
            Err(Unresolved::NoKind) => self.read_unserved(reference, place, dependent).await?,
            found => found?,
        };
        Ok(match facts.filter(|facts| facts.uid == reference.uid) {
            None => Owner::Absent,
            Some(facts) if facts.waits() => Owner::Waiting,
            Some(facts) => Owner::Solid { is_terminating: facts.deleting },
        })
    }

    /// Reads an owner from this server's store.
    async fn read_local(
        &self,
        kind: &StoredKind,
        reference: &Reference,
        place: &Place<Source>,
        dependent: &str,
    ) -> Result<Option<Facts>, Unresolved> {
        if kind.namespaced && place.namespace.is_empty() {
            self.tell_misplaced(kind, reference, place, dependent).await;
            return Err(Unresolved::InNamespace);
        }
        let found = self.read(kind, reference, &place.namespace).await.map_err(Unresolved::Failed)?;
        if found.as_ref().is_none_or(|facts| facts.uid != reference.uid) {
            if !self.kinds.is_current(kind).await.map_err(Unresolved::Failed)? {
                return Err(Unresolved::NoKind);
            }
            if kind.namespaced {
                self.tell_misplaced(kind, reference, place, dependent).await;
            }
        }
        Ok(found)
    }

    /// Looks for an owner whose kind is not served. It is only known to be absent if it went with its CRD.
    async fn read_unserved(
        &self,
        reference: &Reference,
        place: &Place<Source>,
        dependent: &Live,
    ) -> Result<Option<Facts>, Unresolved> {
        let Some((group, _)) = reference.api_version.split_once('/') else { return Err(Unresolved::NoKind) };
        let list = self.kinds.confirmed(Lookup::Group(group)).await.map_err(Unresolved::Failed)?;
        if list.find(&reference.api_version, &reference.kind).is_some() {
            return Err(Unresolved::Redefined);
        }
        let owner = (place.namespace.as_str(), reference.name.as_str());
        let is_deleted = self.definitions.is_deleted_with_kind((group, &reference.kind), owner, dependent.created());
        if !is_deleted.await.map_err(Unresolved::Failed)? {
            return Err(Unresolved::NoKind);
        }
        match list.kind(group, &reference.kind) {
            Some(successor) => self.read_local(successor, reference, place, &dependent.facts.uid).await,
            None => Ok(None),
        }
    }

    async fn read(&self, kind: &StoredKind, reference: &Reference, namespace: &str) -> Result<Option<Facts>, Status> {
        let namespace = if kind.namespaced { namespace } else { "" };
        match kind.lister.get(namespace, &reference.name, ReadAt::Latest).await {
            Ok(object) => Ok(Some(Facts::read(&object.json()))),
            Err(status) if status.is_not_found() => Ok(None),
            Err(status) => Err(status),
        }
    }

    /// Reads an owner from the aggregated server that serves its kind.
    async fn read_remote(&self, reference: &Reference, namespace: &str) -> Result<Option<Facts>, Unresolved> {
        let Some((group, version)) = reference.api_version.split_once('/') else { return Err(Unresolved::NoKind) };
        if self.kinds.has_version(group, version) {
            return Err(Unresolved::NoKind);
        }
        let (plural, namespaced) = self.discover(group, version, &reference.kind).await?;
        if namespaced && namespace.is_empty() {
            return Err(Unresolved::InNamespace);
        }
        let objects = collection(GvrRef::new(group, version, &plural), if namespaced { namespace } else { "" });
        match self.client.get_remote(&format!("{objects}/{}", segment(&reference.name))).await {
            Ok(object) => Ok(Some(Facts::of(&object))),
            // A path that has ceased to be served answers 404 too.
            Err(status) if status.is_not_found() => self.discover(group, version, &reference.kind).await.map(|_| None),
            Err(status) => Err(Unresolved::Failed(status)),
        }
    }

    /// Returns a kind's plural name, and whether it is namespaced.
    async fn discover(&self, group: &str, version: &str, kind: &str) -> Result<(Str, bool), Unresolved> {
        remote::find(&self.client, group, version, kind).await.map_err(Unresolved::Failed)?.ok_or(Unresolved::NoKind)
    }

    /// Emits an event if an owner is in another namespace.
    async fn tell_misplaced(&self, kind: &StoredKind, reference: &Reference, place: &Place<Source>, dependent: &str) {
        if !self.is_elsewhere(kind, reference) {
            return;
        }
        let namespace = place.namespace.as_str();
        let message = format!("ownerRef {} does not exist in namespace {namespace:?}", shown(reference, namespace));
        self.warnings.about(place, dependent, "OwnerRefInvalidNamespace", &message).await;
    }

    fn is_elsewhere(&self, kind: &StoredKind, reference: &Reference) -> bool {
        let now = Instant::now();
        let mut searched = self.searched.lock();
        let key = searched.hasher().hash_one(&reference.uid);
        if let Some((_, found)) = searched.get(&key).filter(|(at, _)| now - *at < SEARCH_INTERVAL) {
            return *found;
        }
        let found = self.search(kind, reference);
        if searched.len() >= SEARCHED {
            searched.clear();
        }
        searched.insert(key, (now, found));
        found
    }

    fn search(&self, kind: &StoredKind, reference: &Reference) -> bool {
        let list = self.kinds.list();
        let Some(namespaces) = list.resource(GrRef::new("", "namespaces")) else { return false };
        let (Ok(namespaces), Ok(owners)) = (namespaces.lister.cache().synced(), kind.lister.cache().synced()) else {
            return false; // this only decides about a warning
        };
        namespaces.range("", None).filter_map(CacheEntry::object).any(|namespace| {
            let key = kind.lister.key(namespace.name(), &reference.name);
            let owner = owners.get(&key).and_then(CacheEntry::object);
            owner.is_some_and(|o| scan::text(&o.json(), &["metadata", "uid"]).is_some_and(|uid| *uid == *reference.uid))
        })
    }
}
