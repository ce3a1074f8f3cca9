//! Peer API servers, which may serve resources that this one does not (UnknownVersionInteroperabilityProxy). A request
//! for such a resource is proxied to a peer, at most once, and discovery covers the resources of all peers.
//!
//! `addresses` holds the address that each server writes to the store; `learn` queries what they serve.

mod addresses;
mod learn;
mod metrics;

use std::{
    collections::{BTreeMap, HashSet},
    net::SocketAddr,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use apimachinery::{
    Str,
    meta::{GroupVersion, GroupVersionResource, status::Status},
    request::RequestInfo,
};
use arc_swap::{ArcSwap, Guard};
use async_trait::async_trait;
use generic_server::{
    discovery::Group,
    endpoint::Endpoint,
    proxy::{forward, headers_of},
    request::Request,
    response::{Response, text},
    table::ResourceTable,
    tasks::Task,
};
use http::{HeaderName, HeaderValue, StatusCode, Uri, uri::PathAndQuery};
use net::Dial;
use outbound::{ClientError, Identity, ReloadingClient, Trust};
use registry::{Backing, Lister};

use self::{addresses::Addresses, metrics::PeerMetrics};
use crate::{backends::Backends, proxy::identify};

/// The header set by a forwarding server, so that a request is not forwarded again.
const PROXIED: HeaderName = HeaderName::from_static("x-kubernetes-peer-proxied");
/// The name that API server serving certificates are issued for.
const SERVER_NAME: &str = "kubernetes.default.svc";

/// The options for discovering and reaching peers.
pub struct PeerOptions<'a> {
    /// This server's name among its peers.
    pub name: String,
    /// The address at which peers reach this server; `None` if they cannot.
    pub address: Option<SocketAddr>,
    /// The peers' identity leases.
    pub leases: Arc<Lister>,
    /// The CAs of the peers' certificates, as PEM (`--peer-ca-file`); `None` disables forwarding.
    pub authorities: Option<Vec<u8>>,
    /// The file that they were read from, whose changes are followed.
    pub ca_file: Option<PathBuf>,
    /// The certificate presented to peers.
    pub identity: &'a Identity,
    /// The dialer for peers; `None` for the default.
    pub dial: Option<&'a Dial>,
    /// The metrics registry.
    pub metrics: &'a prometheus::Registry,
}

/// The resources a peer serves.
#[derive(Debug, Default)]
struct Peer {
    resources: HashSet<GroupVersionResource>,
    groups: Vec<Group>,
}

/// The other servers.
pub(crate) struct Peers {
    name: String,
    leases: Arc<Lister>,
    addresses: Addresses,
    client: ReloadingClient,
    /// The resources this server serves itself.
    tables: Vec<Arc<ArcSwap<ResourceTable>>>,
    backends: Arc<Backends>,
    known: ArcSwap<BTreeMap<Str, Peer>>,
    generation: AtomicU64,
    metrics: PeerMetrics,
}

/// Builds the tasks that advertise this server's address and discover what peers serve, and the proxy that forwards
/// requests to them.
///
/// # Errors
/// A certificate is unusable.
pub(crate) fn build(
    options: PeerOptions<'_>,
    backing: &Backing,
    tables: Vec<Arc<ArcSwap<ResourceTable>>>,
    backends: Arc<Backends>,
) -> Result<(Vec<Task>, Option<Arc<Peers>>), ClientError> {
    let addresses = Addresses::new(backing);
    let announced = options.address.map(|own| addresses::announce(addresses.clone(), options.name.clone(), own));
    let mut tasks: Vec<Task> = announced.into_iter().collect();
    let Some(authorities) = &options.authorities else { return Ok((tasks, None)) };
    let trust = (Trust::Bundle(authorities), options.ca_file.as_deref());
    let client = ReloadingClient::new(options.dial, trust, Some(SERVER_NAME.to_owned()), options.identity)?;
    let peers = Arc::new(Peers {
        name: options.name,
        leases: options.leases,
        addresses,
        client,
        tables,
        backends,
        known: ArcSwap::default(),
        generation: AtomicU64::default(),
        metrics: PeerMetrics::registered(options.metrics),
    });
    tasks.push(learn::task(peers.clone()));
    Ok((tasks, Some(peers)))
}

