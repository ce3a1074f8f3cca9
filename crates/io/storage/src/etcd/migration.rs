//! What a migration needs from etcd: all keys with their remaining TTLs, and a marker for an unfinished one.

use std::{collections::HashMap, time::Duration};

use etcd_client::GetOptions;
use tokio::time::Instant;

use super::{
    Etcd, Shared,
    convert::{Failure, key_value, prefix_end},
};
use crate::{Error, Exported, KeyValue, Store};

/// The limits of a page, in keys and (unless it has one key) in bytes.
const PAGE_KEYS: i64 = 1024;
const PAGE_BYTES: usize = 16 << 20;
/// The maximum number of leases whose expiry is remembered.
const MAX_LEASES: usize = 10_000;
/// The pause between attempts to read the marker.
const BACKOFF: Duration = Duration::from_secs(1);

impl Etcd {
    /// Returns the key that exists while a migration fills this etcd.
    pub fn migration_key(&self) -> String {
        format!("/{}/migration/in-progress", self.shared.options.prefix.trim_matches('/'))
    }

    /// Waits until etcd answers, and fails if it holds an unfinished migration.
    #[boxed::future]
    pub async fn check_migration(&self) -> Result<(), Error> {
        loop {
            match self.get(&self.migration_key()).await {
                Ok((None, _)) => return Ok(()),
                Ok((Some(_), _)) => {
                    return Err(Error::Unavailable(
                        "etcd holds an unfinished migration; run `kube-apiserver migrate --to=etcd` again, or start \
                         without --etcd-servers to keep using the embedded store"
                            .into(),
                    ));
                }
                // Health checks report this.
                Err(_) => tokio::time::sleep(BACKOFF).await,
            }
        }
    }

    /// Starts reading the keys under a prefix, in order. Each page shows the state at the time it is read.
    pub fn export(&self, prefix: &str) -> Export<'_> {
        let (from, end) = (Some(prefix.into()), prefix_end(prefix));
        Export { shared: &self.shared, from, end, limit: PAGE_KEYS, expiries: HashMap::new() }
    }
}

/// A read of many keys, with bounded memory.
pub struct Export<'a> {
    shared: &'a Shared,
    /// The first key of the next page, or `None` at the end.
    from: Option<Vec<u8>>,
    end: Vec<u8>,
    limit: i64,
    /// When each lease expires, or `None` if it has.
    expiries: HashMap<i64, Option<Instant>>,
}

impl Export<'_> {
    /// Returns the next page, which may be empty, or `None` at the end.
    #[boxed::future]
    pub async fn next_page(&mut self) -> Result<Option<Vec<Exported>>, Error> {
        let Some(from) = self.from.take() else { return Ok(None) };
        let mut answer = loop {
            let options = GetOptions::new().with_range(self.end.clone()).with_limit(self.limit);
            let most = if self.limit > 1 { PAGE_BYTES } else { usize::MAX };
            let read = self.shared.call(|link| {
                let (from, options) = (from.clone(), options.clone());
                async move { link.kv.clone().max_decoding_message_size(most).get(from, Some(options)).await }
            });
            match read.await {
                Err(Failure::TooLarge) if self.limit > 1 => self.limit = (self.limit / 8).max(1),
                read => break read?.0,
            }
        };
        let kvs = answer.take_kvs();
        self.from = kvs.last().filter(|_| answer.more()).map(|last| [last.key(), b"\0"].concat());
        if kvs.iter().map(|kv| kv.value().len()).sum::<usize>() < PAGE_BYTES / 4 {
            self.limit = (self.limit * 2).min(PAGE_KEYS);
        }
        let mut page = Vec::with_capacity(kvs.len());
        for kv in kvs {
            let mut ttl = None;
            if kv.lease() != 0 {
                let Some(expiry) = self.expiry(kv.lease()).await? else { continue };
                ttl = Some(expiry.saturating_duration_since(Instant::now()));
            }
            let KeyValue { key, value, mod_revision: revision, .. } = key_value(kv)?;
            page.push(Exported { key, value, revision, ttl });
        }
        Ok(Some(page))
    }

    async fn expiry(&mut self, lease: i64) -> Result<Option<Instant>, Error> {
        if let Some(known) = self.expiries.get(&lease) {
            return Ok(*known);
        }
        let ask = self
            .shared
            .call(|link| async move { link.connection.client.lease_client().time_to_live(lease, None).await });
        // etcd rounds down, and answers -1 for a lease that is gone.
        let seconds = u64::try_from(ask.await?.0.ttl()).ok();
        let expiry = seconds.map(|seconds| Instant::now() + Duration::from_secs(seconds + 1));
        if self.expiries.len() == MAX_LEASES {
            self.expiries.clear();
        }
        self.expiries.insert(lease, expiry);
        Ok(expiry)
    }
}
