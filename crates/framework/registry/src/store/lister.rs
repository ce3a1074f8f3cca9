//! Read access to one stored resource: its watch cache, its keys, and its objects in all versions. Read-only components
//! need nothing else, and it is available before writes are possible.
//!
//! The reads that decisions rest on ([`Lister::synced`], [`Lister::current`], [`Lister::find`], [`Lister::objects`])
//! never report an unsynced cache, an unreachable store or an unreadable object as absence. They fail with a 503 that
//! asks the client to retry.

use std::{
    fmt,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};

use apimachinery::{
    Str, Value,
    meta::{
        gvk::{GroupKind, GroupResource},
        status::{Quotes, Status},
    },
    schema::raw,
};
use histograms::owned::Owner;
use parking_lot::Mutex;
use storage::{
    Error as StoreError, KeyValue, Memory, Range, RangeResult, Store,
    cache::{
        Cache, CacheEntry, CacheError, CacheLineage, CacheOptions, Decode as _, DecodeError, Object, ReadAt, Snapshot,
    },
};

use super::{
    Backing, RegistrySettings, StoredForm,
    backend::{Backend, Stored, Subject, Visitor},
    expiry::Expiry,
    external::{Adapter, External, Verbatim},
    metrics,
    versions::ConversionCalls,
};
use crate::{features::FeatureGate, resource::Resource};

/// How long a decision waits for the store to confirm what the cache says.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);

/// Read access to one stored resource. All versions of a resource share one lister, which uses the storage version.
#[derive(boxed::ThreadSafe)]
pub struct Lister {
    /// The row of the storage version.
    pub row: Arc<Resource>,
    pub(super) store: Arc<dyn Store>,
    /// The cache, started lazily because thousands of resources may have no objects.
    cache: OnceLock<Arc<Cache>>,
    pub(super) form: Arc<StoredForm>,
    pub(super) settings: RegistrySettings,
    pub(super) prefix: Str,
    /// The rows of all versions, if there are several.
    versions: Vec<Resource>,
    pub(super) conversion_calls: Arc<ConversionCalls>,
    /// See [`Lister::is_outdated`].
    is_outdated: AtomicBool,
    is_stopped: AtomicBool,
    /// See [`Lister::set_lineage`].
    lineage: OnceLock<Arc<CacheLineage>>,
    pub(super) expiry: OnceLock<Expiry>,
    /// Keeps the store's series until the lister is stopped. An old copy of a resource table may hold it for much longer.
    series: Mutex<Option<Owner>>,
    /// Where the objects are.
    pub(super) backend: Arc<dyn Backend>,
}

impl Lister {
    /// Creates a lister for a single-version resource and starts its cache.
    pub fn start(row: Resource, backing: &Backing) -> Arc<Self> {
        Self::start_versions(row, Vec::new(), Vec::new(), backing)
    }

    /// Creates a lister for a resource served in these rows' versions and starts its cache. `others` holds the rows of
    /// unserved versions that objects may have been stored in.
    pub(crate) fn start_versions(
        row: Resource,
        versions: Vec<Resource>,
        others: Vec<Resource>,
        backing: &Backing,
    ) -> Arc<Self> {
        let lister = Self::idle(row, versions, &others, backing);
        lister.cache();
        lister
    }

    /// Like [`Lister::start_versions`], but the cache starts on first use.
    pub(super) fn idle(row: Resource, versions: Vec<Resource>, others: &[Resource], backing: &Backing) -> Arc<Self> {
        let known: Vec<Resource> = versions.iter().chain(others).cloned().collect();
        let form = if backing.stores_protobuf(&row) {
            StoredForm::protobuf(&row, &known)
        } else {
            StoredForm::new(&row, &known)
        };
        Self::with_form(row, form, versions, backing)
    }

    /// Creates a custom resource lister whose cache starts on first use. `row` is the storage version's row, and
    /// `versions` holds the rows of all versions. Every object is pruned and defaulted by its version's schema on read.
    pub fn custom(row: Resource, versions: &[Resource], backing: &Backing) -> Arc<Self> {
        let form = StoredForm::custom(&row, versions, None);
        Self::with_form(row, form, versions.to_vec(), backing)
    }

