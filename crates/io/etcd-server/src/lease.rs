//! Tracks leases, their attached keys and their expiration.
//!
//! A lease expires one TTL after it is granted or renewed. As in etcd, a restart resets every lease to its full TTL,
//! since clients could not renew in the meantime.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use bytes::Bytes;

use crate::{error::Refusal, txn::Change};

/// The maximum TTL, in seconds.
const MAX_TTL: i64 = 9_000_000_000;
/// The minimum TTL in seconds, which etcd derives from its default election timeout.
const MIN: i64 = 2;

#[derive(Debug)]
struct Lease {
    ttl: i64,
    expires: Instant,
    keys: BTreeSet<Bytes>,
}

/// The result of a lease TTL query.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Remaining {
    /// Whole seconds until it expires.
    pub(crate) ttl: i64,
    /// The granted TTL.
    pub(crate) granted: i64,
    /// The attached keys.
    pub(crate) keys: Vec<Bytes>,
}

/// All leases.
#[derive(Debug, Default)]
pub(crate) struct Leases {
    by_id: BTreeMap<i64, Lease>,
    deadlines: BTreeSet<(Instant, i64)>,
}

/// Returns the TTL granted for a requested TTL.
pub(crate) fn granted_ttl(asked: i64) -> Result<i64, Refusal> {
    if asked > MAX_TTL { Err(Refusal::LeaseTtlTooLarge) } else { Ok(asked.max(MIN)) }
}

impl Leases {
    /// Returns whether the lease exists.
    pub(crate) fn has(&self, id: i64) -> bool {
        self.by_id.contains_key(&id)
    }

    /// Returns all lease IDs.
    pub(crate) fn ids(&self) -> Vec<i64> {
        self.by_id.keys().copied().collect()
    }

    /// Adds a lease that starts at `now`.
    pub(crate) fn add(&mut self, id: i64, ttl: i64, now: Instant) {
        let expires = deadline(now, ttl);
        self.by_id.insert(id, Lease { ttl, expires, keys: BTreeSet::new() });
        self.deadlines.insert((expires, id));
    }

    /// Removes a lease.
    pub(crate) fn remove(&mut self, id: i64) {
        if let Some(lease) = self.by_id.remove(&id) {
            self.deadlines.remove(&(lease.expires, id));
        }
    }

    /// Renews a lease from `now`. Returns its TTL, or `None` if it is missing or expired.
    pub(crate) fn keep_alive(&mut self, id: i64, now: Instant) -> Option<i64> {
        let lease = self.by_id.get_mut(&id).filter(|lease| lease.expires > now)?;
        self.deadlines.remove(&(lease.expires, id));
        lease.expires = deadline(now, lease.ttl);
        self.deadlines.insert((lease.expires, id));
        Some(lease.ttl)
    }

    /// Returns a lease's remaining TTL.
    pub(crate) fn remaining(&self, id: i64, with_keys: bool, now: Instant) -> Option<Remaining> {
        let lease = self.by_id.get(&id)?;
        let left = lease.expires.saturating_duration_since(now);
        let keys = if with_keys { lease.keys.iter().cloned().collect() } else { Vec::new() };
        Some(Remaining { ttl: left.as_secs() as i64, granted: lease.ttl, keys })
    }

    /// Returns a lease's keys, or `None` if there is no such lease.
    pub(crate) fn keys(&self, id: i64) -> Option<Vec<Bytes>> {
        self.by_id.get(&id).map(|lease| lease.keys.iter().cloned().collect())
    }

    /// Updates attachments after a put or delete. A key belongs to the lease of its last write.
    pub(crate) fn note(&mut self, change: &Change) {
        let before = change.previous.map_or(0, |previous| previous.lease);
        let after = change.version.lease;
        if before == after {
            return;
        }
        if let Some(lease) = self.by_id.get_mut(&before) {
            lease.keys.remove(&change.key);
        }
        self.attach(after, &change.key);
    }

    /// Attaches a key to a lease.
    pub(crate) fn attach(&mut self, id: i64, key: &Bytes) {
        if let Some(lease) = self.by_id.get_mut(&id) {
            lease.keys.insert(key.clone());
        }
    }

