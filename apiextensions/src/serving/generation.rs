//! Tells at which revisions a CRD had the spec that is served.
//!
//! The store's history of the CRD has the answer, so every replica gives the same one, also after a restart.

use std::{
    ops::RangeInclusive,
    sync::{Arc, Weak},
    time::Duration,
};

use apimachinery::{codec::json, meta::status::Status};
use arc_swap::ArcSwap;
use async_trait::async_trait;
use generic_server::{
    offload,
    table::{Lookup, ResourceTable, confirm},
};
use parking_lot::{Mutex, MutexGuard};
use registry::{Generation, Lister, Registry, read_error, resource::Resource};
use storage::{
    Epoch, Revision, Store,
    cache::{CacheEntry, CacheError, Object, ReadAt},
};
use tokio::{sync::Semaphore, time::timeout};
use tokio_util::sync::CancellationToken;

use super::{Dependencies, schemas::Schemas};
use crate::definition::Definition;

/// How long a read that the cache can serve waits for the store to confirm its CRD.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a read waits for an earlier state of its CRD.
const HISTORY_TIMEOUT: Duration = Duration::from_secs(10);

/// One generation of a CRD.
pub(super) struct ServedGeneration {
    definitions: Arc<Lister>,
    table: Weak<ArcSwap<ResourceTable>>,
    store: Arc<dyn Store>,
    /// False if `--etcd-servers-overrides` moves the CRDs or the objects. Their revisions then cannot be compared.
    is_one_store: bool,
    key: String,
    schemas: Arc<Schemas>,
    known: Mutex<Known>,
    /// One caller reads the store, and those behind it reuse the result.
    turn: Semaphore,
    pub(super) replaced: CancellationToken,
}

/// What has been learned in one epoch of the store.
#[derive(Default)]
struct Known {
    epoch: Epoch,
    /// The revision at which this generation was first seen.
    since: Option<Revision>,
    /// The revision up to which the store has confirmed it.
    until: Revision,
    /// The revisions of the state that was last read from the history, and whether it is of this generation.
    read: Option<(RangeInclusive<Revision>, bool)>,
    /// The serial of the state that was last compared, and whether it is of this generation.
    compared: Option<(u64, bool)>,
}

impl ServedGeneration {
    /// Describes the generation of a CRD whose objects `lister` reads, given its stored state if it has one.
    pub(super) fn new(
        crd: Option<&Object>,
        schemas: &Arc<Schemas>,
        lister: &Lister,
        dependencies: &Dependencies,
    ) -> Arc<Self> {
        let Dependencies { definitions, table, backing, .. } = dependencies;
        let is_moved = |lister: &Lister| backing.settings.placement.others.contains_key(&lister.group_resource());
        let (since, compared) = (crd.map(Object::revision), crd.map(|crd| (crd.serial(), true)));
        Arc::new(ServedGeneration {
            definitions: definitions.clone(),
            table: table.clone(),
            store: backing.store.clone(),
            is_one_store: !is_moved(definitions) && !is_moved(lister),
            key: definitions.key("", &lister.row.qualified()),
            schemas: schemas.clone(),
            known: Mutex::new(Known { epoch: backing.store.epoch(), since, compared, ..Known::default() }),
            turn: Semaphore::new(1),
            replaced: CancellationToken::new(),
        })
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        let mut known = self.known.lock();
        if known.epoch.is_over() {
            *known = Known { epoch: self.store.epoch(), ..Known::default() };
        }
        known
    }

    /// Returns whether this generation is served for a state of the CRD. The controller ignores an unusable state.
    fn serves(&self, state: &CacheEntry) -> bool {
        let Some(crd) = state.object() else { return true };
        if let Some((_, is_own)) = self.known().compared.filter(|(serial, _)| *serial == crd.serial()) {
            return is_own;
        }
        let is_own = offload::once(crd.json_len(), || {
            let text = crd.json();
            let Ok(decoded) = json::decode(&text) else { return true };
            self.schemas.are_of(Definition(&decoded), &text) || !Definition(&decoded).is_well_formed(crd.name())
        });
        self.known().compared = Some((crd.serial(), is_own));
        is_own
    }

    /// Returns the CRD's cached state, and the revision of the cache.
    fn cached(&self) -> Option<(CacheEntry, Revision)> {
        let snapshot = self.definitions.cache().synced().ok()?;
        Some((snapshot.get(&self.key)?.clone(), snapshot.revision()))
    }

