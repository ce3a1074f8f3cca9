//! Opens the stores: the embedded store or etcd, plus per-resource etcd overrides.

mod changed_prefix;
#[cfg(feature = "etcd")]
pub mod etcd;
mod left_behind;
mod prefix;
mod version_record;

use std::{fmt, fs, path::Path, pin::pin, sync::Arc, time::Duration};

use anyhow::{Context as _, Result, ensure};
pub use changed_prefix::ChangedPrefix;
use configuration::config::Config;
pub use left_behind::LeftBehind;
use outbound::egress::Egress;
pub use prefix::check_prefix;
use registry::{Backing, Placement};
use storage::{
    Memory, Store,
    embedded::{self, Embedded, UnsyncedFiles},
};
pub use version_record::{RestoredOtherVersion, VersionRecord};
pub(crate) use version_record::{find_version, record_version};

/// The embedded store's directory in the data directory.
pub const EMBEDDED: &str = "store";
/// The directory that a migration fills, and then renames to [`EMBEDDED`].
pub const MIGRATING: &str = "store.migrating";
/// The file that marks the embedded store as outdated, because the cluster has moved to etcd.
pub const MIGRATED: &str = "MIGRATED";

/// The pause after etcd has failed to answer.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// How long a start waits for etcd before it says so.
const QUIET_WAIT: Duration = Duration::from_secs(2);

/// Why a start waits for etcd if its data directory gives a reason for doubt.
const CLUSTER_CHECK: &str = "to check that it has this data directory's cluster";

/// The error of a start that was asked to stop before etcd answered.
#[derive(Debug)]
pub struct StoppedWaiting;

impl fmt::Display for StoppedWaiting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("stopped while waiting for etcd")
    }
}

/// The open stores.
pub struct Stores {
    /// The default store.
    pub main: Arc<dyn Store>,
    /// The default store, if it is the embedded one and may be written.
    pub embedded: Option<Arc<Embedded>>,
    /// Per-resource stores and the storage encoding.
    pub placement: Placement,
    /// The distinct per-resource stores, in the order of the flag.
    others: Vec<Arc<dyn Store>>,
}

/// Refuses an embedded store that a migration has not finished. Changes nothing.
pub(crate) fn preflight(config: &Config) -> Result<()> {
    let [dir, migrating] = [EMBEDDED, MIGRATING].map(|name| config.data_dir.join(name));
    ensure!(
        config.storage.etcd.is_some() || embedded::holds_store(&dir) || !migrating.exists(),
        "{0} holds an unfinished migration; run `kube-apiserver migrate --to=embedded` again, or start with \
         --etcd-servers to keep using etcd, or remove {0} to start with an empty store",
        migrating.display()
    );
    Ok(())
}

/// Refuses an etcd that lacks the data directory's cluster. Waits for etcd only if the directory gives a reason for doubt.
pub(crate) async fn require_cluster(config: &Config, etcd: &Backing) -> Result<()> {
    if let Some(left_behind) = LeftBehind::find(config) {
        left_behind.settle(etcd).await
    } else if let Some(changed) = ChangedPrefix::find(config) {
        wait_for_verdict(CLUSTER_CHECK, || changed.check(etcd)).await
    } else {
        Ok(())
    }
}

/// Repeats a check until etcd answers, and returns the check's verdict. `purpose` tells the log why the start waits.
async fn wait_for_verdict<T, F>(purpose: &str, check: impl Fn() -> F) -> Result<T>
where
    F: Future<Output = Result<Result<T>, storage::Error>>,
{
    let mut verdict = pin!(async {
        loop {
            match check().await {
                Ok(verdict) => return verdict,
                Err(error) => tracing::warn!(%error, "a request to etcd failed; trying again"),
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    });
    if let Ok(verdict) = tokio::time::timeout(QUIET_WAIT, &mut verdict).await {
        return verdict;
    }
    tracing::warn!("waiting for etcd, {purpose}");
    verdict.await
}

/// Writes [`MIGRATED`] durably, unless the directory is mounted read-only, where no server can use the store.
pub fn mark_outdated(data_dir: &Path, reason: &str) -> Result<()> {
    if rustix::fs::access(data_dir, rustix::fs::Access::WRITE_OK) == Err(rustix::io::Errno::ROFS) {
        return Ok(());
    }
    pki::write_if_changed(&data_dir.join(MIGRATED), format!("{reason}\n").as_bytes())
        .context("cannot mark the embedded store as outdated")
}

impl Stores {
    /// Opens or connects to the stores. An embedded store that `is_disposable` never waits for the disk.
    #[cfg_attr(not(feature = "etcd"), allow(unused_variables, reason = "only etcd is dialed"))]
    #[boxed::future]
    pub async fn open(config: &Config, egress: &Egress, is_disposable: bool) -> Result<Stores> {
        preflight(config)?;
        #[cfg(feature = "etcd")]
        if let Some(remote) = &config.storage.etcd {
            return etcd::open(config, egress, remote).await;
        }
        let (storage, dir) = (&config.storage, config.data_dir.join(EMBEDDED));
        let mut options = embedded::EmbeddedOptions {
            compaction_interval: storage.compaction_interval,
            history: storage.history,
            from_snapshot: storage.from_snapshot.clone(),
            key_prefix: format!("{}/", storage.prefix.trim_end_matches('/')),
            unrestored_key: Some(VersionRecord::key(&storage.prefix)),
            memory: Some(platform::memory::measure),
            schema_prefix: Some(format!("{}/{}/", storage.prefix, apiextensions::row().storage_path)),
            is_shipped: config.backups.continuous.is_some(),
            ..embedded::EmbeddedOptions::default()
        };
        if is_disposable {
            options.files = Arc::new(UnsyncedFiles);
        }
        let marker = config.data_dir.join(MIGRATED);
        if !embedded::holds_store(&dir) && marker.exists() {
            // It is about a store that is gone.
            fs::remove_file(&marker).with_context(|| format!("cannot remove {}", marker.display()))?;
        }
        let cannot_open = || format!("cannot open the store in {}", dir.display());
        let store = match &storage.from_snapshot {
            _ if config.is_read_only => Embedded::open_read_only(&dir).with_context(cannot_open)?,
            Some(snapshot) if !embedded::holds_store(&dir) => {
                let why = || format!("--from-snapshot: cannot start from the snapshot {}", snapshot.display());
                let store = Embedded::open(&dir, options).with_context(why)?;
                tracing::info!(snapshot = %snapshot.display(), "restored store from snapshot");
                store
            }
            _ => Embedded::open(&dir, options).with_context(cannot_open)?,
        };
        store.tolerate_damage();
        match check_prefix(&storage.prefix, &*store).await {
            Ok(None) => {}
            Ok(Some(warning)) => tracing::warn!("{warning}"),
            Err(error) => {
                store.close().await;
                return Err(error);
            }
        }
        if config.is_read_only {
            let main = storage::read_only(store);
            return Ok(Stores { main, embedded: None, placement: Placement::default(), others: Vec::new() });
        }
        if storage.encryption.is_some() {
            store.scrub_forks();
        }
        Ok(Stores { main: store.clone(), embedded: Some(store), placement: Placement::default(), others: Vec::new() })
    }

    /// Returns an empty store, for a dry run.
    pub(super) fn in_memory() -> Self {
        Stores { main: Memory::new(), embedded: None, placement: Placement::default(), others: Vec::new() }
    }

    /// Returns the distinct per-resource stores, in the order of the flag.
    pub fn others(&self) -> Vec<Arc<dyn Store>> {
        self.others.clone()
    }
}
