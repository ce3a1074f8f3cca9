//! The non-resource paths that kube-apiserver has beyond those of every server.

use std::sync::Arc;

use apimachinery::meta::Status;
use arc_swap::ArcSwap;
use configuration::config::Config;
use generic_server::{
    async_trait,
    endpoint::Endpoint,
    logging,
    pages::{Differences, Forks, Logs, Snapshots, Verbosity},
    request::Request,
    response::Response,
    server::Builder,
    table::ResourceTable,
};
use kube_core::{service_accounts::KeySource, simulated::LocalLogs};
use registry::features::FeatureGate;
use undelete::Undelete;

use super::{assembly::Storage, restore_guard::ControllerManager};

/// Adds the pages. `tables` has the rows of all servers.
pub(super) fn add(
    mut front: Builder,
    config: &Config,
    Storage { stores, backing, listers, .. }: &Storage,
    tables: Vec<Arc<ArcSwap<ResourceTable>>>,
    token_keys: KeySource,
) -> Builder {
    if config.features.enabled(FeatureGate::ComponentFlagz) {
        front = front.path("/flagz", Arc::new(config.flagz()));
    }
    if config.shows_logs {
        let logs = || Arc::new(Logs::default());
        front = front.unlisted("/logs", logs()).prefix("/logs/", logs());
    }
    if let Some(store) = &stores.embedded {
        let manager = ControllerManager::new(listers.of("coordination.k8s.io", "leases").clone());
        let snapshots = Snapshots::new(store.clone(), &config.data_dir, manager.clone()).with_tables(tables.clone());
        let snapshots = Arc::new(snapshots);
        let undelete = Undelete::new(store.clone(), backing.clone(), snapshots.clone());
        let forks = Arc::new(ForksWithKeys { forks: Forks::new(store.clone(), &config.data_dir), token_keys });
        front = front
            .tasks([manager.task()])
            .unlisted("/debug/storage/snapshot", snapshots)
            .unlisted(undelete::PATH, Arc::new(undelete))
            .unlisted("/debug/storage/fork", forks.clone())
            .prefix("/debug/storage/fork/", forks)
            .unlisted("/debug/storage/diff", Arc::new(Differences::new(store.clone(), tables)));
    }
    if config.simulation.nodes > 0 {
        front = front.unlisted(LocalLogs::PATH, Arc::new(LocalLogs));
    }
    if config.profiling {
        let verbosity = Arc::new(Verbosity(logging::set_verbosity));
        front = front.unlisted("/debug/flags", verbosity.clone()).prefix("/debug/flags/", verbosity);
    }
    front
}

/// Saves a fork once `pki/` is complete, so that the client can copy it too. A first start generates the key of service
/// account tokens in the background.
struct ForksWithKeys {
    forks: Forks,
    token_keys: KeySource,
}

#[async_trait]
impl Endpoint for ForksWithKeys {
    async fn serve(&self, request: Request) -> Result<Response, Status> {
        if let KeySource::Files(keys) = &self.token_keys {
            keys.wait().await;
        }
        self.forks.serve(request).await
    }
}
