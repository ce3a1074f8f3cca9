//! The key in which a store records the Kubernetes version that was last served from it, so that a newer binary does not
//! upgrade the cluster by itself.

use std::{fmt, sync::Arc, time::Duration};

use anyhow::{Context as _, Result, anyhow, ensure};
use apimachinery::compatibility::{NEWEST, OLDEST_EXACT};
use configuration::config::{Config, StoreVersion};
use generic_server::transport::Lifecycle;
use outbound::egress::Egress;
use registry::features::Minor;
use storage::{Epoch, Error, Expect, Range, Store, growth::Purpose};

use super::{RETRY_INTERVAL, StoppedWaiting, Stores, wait_for_verdict};
use crate::chain::{Environment, remotes};

/// The key, below the prefix. Its value is a version such as `1.38`, and is never encrypted. The commands of earlier
/// releases skip the keys in `ranges/`, whereas they would report a key elsewhere, or fail to decode it.
const PATH: &str = "ranges/kubernetes-version";

/// How long an update of the record may delay a start.
const UPDATE_TIMEOUT: Duration = Duration::from_secs(1);
/// How often a pending update looks whether the store is back. It is short, so that the update precedes the first object.
const OUTAGE_POLL_INTERVAL: Duration = Duration::from_millis(50);

const ADVICE: &str = "pass the cluster's version in --emulated-version, which also replaces the record";

/// Returns the key of the namespace `default`, which is as old as its cluster.
pub(super) fn default_namespace_key(prefix: &str) -> String {
    format!("{prefix}/namespaces/default")
}

/// The record in one store.
#[derive(Clone)]
pub struct VersionRecord {
    store: Arc<dyn Store>,
    prefix: String,
}

/// What an update does if the store records another version.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OtherVersion {
    Replace,
    /// Another replica's flag, or a restore of etcd, has changed the record since this server read it.
    Keep,
}

impl VersionRecord {
    /// Refers to the record under an `--etcd-prefix`.
    pub fn new(store: Arc<dyn Store>, prefix: &str) -> Self {
        VersionRecord { store, prefix: prefix.to_owned() }
    }

    /// Connects to etcd only to read the record. A server's own connection depends on its feature gates, and so on the
    /// version. End it with [`VersionRecord::close`].
    pub async fn in_etcd(config: &Config) -> Result<Self> {
        let egress = remotes::open_egress(config, &prometheus::Registry::new())?;
        let mut reader = config.clone().into_read_only();
        reader.storage.overrides.clear();
        Ok(Self::new(Stores::open(&reader, &egress, false).await?.main, &config.storage.prefix))
    }

    /// Closes the store.
    pub async fn close(self) {
        self.store.close().await;
    }

    /// Returns the record's key under an `--etcd-prefix`.
    pub fn key(prefix: &str) -> String {
        format!("{prefix}/{PATH}")
    }

    /// Decodes the record's value. Fails if it is damaged, or names a version that this release does not record.
    pub fn decode(value: &[u8]) -> Result<StoreVersion> {
        let minor: u32 = str::from_utf8(value)
            .ok()
            .and_then(|text| text.trim().strip_prefix("1.")?.parse().ok())
            .ok_or_else(|| anyhow!("the store's record of its Kubernetes version is damaged; {ADVICE}"))?;
        ensure!(
            (OLDEST_EXACT..=NEWEST).contains(&minor),
            "the store records Kubernetes {}, but this release knows only records of {} to {}; run the release that wrote \
             it, or choose a version with --emulated-version",
            Minor(minor),
            Minor(OLDEST_EXACT),
            Minor(NEWEST)
        );
        Ok(StoreVersion::Recorded(minor))
    }

    /// Returns the store's version. The outer error means that the store has failed.
    pub async fn read(&self) -> Result<Result<StoreVersion>, Error> {
        let key = Self::key(&self.prefix);
        if let Some(record) = self.store.get(&key).await?.0 {
            return Ok(Self::decode(&record.value));
        }

        let first_key = Range { prefix: format!("{}/", self.prefix), limit: 1, ..Range::default() };
        if self.store.range_keys(first_key).await?.items.is_empty() {
            return Ok(Ok(StoreVersion::Empty));
        }

        // The keys may be those of a replica that has just begun the cluster, and which has then created the record too.
        let record = self.store.get(&key).await?.0;
        Ok(record.map_or(Ok(StoreVersion::Unrecorded), |record| Self::decode(&record.value)))
    }

    /// Makes the record unusable, so that a start needs `--emulated-version`. Nothing else may write to the store.
    pub async fn invalidate(&self) -> Result<(), Error> {
        let key = Self::key(&self.prefix);
        let expect = self.store.get(&key).await?.0.map_or(Expect::Absent, |old| Expect::Revision(old.mod_revision));
        Purpose::Server.of(self.store.put(&key, "lost".into(), expect, None)).await.map(drop)
    }

