//! Opens the stores: the embedded store or etcd, plus per-resource etcd overrides.

use std::{collections::HashMap, sync::Arc, time::Duration};

use anyhow::{Context as _, Result, ensure};
use apimachinery::meta::GroupResource;
use outbound::egress::{Egress, Network};
use registry::Placement;
use storage::{
    Store,
    embedded::{self, Embedded},
    etcd::{Etcd, EtcdOptions},
};

use crate::config::{self, Config};

/// The embedded store's directory in the data directory.
pub(crate) const EMBEDDED: &str = "store";
/// The directory that a migration fills, and then renames to [`EMBEDDED`].
pub(crate) const MIGRATING: &str = "store.migrating";
/// The file that marks the embedded store as migrated to etcd.
pub(crate) const MIGRATED: &str = "MIGRATED";
/// How long startup waits for etcd to say whether it is complete. A later answer stops the server (`Store::failed`).
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// The open stores.
pub(crate) struct Stores {
    /// The default store.
    pub(crate) main: Arc<dyn Store>,
    /// The default store, if it is the embedded one.
    pub(crate) embedded: Option<Arc<Embedded>>,
    /// Per-resource stores and the storage encoding.
    pub(crate) placement: Placement,
    /// The distinct per-resource stores, in the order of the flag.
    others: Vec<Arc<dyn Store>>,
}

/// Refuses an embedded store that a migration has not finished, and warns if the data directory suggests that the
/// cluster is in the other store. Changes nothing.
pub(crate) fn preflight(config: &Config) -> Result<()> {
    let [dir, migrating, migrated] = [EMBEDDED, MIGRATING, MIGRATED].map(|name| config.data_dir.join(name));
    if config.storage.etcd.is_some() {
        if embedded::holds_store(&dir) && !migrated.exists() {
            tracing::warn!(
                "THE EMBEDDED STORE IN {} IS IGNORED because --etcd-servers is set: its objects are not served. To \
                 copy them to etcd, stop this server and run `kube-apiserver migrate --to=etcd` with the same flags. \
                 To serve them as they are, remove --etcd-servers. If they are obsolete, move that directory away",
                dir.display()
            );
        }
        return Ok(());
    }
    ensure!(
        embedded::holds_store(&dir) || !migrating.exists(),
        "{0} holds an unfinished migration; run `kube-apiserver migrate --to=embedded` again, or start with \
         --etcd-servers to keep using etcd, or remove {0} to start with an empty store",
        migrating.display()
    );
    if migrated.exists() {
        tracing::warn!(
            "THE EMBEDDED STORE IS STALE: the cluster was migrated to etcd, and later changes are not served. Set \
             --etcd-servers, or bring the cluster back with `kube-apiserver migrate --to=embedded`. To keep using \
             this store, remove {}",
            migrated.display()
        );
    }
    Ok(())
}

/// Refuses an etcd that a migration has not finished, and warns of an empty one where a migration has.
async fn check_etcd(config: &Config, etcd: &Etcd) -> Result<()> {
    etcd.check_migration().await?;
    let namespaces = format!("{}/namespaces/", config.storage.prefix);
    if config.data_dir.join(MIGRATED).exists() && etcd.count(&namespaces).await.is_ok_and(|count| count == 0) {
        tracing::warn!(
            "ETCD IS EMPTY, although `kube-apiserver migrate --to=etcd` has copied this data directory's cluster to an \
             etcd. Check --etcd-servers and --etcd-prefix"
        );
    }
    Ok(())
}

/// Opens or connects to the stores.
pub(crate) async fn open(config: &Config, egress: &Egress) -> Result<Stores> {
    preflight(config)?;
    let storage = &config.storage;
    let Some(remote) = &storage.etcd else {
        let dir = config.data_dir.join(EMBEDDED);
        let options = embedded::EmbeddedOptions {
            compaction_interval: storage.compaction_interval,
            history: storage.history,
            from_snapshot: storage.from_snapshot.clone(),
            key_prefix: format!("{}/", storage.prefix.trim_end_matches('/')),
            ..embedded::EmbeddedOptions::default()
        };
        let store = match &storage.from_snapshot {
            Some(snapshot) if !embedded::holds_store(&dir) => {
                let why = || format!("--from-snapshot: cannot start from the snapshot {}", snapshot.display());
                let store = Embedded::open(&dir, options).with_context(why)?;
                tracing::info!(snapshot = %snapshot.display(), "restored store from snapshot");
                store
            }
            _ => {
                Embedded::open(&dir, options).with_context(|| format!("cannot open the store in {}", dir.display()))?
            }
        };
        if storage.encryption.is_some() {
            store.scrub_forks();
        }
        return Ok(Stores {
            main: store.clone(),
            embedded: Some(store),
            placement: Placement::default(),
            others: Vec::new(),
        });
    };
    let main = connect(config, egress, remote, remote.servers.clone()).await.context("cannot reach etcd")?;
    tokio::select! {
        checked = check_etcd(config, &main) => checked?,
        () = main.unreachable() => {}
        () = tokio::time::sleep(CHECK_TIMEOUT) => {}
    }
    let mut others: HashMap<GroupResource, Arc<dyn Store>> = HashMap::new();
    let mut known: HashMap<Vec<String>, Arc<dyn Store>> = HashMap::new();
    let mut distinct = Vec::new();
    for place in &storage.overrides {
        let mut servers = place.servers.clone();
        servers.sort_unstable();
        let store = match known.get(&servers) {
            Some(store) => store.clone(),
            None => {
                let why = || format!("cannot reach the etcd of {}/{}", place.group, place.resource);
                let store: Arc<dyn Store> =
                    connect(config, egress, remote, place.servers.clone()).await.with_context(why)?;
                distinct.push(store.clone());
                store
            }
        };
        known.insert(servers, store.clone());
        others.insert(GroupResource::new(place.group.as_str(), place.resource.as_str()), store);
    }
    Ok(Stores { main, embedded: None, placement: Placement { protobuf: storage.protobuf, others }, others: distinct })
}

async fn connect(config: &Config, egress: &Egress, remote: &config::Etcd, servers: Vec<String>) -> Result<Arc<Etcd>> {
    Ok(Etcd::connect(options(config, egress, remote, servers)?).await?)
}

/// Returns the settings for one etcd cluster.
pub(crate) fn options(
    config: &Config,
    egress: &Egress,
    remote: &config::Etcd,
    servers: Vec<String>,
) -> Result<EtcdOptions> {
    let storage = &config.storage;
    let options = EtcdOptions {
        dial: outbound::etcd_dialer(egress.to(Network::Etcd), &servers)?,
        servers,
        ca: remote.ca.clone(),
        identity: remote.certificate.as_ref().map(|files| (files.certificate.clone(), files.key.clone())),
        prefix: storage.prefix.clone(),
        // A request's own deadline comes first. This one is for the server's tasks.
        timeout: config.requests.timeout.max(EtcdOptions::default().timeout),
        compaction_interval: storage.compaction_interval,
        lease_reuse: storage.lease_reuse,
        health_timeout: storage.health_timeout.max(storage.ready_timeout),
        traced: config.tracing.is_some(),
    };
    Ok(options)
}

impl Stores {
    /// Returns the distinct per-resource stores, in the order of the flag.
    pub(crate) fn others(&self) -> Vec<Arc<dyn Store>> {
        self.others.clone()
    }
}
