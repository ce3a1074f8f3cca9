//! Checks an object's owners for existence against live state. Not even absence is cached, because restoring the store
//! may bring an owner back.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use apimachinery::{
    Str, Value,
    json::scan,
    meta::{GrRef, GvrRef, status::Status},
};
use storage::cache::{CacheEntry, ReadAt};
use tokio::time::Instant;

use super::{
    facts::{Facts, Reference},
    graph::Place,
    source::Source,
    warnings::{Warnings, shown},
};
use crate::{
    client::{Client, segment},
    kinds::{Kinds, StoredKind, collection},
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
    Solid,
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
    /// The request failed.
    Failed(Status),
}

/// Looks up owners.
pub(super) struct Owners {
    client: Client,
    kinds: Arc<Kinds>,
    warnings: Arc<Warnings>,
    /// When each owner was searched for in all namespaces and whether it was found, by UID.
    searched: Mutex<HashMap<Str, (Instant, bool)>>,
}

impl Owners {
    pub(super) fn new(client: Client, kinds: Arc<Kinds>, warnings: Arc<Warnings>) -> Self {
        Owners { client, kinds, warnings, searched: Mutex::default() }
    }

    /// Returns the state of an owner of the object at `place`, whose UID is `dependent`.
    pub(super) async fn find(
        &self,
        reference: &Reference,
        place: &Place<Source>,
        dependent: &str,
    ) -> Result<Owner, Unresolved> {
        let list = self.kinds.list();
        let facts = match list.find(&reference.api_version, &reference.kind) {
            Some(kind) => {
                if kind.namespaced && place.namespace.is_empty() {
                    self.tell_misplaced(kind, reference, place, dependent).await;
                    return Err(Unresolved::InNamespace);
                }
                let found = self.read(kind, reference, &place.namespace).await.map_err(Unresolved::Failed)?;
                if found.as_ref().is_none_or(|facts| facts.uid != reference.uid) && kind.namespaced {
                    self.tell_misplaced(kind, reference, place, dependent).await;
                }
                found
            }
            None => self.read_remote(reference, &place.namespace).await?,
        };
        Ok(match facts.filter(|facts| facts.uid == reference.uid) {
            None => Owner::Absent,
            Some(facts) if facts.waits() => Owner::Waiting,
            Some(_) => Owner::Solid,
        })
    }

    async fn read(&self, kind: &StoredKind, reference: &Reference, namespace: &str) -> Result<Option<Facts>, Status> {
        let namespace = if kind.namespaced { namespace } else { "" };
        match kind.lister.get(namespace, &reference.name, ReadAt::Latest).await {
            Ok(object) => Ok(Some(Facts::read(object.bytes()))),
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
        let listed =
            self.client.get(&format!("/apis/{}/{}", segment(group), segment(version)), "application/json").await;
        let resources = match listed {
            Ok(list) => list,
            Err(status) if status.is_not_found() => return Err(Unresolved::NoKind),
            Err(status) => return Err(Unresolved::Failed(status)),
        };
        let resources = resources.get("resources").and_then(Value::as_array).unwrap_or_default();
        let name = |resource: &Value| resource.str_at(&["name"]).unwrap_or_default().to_owned();
        let found = resources
            .iter()
            .find(|resource| resource.str_at(&["kind"]) == Some(&reference.kind) && !name(resource).contains('/'))
            .ok_or(Unresolved::NoKind)?;
        let namespaced = found.get("namespaced").and_then(Value::as_bool).unwrap_or(false);
        if namespaced && namespace.is_empty() {
            return Err(Unresolved::InNamespace);
        }
        let plural = name(found);
        let objects = collection(GvrRef::new(group, version, &plural), if namespaced { namespace } else { "" });
        match self.client.get_remote(&format!("{objects}/{}", segment(&reference.name))).await {
            Ok(object) => Ok(Some(Facts::of(&object))),
            Err(status) if status.is_not_found() => Ok(None),
            Err(status) => Err(Unresolved::Failed(status)),
        }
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
        let mut searched = self.searched.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, found)) = searched.get(&reference.uid).filter(|(at, _)| now - *at < SEARCH_INTERVAL) {
            return *found;
        }
        let found = self.search(kind, reference);
        if searched.len() >= SEARCHED {
            searched.clear();
        }
        searched.insert(reference.uid.clone(), (now, found));
        found
    }

    fn search(&self, kind: &StoredKind, reference: &Reference) -> bool {
        let list = self.kinds.list();
        let Some(namespaces) = list.resource(GrRef::new("", "namespaces")) else { return false };
        let (namespaces, owners) = (namespaces.lister.cache().latest(), kind.lister.cache().latest());
        namespaces.range("", None).filter_map(CacheEntry::object).any(|namespace| {
            let key = kind.lister.key(namespace.name(), &reference.name);
            let owner = owners.get(&key).and_then(CacheEntry::object);
            owner.is_some_and(|o| scan::text(o.bytes(), &["metadata", "uid"]).is_some_and(|uid| *uid == *reference.uid))
        })
    }
}
