//! Compares a cache with its store at intervals, to find lost watch events (KEP-4988).
//!
//! As upstream's does, a check compares the keys and their revisions at the cache's own revision, so a cache that merely
//! lags passes. Differs: it reads no values, so an object that cannot be decrypted or decoded is checked like any other.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use super::{
    Cache,
    key_scan::{Difference, KeyScan},
    snapshot::Snapshot,
    writer::{Phase, Shared},
};
use crate::{Epoch, Error, Store};

/// The pauses before the comparisons that follow a new watch. The second one allows for a slow commit, and for the
/// store's unrequested progress reports to carry the cache past a write that the watch has missed.
const START_CHECKS: [Duration; 2] = [Duration::from_secs(2), Duration::from_secs(15)];

/// The outcome of a check.
#[derive(Clone, Copy)]
enum Status {
    Success,
    /// The cache differs.
    Failure,
    /// They could not be compared.
    Error,
}

enum Finding {
    Equal,
    /// The store's members agree that the cache is wrong.
    Wrong(Difference),
    /// They disagree, or too few answer, so a reload could spoil a correct cache. The text has each one's answer.
    Unconfirmed(Difference, String),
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

/// Returns once the cache is known to be wrong.
pub(super) async fn until_different(store: &dyn Store, shared: &Shared, epoch: &Epoch) {
    while let Some(interval) = store.cache_check_interval() {
        // Up to half of an interval, as upstream, spreads the checks of all caches and servers.
        let jitter = interval.mul_f64(rand::random::<f64>() / 2.0);
        sleep(interval + jitter).await;
        if !shared.detects_inconsistency.load(Relaxed) {
            continue;
        }
        let count = |status: Status| shared.counters.consistency_checks[status as usize].add(1);
        match Box::pin(check(store, shared)).await {
            // After a restore, the same revision names another state.
            Ok(_) if epoch.is_over() => count(Status::Error),
            Ok(Finding::Equal) => count(Status::Success),
            Ok(Finding::Unconfirmed(difference, members)) => {
                tracing::error!(
                    name = shared.prefix,
                    location = members,
                    %difference,
                    "etcd's members disagree or cannot confirm a difference, keeping the watch cache; \
                     compare them with etcdctl endpoint hashkv --cluster"
                );
                count(Status::Failure);
            }
            Ok(Finding::Wrong(difference)) => {
                tracing::error!(
                    name = shared.prefix,
                    %difference,
                    "watch cache differs from etcd, reloading it; check etcd's version"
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

/// Ends the cache's epoch if its list or its new watch has missed a write that was being committed. This is part of
/// loading from a store without [complete reads](crate::Guarantees::complete_reads), so no setting turns it off.
pub(super) async fn verify_start(store: &dyn Store, shared: &Shared, epoch: &Epoch) -> ! {
    if !store.guarantees().complete_reads {
        for pause in START_CHECKS {
            sleep(pause).await;
            let prefix = &shared.prefix;
            match Box::pin(check(store, shared)).await {
                Ok(Finding::Wrong(difference)) => {
                    tracing::warn!(prefix, %difference, "watch cache missed a concurrent write, reloading it");
                    epoch.end();
                }
                Ok(_) => {}
                Err(error) => tracing::debug!(prefix, %error, "cannot verify the watch cache"),
            }
        }
    }
    std::future::pending().await
}

async fn check(store: &dyn Store, shared: &Shared) -> Result<Finding, Error> {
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

async fn compare(store: &dyn Store, prefix: &str, cached: Snapshot) -> Result<Finding, Error> {
    let read = move |range, end: Option<String>| async move { store.range_keys_before(range, end.as_deref()).await };
    let scan = KeyScan::run(prefix, &cached, store.guarantees(), read).await?;
    let Some(difference) = scan.difference else { return Ok(Finding::Equal) };
    let members = if store.guarantees().separate_copies { store.member_readers().await? } else { Vec::new() };
    if members.len() < 2 {
        return Ok(Finding::Wrong(difference));
    }
    let mut scans = Vec::new();
    for member in &members {
        let read =
            move |range, end: Option<String>| async move { member.range_keys_before(range, end.as_deref()).await };
        scans.push(KeyScan::run(prefix, &cached, store.guarantees(), read));
    }
    let scans = join_all(scans).await;
    let answers: Vec<&KeyScan> = scans.iter().flatten().collect();
    // A majority is not enough, because any member may serve the reload.
    let is_unanimous = answers.iter().all(|scan| scan.difference.is_some() && scan.digest == answers[0].digest);
    if is_unanimous && answers.len() > members.len() / 2 {
        return Ok(Finding::Wrong(difference));
    }
    let each = members.iter().zip(&scans).map(|(member, scan)| match scan {
        Ok(KeyScan { difference: None, .. }) => format!("{} matches the cache", member.address()),
        Ok(KeyScan { digest, .. }) => format!("{} differs with hash {digest:016x}", member.address()),
        Err(_) => format!("{} did not answer", member.address()),
    });
    Ok(Finding::Unconfirmed(difference, each.collect::<Vec<_>>().join("; ")))
}
