//! The aggregator, first in the server chain: APIServices, proxying to aggregated servers, and discovery for the whole
//! chain.
//!
//! `row` and `rules` describe the APIService kind; `autoregister` registers what the chain itself serves;
//! `registered` reads the remote servers into `backends`, and `proxy` forwards requests to them. `monitor` runs a task
//! for each, in which `availability` probes it, and `remote_discovery` and `remote_openapi` `download` what it serves.
//! `triggers` wakes those tasks, and `problem` and `events` explain what they find.
//! `peers` covers the other API servers on the same store.
//!
//! ```
//! let row = aggregator::api_services();
//! assert_eq!((row.api_version().as_str(), row.kind.as_str()), ("apiregistration.k8s.io/v1", "APIService"));
//! assert!(!row.namespaced && row.subresource("status").is_some());
//! ```

mod autoregister;
mod availability;
mod backends;
mod check_policy;
mod discovery_documents;
mod download;
mod events;
mod metrics;
mod monitor;
mod peers;
mod printer;
mod problem;
mod proxy;
mod read_only;
mod registered;
mod remote_discovery;
mod remote_openapi;
mod reports;
mod row;
mod rules;
mod triggers;

use std::sync::Arc;

use apimachinery::{Str, meta::GroupVersion};
use arc_swap::ArcSwap;
use backends::{Backends, Proxied};
use generic_server::{
    discovery::Group,
    endpoint::{Endpoint, VersionEndpoints},
    pages::{Discovery, DiscoveryPaths, RemoteGroups},
    request::Request,
    server::{Builder, GenericServer, ServerScope},
    table::{Endpoints, ResourceTable, entries},
    tasks::Task,
};
pub use metrics::Availability;
use outbound::{ClientError, Identity};
pub use peers::PeerOptions;
use peers::Peers;
use registered::Registered;
pub use registered::proxied_version;
use registry::{Backing, Listers, Registries, Registry, Resolver, admission::Admission, features::FeatureGate};
pub use row::api_services;

/// The inputs for building the aggregator.
pub struct AggregatorOptions<'a> {
    /// The storage for its objects.
    pub backing: &'a Backing,
    /// The admission chain for writes.
    pub admission: &'a Arc<dyn Admission>,
    /// The table that receives its rows.
    pub table: Arc<ArcSwap<ResourceTable>>,
    /// The next server of the chain.
    pub delegate: Arc<GenericServer>,
    /// The table of the built-in groups.
    pub core: Arc<ArcSwap<ResourceTable>>,
    /// The table of custom resources.
    pub custom: Arc<ArcSwap<ResourceTable>>,
    /// The service resolver.
    pub resolver: Arc<Resolver>,
    /// The certificate that the front proxy presents to aggregated servers.
    pub client: Identity,
    /// The address at which clients reach this server.
    pub address: Str,
    /// `--aggregator-reject-forwarding-redirect`: whether a backend's redirect is replaced with an error.
    pub rejects_redirects: bool,
    /// Options for discovering the other API servers on the same store; `None` if there are none.
    pub peers: Option<PeerOptions<'a>>,
}

/// The aggregator server, without the paths that the binary adds.
pub struct Aggregator {
    /// The server builder.
    pub builder: Builder,
    /// The APIServices.
    pub registry: Arc<Registry>,
    /// The background tasks.
    pub tasks: Vec<Task>,
    /// Discovery of the whole chain.
    pub discovery: Arc<Discovery>,
}

