//! The cache's read API.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use tokio::{
    sync::Semaphore,
    task::{AbortHandle, spawn_blocking},
    time::Instant,
};

use super::{
    CacheOptions, FoundBy, Metrics,
    comparison::Listed,
    encodings::FormId,
    fallback::NextWholeRead,
    history::History,
    listing::{Listing, READING_BYTES},
    object::{CacheEntry, Decode, Object},
    progress_requests::{Asked, ProgressRequests},
    reflector,
    snapshot::{Snapshot, Tree},
    writer::{Phase, Shared},
};
use crate::{Epoch, Error, KeyValue, Range, Revision, Store};

/// The number of changes above which they are undone on a blocking thread.
const MANY_CHANGES: usize = 1000;

/// The revision requirement of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadAt {
    /// Whatever is cached, without waiting (resourceVersion "0").
    Any,
    /// The state at this revision or later.
    NotOlderThan(Revision),
    /// The state at exactly this revision.
    Exact(Revision),
    /// A state that includes every write acknowledged before the read began (resourceVersion unset).
    Latest,
}

/// An error serving a read or watch from the cache.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CacheError {
    /// The revision is in the future: 504 Timeout, cause ResourceVersionTooLarge, retry after 1 s.
    #[error("Too large resource version: {asked}, current: {current}")]
    TooLarge {
        /// The requested revision.
        asked: Revision,
        /// The cache's current revision.
        current: Revision,
    },
    /// The revision is no longer available: 410 Expired.
    #[error("too old resource version: {asked} ({oldest})")]
    Expired {
        /// The requested revision.
        asked: Revision,
        /// The oldest available revision.
        oldest: Revision,
    },
    /// The initial list or a relist is in progress: 429, retry after 1 s.
    #[error("storage is (re)initializing")]
    NotReady,
    /// The resource is gone, or the server is stopping.
    #[error("the watch cache is stopped")]
    Stopped,
    /// A required store request failed.
    #[error(transparent)]
    Store(Error),
}

impl CacheError {
    /// Converts the error of a historical read.
    pub(super) fn of_past(error: Error, asked: Option<Revision>) -> CacheError {
        match error {
            Error::Compacted { oldest } => CacheError::Expired { asked: asked.unwrap_or(0), oldest },
            Error::FutureRevision { asked, current } => CacheError::TooLarge { asked, current },
            error => CacheError::Store(error),
        }
    }
}

/// Fails if a snapshot was taken after its cache had been stopped, since it would show every object as absent.
pub(super) fn unless_freed(snapshot: Snapshot) -> Result<Snapshot, CacheError> {
    if snapshot.is_freed() { Err(CacheError::Stopped) } else { Ok(snapshot) }
}

/// The watch cache of one resource. [`Cache::stop`] ends its feed and its watchers. Dropping it does too, but watchers
/// keep it alive.
#[derive(boxed::ThreadSafe)]
pub struct Cache {
    pub(super) shared: Arc<Shared>,
    pub(super) store: Arc<dyn Store>,
    pub(super) asking: ProgressRequests,
    pub(super) history: Arc<History>,
    keeper: AbortHandle,
    /// A limit of one read at a time that may build a second tree of the whole resource.
    pub(super) whole_reads: Semaphore,
    pub(super) part_reads: Semaphore,
    pub(super) next_whole_read: NextWholeRead,
}

impl Cache {
    /// Starts a cache of the keys under `prefix` (which ends in `/`). Returns immediately; use [`Cache::ready`] to wait
    /// until it serves. Must be called within a tokio runtime.
    pub fn start(store: Arc<dyn Store>, prefix: String, decode: Arc<dyn Decode>, options: CacheOptions) -> Arc<Cache> {
        let shared = Arc::new(Shared::new(prefix, decode, options));
        let keeper = tokio::spawn(reflector::run(store.clone(), shared.clone())).abort_handle();
        Arc::new(Cache {
            shared,
            store,
            asking: ProgressRequests::default(),
            history: History::new(),
            keeper,
            whole_reads: Semaphore::new(1),
            part_reads: Semaphore::new(READING_BYTES),
            next_whole_read: NextWholeRead::default(),
        })
    }