    /// Returns when the next lease expires.
    pub(crate) fn next(&self) -> Option<Instant> {
        self.deadlines.first().map(|(at, _)| *at)
    }

    /// Returns an expired lease, if any.
    pub(crate) fn expired(&self, now: Instant) -> Option<i64> {
        self.deadlines.first().filter(|(at, _)| *at <= now).map(|(_, id)| *id)
    }

    /// Schedules a retry for a lease that could not be revoked.
    pub(crate) fn postpone(&mut self, id: i64, until: Instant) {
        if let Some(lease) = self.by_id.get_mut(&id) {
            self.deadlines.remove(&(lease.expires, id));
            lease.expires = until;
            self.deadlines.insert((until, id));
        }
    }

    /// Resets all leases to their full TTL from `now`.
    pub(crate) fn restart(&mut self, now: Instant) {
        self.deadlines.clear();
        for (id, lease) in &mut self.by_id {
            lease.expires = deadline(now, lease.ttl);
            self.deadlines.insert((lease.expires, *id));
        }
    }
}

fn deadline(now: Instant, ttl: i64) -> Instant {
    let ttl = Duration::from_secs(u64::try_from(ttl).unwrap_or(0));
    // If the deadline overflows the clock, a century is long enough.
    now.checked_add(ttl).unwrap_or_else(|| now + Duration::from_secs(100 * 365 * 24 * 3600))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::Version;

    fn change(key: &'static str, before: i64, after: i64) -> Change {
        let version = |lease| Version { lease, create_revision: 1, ..Version::default() };
        let previous = (before >= 0).then(|| version(before));
        Change { key: Bytes::from(key), version: version(after), value: Bytes::new(), previous }
    }

    #[test]
    fn a_key_belongs_to_the_lease_of_its_last_write() {
        let (mut leases, now) = (Leases::default(), Instant::now());
        leases.add(1, 10, now);
        leases.add(2, 20, now);
        leases.note(&change("a", -1, 1));
        leases.note(&change("b", -1, 1));
        leases.note(&change("a", 1, 2));
        leases.note(&change("c", -1, 7));
        let keys = |leases: &Leases, id| leases.keys(id).map(|keys| keys.concat());
        assert_eq!(keys(&leases, 1), Some(b"b".to_vec()));
        assert_eq!(keys(&leases, 2), Some(b"a".to_vec()));
        assert_eq!(keys(&leases, 7), None);
        leases.note(&change("a", 2, 0));
        assert_eq!(keys(&leases, 2), Some(Vec::new()));
        assert_eq!(leases.ids(), [1, 2]);
    }

    #[test]
    fn a_lease_lasts_for_its_ttl_after_it_was_kept_alive() {
        let (mut leases, now) = (Leases::default(), Instant::now());
        let after = |seconds| now + Duration::from_secs(seconds);
        leases.add(1, 10, now);
        leases.add(2, 20, now);
        assert_eq!((leases.next(), leases.expired(after(9))), (Some(after(10)), None));
        assert_eq!(leases.keep_alive(1, after(9)), Some(10));
        assert_eq!(leases.expired(after(10)), None);
        let left = leases.remaining(1, true, after(12)).map(|left| (left.ttl, left.granted));
        assert_eq!(left, Some((7, 10)));
        assert_eq!(leases.expired(after(19)), Some(1));
        assert_eq!(leases.keep_alive(1, after(19)), None, "it has expired");
        leases.postpone(1, after(30));
        assert_eq!(leases.expired(after(20)), Some(2));
        leases.remove(2);
        assert_eq!((leases.keep_alive(2, now), leases.remaining(2, false, now)), (None, None));
        leases.restart(after(100));
        assert_eq!(leases.next(), Some(after(110)));
    }

    #[test]
    fn a_ttl_has_bounds() {
        assert_eq!(granted_ttl(0), Ok(2));
        assert_eq!(granted_ttl(-1), Ok(2));
        assert_eq!(granted_ttl(3600), Ok(3600));
        assert_eq!(granted_ttl(MAX_TTL), Ok(MAX_TTL));
        assert_eq!(granted_ttl(MAX_TTL + 1), Err(Refusal::LeaseTtlTooLarge));
        assert!(deadline(Instant::now(), i64::MAX) > Instant::now());
    }
}
