//! Checks an object's owners for existence against live state. Not even the absence of a stored owner is cached, because
//! restoring the store may bring the owner back.
//!
//! Differs: adding or removing an APIService deletes no owner, although requests no longer find it. Upstream then
//! deletes its dependents.

use std::{collections::HashMap, hash::BuildHasher, sync::Arc, time::Duration};

use apimachinery::{
    json::scan,
    meta::{GrRef, Meta, status::Status},
};
use auth::ExpiringCache;
use generic_server::table::Lookup;
use parking_lot::Mutex;
use registry::Lister;
use storage::cache::{CacheEntry, ReadAt};
use tokio::time::Instant;

use super::{
    facts::{Facts, Reference},
    graph::Place,
    live::Live,
    monitors::Monitors,
    source::Source,
    warnings::{Warnings, shown},
};
use crate::{
    client::Client,
    context::ControllerContext,
    kinds::{Kinds, List, StoredKind},
    remote,
};

/// Minimum interval between searches of all namespaces for a misplaced owner, however many dependents it has.
const SEARCH_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of owner searches remembered.
const SEARCHED: usize = 1024;
/// For how long an aggregated server's answer that an owner is absent also serves the owner's other dependents, and for
/// how many owners. Such an answer may take a whole list.
const ABSENCE_TTL: Duration = Duration::from_secs(5);
const ABSENCE_CAPACITY: usize = 256;
/// The length of the longest reference whose absence is kept.
const ABSENCE_KEY_BYTES: usize = 1024;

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
    /// The kind's CRD or APIService changed during the lookup.
    Redefined,
    /// The owner is in the store while an APIService hides its kind, or on a server whose APIService is gone.
    Rerouted,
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
    monitors: Arc<Monitors>,
    warnings: Arc<Warnings>,
    /// The aggregated owners that were just found to be absent.
    absent: ExpiringCache<()>,
    /// When each owner was searched for in all namespaces and whether it was found, by a hash of its UID, which
    /// may be any text.
    searched: Mutex<HashMap<u64, (Instant, bool)>>,
}

impl Owners {
    pub(super) fn new(shared: &ControllerContext, monitors: Arc<Monitors>, warnings: Arc<Warnings>) -> Self {
        let (kinds, definitions) = (shared.kinds.clone(), shared.definitions.clone());
        let absent = ExpiringCache::new(ABSENCE_CAPACITY);
        Owners { client: shared.client(), kinds, definitions, monitors, warnings, absent, searched: Mutex::default() }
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

        let list = self.kinds.list();
        let (group, version) = reference.group_version();
        let is_aggregated = list.routing.is_aggregated(group, version);
        let found = if is_aggregated {
            // Until the aggregator follows the APIService, a stored kind could answer.
            self.confirm_routing(&list, reference).await?;
            self.read_remote(&list, reference, &place.namespace).await?
        } else {
            self.read_unaggregated(&list, reference, place, dependent).await?
        };

        match found.filter(|facts| facts.uid == reference.uid) {
            Some(facts) if facts.waits() => Ok(Owner::Waiting),
            Some(facts) => Ok(Owner::Solid { is_terminating: facts.deleting }),
            None => {
                self.confirm_routing(&list, reference).await?;
                if self.is_rerouted(&list, reference, &place.namespace).await.map_err(Unresolved::Failed)? {
                    return Err(Unresolved::Rerouted);
                }
                Ok(Owner::Absent)
            }
        }
    }

    /// Fails unless the store routes the owner's group version as `list` does.
    async fn confirm_routing(&self, list: &List, reference: &Reference) -> Result<(), Unresolved> {
        let (group, version) = reference.group_version();
        let is_aggregated = self.kinds.confirm_aggregated(group, version).await.map_err(Unresolved::Failed)?;
        if is_aggregated != list.routing.is_aggregated(group, version) {
            return Err(Unresolved::Redefined);
        }
        Ok(())
    }

    /// Returns whether an owner that is missing where its version is served now has stayed where it was served before.
    async fn is_rerouted(&self, list: &List, reference: &Reference, namespace: &str) -> Result<bool, Status> {
        let (group, version) = reference.group_version();
        let was_aggregated = self.monitors.graph().aggregated_plural(reference).is_some();
        if !list.routing.is_aggregated(group, version) {
            return Ok(was_aggregated);
        }

        // An owner that was copied to the aggregated server, and deleted there, does not live on in its stored original.
        let Some(kind) = list.find_hidden(group, &reference.kind).filter(|_| !was_aggregated) else { return Ok(false) };
        Ok(self.read(kind, reference, namespace).await?.is_some_and(|facts| facts.uid == reference.uid))
    }

    /// Reads an owner whose version no APIService hands to an aggregated server. That version may also be served by a peer, or not at all.
    async fn read_unaggregated(
        &self,
        list: &List,
        reference: &Reference,
        place: &Place<Source>,
        dependent: &Live,
    ) -> Result<Option<Facts>, Unresolved> {
        let (group, version) = reference.group_version();
        let found = match list.find(&reference.api_version, &reference.kind) {
            Some(kind) => self.read_local(kind, reference, place, &dependent.facts.uid).await,
            None if group.is_empty() || self.kinds.is_local(group, version) => Err(Unresolved::NoKind),
            None => self.read_remote(list, reference, &place.namespace).await,
        };
        match found {
            Err(Unresolved::NoKind) => self.read_unserved(reference, place, dependent).await,
            found => found,
        }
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

    /// Reads an owner from another server. It is absent only if each resource that has its kind says so.
    async fn read_remote(
        &self,
        list: &List,
        reference: &Reference,
        namespace: &str,
    ) -> Result<Option<Facts>, Unresolved> {
        let Reference { api_version, kind, name, uid, .. } = reference;
        let key = format!("{:?}", (api_version, kind, namespace, name, uid)).into_bytes();
        if self.absent.get(&key).is_some() {
            return Ok(None);
        }

        let (group, version) = reference.group_version();
        let resources =
            remote::find(&self.client, group, version, &reference.kind).await.map_err(Unresolved::Failed)?;
        if resources.is_empty() {
            return Err(Unresolved::NoKind);
        }

        let mut doubt = None;
        for resource in resources {
            if resource.namespaced && namespace.is_empty() {
                doubt.get_or_insert(Unresolved::InNamespace);
                continue;
            }
            let namespace = if resource.namespaced { namespace } else { "" };
            match resource.read(&self.client, namespace, &reference.name).await {
                Ok(Some(object)) if Meta::of(&object).uid() == reference.uid => {
                    if list.routing.is_aggregated(group, version) {
                        self.monitors.graph().locate(&reference.uid, Some(GrRef::new(group, &resource.plural)));
                    }
                    return Ok(Some(Facts::of(&object)));
                }
                Ok(_) => {}
                Err(status) => doubt = Some(Unresolved::Failed(status)),
            }
        }
        if let Some(doubt) = doubt {
            return Err(doubt);
        }
        // A UID may be any text.
        if key.len() <= ABSENCE_KEY_BYTES {
            self.absent.insert(&key, (), ABSENCE_TTL);
        }
        Ok(None)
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
