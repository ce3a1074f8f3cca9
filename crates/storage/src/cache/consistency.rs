//! Compares a cache with its store at intervals, to find lost watch events (KEP-4988).
//!
//! As upstream's does, a check compares the keys and their revisions at the cache's own revision, so a cache that merely
//! lags passes. Differs: it reads no values, so an object that cannot be decrypted or decoded is checked like any other.

use std::{
    hash::{BuildHasher as _, RandomState},
    sync::{Arc, atomic::Ordering::Relaxed},
};

use tokio::{
    task::spawn_blocking,
    time::{sleep, timeout},
};

use super::{
    Cache,
    object::CacheEntry,
    snapshot::Snapshot,
    writer::{Phase, Shared},
};
use crate::{Epoch, Error, KeyValue, Range, Store};

/// The number of keys in one request (same as upstream).
pub(super) const PAGE: usize = 10_000;

/// The outcome of a check.
#[derive(Clone, Copy)]
enum Status {
    Success,
    /// The cache differs.
    Failure,
    /// They could not be compared.
    Error,
}

#[derive(Debug, thiserror::Error)]
enum Difference {
    #[error("the cache lacks {} at revision {}", .0.key, .0.mod_revision)]
    Write(KeyValue),
    #[error("the cache has {cached} keys, and the store has {stored}")]
    Count { cached: usize, stored: usize },
}

impl Cache {
    /// Compares the cache with its store at the store's [interval](Store::cache_check_interval), and loads it again if
    /// they differ (the DetectCacheInconsistency feature gate).
    pub fn detect_inconsistency(&self) {
        self.shared.detects_inconsistency.store(true, Relaxed);
    }

    /// Returns the numbers of those checks, by the value of upstream's label `status`.
    pub fn consistency_checks(&self) -> [(&'static str, u64); 3] {
        [("success", Status::Success), ("failure", Status::Failure), ("error", Status::Error)]
            .map(|(label, status)| (label, self.shared.counters.consistency_checks[status as usize].get()))
    }
}

/// Returns once the cache differs from the store.
pub(super) async fn until_different(store: &dyn Store, shared: &Shared, epoch: &Epoch) {
    while let Some(interval) = store.cache_check_interval() {
        // Up to half of an interval, as upstream, spreads the checks of all caches and servers.
        let jitter = interval.mul_f64((RandomState::new().hash_one(&shared.prefix) % 1024) as f64 / 2048.0);
        sleep(interval + jitter).await;
        if !shared.detects_inconsistency.load(Relaxed) {
            continue;
        }
        let count = |status: Status| shared.counters.consistency_checks[status as usize].add(1);
        match Box::pin(check(store, shared)).await {
            // After a restore, the same revision names another state.
            Ok(_) if epoch.is_over() => count(Status::Error),
            Ok(None) => count(Status::Success),
            Ok(Some(difference)) => {
                tracing::error!(
                    name = shared.prefix,
                    %difference,
                    "watch cache differs from etcd, reloading it; check etcd's version and that its members agree"
                );
                return count(Status::Failure);
            }
            Err(error) => {
                tracing::debug!(prefix = shared.prefix, %error, "cannot compare the watch cache with etcd");
                count(Status::Error);
            }
        }
    }
    std::future::pending().await
}

async fn check(store: &dyn Store, shared: &Shared) -> Result<Option<Difference>, Error> {
    if *shared.phase.borrow() != Phase::Live {
        return Err(Error::Unavailable("the cache has no watch".into()));
    }
    let advanced = shared.fresh.notified();
    match compare(store, &shared.prefix, shared.latest()).await {
        // If compactions are frequent, the revision of a resource without writes would never be readable.
        Err(compacted @ Error::Compacted { .. }) => {
            store.request_progress(&shared.prefix).await?;
            timeout(shared.options.patience, advanced).await.map_err(|_| compacted)?;
            compare(store, &shared.prefix, shared.latest()).await
        }
        compared => compared,
    }
}

/// Looks up each stored key, since an SQL gateway sorts them by its database's collation.
async fn compare(store: &dyn Store, prefix: &str, cached: Snapshot) -> Result<Option<Difference>, Error> {
    let mut stored = 0;
    let mut last: Option<Arc<str>> = None;
    loop {
        let start = last.as_ref().map(|key| format!("{key}\0"));
        let range = Range { prefix: prefix.to_owned(), start, limit: PAGE, at: Some(cached.revision()) };
        let mut page = store.range_keys(range).await?;
        // A gateway that drops the NUL may repeat the previous key.
        page.items.retain(|kv| Some(&kv.key) != last.as_ref());
        let Some(end) = page.items.last() else { break };
        last = Some(end.key.clone());
        stored += page.items.len();
        let cached = cached.clone();
        let is_missing = move |kv: &KeyValue| cached.get(&kv.key).map(CacheEntry::revision) != Some(kv.mod_revision);
        let missing = spawn_blocking(move || page.items.into_iter().find(is_missing)).await;
        if let Some(kv) = supervisor::propagate(missing).ok_or(Error::Closed)? {
            return Ok(Some(Difference::Write(kv)));
        }
        if page.remaining == 0 {
            break;
        }
    }
    Ok((stored != cached.len()).then_some(Difference::Count { cached: cached.len(), stored }))
}