impl Peers {
    /// Returns an endpoint for a request that a peer serves and this server does not.
    pub(crate) fn endpoint(self: &Arc<Self>, request: &Request) -> Option<Arc<dyn Endpoint>> {
        let info = &request.info;
        if !info.is_resource || request.headers.get(PROXIED).is_some_and(|value| value == "true") || self.is_own(info) {
            return None;
        }
        let resource = GroupVersionResource::new(info.group.clone(), info.version.clone(), info.resource.clone());
        let known = self.known.load();
        let serve = known.iter().filter(|(_, peer)| peer.resources.contains(&resource));
        let servers: Vec<Str> = serve.map(|(name, _)| name.clone()).collect();
        (!servers.is_empty()).then(|| Arc::new(Reroute { peers: self.clone(), servers }) as Arc<dyn Endpoint>)
    }

    fn is_own(&self, info: &RequestInfo) -> bool {
        let has = |table: &Arc<ArcSwap<ResourceTable>>| table.load().get(info.gvr()).is_some();
        self.tables.iter().any(has) || self.backends.get(&info.group, &info.version).is_some()
    }

    /// Returns a counter that changes with what the peers serve.
    pub(crate) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    /// Returns the groups that peers serve under `/apis`.
    pub(crate) fn groups(&self) -> Vec<Group> {
        self.known.load().values().flat_map(|peer| peer.groups.iter().cloned()).collect()
    }

    /// Returns the group version of each resource that a peer serves.
    pub(crate) fn versions(&self) -> Vec<GroupVersion> {
        let known = self.known();
        let resources = known.values().flat_map(|peer| &peer.resources);
        resources.map(|resource| GroupVersion::new(resource.group.clone(), resource.version.clone())).collect()
    }

    fn known(&self) -> Guard<Arc<BTreeMap<Str, Peer>>> {
        self.known.load()
    }

    fn set(&self, known: BTreeMap<Str, Peer>) {
        let before = self.known();
        let same = before.len() == known.len()
            && before
                .iter()
                .zip(&known)
                .all(|((a, old), (b, new))| a == b && old.resources == new.resources && old.groups == new.groups);
        if !same {
            self.known.store(Arc::new(known));
            self.generation.fetch_add(1, Ordering::Release);
        }
    }
}

/// Forwards a request to one of these servers.
struct Reroute {
    peers: Arc<Peers>,
    servers: Vec<Str>,
}

#[async_trait]
impl Endpoint for Reroute {
    async fn serve(&self, mut request: Request) -> Result<Response, Status> {
        let Peers { addresses, client, metrics, .. } = &*self.peers;
        let info = request.info.clone();
        let labels = [info.group.as_str(), info.version.as_str(), info.resource.as_str()];
        let found = addresses.find(&self.servers).await.unwrap_or_default();
        let chosen = rand::random_range(0..found.len().max(1));
        let Some(address) = found.get(chosen) else {
            metrics.failed("endpoint_resolution", labels);
            let why = "Error getting ip and port info of the remote server while proxying";
            return Err(Status::service_unavailable(why));
        };
        let path = request.uri.path_and_query().map_or("/", PathAndQuery::as_str);
        let uri: Uri = generic_server::proxy::target_of(&request, &format!("https://{address}{path}"))?;
        let mut headers = headers_of(&request);
        if let Err(why) = identify(&mut headers, &request.user, true) {
            metrics.failed("proxy_transport", labels);
            return Ok(text(StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")));
        }
        headers.insert(PROXIED, HeaderValue::from_static("true"));
        if let Ok(id) = HeaderValue::from_bytes(request.audit_id.as_bytes()) {
            headers.insert("audit-id", id);
        }
        tracing::debug!(%address, path, "proxying request to a peer API server");
        let answer = match forward(&client.current(), &mut request, uri, headers).await {
            Ok(answer) => answer,
            Err(why) => text(StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")),
        };
        metrics.rerouted(answer.status(), labels);
        Ok(answer)
    }
}
