//! Subscribes to a kind's watch cache, reporting the old and new state of its objects.

use std::{collections::HashMap, sync::Arc};

use registry::Lister;
use storage::cache::{Cache, CacheEntry, Everything, Follower, Object, Scope, Snapshot};

/// Number of changes delivered before yielding to other tasks.
const BATCH: usize = 256;

/// The changes in a cache since the last poll. Intermediate states may be missed, but objects are not.
pub struct Changes {
    cache: Arc<Cache>,
    follower: Follower,
    last: Option<Snapshot>,
}

impl Changes {
    /// Subscribes to a kind.
    pub fn of(lister: &Lister) -> Self {
        let cache = lister.cache().clone();
        let follower = cache.follow(Scope::All, Arc::new(Everything));
        Changes { cache, follower, last: None }
    }

    /// Waits for a change. Returns whether more can follow.
    pub async fn wait(&mut self) -> bool {
        self.follower.next().await.is_some()
    }

    /// Returns the old and new entries that changed since the last call. Corrupt values count as neither objects nor
    /// deletions.
    pub(crate) fn take(&mut self) -> Vec<(Option<CacheEntry>, Option<CacheEntry>)> {
        let mut changes = Vec::new();
        let Ok(latest) = self.cache.synced() else { return changes };
        let last = self.last.replace(latest.clone());
        latest.changes_since(last.as_ref(), |old, new| changes.push((old.cloned(), new.cloned())));
        changes
    }
}

/// Delivers every object, then every change, until the cache stops. Calls `synced` after the initial objects.
pub async fn follow(
    lister: &Lister,
    mut each: impl FnMut(Option<&Arc<Object>>, Option<&Arc<Object>>),
    synced: impl FnOnce(),
) {
    let mut changes = Changes::of(lister);
    let mut synced = Some(synced);
    // The last readable states of objects that have become unreadable.
    let mut readable: HashMap<Arc<str>, Arc<Object>> = HashMap::new();
    while changes.wait().await {
        for (i, (old, new)) in changes.take().into_iter().enumerate() {
            if i % BATCH == BATCH - 1 {
                tokio::task::yield_now().await;
            }
            let old = old.and_then(|old| old.object().cloned().or_else(|| readable.remove(old.key())));
            match (old, new) {
                (old, Some(CacheEntry::Broken(_))) => readable.extend(old.map(|old| (old.key().clone(), old))),
                (None, None) => {}
                (old, new) => each(old.as_ref(), new.as_ref().and_then(CacheEntry::object)),
            }
        }
        if let Some(synced) = synced.take() {
            synced();
        }
    }
}
