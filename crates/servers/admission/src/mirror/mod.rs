//! Copies of a cluster's resources, for a server that is not that cluster's own.
//!
//! A [`Mirror`] is an ordinary [`Lister`] whose `store` is the cluster, so the plugins read it as they read a local one.

mod kinds;
mod row;
mod store;

use std::sync::Arc;

use apimachinery::meta::Status;
pub(crate) use kinds::ParamMirrors;
use outbound::{CallError, ClusterClient};
use registry::{Backing, Lister, RegistrySettings};
pub(crate) use row::Collection;
use store::ClusterStore;

/// The objects of one resource in the cluster. While the cluster is unreachable, it keeps the last ones that it saw.
pub(crate) struct Mirror {
    pub(crate) lister: Arc<Lister>,
    store: Arc<ClusterStore>,
}

/// The reason a mirror has never had its objects.
pub(crate) struct NotLoaded {
    /// Whether the cluster refuses, so that waiting does not help.
    pub(crate) is_forbidden: bool,
    pub(crate) message: String,
}

impl From<NotLoaded> for Status {
    fn from(error: NotLoaded) -> Self {
        Status::service_unavailable(error.message).with_retry_after(1)
    }
}

impl Mirror {
    /// Starts to list and watch.
    pub(crate) fn start(cluster: Arc<ClusterClient>, collection: Collection) -> Arc<Self> {
        let row = collection.row();
        let store = ClusterStore::new(cluster, collection, &row);
        let backing =
            Backing { store: store.clone(), encryption: None, root: "".into(), settings: RegistrySettings::default() };
        Arc::new(Mirror { lister: Lister::start(row, &backing), store })
    }

    /// Waits for the first list, up to the read timeout, unless the last attempt has failed.
    pub(crate) async fn loaded(&self) -> Result<(), NotLoaded> {
        let cache = self.lister.cache();
        if cache.synced().is_ok() {
            return Ok(());
        }
        let failure = tokio::select! {
            () = cache.ready_in_time() => None,
            failure = self.store.failure() => Some(failure),
        };
        cache.synced().map(drop).map_err(|error| NotLoaded {
            is_forbidden: failure.as_ref().and_then(CallError::code) == Some(403),
            message: format!(
                "cannot list and watch {} in the cluster: {}",
                self.lister.group_resource(),
                failure.map_or_else(|| error.to_string(), |failure| failure.to_string())
            ),
        })
    }
}
