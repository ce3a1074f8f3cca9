//! Expires the resourceVersions under which a client may hold objects that are now served differently.
//!
//! A served object can change without a write: with its CRD, or when a server restarts with other defaults. No event
//! tells a client of that, and its next update would erase what its copy lacks. Upstream starts a new watch cache in
//! both cases, which has no earlier revisions. Our caches can read the store's history, so they have to be told.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use apimachinery::meta::status::Status;
use async_trait::async_trait;
use futures_util::future::join_all;
use parking_lot::Mutex;
use storage::{Epoch, Revision, cache::ReadAt};
use tokio::{sync::watch, time::timeout};

use super::{Lister, Registry, codec, read_error};
use crate::resource::Resource;

/// How long a watch waits for a starting server to learn its [`WatchFloor`]. Upstream's rule applies afterwards.
const FLOOR_TIMEOUT: Duration = Duration::from_secs(3);

/// The generation of a CRD that a lister serves.
#[async_trait]
pub trait Generation: Send + Sync {
    /// Returns the lister of CRDs, if its store and so its revisions are those of the objects.
    fn definitions(&self) -> Option<&Lister>;

    /// Returns a revision at which the CRD had this generation, if one is known yet.
    fn revision(&self) -> Option<Revision>;

    /// Returns whether the generation began after a revision.
    async fn began_after(&self, revision: Revision) -> Result<bool, Status>;

    /// Returns whether a later generation had begun at a revision. If the store does not answer, the cache decides.
    async fn had_ended_at(&self, revision: Revision) -> bool;

    /// Returns whether this server has seen a later generation.
    fn has_ended(&self) -> bool;

    /// Waits until this server serves a later generation.
    async fn replaced(&self);

    /// Returns a row and its registry as the newest generation has them, or 404.
    async fn newest(&self, row: &Resource) -> Result<(Resource, Arc<Registry>), Status>;
}

/// The oldest revision from before this server's start at which objects were served as they are now.
#[derive(Default)]
pub struct WatchFloor {
    revision: watch::Sender<Option<(Revision, Epoch)>>,
    listers: Mutex<Vec<Weak<Lister>>>,
}

impl WatchFloor {
    /// Returns a number that changes when a build defaults, prunes or converts stored objects differently.
    pub fn edition() -> u32 {
        codec::edition()
    }

    /// Applies the floor to a resource, if that is in the main store.
    pub fn cover(self: &Arc<Self>, lister: &Arc<Lister>) {
        if !lister.settings.placement.others.contains_key(&lister.group_resource()) {
            lister.expiry.get_or_init(|| Expiry::Floor(self.clone()));
            self.listers.lock().push(Arc::downgrade(lister));
        }
    }

    /// Sets the floor. The caches first advance to it, so that their lists can be continued as watches.
    #[boxed::future]
    pub async fn set(&self, revision: Revision, epoch: Epoch) {
        let listers = std::mem::take(&mut *self.listers.lock());
        let caches: Vec<_> = listers.iter().filter_map(|lister| lister.upgrade()?.running_cache().cloned()).collect();
        let behind = caches.iter().filter(|cache| (1..revision).contains(&cache.revision()));
        let reads: Vec<_> = behind.map(|cache| cache.read(ReadAt::NotOlderThan(revision))).collect();
        join_all(reads).await;
        self.revision.send_replace(Some((revision, epoch)));
    }

    async fn get(&self) -> Option<Revision> {
        let mut known = self.revision.subscribe();
        let (revision, epoch) = timeout(FLOOR_TIMEOUT, known.wait_for(Option::is_some)).await.ok()?.ok()?.clone()?;
        // After a restore, the caches expire earlier revisions themselves.
        Some(if epoch.is_over() { 0 } else { revision })
    }
}

/// What lets a lister resume watches from before its cache began.
pub(super) enum Expiry {
    Floor(Arc<WatchFloor>),
    Generation(Arc<dyn Generation>),
}

impl Lister {
    /// Records the generation of the CRD that this lister was built from. The first call counts.
    pub fn set_generation(&self, generation: Arc<dyn Generation>) {
        self.expiry.get_or_init(|| Expiry::Generation(generation));
    }

    /// Returns the generation of the CRD that defines the resource, if one does.
    pub fn generation(&self) -> Option<&Arc<dyn Generation>> {
        match self.expiry.get()? {
            Expiry::Generation(generation) => Some(generation),
            Expiry::Floor(_) => None,
        }
    }

    /// Returns the floor that covers the resource, if one does.
    pub fn watch_floor(&self) -> Option<&Arc<WatchFloor>> {
        match self.expiry.get()? {
            Expiry::Floor(floor) => Some(floor),
            Expiry::Generation(_) => None,
        }
    }

    /// Returns whether a client that has the objects as of a revision must list them again.
    ///
    /// # Errors
    /// The cache is not ready, or the store's history cannot be read.
    #[boxed::future]
    pub async fn is_expired(&self, revision: Revision) -> Result<bool, Status> {
        let Some(generation) = self.generation() else { return self.is_below_floor(revision).await };
        // A custom resource's cache begins with its first request, which may be long after the server's start.
        let since_start = generation.definitions().unwrap_or(self);
        if since_start.is_below_floor(revision).await? {
            return Ok(true);
        }
        // The cache began within the generation. Its own revisions are valid even if the store has compacted them.
        let is_of_cache = (1..=revision).contains(&self.cache().listed_at());
        Ok(!is_of_cache && generation.began_after(revision).await?)
    }

    async fn is_below_floor(&self, revision: Revision) -> Result<bool, Status> {
        let cache = self.cache();
        cache.synced_in_time().await.map_err(|error| read_error(&error))?;
        if revision > cache.listed_at() {
            return Ok(false);
        }
        let floor = match self.watch_floor() {
            Some(floor) => floor.get().await,
            None => None,
        };
        // A revision that a new list would return must not expire, or clients would list without end.
        Ok(revision < floor.unwrap_or(cache.listed_at()).min(cache.revision()))
    }
}
