//! Leases for expiring keys. Keys with similar expiration times share a lease, since a lease costs etcd as much as a
//! key.

use std::{collections::HashMap, time::Duration};

use tokio::{sync::Mutex, time::Instant};

use super::Shared;
use crate::{Error, tally::LEASE_KEYS};

/// The divisor giving the fraction of its TTL for which a lease accepts new keys, capped by the configured duration.
const REUSE_PART: u32 = 20;
/// The maximum number of keys per lease, since they all expire in one transaction.
const MAX_KEYS: usize = 1000;

/// The leases in use, by TTL in seconds.
#[derive(Default)]
pub(super) struct Leases(Mutex<HashMap<u64, Lease>>);

struct Lease {
    id: i64,
    /// The time until which the lease accepts new keys.
    until: Instant,
    keys: usize,
}

impl Leases {
    /// Returns a lease that expires no earlier than `ttl` from now, and not much later.
    pub(super) async fn take(&self, shared: &Shared, ttl: Duration) -> Result<i64, Error> {
        let seconds = ttl.as_secs() + u64::from(ttl.subsec_nanos() > 0);
        let mut leases = self.0.lock().await;
        let now = Instant::now();
        leases.retain(|_, lease| {
            let goes_on = lease.until > now && lease.keys < MAX_KEYS;
            if !goes_on {
                LEASE_KEYS.note(lease.keys as f64);
            }
            goes_on
        });
        if let Some(lease) = leases.get_mut(&seconds) {
            lease.keys += 1;
            return Ok(lease.id);
        }
        let reuse = Duration::from_secs(shared.options.lease_reuse.min(ttl / REUSE_PART).as_secs());
        let lifetime = (seconds + reuse.as_secs()) as i64;
        let granted =
            shared.call(|link| async move { link.connection.client.lease_client().grant(lifetime, None).await });
        let id = granted.await?.0.id();
        if reuse.is_zero() {
            LEASE_KEYS.note(1.0);
        } else {
            leases.insert(seconds, Lease { id, until: now + reuse, keys: 1 });
        }
        Ok(id)
    }

    /// Stops using a lease that etcd no longer has.
    pub(super) async fn forget(&self, id: i64) {
        self.0.lock().await.retain(|_, lease| lease.id != id);
    }
}