    /// Decodes large batches of changes on several threads (the ConcurrentWatchObjectDecode feature gate).
    pub fn decode_concurrently(&self) {
        self.shared.decodes_concurrently.store(true, Relaxed);
    }

    /// Returns the key prefix.
    pub fn prefix(&self) -> &str {
        &self.shared.prefix
    }

    /// Stops the feed and all watchers, frees the objects, and fails future reads.
    pub fn stop(&self) {
        self.keeper.abort();
        if let Some(lineage) = &self.shared.options.lineage {
            lineage.note_stop(&self.shared);
        }
        self.shared.stop();
        self.shared.free();
    }

    /// Returns the revision up to which the cache is complete.
    pub fn revision(&self) -> Revision {
        let delivered = self.delivered();
        self.shared.revision().max(delivered.unwrap_or(0))
    }

    /// Returns a snapshot; see [`ReadAt`]. Waits (at most [`CacheOptions::patience`]) only if the cache is behind or
    /// not ready. If it is still not ready, reads from the store, since only watches require the cache; but a load from
    /// a local store is awaited to its end. If the cache still lags behind a store that
    /// [answers progress requests](Store::answers_progress), the latest state is
    /// [`CacheError::TooLarge`].
    pub async fn read(&self, at: ReadAt) -> Result<Snapshot, CacheError> {
        self.join_parts(self.read_for(at, None).await?).await
    }

    /// Like [`Cache::read`], for a list of the keys that start with `prefix`, in pages of `limit` (0 for no limit).
    /// Other keys in the snapshot may be missing, or older than its revision. That saves an old etcd dozens of messages.
    /// If the cache lags, the listed keys are read from the store.
    pub async fn read_prefix(&self, at: ReadAt, prefix: &str, limit: usize) -> Result<Snapshot, CacheError> {
        self.join_parts(self.list(at, prefix, None, limit).await?).await
    }

    /// Like [`Cache::read_prefix`], for one page from the key `start` on. If the store must be read, it is read in
    /// parts, so the caller can stop when the page is full.
    pub async fn list(
        &self,
        at: ReadAt,
        prefix: &str,
        start: Option<&str>,
        limit: usize,
    ) -> Result<Listing, CacheError> {
        self.read_for(at, Some(Listed::page(prefix, start, limit))).await
    }

    /// Like [`Cache::list`], for a single key. If the store must be read, it is asked for that key and not for a range.
    pub async fn list_key(&self, at: ReadAt, key: &str) -> Result<Listing, CacheError> {
        self.read_for(at, Some(Listed::key(key))).await
    }

    /// Like [`Cache::list`] of the latest state, but if the feed lags, it fails with [`CacheError::TooLarge`] and spares
    /// the store.
    #[boxed::future]
    pub async fn list_without_fallback(
        &self,
        prefix: &str,
        start: Option<&str>,
        limit: usize,
    ) -> Result<Listing, CacheError> {
        self.read_for(ReadAt::Latest, Some(Listed { falls_back: false, ..Listed::page(prefix, start, limit) })).await
    }

    /// Like [`Cache::list_without_fallback`], for a single key.
    #[boxed::future]
    pub async fn list_key_without_fallback(&self, key: &str) -> Result<Listing, CacheError> {
        self.read_for(ReadAt::Latest, Some(Listed { falls_back: false, ..Listed::key(key) })).await
    }

    async fn read_for(&self, at: ReadAt, listed: Option<Listed<'_>>) -> Result<Listing, CacheError> {
        let counters = &self.shared.counters;
        let mut from_store = false;
        let read = match self.at_once(at)? {
            Some(snapshot) => Ok(Listing::cached(snapshot)).inspect(|_| counters.was_fresh(at != ReadAt::Any)),
            None => self.in_time(at, listed, &mut from_store).await,
        };
        if matches!(read, Err(CacheError::TooLarge { .. })) && listed.is_some_and(|listed| !listed.falls_back) {
            counters.skipped_fallbacks.add(1);
        } else if at == ReadAt::Latest {
            counters.latest_reads[usize::from(read.is_ok())][usize::from(from_store)].add(1);
        }
        read
    }

