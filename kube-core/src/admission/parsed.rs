//! Parses cached objects that plugins read frequently, once per revision.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError},
};

use apimachinery::{Value, meta::status::Status};
use registry::Lister;
use storage::cache::{CacheEntry, Object, ReadAt, Snapshot};

/// Parsed objects by key, each with its revision.
type Kept<T> = HashMap<Arc<str>, (u64, Arc<T>)>;

/// A cache of one kind's objects, parsed for use by plugins.
pub(super) struct Parsed<T> {
    lister: Arc<Lister>,
    read: fn(&Value) -> T,
    kept: Mutex<Kept<T>>,
}

impl<T> Parsed<T> {
    /// Creates a cache over a lister's objects, in the storage version.
    pub(super) fn new(lister: Arc<Lister>, read: fn(&Value) -> T) -> Self {
        Parsed { lister, read, kept: Mutex::default() }
    }

    /// Returns a namespace's objects in name order and whether they are known to be current, since another server may
    /// have written. Waits for the cache to sync.
    ///
    /// # Errors
    /// 503 or similar until the cache has synced.
    pub(super) async fn known(&self, namespace: &str) -> Result<(Vec<Arc<T>>, bool), Status> {
        self.lister.ready().await?;
        let (snapshot, is_latest) = self.lister.cache().peek_all();
        Ok((self.all_of(namespace, &snapshot)?, is_latest))
    }

    /// Returns all cached objects in a namespace.
    ///
    /// # Errors
    /// 503 or similar until the cache has synced.
    pub(super) async fn in_namespace(&self, namespace: &str) -> Result<Vec<Arc<T>>, Status> {
        Ok(self.known(namespace).await?.0)
    }

    /// Returns one object, if it exists.
    ///
    /// # Errors
    /// 503 or similar until the cache has synced, or 500 if the stored object cannot be decoded.
    pub(super) async fn get(&self, namespace: &str, name: &str) -> Result<Option<Arc<T>>, Status> {
        match self.lister.find(namespace, name).await? {
            Some(object) => self.read(&object, &self.lister.cache().latest()).map(Some),
            None => Ok(None),
        }
    }

    /// Returns a namespace's current objects, including writes by other servers.
    ///
    /// # Errors
    /// 503 or similar if the store is unavailable.
    pub(super) async fn fresh(&self, namespace: &str) -> Result<Vec<Arc<T>>, Status> {
        let read = self.lister.cache().read(ReadAt::Latest).await;
        let snapshot = read.map_err(|error| Status::service_unavailable(error.to_string()))?;
        self.all_of(namespace, &snapshot)
    }

    fn all_of(&self, namespace: &str, snapshot: &Snapshot) -> Result<Vec<Arc<T>>, Status> {
        if snapshot.is_empty() {
            return Ok(Vec::new());
        }
        let entries = snapshot.range(&self.lister.namespace_prefix(namespace), None);
        entries.filter_map(CacheEntry::object).map(|object| self.read(object, snapshot)).collect()
    }

    fn read(&self, object: &Object, snapshot: &Snapshot) -> Result<Arc<T>, Status> {
        let mut kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((revision, parsed)) = kept.get(object.key())
            && *revision == object.revision()
        {
            return Ok(parsed.clone());
        }
        let parsed = Arc::new((self.read)(&self.lister.decode(object.bytes())?));
        if kept.len() > 2 * snapshot.len() + 16 {
            kept.retain(|key, _| snapshot.get(key).is_some()); // deleted objects are not requested again
        }
        kept.insert(object.key().clone(), (object.revision(), parsed.clone()));
        Ok(parsed)
    }
}