    /// Like [`Lister::custom`], but objects that were written under the same schemas are read without parsing them.
    /// `schemas` is any text that changes whenever one of the rows' schemas does.
    pub fn of_schemas(row: Resource, versions: &[Resource], schemas: &[u8], backing: &Backing) -> Arc<Self> {
        let form = StoredForm::custom(&row, versions, Some(schemas));
        Self::with_form(row, form, versions.to_vec(), backing)
    }

    fn with_form(row: Resource, form: StoredForm, versions: Vec<Resource>, backing: &Backing) -> Arc<Self> {
        let form = Arc::new(form);
        Arc::new(Lister {
            prefix: format!("{}/{}/", backing.root, row.storage_path).into(),
            store: backing.store_of(&row, &form),
            series: Mutex::new(Some(metrics::owner(&row))),
            row: Arc::new(row),
            cache: OnceLock::new(),
            form,
            settings: backing.settings.clone(),
            versions: if versions.len() > 1 { versions } else { Vec::new() },
            conversion_calls: Arc::default(),
            is_outdated: AtomicBool::new(false),
            is_stopped: AtomicBool::new(false),
            lineage: OnceLock::new(),
            expiry: OnceLock::new(),
            backend: Arc::new(Stored),
        })
    }

    /// Creates a custom resource lister whose objects `external` keeps. Its cache only encodes them: it is stopped, so
    /// a read of it fails instead of finding nothing.
    pub fn of_external(
        row: Resource,
        versions: &[Resource],
        settings: RegistrySettings,
        external: Arc<dyn External>,
    ) -> Arc<Self> {
        let (store, prefix): (Arc<dyn Store>, _) = (Memory::new(), format!("/{}/", row.storage_path));
        let options = CacheOptions { namespaced: row.namespaced, ..CacheOptions::default() };
        let decode = Arc::new(Verbatim(row.selectable_fields.clone()));
        let cache = Cache::start(store.clone(), prefix.clone(), decode, options);
        cache.stop();
        Arc::new(Lister {
            form: Arc::new(StoredForm::custom(&row, versions, None)),
            row: Arc::new(row),
            store,
            cache: cache.into(),
            settings,
            prefix: prefix.into(),
            versions: if versions.len() > 1 { versions.to_vec() } else { Vec::new() },
            conversion_calls: Arc::default(),
            is_outdated: AtomicBool::new(false),
            is_stopped: AtomicBool::new(false),
            lineage: OnceLock::new(),
            expiry: OnceLock::new(),
            series: Mutex::default(),
            backend: Arc::new(Adapter(external)),
        })
    }

    /// Returns a lister of the same external objects that asks on behalf of another requester.
    pub(super) fn with_external(&self, external: Arc<dyn External>) -> Self {
        Lister {
            row: self.row.clone(),
            store: self.store.clone(),
            cache: self.cache.clone(),
            form: self.form.clone(),
            settings: self.settings.clone(),
            prefix: self.prefix.clone(),
            versions: self.versions.clone(),
            conversion_calls: Arc::default(),
            is_outdated: AtomicBool::new(false),
            is_stopped: AtomicBool::new(false),
            lineage: OnceLock::new(),
            expiry: OnceLock::new(),
            series: Mutex::default(),
            backend: Arc::new(Adapter(external)),
        }
    }

    /// Returns the keeper of the objects, if they are not in the store.
    pub fn external(&self) -> Option<&dyn External> {
        self.backend.external()
    }

    /// Returns whether the objects are in the server's store, and so in the watch cache.
    pub fn is_in_store(&self) -> bool {
        self.external().is_none()
    }

    /// Returns whether the server runs with `--read-only`.
    pub fn is_read_only(&self) -> bool {
        self.store.is_read_only()
    }

    /// Shows a request's body to the backend. See [`External::assume`].
    pub fn assume(&self, sent: &Value) {
        self.backend.assume(sent);
    }

    /// Visits the latest state of the objects in a namespace, or of all if it is empty, wherever they are kept.
    pub async fn for_each(&self, namespace: &str, visit: &mut Visitor<'_>) -> Result<(), Status> {
        self.backend.for_each(self, namespace, visit).await
    }

    /// Returns the watch cache, for reads.
    pub fn cache(&self) -> &Arc<Cache> {
        if let Some(cache) = self.cache.get() {
            return cache;
        }
        let cache = self.cache.get_or_init(|| self.start_cache());
        // Nothing would stop a cache that a late request starts.
        if self.is_stopped.load(SeqCst) {
            cache.stop();
        }
        cache
    }