/// Builds the aggregator.
///
/// # Errors
/// A certificate is unusable.
pub fn build(options: AggregatorOptions<'_>) -> Result<Aggregator, ClientError> {
    let features = &options.backing.settings.features;
    let mut rows = vec![row::api_services()];
    rows.iter_mut().for_each(|row| row.show_hash(features));
    let proxied = Proxied {
        rejects_redirects: options.rejects_redirects,
        sends_uids: features.enabled(FeatureGate::RemoteRequestHeaderUID),
    };
    let registries = Registries::new(&Listers::start(&rows, options.backing), options.admission);
    let registry = registries.of(row::GROUP, "apiservices").clone();
    let entries = entries(rows, &options.backing.settings, &registries, &Endpoints::new());
    let backends = Arc::new(Backends::new(options.resolver, options.client, proxied));
    let registered = Arc::new(Registered::new(registry.lister().clone(), backends.clone()));
    options.table.store(Arc::new(ResourceTable::new(entries).loading(registered.clone())));
    options.custom.rcu(|custom| custom.behind(&[&options.table.load(), &options.core.load()]));
    let tables = vec![options.table.clone(), options.core.clone(), options.custom.clone()];
    let mut discovery = Discovery::new(tables.clone(), backends.clone(), options.address.clone());
    if !features.enabled(FeatureGate::AggregatedDiscoveryRemoveBetaType) {
        discovery = discovery.in_old_version_too();
    }
    let mut tasks = vec![
        autoregister::registration(registry.clone(), options.core.clone(), options.custom),
        registered.follow(options.table.clone()).serving_reads(),
        availability::local(registry.clone()),
        monitor::task(registry.clone(), backends.clone(), options.core),
    ];
    let peers = options.peers.map(|peers| peers::build(peers, options.backing, tables.clone(), backends.clone()));
    let (more, peers) = peers.transpose()?.unwrap_or_default();
    tasks.extend(more);
    if let Some(peers) = &peers {
        let all = Arc::new(Everybody { backends: backends.clone(), peers: peers.clone() });
        discovery = discovery.within(Discovery::new(tables, all, options.address));
    }
    let is_read_only = options.backing.store.is_read_only();
    let versions = Versions { backends, peers, discovery: DiscoveryPaths(discovery.clone()), is_read_only };
    let builder = Builder::new("aggregator", ServerScope::Groups)
        .table(options.table)
        .versions(Arc::new(versions))
        .delegate(options.delegate);
    Ok(Aggregator { builder, registry, tasks, discovery })
}

/// The servers outside the chain: registered backends and peers.
struct Everybody {
    backends: Arc<Backends>,
    peers: Arc<Peers>,
}

impl RemoteGroups for Everybody {
    fn generation(&self) -> u64 {
        self.backends.generation() + self.peers.generation() // both are monotonic
    }

    fn groups(&self) -> Vec<Group> {
        self.backends.groups()
    }

    fn others(&self) -> Vec<Group> {
        [self.backends.others(), self.peers.groups()].concat()
    }
}

/// Routes to remote group versions first, then to resources that only peers serve, then to local discovery.
struct Versions {
    backends: Arc<Backends>,
    peers: Option<Arc<Peers>>,
    discovery: DiscoveryPaths,
    is_read_only: bool,
}

impl VersionEndpoints for Versions {
    fn endpoint(&self, request: &Request) -> Option<Arc<dyn Endpoint>> {
        let mut parts = request.info.path.strip_prefix("/apis/").into_iter().flat_map(|rest| rest.split('/'));
        if let (Some(group), Some(version)) = (parts.next(), parts.next())
            && let Some(backend) = self.backends.get(group, version)
        {
            if self.is_read_only && !read_only::is_read(request) {
                return Some(Arc::new(read_only::Refusal));
            }
            return Some(backend);
        }
        if let Some(peer) = self.peers.as_ref().and_then(|peers| peers.endpoint(request)) {
            return Some(peer);
        }
        self.discovery.endpoint(request)
    }

    fn listed(&self) -> Vec<String> {
        self.backends.paths()
    }

    fn remote(&self) -> Option<Vec<GroupVersion>> {
        let of_peers = self.peers.iter().flat_map(|peers| peers.versions());
        Some(self.backends.by_version().keys().cloned().chain(of_peers).collect())
    }
}
