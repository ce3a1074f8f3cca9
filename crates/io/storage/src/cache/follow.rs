//! In-process subscriptions to a resource: watches that restart automatically.

use std::{sync::Arc, time::Duration};

use super::{
    change::{Filter, WatchEvent},
    reader::{Cache, CacheError, ReadAt},
    snapshot::Snapshot,
    watcher::{Scope, Start, WatchOptions, Watcher},
};

const BACKOFF: Duration = Duration::from_millis(100);

/// An update delivered to a follower.
#[derive(Clone, Debug)]
pub enum Followed {
    /// The full state, sent initially and after missed events. Anything absent from it has been deleted. The snapshot
    /// covers the whole resource, unfiltered.
    Reset(Snapshot),
    /// A subsequent change (never a bookmark).
    Event(WatchEvent),
}

/// A subscription to a resource's state and changes for the lifetime of the cache. Used by admission, authorization,
/// and controllers.
pub struct Follower {
    cache: Arc<Cache>,
    scope: Scope,
    filter: Arc<dyn Filter>,
    watcher: Option<Watcher>,
}

impl Cache {
    /// Follows the objects in `scope` that `filter` selects.
    pub fn follow(self: &Arc<Self>, scope: Scope, filter: Arc<dyn Filter>) -> Follower {
        Follower { cache: self.clone(), scope, filter, watcher: None }
    }
}

impl Follower {
    /// Returns the next update, or `None` once the cache has stopped. Cancel safe.
    #[boxed::future]
    pub async fn next(&mut self) -> Option<Followed> {
        loop {
            let Some(watcher) = &mut self.watcher else {
                match self.begin().await {
                    Ok(snapshot) => return Some(Followed::Reset(snapshot)),
                    Err(CacheError::Stopped) => return None,
                    Err(_) => tokio::time::sleep(BACKOFF).await,
                }
                continue;
            };
            match watcher.next().await {
                Some(Ok(event @ WatchEvent::Object { .. })) => return Some(Followed::Event(event)),
                Some(Ok(WatchEvent::Bookmark { .. })) => {}
                Some(Err(_)) | None => self.watcher = None,
            }
        }
    }

    async fn begin(&mut self) -> Result<Snapshot, CacheError> {
        self.cache.ready().await?;
        let snapshot = self.cache.read(ReadAt::Any).await?;
        let options = WatchOptions {
            scope: self.scope.clone(),
            filter: self.filter.clone(),
            bookmarks: false,
            initial_events_end: false,
            timeout: None,
        };
        self.watcher = Some(self.cache.watch(Start::After(snapshot.revision()), options).await?);
        Ok(snapshot)
    }
}
