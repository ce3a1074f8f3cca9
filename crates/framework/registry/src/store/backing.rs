//! The storage backend and settings for stored resources.

use std::{collections::HashMap, sync::Arc, time::Duration};

use apimachinery::{
    Str,
    meta::{GrRef, GroupResource},
};
use storage::{
    Error, Store,
    encrypt::Encryption,
    limits::{MAX_LOCAL_VALUE, check_value},
};

use super::{
    budgets::Budgets,
    codec::StoredForm,
    encoded::{Encoded, Form, ProtobufIfLarge, smaller},
    metrics::Measured,
};
use crate::{
    features::{FeatureGate, Features, Versions},
    resource::{Enablement, Resource},
};

/// The storage backend shared by all servers.
#[derive(Clone)]
pub struct Backing {
    /// The store.
    pub store: Arc<dyn Store>,
    /// The encryption at rest; `None` if disabled.
    pub encryption: Option<Arc<Encryption>>,
    /// The prefix of all keys: `/registry`.
    pub root: Str,
    /// The flag settings shared by all stored resources.
    pub settings: RegistrySettings,
}

impl Backing {
    /// Returns whether a resource's objects are written as protobuf, whatever their size.
    pub(super) fn stores_protobuf(&self, row: &Resource) -> bool {
        self.settings.placement.protobuf && row.built_in && !ALWAYS_JSON.contains(&row.group.as_str())
    }

    /// Returns the store that holds a resource's keys. It neither decrypts nor decodes their values.
    pub fn raw_store_of(&self, resource: GrRef<'_>) -> &Arc<dyn Store> {
        self.settings.placement.other(resource).unwrap_or(&self.store)
    }

    /// Returns the store for one resource's keys, whose values `reader` reads.
    pub(super) fn store_of(&self, row: &Resource, reader: &Arc<StoredForm>) -> Arc<dyn Store> {
        let store = self.raw_store_of(GrRef::new(&row.group, &row.plural));
        let measured = Arc::new(Measured::new(store.clone(), row));
        let store: Arc<dyn Store> = match &self.encryption {
            Some(encryption) => encryption.wrap(measured, &row.group, &row.plural),
            None => measured,
        };
        let form = match row.built_in {
            _ if self.stores_protobuf(row) => Form::Protobuf,
            true if ALWAYS_JSON.contains(&row.group.as_str()) => return store,
            true => return Arc::new(ProtobufIfLarge(store)),
            false if self.settings.features.enabled(CBOR) => Form::Cbor,
            false => return store,
        };
        Arc::new(Encoded { store, form, reader: reader.clone() })
    }
}

/// Fails if an object's JSON would be stored in a local store's headroom, which is kept for objects being deleted.
pub(super) fn check_size(row: &Resource, store: &dyn Store, json: &[u8]) -> Result<(), Error> {
    let is_local = || store.delivered_revision().is_some();
    if json.len() <= MAX_LOCAL_VALUE || !is_local() {
        return Ok(());
    }
    let has_protobuf = row.built_in && !ALWAYS_JSON.contains(&row.group.as_str());
    check_value(has_protobuf.then(|| smaller(json)).flatten().as_deref().unwrap_or(json))
}

/// The feature gate for storing custom resources as CBOR.
const CBOR: FeatureGate = FeatureGate::CBORServingAndStorage;

/// Groups that upstream stores as JSON regardless of configuration.
const ALWAYS_JSON: [&str; 2] = ["apiextensions.k8s.io", "apiregistration.k8s.io"];

/// Resources stored as a resource of another group, whose placement they share.
const STORED_TOGETHER: [[GrRef<'static>; 2]; 1] = [[GrRef::new("events.k8s.io", "events"), GrRef::new("", "events")]];

/// Per-resource store overrides, and the storage encoding of built-in resources.
#[derive(Clone, Default)]
pub struct Placement {
    /// `--storage-media-type`: whether to write protobuf for types that support it. Reads accept either encoding.
    pub protobuf: bool,
    /// `--etcd-servers-overrides`: other stores, by resource.
    pub others: HashMap<GroupResource, Arc<dyn Store>>,
}

impl Placement {
    /// Returns whether two resources are known to share their revisions.
    pub fn is_in_same_store(&self, one: &Resource, other: &Resource) -> bool {
        let store = |row: &Resource| self.other(GrRef::new(&row.group, &row.plural)).map(|it| Arc::as_ptr(it).addr());
        self.others.is_empty() || store(one) == store(other)
    }

    fn other(&self, resource: GrRef<'_>) -> Option<&Arc<dyn Store>> {
        let together = STORED_TOGETHER.iter().find(|[stored, _]| *stored == resource);
        self.others.get(&together.map_or(resource, |[_, with]| *with).to_owned())
    }
}

impl std::fmt::Debug for Placement {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let others: Vec<_> = self.others.keys().collect();
        f.debug_struct("Placement").field("protobuf", &self.protobuf).field("others", &others).finish()
    }
}

/// Flag settings that apply to all stored resources. The defaults match the flag defaults.
#[derive(Clone, Debug)]
pub struct RegistrySettings {
    /// `--event-ttl`: how long objects of kinds that expire are kept after their last write.
    pub event_ttl: Duration,
    /// `--min-request-timeout`: a watch without its own timeout lasts between this and twice as long. If zero, it lasts
    /// until the client ends it.
    pub min_watch_timeout: Duration,
    /// `--delete-collection-workers`: the number of concurrent deletes per collection, at least 1.
    pub delete_collection_workers: usize,
    /// `--enable-garbage-collector`: whether finalizers pass the propagation policy to the garbage collector.
    pub collects_garbage: bool,
    /// The AllowUnsafeMalformedObjectDeletion feature gate: authorized users can delete unreadable objects.
    pub deletes_unreadable: bool,
    /// `--runtime-config`: which built-in versions and resources are served.
    pub apis: Enablement,
    /// `--disable-pod-subresources`: the subresources that the row of pods loses.
    pub disabled_pod_subresources: Vec<String>,
    /// `--watch-cache-max-events`: the most changes that each watch cache keeps, in place of its default.
    pub max_cached_changes: Option<usize>,
    /// The enabled features.
    pub features: Features,
    /// The emulated Kubernetes version, and the versions that must be able to read stored objects.
    pub versions: Versions,
    /// Where objects are stored and how they are encoded.
    pub placement: Placement,
    /// The namespaces' budgets of stored bytes.
    pub budgets: Budgets,
}

impl RegistrySettings {
    /// Returns whether a row is served: it is enabled, explicitly or by default, and its prerequisites are met.
    pub fn serves(&self, row: &Resource) -> bool {
        self.apis.serves(row) && self.features.allows(row.availability.gate)
    }
}

impl Default for RegistrySettings {
    fn default() -> Self {
        RegistrySettings {
            event_ttl: Duration::from_secs(3600),
            min_watch_timeout: Duration::from_secs(1800),
            delete_collection_workers: 1,
            collects_garbage: true,
            deletes_unreadable: false,
            apis: Enablement::default(),
            disabled_pod_subresources: Vec::new(),
            max_cached_changes: None,
            features: Features::default(),
            versions: Versions::default(),
            placement: Placement::default(),
            budgets: Budgets::default(),
        }
    }
}