    fn start_cache(&self) -> Arc<Cache> {
        let mut options = CacheOptions {
            namespaced: self.row.namespaced,
            indexed: self.indexed_fields(),
            lineage: self.lineage.get().cloned(),
            ..CacheOptions::default()
        };
        // Each call to a Service looks up its slices by their label.
        if self.row.group == "discovery.k8s.io" {
            options.labels_from = 0;
        }
        if let Some(changes) = self.settings().max_cached_changes {
            options.window.max_changes = changes;
        }

        let cache = Cache::start(self.store.clone(), self.prefix.to_string(), self.form.clone(), options);
        if self.settings().features.enabled(FeatureGate::ConcurrentWatchObjectDecode) {
            cache.decode_concurrently();
        }
        if self.settings().features.enabled(FeatureGate::DetectCacheInconsistency) {
            cache.detect_inconsistency();
        }
        cache
    }

    /// Relates the cache to those of the listers that this one replaces, and that will replace it. Call it before the
    /// cache starts. The first call counts.
    pub fn set_lineage(&self, lineage: Arc<CacheLineage>) {
        self.lineage.get_or_init(|| lineage);
    }

    /// Reads up to `limit` stored values from the key `start` on, decrypted and bypassing the cache. Large values end
    /// the page early.
    #[boxed::future]
    pub async fn stored_page(&self, start: Option<String>, limit: usize) -> Result<RangeResult, StoreError> {
        const MAX_PAGE_BYTES: usize = 16 << 20;
        let is_local = self.store.delivered_revision().is_some();
        let max_bytes = if is_local { storage::cache::local_page_bytes(MAX_PAGE_BYTES) } else { MAX_PAGE_BYTES };
        self.store.range_within(Range { prefix: self.prefix.to_string(), start, limit, at: None }, max_bytes).await
    }

    /// Converts a value from [`Lister::stored_page`] to the JSON that is served for it, as the cache does.
    pub fn served_json(&self, stored: &KeyValue) -> Result<bytes::Bytes, DecodeError> {
        Ok(self.form.decode(&stored.key, &stored.value, stored.mod_revision)?.bytes)
    }

    /// Returns the watch cache if it has been started.
    pub fn running_cache(&self) -> Option<&Arc<Cache>> {
        self.cache.get().filter(|_| self.is_in_store())
    }

    /// Returns the positions of the selectable fields that the cache indexes.
    pub fn indexed_fields(&self) -> Vec<usize> {
        let fields = &self.row.selectable_fields;
        (0..fields.len()).filter(|i| fields[*i].indexed).collect()
    }

    /// Waits for the cache to sync, up to the read timeout.
    pub async fn ready(&self) -> Result<(), Status> {
        self.synced().await.map(drop)
    }

    /// Returns the cached state, waiting up to the read timeout for the cache to sync. It may lag behind a remote store.
    pub async fn synced(&self) -> Result<Snapshot, Status> {
        self.cache().synced_in_time().await.map_err(|error| self.unknown(error))
    }

    /// Returns a state that includes every write acknowledged before the call, by any server. Fails while the
    /// cache lags, so prefer [`Lister::current_in`] or [`Lister::current_object`] for a few objects.
    pub async fn current(&self) -> Result<Snapshot, Status> {
        self.confirmed(self.cache().read(ReadAt::Latest)).await
    }

    /// Like [`Lister::current`], for the objects in a namespace, or all if it is empty. Others may be missing or older.
    /// It is a list, and reads them from the store while the cache lags.
    pub async fn current_in(&self, namespace: &str) -> Result<Snapshot, Status> {
        self.confirmed(self.cache().read_prefix(ReadAt::Latest, &self.namespace_prefix(namespace), 0)).await
    }

    /// Like [`Lister::current`], for one object, which is read from the store if the cache may be behind.
    pub async fn current_object(&self, namespace: &str, name: &str) -> Result<Option<Arc<Object>>, Status> {
        let entry = self.confirmed(self.cache().get(&self.key(namespace, name), ReadAt::Latest)).await?;
        entry.map(|entry| self.readable(&entry).cloned()).transpose()
    }

