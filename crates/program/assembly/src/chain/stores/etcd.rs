//! Connects to etcd, and to the clusters of `--etcd-servers-overrides`.

use std::{collections::HashMap, sync::Arc, time::Duration};

use anyhow::{Context as _, Result};
use apimachinery::meta::GroupResource;
use configuration::config::{self, Config};
use outbound::egress::{Egress, Network};
use registry::{Placement, features::FeatureGate};
use storage::{
    Store,
    etcd::{Etcd, EtcdOptions},
};

use super::{Stores, VersionRecord, version_record::default_namespace_key};

/// How long startup waits for etcd to say whether it is complete. A later answer stops the server (`Store::failed`).
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn open(config: &Config, egress: &Egress, remote: &config::Etcd) -> Result<Stores> {
    let storage = &config.storage;
    let main = connect(config, egress, remote, remote.servers.clone()).await.context("cannot reach etcd")?;
    tokio::select! {
        checked = main.check_migration() => checked?,
        () = main.unreachable() => {}
        () = tokio::time::sleep(CHECK_TIMEOUT) => {}
    }
    let guarded = |etcd: Arc<Etcd>| if config.is_read_only { storage::read_only(etcd) } else { etcd as Arc<dyn Store> };
    let main = guarded(main);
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
                let store = guarded(connect(config, egress, remote, place.servers.clone()).await.with_context(why)?);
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
    let etcd = Etcd::connect(client_options(config, egress, remote, servers)?).await?;
    if config.features.enabled(FeatureGate::EtcdRangeStream) {
        etcd.enable_range_stream();
    }
    etcd.set_cache_check_interval(config.storage.cache_check_interval);
    Ok(etcd)
}

/// Returns the settings for one etcd cluster.
pub fn client_options(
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
        permanent_keys: vec![VersionRecord::key(&storage.prefix), default_namespace_key(&storage.prefix)],
        // A request's own deadline comes first. This one is for the server's tasks.
        timeout: config.requests.timeout.max(EtcdOptions::default().timeout),
        // Compaction is the only write that a client makes by itself.
        compaction_interval: if config.is_read_only { Duration::ZERO } else { storage.compaction_interval },
        lease_reuse: storage.lease_reuse,
        health_timeout: storage.health_timeout.max(storage.ready_timeout),
        traced: config.tracing.is_some(),
    };
    Ok(options)
}