    /// Returns whether this generation is known to have lasted until a revision.
    fn is_confirmed(&self, revision: Revision) -> bool {
        let since = self.revision().unwrap_or(0);
        let until = self.known().until.max(since);
        revision <= until || self.cached().is_some_and(|(state, at)| revision <= at && self.serves(&state))
    }

    /// Asks the store whether this generation lasted until a revision. A deletion does not end it.
    async fn lasted_until(&self, revision: Revision) -> Result<bool, CacheError> {
        let _turn = self.turn.acquire().await;
        if self.is_confirmed(revision) {
            return Ok(true);
        }
        let epoch = self.store.epoch();
        // A summary spares the transfer of the CRD, which may be large.
        if let Some((state, at)) = self.cached()
            && self.serves(&state)
            && let Some(summary) = self.store.summarize(&self.key, at).await.map_err(CacheError::Store)?
            && summary.newest == 0
        {
            self.learn(&epoch, |known| known.until = summary.revision);
            return Ok(true);
        }
        Ok(self.served_at(revision).await?.unwrap_or(true))
    }

    /// Returns whether this generation was served at a revision, or `None` if there was no CRD.
    async fn served_at(&self, revision: Revision) -> Result<Option<bool>, CacheError> {
        if let Some((_, is_own)) = self.known().read.as_ref().filter(|(revisions, _)| revisions.contains(&revision)) {
            return Ok(Some(*is_own));
        }
        let epoch = self.store.epoch();
        let Some(state) = self.definitions.cache().get(&self.key, ReadAt::Exact(revision)).await? else {
            return Ok(None);
        };
        let is_own = self.serves(&state);
        self.learn(&epoch, |known| known.read = Some((state.revision()..=revision, is_own)));
        Ok(Some(is_own))
    }

    /// Records the result of a read, unless the store has been restored since that began.
    fn learn(&self, epoch: &Epoch, record: impl FnOnce(&mut Known)) {
        let mut known = self.known();
        if !epoch.is_over() {
            record(&mut known);
        }
    }
}

#[async_trait]
impl Generation for ServedGeneration {
    fn definitions(&self) -> Option<&Lister> {
        self.is_one_store.then_some(&*self.definitions)
    }

    fn revision(&self) -> Option<Revision> {
        if let Some(since) = self.known().since {
            return Some(since);
        }
        let (state, _) = self.cached().filter(|(state, _)| self.serves(state))?;
        Some(*self.known().since.get_or_insert(state.revision()))
    }

    async fn began_after(&self, revision: Revision) -> Result<bool, Status> {
        if !self.is_one_store || self.revision().is_some_and(|since| since <= revision) {
            return Ok(false);
        }
        let read = async {
            let _turn = self.turn.acquire().await;
            self.served_at(revision).await
        };
        match timeout(HISTORY_TIMEOUT, read).await {
            Ok(Ok(is_own)) => Ok(is_own != Some(true)),
            Ok(Err(CacheError::Expired { .. })) => Ok(true),
            Ok(Err(_)) | Err(_) => Err(read_error(&CacheError::NotReady)),
        }
    }

    async fn had_ended_at(&self, revision: Revision) -> bool {
        if self.is_one_store {
            if self.is_confirmed(revision) {
                return false;
            }
            if !self.store.status().is_failing
                && let Ok(Ok(has_lasted)) = Box::pin(timeout(CONFIRM_TIMEOUT, self.lasted_until(revision))).await
            {
                return !has_lasted;
            }
        }
        self.has_ended()
    }

    fn has_ended(&self) -> bool {
        // The controller reads the store, so the cache may be behind what is served.
        let since = self.revision().unwrap_or(Revision::MAX);
        self.replaced.is_cancelled()
            || self.cached().is_some_and(|(state, _)| state.revision() > since && !self.serves(&state))
    }

    async fn replaced(&self) {
        self.replaced.cancelled().await;
    }

    async fn newest(&self, row: &Resource) -> Result<(Resource, Arc<Registry>), Status> {
        let table = self.table.upgrade().ok_or_else(|| read_error(&CacheError::Stopped))?;
        confirm(std::slice::from_ref(&table), Lookup::Resource(row.gvr())).await?;
        let entry = table.load().get(row.gvr()).cloned();
        entry.and_then(|entry| Some((entry.row.clone(), entry.registry.clone()?))).ok_or_else(Status::path_not_found)
    }
}
