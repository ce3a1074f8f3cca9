//! Opens the stores: the embedded store or etcd, plus per-resource etcd overrides.

use std::{collections::HashMap, sync::Arc};

use anyhow::{Context as _, Result};
use apimachinery::meta::GroupResource;
use outbound::egress::{Egress, Network};
use registry::Placement;
use storage::{
    Store,
    embedded::{self, Embedded},
    etcd::{Etcd, EtcdOptions},
};

use crate::config::{self, Config};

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

/// Opens or connects to the stores.
pub(crate) async fn open(config: &Config, egress: &Egress) -> Result<Stores> {
    let storage = &config.storage;
    let Some(remote) = &storage.etcd else {
        let dir = config.data_dir.join("store");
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
                let store = connect(config, egress, remote, place.servers.clone()).await.with_context(why)?;
                distinct.push(store.clone());
                store
            }
        };
        known.insert(servers, store.clone());
        others.insert(GroupResource::new(place.group.as_str(), place.resource.as_str()), store);
    }
    Ok(Stores { main, embedded: None, placement: Placement { protobuf: storage.protobuf, others }, others: distinct })
}

async fn connect(
    config: &Config,
    egress: &Egress,
    remote: &config::Etcd,
    servers: Vec<String>,
) -> Result<Arc<dyn Store>> {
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
    Ok(Etcd::connect(options).await?)
}

impl Stores {
    /// Returns the distinct per-resource stores, in the order of the flag.
    pub(crate) fn others(&self) -> Vec<Arc<dyn Store>> {
        self.others.clone()
    }
}
