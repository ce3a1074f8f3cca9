//! Parses cached objects that plugins read frequently, once for each state.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use apimachinery::{Str, Value, meta::status::Status};
use parking_lot::Mutex;
use registry::Lister;
use storage::cache::{Object, Snapshot};

/// How long a namespace counts as having no objects once the store has been asked, and for how many namespaces that is
/// remembered (same as upstream).
const ASKED_FOR: Duration = Duration::from_secs(30);
const MAX_ASKED: usize = 10_000;

/// Parsed objects by key, each with its [`Object::serial`].
type Kept<T> = HashMap<Arc<str>, (u64, Arc<T>)>;

/// A cache of one kind's objects, parsed for use by plugins.
pub(super) struct Parsed<T> {
    lister: Arc<Lister>,
    read: fn(&Value) -> T,
    kept: Mutex<Kept<T>>,
    /// When the store last had no objects in each namespace.
    asked: Mutex<HashMap<Str, Instant>>,
}

impl<T> Parsed<T> {
    /// Creates a cache over a lister's objects, in the storage version.
    pub(super) fn new(lister: Arc<Lister>, read: fn(&Value) -> T) -> Self {
        Parsed { lister, read, kept: Mutex::default(), asked: Mutex::default() }
    }

    /// Returns a namespace's objects in name order and whether they are known to be current, since another server may
    /// have written. Waits for the cache to sync.
    ///
    /// # Errors
    /// 503 or similar until the cache has synced.
    pub(super) async fn known(&self, namespace: &str) -> Result<(Vec<Arc<T>>, bool), Status> {
        let is_latest = self.lister.cache().is_current();
        Ok((self.all_of(namespace, &self.lister.synced().await?)?, is_latest))
    }

    /// Returns all objects in a namespace. A namespace is often created together with its limits, so the store is asked
    /// while the cache has none, unless it recently had none either.
    ///
    /// # Errors
    /// 503 or similar until the cache has synced.
    pub(super) async fn in_namespace(&self, namespace: &str) -> Result<Vec<Arc<T>>, Status> {
        let (known, is_latest) = self.known(namespace).await?;
        let asked = || self.asked.lock();
        if is_latest || !known.is_empty() || asked().get(namespace).is_some_and(|at| at.elapsed() < ASKED_FOR) {
            return Ok(known);
        }
        // The cache has synced, so a slow store does not have to fail the write.
        let stored = self.lister.current_in(namespace).await;
        let stored = stored.map_or(Ok(known), |stored| self.all_of(namespace, &stored))?;
        if stored.is_empty() {
            let mut asked = asked();
            if asked.len() >= MAX_ASKED {
                asked.clear();
            }
            asked.insert(namespace.into(), Instant::now());
        }
        Ok(stored)
    }

    /// Returns one object, if it exists.
    ///
    /// # Errors
    /// 503 or similar until the cache has synced, or 500 if the stored object cannot be decoded.
    pub(super) async fn get(&self, namespace: &str, name: &str) -> Result<Option<Arc<T>>, Status> {
        match self.lister.find(namespace, name).await? {
            Some(object) => self.read(&object, &self.lister.synced().await?).map(Some),
            None => Ok(None),
        }
    }

    /// Returns a namespace's current objects, including writes by other servers.
    ///
    /// # Errors
    /// 503 or similar if the store is unavailable.
    pub(super) async fn fresh(&self, namespace: &str) -> Result<Vec<Arc<T>>, Status> {
        self.all_of(namespace, &self.lister.current_in(namespace).await?)
    }

    fn all_of(&self, namespace: &str, snapshot: &Snapshot) -> Result<Vec<Arc<T>>, Status> {
        if snapshot.is_empty() {
            return Ok(Vec::new());
        }
        self.lister.objects(snapshot, namespace).map(|object| self.read(object?, snapshot)).collect()
    }

    fn read(&self, object: &Object, snapshot: &Snapshot) -> Result<Arc<T>, Status> {
        let mut kept = self.kept.lock();
        if let Some((serial, parsed)) = kept.get(object.key())
            && *serial == object.serial()
        {
            return Ok(parsed.clone());
        }
        let parsed = Arc::new((self.read)(&self.lister.decode(&object.json())?));
        if kept.len() > 2 * snapshot.len() + 16 {
            kept.retain(|key, _| snapshot.get(key).is_some()); // deleted objects are not requested again
        }
        kept.insert(object.key().clone(), (object.serial(), parsed.clone()));
        Ok(parsed)
    }
}