    /// Creates the record of a new cluster, unless a replica has created the same. The outer error means that the store
    /// has failed.
    async fn create(&self) -> Result<Result<()>, Error> {
        loop {
            match self.read().await? {
                Ok(StoreVersion::Empty) => {}
                Ok(StoreVersion::Recorded(NEWEST)) => return Ok(Ok(())),
                Ok(other) => {
                    return Ok(Err(anyhow!(
                        "the store was empty when this server started, and now has a cluster of Kubernetes {}; start the \
                         server again",
                        Minor(other.minor())
                    )));
                }
                Err(unusable) => return Ok(Err(unusable)),
            }
            match self.write(NEWEST, Expect::Absent).await {
                Err(Error::Conflict { .. }) => {}
                written => return written.map(Ok),
            }
        }
    }

    /// Records a version. It writes nothing if the store has that record.
    async fn update(&self, minor: u32, other: OtherVersion) -> Result<(), Error> {
        loop {
            let expect = match self.store.get(&Self::key(&self.prefix)).await?.0 {
                None => Expect::Absent,
                Some(record) if other == OtherVersion::Keep || record.value == Minor(minor).to_string() => {
                    return Ok(());
                }
                Some(record) => Expect::Revision(record.mod_revision),
            };
            match self.write(minor, expect).await {
                Err(Error::Conflict { .. }) => {}
                written => return written,
            }
        }
    }

    async fn write(&self, minor: u32, expect: Expect) -> Result<(), Error> {
        let key = Self::key(&self.prefix);
        Purpose::Server.of(self.store.put(&key, Minor(minor).to_string().into(), expect, None)).await.map(drop)
    }

    /// Returns the version of the cluster that a restore has put into etcd. `None` means that etcd was emptied, or that
    /// its record is unusable.
    async fn restored_version(&self, epoch: &Epoch) -> Result<Option<u32>, Error> {
        match self.read().await? {
            Ok(StoreVersion::Recorded(minor)) => Ok(Some(minor)),
            Ok(StoreVersion::Unrecorded) => {
                // Running servers write into an emptied etcd too, but only a restored cluster is older than the epoch.
                let namespace = self.store.get(&default_namespace_key(&self.prefix)).await?.0;
                Ok(namespace.filter(|found| found.create_revision <= epoch.start()).map(|_| OLDEST_EXACT))
            }
            _ => Ok(None),
        }
    }

    /// Records a version as soon as the store allows, and again whenever etcd is restored beneath the server.
    ///
    /// With [`OtherVersion::Keep`], the store decides after a restore too. If the restored cluster has another version,
    /// the function returns that version, and records nothing.
    async fn maintain(&self, minor: u32, other: OtherVersion) -> Option<u32> {
        let mut is_restored = false;
        let mut has_warned = false;
        loop {
            while self.store.status().is_failing {
                tokio::time::sleep(OUTAGE_POLL_INTERVAL).await;
            }

            let epoch = self.store.epoch();
            let restored =
                if is_restored && other == OtherVersion::Keep { self.restored_version(&epoch).await } else { Ok(None) };
            let updated = match restored {
                Ok(Some(restored)) if restored != minor => return Some(restored),
                Ok(_) => self.update(minor, other).await,
                Err(error) => Err(error),
            };

            match updated {
                Ok(()) => {
                    epoch.ended().await;
                    has_warned = false;
                }
                Err(Error::Closed) => return None,
                Err(error) => {
                    if !has_warned {
                        tracing::warn!(%error, "cannot record the Kubernetes version in the store; trying again");
                    }
                    has_warned = true;
                    tokio::time::sleep(RETRY_INTERVAL).await;
                }
            }
            is_restored |= epoch.is_over();
        }
    }
}

/// The error of a server that has stopped because its etcd was restored with a cluster of another version.
#[derive(Clone, Copy, Debug)]
pub struct RestoredOtherVersion {
    served: u32,
    restored: u32,
}

impl fmt::Display for RestoredOtherVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let served = Minor(self.served);
        write!(
            f,
            "etcd was restored with a cluster of Kubernetes {}, and this server served {served}; start the server again \
             to serve the restored version, or pass --emulated-version={served} if the nodes need {served}",
            Minor(self.restored)
        )
    }
}

