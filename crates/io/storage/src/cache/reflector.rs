//! Keeps a cache in sync: lists, watches, and restarts when the watch ends.

use std::{mem::DropGuard, sync::Arc, time::Duration};

use supervisor::Supervisor;
use tokio::{
    task::{JoinError, spawn_blocking},
    time::Instant,
};

use super::{
    budget, compression, consistency,
    object::CacheEntry,
    past,
    snapshot::{Snapshot, Tree},
    writer::{Phase, Shared, decode_share},
};
use crate::{Epoch, Error, KeyValue, Range, Store, Watch, compressed::unpacked_size};

const MIN_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(10);
/// The approximate time a watcher needs to send an event.
const TIME_TO_SEND: Duration = Duration::from_micros(10);
/// The maximum delay between wakeups.
const MAX_WAKE_DELAY: Duration = Duration::from_millis(5);
/// The minimum interval between checks for expired changes in the window.
const MIN_AGING: Duration = Duration::from_secs(1);
/// The lifetime after which a watch counts as healthy and the backoff resets.
const FINE_AFTER: Duration = Duration::from_secs(5);
/// How long watchers outlast the feed, which a store only ends after trying to restore it.
const DETACHED_GRACE: Duration = Duration::from_secs(1);
/// The size that the pages of a list aim for after the first, in bytes.
const PAGE_BYTES: usize = 32 << 20;

/// Runs until it is aborted or the store is closed. After a panic, the cache is unsynced until it has listed again.
pub(super) async fn run(store: Arc<dyn Store>, shared: Arc<Shared>) {
    let mut supervisor = Supervisor::new(format!("watch-cache {}", shared.prefix)).with_max_backoff(MAX_BACKOFF);
    // The watch outlives a panic, so that there is no moment at which the cache is live without a feed.
    let mut watch = None;
    while let Err(panic) = supervisor.run(run_once(&*store, &shared, &mut watch)).await {
        shared.invalidate();
        watch = None;
        tokio::time::sleep(supervisor.failed(&panic)).await;
    }
}

async fn run_once(store: &dyn Store, shared: &Arc<Shared>, watch: &mut Option<Watch>) {
    tokio::select! {
        () = keep(store, shared, watch) => {}
        () = wake(shared) => {}
        () = age(shared) => {}
        () = past::expire(shared) => {}
        () = compression::run(shared) => {}
        () = interrupt(shared) => {}
    }
}

/// Wakes watchers in bulk. They get time to send before the next wakeup, so during a burst each wakeup delivers several
/// changes. The first change after a quiet period is delivered immediately.
async fn wake(shared: &Shared) {
    loop {
        let woken = u32::try_from(shared.wake_many().await).unwrap_or(u32::MAX);
        tokio::time::sleep(TIME_TO_SEND.saturating_mul(woken).min(MAX_WAKE_DELAY)).await;
    }
}

/// Evicts expired changes from the window when no new ones arrive to push them out.
async fn age(shared: &Arc<Shared>) {
    loop {
        tokio::time::sleep((shared.options.window.max_age / 2).max(MIN_AGING)).await;
        if shared.window.has_aged(std::time::Instant::now()) {
            let shared = shared.clone();
            // There may be many to free. It is fine if a runtime that is shutting down skips this.
            let _ = spawn_blocking(move || shared.window.age(std::time::Instant::now())).await;
        }
    }
}

/// Ends the watchers of a cache that stays without a feed. They would otherwise wait in silence while other servers
/// have news.
async fn interrupt(shared: &Shared) {
    let mut phase = shared.phase.subscribe();
    let is_fed = |phase: &Phase| *phase != Phase::Detached;
    // The sender is a field of `shared`, so the waits do not fail.
    loop {
        let _ = phase.wait_for(|phase| !is_fed(phase)).await;
        if tokio::time::timeout(DETACHED_GRACE, phase.wait_for(is_fed)).await.is_err() {
            shared.interrupt();
            let _ = phase.wait_for(is_fed).await;
        }
    }
}

