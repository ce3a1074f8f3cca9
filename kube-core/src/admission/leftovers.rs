//! Finds the objects that a deleted namespace has left behind, which a new namespace of the same name would inherit.
//!
//! Objects are left if their kind was not served during the deletion, or if the namespace's finalizer was removed by hand.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

use apimachinery::meta::{GroupResource, status::Status};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use registry::{Backing, Lister, Listers};

use crate::{
    controllers::selection::Selection,
    leader_election::{BUILT_IN_CONTROLLERS, CONTROLLER_MANAGER, LeaseObserver, NAMESPACE},
    namespaces,
};

/// The name of the controller that empties namespaces, and of its service account.
const NAMESPACE_CONTROLLER: &str = "namespace-controller";
/// The number of resources that are counted at once. On etcd, each count is a request.
const CONCURRENT_COUNTS: usize = 32;

/// Counts the objects that are stored under a namespace's name.
pub struct Leftovers {
    backing: Backing,
    listers: Listers,
    /// The lister of CRDs, which is created after the admission chain.
    definitions: Arc<OnceLock<Arc<Lister>>>,
    /// The namespaced built-in resources of all releases, served or not, by their paths in the store.
    built_in: BTreeMap<String, GroupResource>,
    runs_namespace_controller: bool,
    /// The leases whose holders run a namespace controller in another process.
    leases: Vec<LeaseObserver>,
}

impl Leftovers {
    /// `controllers` are those that this server runs. `definitions` must be set before the server takes requests.
    pub fn new(
        backing: &Backing,
        listers: &Listers,
        definitions: Arc<OnceLock<Arc<Lister>>>,
        controllers: &Selection,
    ) -> Self {
        // Events expire by themselves, and controllers go on writing them about a namespace that is gone.
        let rows = crate::groups::declared().into_iter();
        let rows = rows.filter(|row| row.namespaced && row.is_stored() && row.plural != "events");
        let built_in = rows.map(|row| (row.storage_path.to_string(), GroupResource::new(row.group, row.plural)));

        // If this server runs other controllers, it may hold the built-in controllers' lease itself.
        let mut leases = vec![CONTROLLER_MANAGER];
        if controllers.is_empty() {
            leases.push(BUILT_IN_CONTROLLERS);
        }
        let observer = |name| LeaseObserver::new(listers.of("coordination.k8s.io", "leases").clone(), name);

        Leftovers {
            backing: backing.clone(),
            listers: listers.clone(),
            definitions,
            built_in: built_in.collect(),
            runs_namespace_controller: controllers.has(NAMESPACE_CONTROLLER),
            leases: leases.into_iter().map(observer).collect(),
        }
    }

    /// Returns whether leftovers must keep a namespace from being created. Test suites without a namespace controller
    /// finalize their namespaces by hand and reuse the names, and the server cannot work without its own namespaces.
    pub(super) async fn can_block(&self, namespace: &str) -> Result<bool, Status> {
        if namespaces::SYSTEM.contains(&namespace) {
            return Ok(false);
        }
        if self.runs_namespace_controller {
            return Ok(true);
        }

        self.listers.of("coordination.k8s.io", "leases").ready().await?;
        for lease in &self.leases {
            if lease.held_for()?.is_some() {
                return Ok(true);
            }
        }

        // kube-controller-manager holds no lease under `--leader-elect=false`, or during a failover. With
        // `--use-service-account-credentials`, which kubeadm and k3s pass, it has created this account.
        let accounts = self.listers.of("", "serviceaccounts");
        Ok(accounts.synced().await?.get(&accounts.key(NAMESPACE, NAMESPACE_CONTROLLER)).is_some())
    }

    /// Returns each resource that has objects in the namespace, with their number. It asks the store, because a resource
    /// that is not served may have no cache, and a replica's caches may lag.
    pub(super) async fn count(&self, namespace: &str) -> Result<Vec<(GroupResource, usize)>, Status> {
        let mut resources = self.built_in.clone();
        let definitions = self.definitions.get().ok_or_else(|| unknown("the CRDs are not loaded"))?;
        for definition in definitions.current_in("").await?.range(definitions.prefix(), None) {
            // A CRD is named PLURAL.GROUP. The keys of cluster-scoped objects have no namespace, so they count as 0.
            if let Some((plural, group)) = definition.key().trim_prefix(definitions.prefix()).split_once('.') {
                resources.insert(format!("{group}/{plural}"), GroupResource::new(group, plural));
            }
        }

        let count = |(path, resource): (String, GroupResource)| {
            let store = self.backing.raw_store_of(resource.as_ref()).clone();
            let prefix = format!("{}/{path}/{namespace}/", self.backing.root);
            async move { store.count(&prefix).await.map(|count| (resource, count)) }
        };
        let counts = stream::iter(resources).map(count).buffered(CONCURRENT_COUNTS);
        let mut counts: Vec<_> = counts.try_collect().await.map_err(unknown)?;
        counts.retain(|(_, count)| *count > 0);
        Ok(counts)
    }
}

fn unknown(why: impl std::fmt::Display) -> Status {
    let message = format!("cannot check for objects of an earlier namespace with this name: {why}");
    Status::service_unavailable(message).with_retry_after(1)
}