/// Reads the version for a start, and waits for etcd if need be. Also returns the embedded store, which stays open for
/// the server, since opening it is a large part of a start.
pub(crate) async fn find_version(
    config: &Config,
    lifecycle: &Lifecycle,
    is_disposable: bool,
) -> Result<(StoreVersion, Option<Stores>)> {
    if config.storage.etcd.is_none() {
        let stores = Stores::open(config, &Egress::default(), is_disposable).await?;
        let record = VersionRecord::new(stores.main.clone(), &config.storage.prefix);
        let read = record.read().await.with_context(|| format!("cannot read the store's Kubernetes version; {ADVICE}"));
        return match read.flatten() {
            Ok(version) => Ok((version, Some(stores))),
            Err(error) => {
                record.close().await;
                Err(error)
            }
        };
    }

    let record = VersionRecord::in_etcd(config).await?;
    let purpose = "to read the cluster's Kubernetes version; a start with --emulated-version does not wait";
    let version = lifecycle.requested().run_until_cancelled(wait_for_verdict(purpose, || record.read())).await;
    record.close().await;
    Ok((version.context(StoppedWaiting)??, None))
}

/// Records the version of a server that is about to write its first object. Only a new cluster's start waits for the
/// record, since the next replica would take a store with objects and no record for an old cluster.
pub(crate) async fn record_version(
    config: &Config,
    store: &Arc<dyn Store>,
    lifecycle: &Lifecycle,
    environment: &Environment,
) -> Result<()> {
    if config.is_read_only {
        return Ok(());
    }
    let record = VersionRecord::new(store.clone(), &config.storage.prefix);
    let minor = config.versions.binary();
    let other = if config.store_version.is_none() { OtherVersion::Replace } else { OtherVersion::Keep };

    match config.store_version {
        Some(StoreVersion::Empty) if config.storage.etcd.is_some() => {
            let created = wait_for_verdict("to record the new cluster's Kubernetes version", || record.create());
            lifecycle.requested().run_until_cancelled(created).await.context(StoppedWaiting)??;
        }
        Some(StoreVersion::Empty) => {
            record.create().await.context("cannot record the new cluster's Kubernetes version")??;
        }
        _ if store.status().is_failing => {}
        _ => {
            // The task below reports a failure, and tries again.
            let _ = tokio::time::timeout(UPDATE_TIMEOUT, record.update(minor, other)).await;
        }
    }

    let stopping = lifecycle.clone();
    let reason = environment.restored_other_version.clone();
    supervisor::spawn("version-record", lifecycle.requested(), move || {
        let record = record.clone();
        let lifecycle = stopping.clone();
        let reason = reason.clone();
        async move {
            if let Some(restored) = record.maintain(minor, other).await {
                reason.get_or_init(|| RestoredOtherVersion { served: minor, restored });
                lifecycle.request_shutdown();
            }
        }
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use storage::Memory;

    use super::*;

    /// Returns the record in a store with these keys and values.
    async fn record_among(keys: &[(&str, &'static str)]) -> VersionRecord {
        let store = Memory::new();
        for (key, value) in keys {
            store.put(key, (*value).into(), Expect::Absent, None).await.expect("written");
        }
        VersionRecord::new(store, "/p")
    }

    async fn version(record: &VersionRecord) -> Option<StoreVersion> {
        record.read().await.expect("the store answers").ok()
    }

    const KEY: &str = "/p/ranges/kubernetes-version";

    #[tokio::test]
    async fn keys_decide_the_version() {
        for (key, value, expect) in [
            ("/pp/namespaces/default", "{}", Some(StoreVersion::Empty)),
            ("/p/namespaces/default", "{}", Some(StoreVersion::Unrecorded)),
            (KEY, "1.37", Some(StoreVersion::Recorded(37))),
            (KEY, "1.35", None),
            (KEY, "1.99", None),
            (KEY, "2.37", None),
            (KEY, "", None),
        ] {
            assert_eq!(version(&record_among(&[(key, value)]).await).await, expect, "{key} {value}");
        }
    }

    #[tokio::test]
    async fn new_cluster_never_replaces_another() {
        let record = record_among(&[]).await;
        for _ in 0..2 {
            assert!(record.create().await.expect("the store answers").is_ok());
            assert_eq!(version(&record).await, Some(StoreVersion::Recorded(NEWEST)));
        }

        for found in [(KEY, "1.36"), (KEY, "damaged"), ("/p/namespaces/default", "{}")] {
            let record = record_among(&[found]).await;
            let before = version(&record).await;
            assert!(record.create().await.expect("the store answers").is_err(), "{found:?}");
            assert_eq!(version(&record).await, before);
        }
    }

    #[tokio::test]
    async fn only_a_flag_replaces_the_record() {
        for (other, expect) in [(OtherVersion::Keep, 37), (OtherVersion::Replace, 36)] {
            let record = record_among(&[(KEY, "1.37")]).await;
            record.update(36, other).await.expect("updated");
            assert_eq!(version(&record).await, Some(StoreVersion::Recorded(expect)));
        }
    }
}