/// Feeds the cache until the store is closed, and starts over in each of the store's epochs and after a lost event.
async fn keep(store: &dyn Store, shared: &Arc<Shared>, watch: &mut Option<Watch>) {
    loop {
        let epoch = store.epoch().child();
        tokio::select! {
            biased;
            () = epoch.ended() => {}
            () = keep_in(&epoch, store, shared, watch) => return,
            // As after a restore, what was read from this cache is void, and its clients must list again.
            () = consistency::until_different(store, shared, &epoch) => epoch.end(),
        }
        shared.invalidate();
        *watch = None;
    }
}

async fn keep_in(epoch: &Epoch, store: &dyn Store, shared: &Arc<Shared>, watch: &mut Option<Watch>) {
    let mut backoff = supervisor::Backoff::new(MIN_BACKOFF, MAX_BACKOFF);
    let mut listed = false;
    loop {
        let begun = Instant::now();
        let error = match round(store, shared, epoch, &mut listed, watch).await {
            Error::Closed => break shared.stop(),
            error => error,
        };
        *watch = None;
        if let Error::Compacted { .. } = error {
            listed = false;
        }
        match error {
            // The store logs this itself, once for all caches.
            Error::Unavailable(_) | Error::Timeout(_) => {
                tracing::debug!(prefix = shared.prefix, %error, "watch cache cannot reach the store, retrying");
            }
            _ => tracing::warn!(prefix = shared.prefix, %error, "watch cache failed to list or watch, retrying"),
        }
        if begun.elapsed() > FINE_AFTER {
            backoff.reset();
        }
        tokio::time::sleep(backoff.step()).await;
    }
}

/// Lists (unless the cached state can be resumed), then watches until the watch fails.
async fn round(
    store: &dyn Store,
    shared: &Arc<Shared>,
    epoch: &Epoch,
    listed: &mut bool,
    watch: &mut Option<Watch>,
) -> Error {
    let mut awaited_load = None;
    if !*listed {
        shared.lists_await_load.send_replace(true);
        awaited_load = Some(DropGuard::new(&shared.lists_await_load, |awaited| _ = awaited.send_replace(false)));
        let is_postponed = match &shared.options.lineage {
            Some(lineage) => lineage.wait_for_room(shared).await,
            None => false,
        };
        // A remote store may never finish this list, while another of its members would answer a client's.
        if !is_postponed && store.delivered_revision().is_none() {
            awaited_load = None;
        }

        shared.counters.lists.add(1);
        let begun = Instant::now();
        let found = list(store, shared).await;
        shared.counters.initialized(found.is_ok().then(|| begun.elapsed()));
        match found {
            Ok(snapshot) => shared.replace(snapshot),
            Err(error) => return error,
        }
        // No other server can have listed a new resource, so earlier revisions are expired, as upstream's are. Nothing
        // is lost by listing an empty one again. The cache has no watchers yet.
        if store.delivered_revision().is_some() && shared.latest().is_empty() {
            shared.window.reset(shared.revision());
        }
        shared.set_epoch(epoch.clone());
        *listed = true;
    }
    let feed = shared.feed();
    let after = shared.revision();
    shared.counters.store_watches.add(1);
    match store.watch(&shared.prefix, after, feed.clone()).await {
        Ok(opened) => {
            *watch = Some(opened);
            feed.attach();
            drop(awaited_load);
            tokio::select! {
                error = feed.closed() => error,
                never = consistency::verify_start(store, shared, epoch) => match never {},
            }
        }
        Err(error) => error,
    }
}

/// Reads all objects as they are at one revision.
async fn list(store: &dyn Store, shared: &Arc<Shared>) -> Result<Snapshot, Error> {
    let begun = Instant::now();
    let found = read_pages(store, shared).await;
    if let Some(latencies) = &shared.latencies {
        latencies.lists[usize::from(store.streams_ranges())].observe(begun.elapsed());
    }
    found
}

