//! The etcd side of a migration: the main cluster, those of `--etcd-servers-overrides`, and which keys each holds.

use std::{sync::Arc, time::Duration};

use anyhow::{Context as _, Result, bail};
use assembly::chain::{remotes, stores};
use configuration::config::{self, Config};
use futures_util::future::select_all;
use storage::{
    Exported, Store as _,
    etcd::{Etcd, EtcdOptions},
};

use super::note;

/// How long etcd may take to answer for the first time.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The path of the keys by which servers announce that they run.
pub(super) const SERVER_LEASES: &str = "masterleases/";
/// The paths of keys that describe a store's servers or its migration, rather than the cluster.
const NOT_COPIED: [&str; 3] = [SERVER_LEASES, "peerserverleases/", "migration/"];
/// CRDs are copied last. A custom resource with a higher revision than its CRD would count as written under the
/// current schema, and be served without its defaults and pruning.
const COPIED_LAST: &str = "apiextensions.k8s.io/customresourcedefinitions/";

/// One etcd cluster.
pub(super) struct Cluster {
    /// Its sorted addresses.
    pub(super) name: String,
    pub(super) etcd: Arc<Etcd>,
}

/// All etcd clusters of a server.
pub(super) struct Clusters {
    /// `--etcd-prefix`, with a trailing slash.
    pub(super) prefix: String,
    /// The distinct clusters, starting with the main one.
    pub(super) all: Vec<Cluster>,
    /// The paths of overridden resources, with their clusters. The last match counts.
    routes: Vec<(String, usize)>,
}

impl Clusters {
    pub(super) async fn connect(config: &Config, remote: &config::Etcd) -> Result<Clusters> {
        let egress = remotes::open_egress(config, &prometheus::Registry::new())?;
        let prefix = format!("{}/", config.storage.prefix);
        let mut clusters = Clusters { prefix, all: Vec::new(), routes: Vec::new() };
        let overrides = config.storage.overrides.iter().map(|place| (path_of(place), &place.servers));
        for (path, servers) in [(None, &remote.servers)].into_iter().chain(overrides) {
            let mut sorted = servers.clone();
            sorted.sort_unstable();
            let name = sorted.join(",");
            let index = clusters.all.iter().position(|known| known.name == name).unwrap_or(clusters.all.len());
            if index == clusters.all.len() {
                let options = EtcdOptions {
                    compaction_interval: Duration::ZERO,
                    health_timeout: CONNECT_TIMEOUT,
                    lease_reuse: Duration::from_secs(1),
                    ..stores::etcd::client_options(config, &egress, remote, servers.clone())?
                };
                let etcd = Etcd::connect(options).await?;
                etcd.health().await.context("cannot reach etcd")?;
                clusters.all.push(Cluster { name, etcd });
            }
            clusters.routes.extend(path.map(|path| (path, index)));
        }
        Ok(clusters)
    }

    /// Runs a migration, and abandons it if a cluster is restored or outvoted: what the migration has checked, such as
    /// that its target is empty, does not hold for the next one.
    pub(super) async fn unless_replaced<T>(&self, migration: impl Future<Output = Result<T>>) -> Result<T> {
        let epochs: Vec<_> = self.all.iter().map(|cluster| cluster.etcd.epoch()).collect();
        let outcome = tokio::select! {
            biased;
            ((), index, _) = select_all(epochs.iter().map(|epoch| Box::pin(epoch.ended()))) => bail!(
                "etcd at {} was restored or replaced during the migration; check its members, and run the command again",
                self.all[index].name
            ),
            outcome = migration => outcome,
        };
        for disagreement in self.all.iter().filter_map(|cluster| cluster.etcd.status().disagreement) {
            note(&format!("Warning: {disagreement}. Stop the members of the wrong cluster."));
        }
        outcome
    }

    pub(super) fn main(&self) -> &Etcd {
        &self.all[0].etcd
    }

    fn path<'k>(&self, key: &'k str) -> &'k str {
        key.strip_prefix(&self.prefix).unwrap_or(key)
    }

    /// Returns the position of the cluster in which a server looks for a key.
    pub(super) fn index_of(&self, key: &str) -> usize {
        let path = self.path(key);
        self.routes.iter().rfind(|(start, _)| path.starts_with(start)).map_or(0, |(_, index)| *index)
    }

    pub(super) fn of(&self, key: &str) -> &Etcd {
        &self.all[self.index_of(key)].etcd
    }

    pub(super) fn is_copied(&self, key: &str) -> bool {
        !NOT_COPIED.iter().any(|start| self.path(key).starts_with(start))
    }

    /// Returns the prefix of the keys that must get the highest revisions.
    pub(super) fn copied_last(&self) -> String {
        format!("{}{COPIED_LAST}", self.prefix)
    }

    /// Visits, page by page, the keys under a prefix that are to be copied and that a server would find.
    pub(super) async fn scan(&self, prefix: &str, mut visit: impl FnMut(Vec<Exported>) -> Result<()>) -> Result<()> {
        for (index, Cluster { name, etcd }) in self.all.iter().enumerate() {
            let mut export = etcd.export(prefix);
            while let Some(mut page) =
                export.next_page().await.with_context(|| format!("cannot read etcd at {name}"))?
            {
                page.retain(|item| self.is_copied(&item.key) && self.index_of(&item.key) == index);
                visit(page)?;
            }
        }
        Ok(())
    }
}

/// Returns the path of an overridden resource's keys, or `None` if the override has no effect.
fn path_of(place: &config::Override) -> Option<String> {
    let (group, resource) = (place.group.as_str(), place.resource.as_str());
    // These are stored as the core group's events, wherever those are.
    if (group, resource) == ("events.k8s.io", "events") {
        return None;
    }
    let rows = kube_core::resources_of(apimachinery::compatibility::NEWEST);
    let built_in = rows.iter().find(|row| row.is_stored() && row.group == group && row.plural == resource);
    Some(built_in.map_or_else(|| format!("{group}/{resource}/"), |row| format!("{}/", row.storage_path)))
}