    /// Runs the slow path of [`Cache::read`], reporting whether it queried the store.
    #[boxed::future]
    async fn in_time(
        &self,
        at: ReadAt,
        listed: Option<Listed<'_>>,
        from_store: &mut bool,
    ) -> Result<Listing, CacheError> {
        loop {
            match self.read_slowly(at, listed, from_store).await {
                Err(CacheError::NotReady) => {}
                Ok(listing) if listing.part().is_freed() => return Err(CacheError::Stopped),
                done => return done,
            }

            let mut is_awaited = self.shared.lists_await_load.subscribe();
            if listed.is_some_and(|listed| listed.is_one_key) || !*is_awaited.borrow() {
                *from_store = true;
                return self.read_unready(at, listed).await;
            }
            // The sender is a field of the cache, so the wait does not fail.
            let _ = is_awaited.wait_for(|is_awaited| !is_awaited).await;
        }
    }

    /// Like [`Cache::read`], but only for state that the cache has or will have in time.
    pub(super) async fn read_cached(&self, at: ReadAt) -> Result<Snapshot, CacheError> {
        match self.at_once(at)? {
            Some(snapshot) => Ok(snapshot),
            None => unless_freed(self.join_parts(self.read_slowly(at, None, &mut false).await?).await?),
        }
    }

    /// Runs the fast path of [`Cache::read`], for state that is already cached.
    fn at_once(&self, at: ReadAt) -> Result<Option<Snapshot>, CacheError> {
        let cached = match (self.phase(), at) {
            (Phase::Stopped, _) => return Err(CacheError::Stopped),
            (Phase::Starting, _) | (_, ReadAt::Exact(_)) => None,
            (_, ReadAt::Any) => Some(self.latest()),
            (_, ReadAt::NotOlderThan(revision)) => (self.revision() >= revision).then(|| self.latest()),
            (_, ReadAt::Latest) => self.delivered().map(|delivered| self.known(Some(delivered))),
        };
        cached.map(unless_freed).transpose()
    }

    /// Records a served client list: the lookup method and the numbers of objects examined and returned.
    pub fn note_list(&self, by: FoundBy, looked_at: usize, answered: usize) {
        self.shared.counters.found(by, looked_at, answered);
    }

    /// Records that a watch was ended because its client had stopped reading.
    pub fn note_stalled_watch(&self) {
        self.shared.counters.lagged.add(1);
    }

    /// Returns a key's entry; see [`ReadAt`]. If the cache may be behind or is not ready, queries the store instead of
    /// waiting.
    pub async fn get(&self, key: &str, at: ReadAt) -> Result<Option<CacheEntry>, CacheError> {
        // A cached copy would hide that its key is gone, until a restart made it too late to rewrite the object.
        let rereads = matches!(at, ReadAt::Latest) && self.store.has_new_keys();
        let least = match at {
            ReadAt::Latest if rereads || self.delivered().is_none() => 0,
            ReadAt::Any if self.phase() == Phase::Starting => 0,
            ReadAt::NotOlderThan(revision) if self.phase() == Phase::Starting => revision,
            ReadAt::Exact(revision) => return self.get_exact(key, revision).await,
            _ => match self.at_once(at)? {
                Some(snapshot) => return Ok(snapshot.get(key).cloned()),
                None => return self.get_in_time(key, at).await,
            },
        };
        // Each get sends at most one request. While the cache keeps up with the store, concurrent ones share it.
        let latest = async {
            if !rereads && self.is_live() && self.has(self.asking.seen()) && self.store.guarantees().current_revisions {
                match self.asking.revision_or_key(&*self.store, Some(key)).await? {
                    Asked::Own(found, revision) => return Ok((found.map(|kv| self.entry_of(kv)), revision)),
                    Asked::Shared(revision)
                        if self.has(revision)
                            && let Ok(cached) = unless_freed(self.latest()) =>
                    {
                        return Ok((cached.get(key).cloned(), Revision::MAX));
                    }
                    Asked::Shared(_) => {}
                }
            }
            let (found, revision) = self.asking.key(&*self.store, self.prefix(), key).await?;
            Ok((found.map(|kv| self.entry_of(kv)), revision))
        };
        if self.phase() == Phase::Stopped {
            return Err(CacheError::Stopped);
        }
        match Box::pin(latest).await {
            Ok((entry, revision)) if revision >= least => Ok(entry),
            Ok(_) => self.get_in_time(key, at).await,
            Err(error) => Err(CacheError::Store(error)),
        }
    }