/// Decodes each page while the next one is read.
async fn read_pages(store: &dyn Store, shared: &Arc<Shared>) -> Result<Snapshot, Error> {
    let prefix = &shared.prefix;
    let page = |start, limit, at| Range { prefix: prefix.clone(), start, limit, at };
    let mut tree = Tree::new(&shared.options.indexed, shared.options.labels_from);
    // A start loads all resources at once, and must fit into the memory that held them before it.
    let local_bytes = store.delivered_revision().map(|_| budget::local_page_bytes(PAGE_BYTES));
    let mut found = match local_bytes {
        Some(bytes) => store.range_within(page(None, shared.options.page, None), bytes).await?,
        None => store.range(page(None, shared.options.page, None)).await?,
    };
    let mut previous = None;
    let max_bytes = local_bytes.unwrap_or(8 * PAGE_BYTES);
    let (at, most) = (found.revision, keys_per_page(store, shared.options.page, found.items.len() + found.remaining));
    loop {
        shared.counters.store_objects.add(found.items.len());
        let next = match found.items.last() {
            Some(last) if found.remaining > 0 => Some(format!("{}\0", last.key)),
            _ => None,
        };
        let last = next.is_none();
        let read: usize = found.items.iter().map(|kv| unpacked_size(&kv.value)).sum();
        let limit = (PAGE_BYTES / read.div_ceil(found.items.len().max(1)).max(1)).max(1).min(most);
        let decoding = async {
            // A large cache must not be in memory uncompressed, even once.
            let bytes = tree.bytes() + read;
            let compresses = bytes >= compression::LARGE && shared.decode.may_compress();
            let entries = decode(shared, previous.take(), found.items, compresses).await?;
            previous = entries.iter().flatten().next_back().cloned();
            let loading = spawn_blocking(move || {
                for entry in entries.into_iter().flatten() {
                    tree.load(entry);
                }
                if last {
                    tree.index();
                }
                tree
            });
            loading.await
        };
        let reading = async {
            match next {
                Some(start) => store.range_within(page(Some(start), limit, Some(at)), max_bytes).await.map(Some),
                None => Ok(None),
            }
        };
        let (decoded, more) = tokio::join!(decoding, reading);
        tree = decoded.map_err(|e| Error::Unavailable(format!("the decoding task failed: {e}")))?;
        match more? {
            Some(more) => found = more,
            None => return Ok(Snapshot::new(at, Arc::new(tree))),
        }
    }
}

/// Returns the most keys in a later page of a list that has `all`. etcd holds a whole page in memory, so its pages are
/// small. But for each one it visits all remaining keys while writes wait, so a large resource gets larger ones.
fn keys_per_page(store: &dyn Store, usual: usize, all: usize) -> usize {
    if store.delivered_revision().is_some() {
        usual
    } else {
        (all / 16).clamp(usual.div_ceil(2), usual.saturating_mul(2))
    }
}

/// Decodes a page in order, on several threads if it is large. Its first objects are compressed against `previous`, the
/// entry before it, or else a start with small pages would need more memory than the server had before.
pub(super) async fn decode(
    shared: &Arc<Shared>,
    previous: Option<CacheEntry>,
    page: Vec<KeyValue>,
    compresses: bool,
) -> Result<Vec<Vec<CacheEntry>>, JoinError> {
    let (share, mut page) = (decode_share(page.len()), page.into_iter());
    let mut parts = Vec::new();
    while page.len() > 0 {
        let (shared, part) = (shared.clone(), page.by_ref().take(share).collect::<Vec<_>>());
        let mut entries = Vec::from_iter(previous.clone());
        parts.push(spawn_blocking(move || {
            let borrowed = entries.len();
            for entry in part.into_iter().map(|kv| shared.entry_of(kv)) {
                if let Some(object) = entry.object().filter(|_| compresses) {
                    compression::compress_after(&entries, object);
                }
                entries.push(entry);
            }
            entries.split_off(borrowed)
        }));
    }
    futures_util::future::try_join_all(parts).await
}
