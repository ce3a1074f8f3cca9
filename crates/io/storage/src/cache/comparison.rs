//! Consistent lists on a store whose watch progress is costly to learn, as an old etcd's is.
//!
//! One request summarizes the listed keys: the newest write among them, and their number. A cache that has that write
//! has the current value of each. If it also has no more keys, it has the store's state.
//!
//! The cache itself does not advance. A key may have come and gone meanwhile, and watchers have yet to see that.

use tokio::time::{Instant, timeout_at};

use super::{
    reader::{Cache, CacheError},
    snapshot::Snapshot,
};

/// The most keys, and bytes, that the store is made to read for a summary. Progress costs the same for any number.
const MOST: (usize, usize) = (10_000, 32 << 20);
/// The number of keys whose summary costs the store less than progress does.
const FEW: usize = 100;

/// The keys that a list reads.
#[derive(Clone, Copy)]
pub(super) struct Listed<'a> {
    pub(super) prefix: &'a str,
    /// Whether the prefix is the whole key, and no other is wanted.
    pub(super) is_one_key: bool,
    /// The first key, if the list is continued.
    pub(super) start: Option<&'a str>,
    /// The page size, or 0 for no limit.
    pub(super) limit: usize,
    /// Whether the store is read if the cache does not catch up in time.
    pub(super) falls_back: bool,
}

impl<'a> Listed<'a> {
    /// Describes a page of the keys that start with `prefix`.
    pub(super) fn page(prefix: &'a str, start: Option<&'a str>, limit: usize) -> Self {
        Listed { prefix, is_one_key: false, start, limit, falls_back: true }
    }

    /// Describes a single key.
    pub(super) fn key(key: &'a str) -> Self {
        Listed { is_one_key: true, ..Listed::page(key, None, 1) }
    }

    /// Returns whether a summary costs the store no more than it would to serve the list.
    fn is_worth_summary(&self, cached: &Snapshot) -> bool {
        let most = if self.limit == 0 { MOST.0 } else { self.limit.clamp(FEW, MOST.0) };
        let (keys, bytes) = (cached.range(self.prefix, None).take(most + 1))
            .fold((0, 0), |(keys, bytes), entry| (keys + 1, bytes + entry.size()));
        keys <= most && bytes <= MOST.1
    }
}

impl Cache {
    /// Returns a snapshot in which the listed keys are current, or `None` if waiting for progress is the better way.
    /// Fails with [`CacheError::TooLarge`] if the cache does not get there in time.
    pub(super) async fn compare(&self, listed: Listed<'_>) -> Result<Option<Snapshot>, CacheError> {
        let (epoch, after) = (self.shared.epoch(), self.shared.revision());
        if !self.store.is_progress_costly(after) || !listed.is_worth_summary(&self.shared.latest()) {
            return Ok(None);
        }
        let Some(summary) = self.store.summarize(listed.prefix, after).await.map_err(CacheError::Store)? else {
            return Ok(None);
        };
        let begun = Instant::now();
        let deadline = begun + self.shared.options.patience;
        let found = loop {
            let fresh = self.shared.fresh.notified();
            let cached = self.shared.latest();
            if epoch.is_over() {
                break Ok(None);
            }
            let has_keys = || cached.range(listed.prefix, None).count() == summary.keys;
            if cached.revision() >= summary.revision || cached.revision() >= summary.newest && has_keys() {
                break Ok(Some(cached.known_at(summary.revision)));
            }
            let current = cached.revision();
            drop(cached);
            // What is missing is an event, which comes unasked.
            if timeout_at(deadline, fresh).await.is_err() {
                break Err(CacheError::TooLarge { asked: summary.revision, current });
            }
        };
        self.shared.counters.waited(begun.elapsed());
        found
    }
}
