//! What a read of the latest state does when the cache has not caught up in time.
//!
//! A list reads its own keys from the store, as upstream's does. A read of the whole resource fails instead: watches and
//! denials make these by the thousand, and would swamp a store that is slow already. Only a store that has never
//! answered a progress request is read, since its caches may never learn that they are current.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::OnceCell;

use super::{
    comparison::Listed,
    listing::Listing,
    reader::{Cache, CacheError},
    snapshot::Snapshot,
};

/// One read of the whole resource. It serves all who arrived before it began, and is freed with the last of them.
type WholeRead = OnceCell<Result<Snapshot, CacheError>>;

/// The read that has not begun yet.
pub(super) type NextWholeRead = Mutex<Arc<WholeRead>>;

impl Cache {
    /// Returns the current state of a remote store's listed keys, or of the whole resource.
    #[boxed::future]
    pub(super) async fn read_latest(
        &self,
        listed: Option<Listed<'_>>,
        from_store: &mut bool,
    ) -> Result<Listing, CacheError> {
        let whole = (listed.is_none() && !self.store.answers_progress()).then(|| self.next_whole_read.lock().clone());
        match (self.catch_up(listed).await, whole) {
            (Err(CacheError::TooLarge { .. }), _) if listed.is_some_and(|listed| listed.falls_back) => {
                *from_store = true;
                self.read_from_store(None, listed).await
            }
            (Err(CacheError::TooLarge { .. }), Some(whole)) if !self.store.answers_progress() => {
                *from_store = true;
                whole.get_or_init(|| self.read_whole()).await.clone().map(Listing::cached)
            }
            (done, _) => done.map(Listing::cached),
        }
    }

    async fn read_whole(&self) -> Result<Snapshot, CacheError> {
        // Whoever arrives after this point may know of a write that this read lacks.
        *self.next_whole_read.lock() = Arc::default();
        self.join_parts(self.read_from_store(None, None).await?).await
    }
}