    /// Returns a snapshot's objects in a namespace, or all of them if it is empty. Unreadable ones are errors.
    pub fn objects<'a>(
        &'a self,
        snapshot: &'a Snapshot,
        namespace: &str,
    ) -> impl Iterator<Item = Result<&'a Arc<Object>, Status>> + use<'a> {
        snapshot.range(&self.namespace_prefix(namespace), None).map(|entry| self.readable(entry))
    }

    /// Returns an entry's object, or an error if it cannot be decrypted or decoded.
    pub fn readable<'e>(&self, entry: &'e CacheEntry) -> Result<&'e Arc<Object>, Status> {
        match entry {
            CacheEntry::Object(object) => Ok(object),
            CacheEntry::Broken(broken) => {
                let name = broken.key.strip_prefix(self.prefix()).unwrap_or_default();
                Err(self.unknown(format_args!("{name:?} is unreadable: {}", broken.error)).quoting(Quotes::Content))
            }
        }
    }

    async fn confirmed<T>(&self, read: impl Future<Output = Result<T, CacheError>>) -> Result<T, Status> {
        match Box::pin(tokio::time::timeout(CONFIRM_TIMEOUT, read)).await {
            Ok(Err(CacheError::TooLarge { .. })) => Err(self.unknown("the watch cache lags behind the store")),
            Ok(read) => read.map_err(|error| self.unknown(error)),
            Err(_) => Err(self.unknown("the store did not answer in time")),
        }
    }

    fn unknown(&self, why: impl fmt::Display) -> Status {
        Status::service_unavailable(format!("cannot read {}: {why}", self.group_resource())).with_retry_after(1)
    }

    /// Stops the cache and its watches, when the resource is removed or its registry is replaced.
    pub fn stop(&self) {
        self.mark_outdated();
        self.is_stopped.store(true, SeqCst);
        *self.series.lock() = None;
        if let Some(cache) = self.cache.get() {
            cache.stop();
        }
    }

    /// Records that another lister is about to serve the same objects.
    pub fn mark_outdated(&self) {
        self.is_outdated.store(true, SeqCst);
    }

    /// Returns whether the lister has been replaced or stopped. It would prune the fields that a new schema adds.
    pub fn is_outdated(&self) -> bool {
        self.is_outdated.load(SeqCst)
    }

    /// Returns the rows of all versions; empty if there is only one.
    pub fn versions(&self) -> &[Resource] {
        &self.versions
    }

    /// Returns the length of the objects' common prefix (kind and apiVersion), which lists omit.
    pub fn head_len(&self) -> usize {
        self.form.head().len()
    }

    /// Returns the key prefix of all objects.
    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    /// Returns the key prefix of a namespace's objects.
    pub fn namespace_prefix(&self, namespace: &str) -> String {
        self.key(namespace, "")
    }

    /// Returns an object's key.
    pub fn key(&self, namespace: &str, name: &str) -> String {
        if namespace.is_empty() || !self.row.namespaced {
            [&*self.prefix, name].concat()
        } else {
            [&*self.prefix, namespace, "/", name].concat()
        }
    }

    /// Returns the resource's name for errors.
    pub fn group_resource(&self) -> GroupResource {
        GroupResource::new(self.row.group.clone(), self.row.plural.clone())
    }

    pub(super) fn group_kind(&self) -> GroupKind {
        GroupKind::new(self.row.group.clone(), self.row.kind.clone())
    }

    pub(super) fn not_found(&self, name: &str) -> Status {
        Status::not_found(&self.group_resource(), name)
    }

    /// Reads the entry at a key.
    pub(super) async fn entry(&self, key: &str, at: ReadAt) -> Result<Option<CacheEntry>, Status> {
        if !self.is_in_store() {
            let found = self.backend.get(self, Subject { key, name: key, verb: "get" }).await?;
            return Ok(found.map(|found| self.cache().entry_of(found)));
        }
        let read = self.cache().get(key, at).await;
        read.map_err(|e| read_error(&e))
    }

    /// Reads one object.
    pub async fn get(&self, namespace: &str, name: &str, at: ReadAt) -> Result<Arc<Object>, Status> {
        match self.entry(&self.key(namespace, name), at).await? {
            None => Err(self.not_found(name)),
            Some(entry) => entry.object().cloned().ok_or_else(|| self.unreadable(&entry)),
        }
    }

    /// Looks up an object in the cache, falling back to the store if the cache may not have it yet. For callers that
    /// need the object to exist but tolerate a stale copy.
    pub async fn find(&self, namespace: &str, name: &str) -> Result<Option<Arc<Object>>, Status> {
        let key = self.key(namespace, name);
        let is_current = self.cache().is_current();
        let entry = match self.cache().synced().map(|snapshot| snapshot.get(&key).cloned()) {
            Ok(entry) if entry.is_some() || is_current => entry,
            _ => return self.find_in_store(namespace, name).await,
        };
        entry.map(|entry| self.readable(&entry).cloned()).transpose()
    }

    /// Looks up an object in the store itself. Caches receive a transaction one after another, so only this proves that
    /// an object is missing after a change to another resource has been seen.
    #[boxed::future]
    pub async fn find_in_store(&self, namespace: &str, name: &str) -> Result<Option<Arc<Object>>, Status> {
        let key = self.key(namespace, name);
        let (found, _) = self.confirmed(async { self.store.get(&key).await.map_err(CacheError::Store) }).await?;
        found.map(|stored| self.readable(&self.cache().entry_of(stored)).cloned()).transpose()
    }

    /// Like [`Lister::find_in_store`], but decodes the object.
    pub async fn value_in_store(&self, namespace: &str, name: &str) -> Result<Option<Value>, Status> {
        let found = self.find_in_store(namespace, name).await?;
        found.map(|object| self.decode(&object.json())).transpose()
    }

    /// Returns an object's latest state, decoded in the storage version.
    #[boxed::future]
    pub async fn get_value(&self, namespace: &str, name: &str) -> Result<Value, Status> {
        let object = self.get(namespace, name, ReadAt::Latest).await?;
        self.decode(&object.json())
    }

    /// Counts the objects, querying the store if no cache is live.
    #[boxed::future]
    pub async fn count(&self) -> Result<usize, StoreError> {
        match self.cache.get().filter(|cache| cache.is_live()).and_then(|cache| cache.synced().ok()) {
            Some(snapshot) => Ok(snapshot.len()),
            None => self.store.count(&self.prefix).await,
        }
    }

    /// Returns the stored volume according to the cache, if it is running.
    pub fn stored(&self) -> flowcontrol::Stored {
        let (objects, bytes) = self.cache.get().map_or((0, 0), |cache| cache.volume());
        flowcontrol::Stored { objects, bytes }
    }

    /// Returns the part of that volume which a field selector finds through an index, such as one node's pods.
    pub fn stored_in_index(&self, selector: &[apimachinery::meta::selector::Term]) -> Option<flowcontrol::Stored> {
        // A custom resource may have to be converted before it is selected.
        let term = selector.iter().filter(|term| term.equal && self.row.built_in).find_map(|term| {
            let field = self.row.selectable_fields.iter().position(|it| it.indexed && it.name == term.field)?;
            Some(storage::cache::Term::Field(field, term.value.clone()))
        })?;
        let (objects, bytes) = self.cache.get()?.synced().ok()?.volume_of(&term)?;
        Some(flowcontrol::Stored { objects, bytes })
    }

    /// Returns the number of watchers that a change to this object would reach.
    pub fn watchers_of(&self, namespace: &str, name: &str) -> u64 {
        self.cache.get().map_or(0, |cache| cache.watchers_of(&self.key(namespace, name)))
    }

    /// Returns the flag settings for stored resources.
    pub fn settings(&self) -> &RegistrySettings {
        &self.settings
    }

    /// Parses served bytes.
    pub fn decode(&self, bytes: &[u8]) -> Result<Value, Status> {
        raw::decode(bytes).map_err(|e| Status::internal_error(format!("stored {}: {e}", self.row.kind)))
    }
}

/// Converts a cache read error to a Status for the client.
pub fn read_error(error: &CacheError) -> Status {
    match error {
        CacheError::TooLarge { asked, current } => Status::too_large_resource_version(*asked, *current, 1),
        CacheError::Expired { asked, oldest } => Status::too_old_resource_version(*asked, *oldest),
        CacheError::NotReady => Status::too_many_requests(error.to_string(), 1),
        CacheError::Stopped => Status::service_unavailable(error.to_string()),
        CacheError::Store(error) => match error {
            storage::Error::Compacted { .. } => Status::compacted_list(),
            storage::Error::Timeout(_) => Status::timeout(error, 1),
            storage::Error::Unavailable(_) => Status::service_unavailable(error.to_string()).with_retry_after(1),
            other => Status::internal_error(other),
        },
    }
}