    /// Like [`Cache::get`] of the latest state, in one round trip. Writers would wait in vain to share a request, since
    /// their own writes keep the cache behind.
    pub async fn get_unshared(&self, key: &str) -> Result<Option<CacheEntry>, CacheError> {
        if self.is_current() || self.phase() == Phase::Stopped {
            return self.get(key, ReadAt::Latest).await;
        }
        let (found, _) = self.store.get(key).await.map_err(CacheError::Store)?;
        Ok(found.map(|kv| self.entry_of(kv)))
    }

    /// Runs the slow path of [`Cache::get`].
    async fn get_in_time(&self, key: &str, at: ReadAt) -> Result<Option<CacheEntry>, CacheError> {
        Ok(self.in_time(at, Some(Listed::key(key)), &mut false).await?.part().get(key).cloned())
    }

    /// Loads the first changes for a watch that a client starts before the window.
    pub(super) async fn begin_history(&self, after: Revision) -> Result<(), CacheError> {
        let load = async {
            if self.store.delivered_revision().is_some() {
                // A loaded chunk may span revisions that this store never issued, such as those lost by a restore.
                let prefix = format!("{}\0", self.prefix());
                self.store.range(Range { prefix, start: None, limit: 1, at: Some(after) }).await?;
            }
            self.load_history(after).await
        };
        load.await.map_err(|error| match error {
            Error::Compacted { oldest } => CacheError::Expired { asked: after, oldest },
            _ => CacheError::NotReady,
        })
    }

    /// Loads the changes that follow a revision which a watcher has reached.
    pub(super) async fn load_history(&self, after: Revision) -> Result<(), Error> {
        self.history.load(&*self.store, &self.shared, after).await
    }

    /// Returns a key's entry at a revision without reading other keys.
    #[boxed::future]
    async fn get_exact(&self, key: &str, at: Revision) -> Result<Option<CacheEntry>, CacheError> {
        self.check_retained(at)?;
        if let Some(past) = self.shared.past.get(at) {
            return Ok(past.get(key).cloned());
        }
        // A local store answers faster than a search of the window. A remote one costs a request, and may be down.
        if self.store.delivered_revision().is_none()
            && let Some(entry) = self.get_from_window(key, at)
        {
            return Ok(entry);
        }
        let found = self.store.get_at(key, at).await.map_err(|error| CacheError::of_past(error, Some(at)))?;
        Ok(found.map(|found| self.entry_of(found)))
    }

    /// Returns what a key had at a revision, if the cache has reached that revision and the window has all later changes.
    #[allow(clippy::option_option, reason = "the inner one is the key's entry, as `get` returns it")]
    fn get_from_window(&self, key: &str, at: Revision) -> Option<Option<CacheEntry>> {
        if self.phase() == Phase::Starting || !self.has(at) || at < self.shared.epoch().start() {
            return None;
        }
        let published = unless_freed(self.shared.latest()).ok()?;
        let newest_first = self.shared.window.backwards(at, published.revision())?;
        let next_change = newest_first.iter().rfind(|change| *change.key == *key);
        Some(next_change.map_or_else(|| published.get(key).cloned(), |change| change.previous.clone()))
    }

