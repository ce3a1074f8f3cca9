//! Fetches the discovery documents of peers when one joins or is replaced, and periodically.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use apimachinery::{Str, Value, meta::GroupVersionResource};
use bytes::Bytes;
use generic_server::{
    discovery::{Freshness, Group, Resources, Version, priority},
    tasks::Task,
};
use http::header;
use http_body_util::{BodyExt as _, Limited};
use outbound::{full, root_cause};
use storage::cache::{Everything, Scope};

use super::{PROXIED, Peer, Peers};
use crate::discovery_documents;

/// The maximum size of a discovery document, in bytes.
const LIMIT: usize = crate::download::LIMIT;
const TIMEOUT: Duration = Duration::from_secs(5);
/// The refresh interval of peer discovery data.
const AGAIN: Duration = Duration::from_secs(30);
/// The initial backoff before retrying a server that did not respond.
const SOON: Duration = Duration::from_secs(1);
/// The Accept header for a server's own resources, in any format its version supports.
const ACCEPT: &str = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList;profile=nopeer,\
                      application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList,application/json";
/// The user that an API server sends requests as.
const USER: &str = "system:apiserver";
const NAMESPACE: &str = "kube-system";
const IDENTITY: (&str, &str) = ("apiserver.kubernetes.io/identity", "kube-apiserver");

/// Keeps the peers' discovery data up to date.
pub(super) fn task(peers: Arc<Peers>) -> Task {
    let task = Task::new("peer-discovery-workers", move |cx| {
        let peers = peers.clone();
        async move {
            peers.leases.ready().await?;
            let mut changes = peers.leases.cache().follow(Scope::All, Arc::new(Everything));
            let mut doublings = 0_u32;
            loop {
                let asked = peers.holders();
                let is_complete = match &asked {
                    Some(holders) => peers.learn(holders).await,
                    None => false,
                };
                cx.ready();
                doublings = if is_complete { u32::MAX } else { doublings.saturating_add(1) };
                let again = tokio::time::sleep(supervisor::Backoff::new(SOON, AGAIN).after(doublings));
                tokio::pin!(again);
                loop {
                    tokio::select! {
                        () = cx.cancelled() => return Ok(()),
                        () = &mut again => break,
                        next = changes.next() => match next {
                            None => return Ok(()),
                            Some(_) if peers.holders() != asked => {
                                doublings = 0;
                                break;
                            }
                            Some(_) => {} // a lease was renewed
                        },
                    }
                }
            }
        }
    });
    // Until both are loaded, custom resources and aggregated groups would look like a peer's own.
    task.after("crd-informer-synced").after("start-kube-aggregator-informers")
}

impl Peers {
    /// Returns the other servers that have a lease, with the lease holders; `None` while that is unknown.
    fn holders(&self) -> Option<BTreeSet<(Str, String)>> {
        let snapshot = self.leases.cache().synced().ok()?;
        let leases = snapshot.range(&self.leases.namespace_prefix(NAMESPACE), None).filter_map(|entry| entry.object());
        let others = leases.filter(|o| o.labels().get(IDENTITY.0) == Some(IDENTITY.1) && o.name() != self.name);
        let holder = |lease: &Value| lease.str_at(&["spec", "holderIdentity"]).map(str::to_owned);
        let held = others.filter_map(|o| Some((Str::from(o.name()), holder(&self.leases.decode(&o.json()).ok()?)?)));
        Some(held.collect())
    }

    /// Queries all peers. Returns whether all responded.
    async fn learn(&self, holders: &BTreeSet<(Str, String)>) -> bool {
        let (mut known, mut is_complete) = (BTreeMap::new(), true);
        for (name, _) in holders {
            match self.ask(name).await {
                Ok(peer) => _ = known.insert(name.clone(), peer),
                Err((kind, why)) => {
                    is_complete = false;
                    self.metrics.unlearned(kind);
                    tracing::debug!(
                        peer = name.as_str(),
                        error = why,
                        "failed to fetch discovery from a peer API server"
                    );
                }
            }
        }
        self.set(known);
        is_complete
    }

    /// Fetches what a peer serves, excluding custom resources and aggregated servers, which are registered in the
    /// cluster and known locally.
    async fn ask(&self, name: &Str) -> Result<Peer, (&'static str, String)> {
        let found = self.addresses.find(std::slice::from_ref(name)).await;
        let found = found.map_err(|error| ("hostport_resolution", error.to_string()))?;
        let no_address = || ("hostport_resolution", "the peer has not published its address".to_owned());
        let address = found.into_iter().next().ok_or_else(no_address)?;
        let mut peer = Peer::default();
        for path in ["/api", "/apis"] {
            for group in &self.fetch_groups(&address, path).await.map_err(|why| ("fetch_discovery", why))? {
                self.add(&mut peer, group);
            }
        }
        Ok(peer)
    }

    fn add(&self, peer: &mut Peer, group: &Value) {
        let name = Str::from(group.str_at(&["metadata", "name"]).unwrap_or_default());
        let mut versions = Vec::new();
        for version in group.get("versions").and_then(Value::as_array).unwrap_or_default() {
            let Some(version_name) = version.str_at(&["version"]).map(Str::from) else { continue };
            if self.is_registered(&name, &version_name) {
                continue;
            }
            let resources = version.get("resources").cloned().unwrap_or_default();
            let names = resources.as_array().unwrap_or_default().iter().filter_map(|r| r.str_at(&["resource"]));
            peer.resources.extend(names.map(|r| GroupVersionResource::new(name.clone(), version_name.clone(), r)));
            versions.push(Version {
                priority: priority(&name, &version_name).version,
                resources: Some(Arc::new(Resources::from_aggregated(&resources))),
                freshness: Freshness::Current,
                name: version_name,
            });
        }
        if let Some(first) = versions.first().filter(|_| !name.is_empty()) {
            peer.groups.push(Group { priority: priority(&name, &first.name).group, name, versions });
        }
    }

    /// Returns whether a version is served through CRDs or APIServices, which all servers share.
    fn is_registered(&self, group: &str, version: &str) -> bool {
        let custom = |table: &Arc<arc_swap::ArcSwap<generic_server::table::ResourceTable>>| {
            let table = table.load();
            table.group(group).is_some_and(|rows| !rows.is_built_in())
        };
        self.backends.get(group, version).is_some() || self.tables.iter().any(custom)
    }

    async fn fetch_groups(&self, address: &str, path: &str) -> Result<Vec<Value>, String> {
        let request = http::Request::get(format!("https://{address}{path}"))
            .header(header::ACCEPT, ACCEPT)
            .header(PROXIED, "true")
            .header("x-remote-user", USER)
            .header("x-remote-uid", USER)
            .header("x-remote-group", "system:authenticated")
            .body(full(""))
            .map_err(|error| error.to_string())?;
        let late = |_| "context deadline exceeded".to_owned();
        let answered = tokio::time::timeout(TIMEOUT, self.client.current().send(request)).await.map_err(late)?;
        let answer = answered.map_err(|error| root_cause(&error))?;
        self.metrics.rerouted(answer.status(), [""; 3]);
        if answer.status() != http::StatusCode::OK {
            return Err(format!("discovery request failed with status: {}", answer.status().as_u16()));
        }
        let read = tokio::time::timeout(TIMEOUT, Limited::new(answer.into_body(), LIMIT).collect()).await;
        let body: Bytes = read.map_err(late)?.map_err(|error| error.to_string())?.to_bytes();
        discovery_documents::groups(&body)?.ok_or_else(|| "the document is not an APIGroupDiscoveryList".to_owned())
    }
}
