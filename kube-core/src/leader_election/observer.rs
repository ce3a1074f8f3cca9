//! Tells whether another program holds a lease, by the same rules as a candidate that yields to it.

use std::{sync::Arc, time::Duration};

use apimachinery::{
    Str,
    meta::{Timestamp, status::Status},
};
use generic_server::tasks::TaskResult;
use parking_lot::Mutex;
use registry::{Lister, read_error};
use storage::cache::{CacheEntry, Everything, Scope};
use tokio::time::Instant;

use super::{
    NAMESPACE,
    lease::{Lease, Seen},
};

/// An observer of one lease in [`NAMESPACE`].
pub struct LeaseObserver {
    leases: Arc<Lister>,
    name: &'static str,
    seen: Mutex<Seen>,
}

impl LeaseObserver {
    /// Creates an observer. Until it [follows](Self::follow) the lease, it has to trust the holder's clock.
    pub fn new(leases: Arc<Lister>, name: &'static str) -> Self {
        LeaseObserver { leases, name, seen: Mutex::default() }
    }

    /// Notes each renewal, until the future is dropped.
    ///
    /// # Errors
    /// The watch cache has stopped.
    pub async fn follow(&self) -> TaskResult {
        let cache = self.leases.cache();
        let mut follower = cache.follow(Scope::Namespace(Str::new_static(NAMESPACE)), Arc::new(Everything));
        cache.ready().await?;
        loop {
            // A cache that is not synced reports a change once it is.
            let _ = self.held_for();
            follower.next().await.ok_or("the Lease watch cache has stopped")?;
        }
    }

    /// Returns how long the lease stays held without another renewal, or `None` if it is not held.
    ///
    /// # Errors
    /// The watch cache is not synced.
    pub fn held_for(&self) -> Result<Option<Duration>, Status> {
        let mut seen = self.seen.lock();
        let snapshot = self.leases.cache().synced().map_err(|error| read_error(&error))?;
        // Nobody can renew an unreadable lease.
        let object = snapshot.get(&self.leases.key(NAMESPACE, self.name)).and_then(CacheEntry::object);
        let now = Instant::now();
        seen.look(object.and_then(|object| Lease::read(object)).as_ref(), now, Timestamp::now());
        Ok(seen.held_until().filter(|until| *until > now).map(|until| until - now))
    }

    /// Starts over, so that the change which a restore has made to the lease does not count as a renewal.
    pub fn forget(&self) {
        *self.seen.lock() = Seen::default();
        // If this fails, the next look is the first.
        let _ = self.held_for();
    }
}