    /// Rejects a revision that the store has compacted, even if the cache could still rebuild its state. A continue
    /// token would otherwise stay valid for as long as it is used, or as its resource does not change.
    fn check_retained(&self, asked: Revision) -> Result<(), CacheError> {
        let oldest = self.store.known_compaction();
        if asked < oldest { Err(CacheError::Expired { asked, oldest }) } else { Ok(()) }
    }

    /// Returns the revision that was current at a time; see [`Store::revision_at`].
    #[boxed::future]
    pub async fn revision_at(&self, time: SystemTime) -> Result<Revision, CacheError> {
        self.store.revision_at(time).await.map_err(|error| CacheError::of_past(error, None))
    }

    /// Returns the last revision of the commit that wrote a revision; see [`Store::end_of_commit`].
    pub async fn end_of_commit(&self, revision: Revision) -> Result<Revision, CacheError> {
        self.store.end_of_commit(revision).await.map_err(CacheError::Store)
    }

    /// Asks the store for its revision. Concurrent callers share a request.
    pub async fn store_revision(&self) -> Result<Revision, CacheError> {
        self.asking.revision(&*self.store).await.map_err(CacheError::Store)
    }

    /// Converts a value from the store to an entry, reusing the cached one if it is the same.
    pub fn entry_of(&self, kv: KeyValue) -> CacheEntry {
        self.cached_entry(&kv).unwrap_or_else(|| self.shared.entry_of(kv))
    }

    /// Returns the cached entry for a value from the store, if it is the same.
    pub(super) fn cached_entry(&self, kv: &KeyValue) -> Option<CacheEntry> {
        if self.shared.epoch().is_over() || self.store.has_new_keys() {
            return None;
        }
        self.shared.latest().get(&kv.key).filter(|known| known.revision() == kv.mod_revision).cloned()
    }

    async fn read_slowly(
        &self,
        at: ReadAt,
        listed: Option<Listed<'_>>,
        from_store: &mut bool,
    ) -> Result<Listing, CacheError> {
        let deadline = Instant::now() + self.shared.options.patience;
        match tokio::time::timeout_at(deadline, self.ready()).await {
            Ok(ready) => ready?,
            Err(_) => return Err(CacheError::NotReady),
        }
        match at {
            ReadAt::Any => Ok(Listing::cached(self.latest())),
            ReadAt::NotOlderThan(revision) => self.wait_for(revision, deadline).await.map(Listing::cached),
            ReadAt::Exact(revision) => {
                let epoch = self.shared.epoch();
                if revision < epoch.start() {
                    return Err(CacheError::Expired { asked: revision, oldest: epoch.start() });
                }
                self.check_retained(revision)?;
                let cached = match self.wait_for(revision, deadline).await {
                    Ok(_) => self.exact(revision, epoch).await?,
                    // The feed lags behind the server that the revision came from.
                    Err(CacheError::TooLarge { .. }) if self.delivered().is_none() => None,
                    Err(error) => return Err(error),
                };
                match cached {
                    Some(snapshot) => Ok(Listing::cached(snapshot)),
                    None => self.read_from_store(Some(revision), listed).await,
                }
            }
            ReadAt::Latest => {
                if let Some(delivered) = self.delivered() {
                    return Ok(Listing::cached(self.known(Some(delivered))));
                }
                self.read_latest(listed, from_store).await
            }
        }
    }

    /// Reads from the store while the cache is not ready. If that fails too, the client retries.
    async fn read_unready(&self, at: ReadAt, listed: Option<Listed<'_>>) -> Result<Listing, CacheError> {
        let revision = match at {
            ReadAt::Exact(revision) => Some(revision),
            ReadAt::Any | ReadAt::Latest | ReadAt::NotOlderThan(_) => None,
        };
        let found = match self.read_from_store(revision, listed).await {
            Err(CacheError::Store(_)) => return Err(CacheError::NotReady),
            found => found?,
        };
        match at {
            ReadAt::NotOlderThan(asked) if found.part().revision() < asked => {
                Err(CacheError::TooLarge { asked, current: found.part().revision() })
            }
            _ => Ok(found),
        }
    }

