//! The non-resource paths that kube-apiserver has beyond those of every server.

use std::sync::Arc;

use arc_swap::ArcSwap;
use configuration::config::Config;
use generic_server::{
    logging,
    pages::{Differences, Flagz, Forks, Logs, Snapshots, Verbosity},
    server::Builder,
    table::ResourceTable,
};
use kube_core::simulated::LocalLogs;
use registry::features::FeatureGate;
use storage::embedded::Embedded;

use super::controllers::simulated_nodes;

/// Adds the pages. `tables` has the rows of all servers.
pub(super) fn add(
    mut front: Builder,
    config: &Config,
    embedded: Option<&Arc<Embedded>>,
    tables: Vec<Arc<ArcSwap<ResourceTable>>>,
) -> Builder {
    if config.features.enabled(FeatureGate::ComponentFlagz) {
        front = front.path("/flagz", Arc::new(Flagz(config.flags.clone())));
    }
    if config.shows_logs {
        let logs = || Arc::new(Logs::default());
        front = front.unlisted("/logs", logs()).prefix("/logs/", logs());
    }
    if let Some(store) = embedded {
        let snapshots = Snapshots::new(store.clone(), &config.data_dir).with_tables(tables.clone());
        let forks = Arc::new(Forks::new(store.clone(), &config.data_dir));
        front = front
            .unlisted("/debug/storage/snapshot", Arc::new(snapshots))
            .unlisted("/debug/storage/fork", forks.clone())
            .prefix("/debug/storage/fork/", forks)
            .unlisted("/debug/storage/diff", Arc::new(Differences::new(store.clone(), tables)));
    }
    if simulated_nodes(config) > 0 {
        front = front.unlisted(LocalLogs::PATH, Arc::new(LocalLogs));
    }
    if config.profiling {
        let verbosity = Arc::new(Verbosity(logging::set_verbosity));
        front = front.unlisted("/debug/flags", verbosity.clone()).prefix("/debug/flags/", verbosity);
    }
    front
}