    /// Returns the revision that the store has delivered to this cache, if known.
    pub(super) fn delivered(&self) -> Option<Revision> {
        // Read this before the phase, so that anything delivered to a live feed has already arrived.
        let delivered = self.store.delivered_revision();
        delivered.filter(|_| self.is_live())
    }

    /// Returns the latest snapshot, complete up to `delivered`, which must have been read first.
    pub(super) fn known(&self, delivered: Option<Revision>) -> Snapshot {
        self.shared.latest().known_at(delivered.unwrap_or(0))
    }

    /// Returns the state at a revision that the cache has reached by undoing later changes, if the window has them.
    async fn exact(&self, revision: Revision, epoch: Epoch) -> Result<Option<Snapshot>, CacheError> {
        if let Some(past) = self.shared.past.get(revision) {
            return Ok(Some(past));
        }
        let published = self.shared.latest();
        if published.revision() <= revision {
            return Ok(Some(Snapshot::new(revision, published.tree().clone())));
        }
        let Some(changes) = self.shared.window.backwards(revision, published.revision()) else { return Ok(None) };
        let undone = changes.len();
        let undo = move || {
            let mut tree = Tree::clone(published.tree());
            for change in changes {
                tree.set(&change.key, change.previous.clone());
            }
            Snapshot::new(revision, Arc::new(tree))
        };
        let snapshot = if undone > MANY_CHANGES {
            let _turn = self.whole_reads.acquire().await.map_err(|_| CacheError::Stopped)?;
            spawn_blocking(undo).await.map_err(|_| CacheError::Stopped)?
        } else {
            undo()
        };
        self.shared.past.insert(snapshot.clone(), epoch, undone);
        // Nothing expires the snapshots of a cache that was stopped meanwhile.
        if self.phase() == Phase::Stopped {
            self.shared.past.clear();
        }
        Ok(Some(snapshot))
    }

    /// Returns an alternate form of an object if it is cached.
    pub fn kept_form(&self, object: &Object, id: FormId) -> Option<Bytes> {
        self.shared.forms.find(object, id)
    }

    /// Returns an alternate form of an object, such as protobuf. It is built once by `make` and
    /// cached with the object while the budget allows. Errors are not cached.
    pub fn form<E>(
        &self,
        object: &Arc<Object>,
        id: FormId,
        make: impl FnOnce(&Object) -> Result<Bytes, E>,
    ) -> Result<Bytes, E> {
        self.shared.forms.form(object, id, make)
    }

    /// Returns the number of objects and the size of their JSON in bytes.
    pub fn volume(&self) -> (u64, u64) {
        let latest = self.shared.latest();
        (latest.len() as u64, latest.tree().bytes() as u64)
    }

    /// Returns the objects that were replaced or removed in the last `period`, newest first, as far as they are kept.
    pub fn replaced_within(&self, period: Duration) -> Vec<Arc<Object>> {
        let all = self.shared.window.backwards(self.shared.window.floor(), Revision::MAX).into_iter().flatten();
        all.take_while(|it| it.at.elapsed() <= period)
            .filter_map(|it| it.previous.as_ref()?.object().cloned())
            .collect()
    }

    /// Returns the number of watchers that a change to this object would reach.
    pub fn watchers_of(&self, key: &str) -> u64 {
        if self.shared.counters.watchers.get() == 0 {
            return 0;
        }
        let latest = self.shared.latest();
        self.shared.window.readers(key, latest.get(key)) as u64
    }

    /// Returns the current metrics.
    pub fn metrics(&self) -> Metrics {
        let (latest, counters) = (self.shared.latest(), &self.shared.counters);
        let (window_changes, window_bytes, _) = self.shared.window.size(std::time::Instant::now());
        Metrics {
            objects: latest.len() as u64,
            object_bytes: latest.tree().bytes() as u64,
            form_bytes: self.shared.forms.bytes() as u64,
            revision: self.revision(),
            window_changes: window_changes as u64,
            window_bytes: window_bytes as u64,
            ..counters.read()
        }
    }
}

impl Drop for Cache {
    fn drop(&mut self) {
        self.stop();
    }
}
