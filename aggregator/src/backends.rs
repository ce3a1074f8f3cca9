//! One backend per remote APIService.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use apimachinery::{Str, Value, codec::base64, meta::GroupVersion};
use arc_swap::{ArcSwap, ArcSwapOption};
use generic_server::{discovery::Resources, endpoint::Endpoint, openapi::RemoteSpec};
use http::uri::Authority;
use outbound::{
    Asker, Balancer, HttpsClient, Identity, ServerCertificates, ServiceRef, Services as _, Trust, egress::Network,
};
use registry::{Resolver, Unavailable};
use tokio::sync::Notify;

use crate::{
    autoregister::group_version,
    problem::{Cause, Problem},
};

/// One remote APIService.
pub(crate) struct Backend {
    pub(crate) group: Str,
    pub(crate) version: Str,
    pub(crate) service: ServiceRef,
    pub(crate) group_priority: i64,
    pub(crate) version_priority: i64,
    /// The spec it was built from.
    pub(crate) spec: Value,
    /// The client, or an error if the caBundle is invalid and nothing can be trusted.
    pub(crate) client: Result<HttpsClient, String>,
    /// Problems found in its certificates.
    pub(crate) certificates: ServerCertificates,
    pub(crate) resolver: Arc<Resolver>,
    pub(crate) balancer: Balancer,
    pub(crate) proxied: Proxied,
    /// Brings its next check forward.
    pub(crate) recheck: Notify,
    /// The last known availability; initially unavailable.
    pub(crate) state: ArcSwap<Result<(), Unavailable>>,
    /// The resources it advertises.
    pub(crate) resources: ArcSwapOption<Resources>,
    /// Whether the last request for them succeeded.
    pub(crate) fresh: AtomicBool,
    /// Whether they were fetched after the last change of the APIService.
    pub(crate) confirmed: AtomicBool,
    /// What is wrong with its OpenAPI v2 and v3.
    pub(crate) openapi_problems: [ArcSwapOption<Problem>; 2],
    /// Its OpenAPI documents.
    pub(crate) openapi: ArcSwap<RemoteSpec>,
}

impl Backend {
    fn new(spec: &Value, all: &Backends) -> Option<Self> {
        let service = spec.get("service").filter(|s| s.as_object().is_some())?;
        let text = |value: &Value, key: &str| Str::from(value.str_at(&[key]).unwrap_or(""));
        let number = |key: &str| spec.get(key).and_then(Value::as_i64).unwrap_or(0);
        let port = service.get("port").and_then(Value::as_i64).and_then(|p| u16::try_from(p).ok()).unwrap_or(443);
        let service = ServiceRef { namespace: text(service, "namespace"), name: text(service, "name"), port };
        let certificates = ServerCertificates::of_service(Asker::Aggregator, all.resolver.clone(), service.clone());
        let unknown = Unavailable { reason: "Unknown", message: "not checked yet".to_owned() };
        Some(Backend {
            group: text(spec, "group"),
            version: text(spec, "version"),
            group_priority: number("groupPriorityMinimum"),
            version_priority: number("versionPriority"),
            client: client(spec, &service, all, &certificates),
            certificates,
            balancer: all.resolver.clone().balancer(service.clone()),
            recheck: Notify::new(),
            confirmed: AtomicBool::new(false),
            openapi_problems: Default::default(),
            service,
            spec: spec.clone(),
            resolver: all.resolver.clone(),
            proxied: all.proxied,
            state: ArcSwap::from_pointee(Err(unknown)),
            resources: ArcSwapOption::empty(),
            fresh: AtomicBool::new(false),
            openapi: ArcSwap::from_pointee(RemoteSpec::new(GroupVersion::new(
                text(spec, "group"),
                text(spec, "version"),
            ))),
        })
    }

    /// Takes over what is known of the same service, so that a new CA bundle or priority causes no outage.
    fn succeeding(self, before: Option<&Backend>) -> Self {
        if let Some(before) = before.filter(|before| before.service == self.service) {
            self.state.store(before.state.load_full());
            self.resources.store(before.resources.load_full());
            self.fresh.store(before.is_fresh(), Ordering::Release);
            self.openapi.store(before.openapi.load_full());
        }
        self
    }

    pub(crate) fn is_fresh(&self) -> bool {
        self.fresh.load(Ordering::Acquire)
    }

    /// Returns a host and port at which to reach it, as in a URL.
    pub(crate) fn authority(&self) -> Result<Authority, Problem> {
        self.balancer.pick().map_err(|why| Problem::new(Cause::Unroutable, why))
    }

    /// Prefers other endpoints for a while, and stops using the connections to this one, which may lead to a retired pod.
    pub(crate) fn suspect(&self, address: &Authority) {
        self.balancer.avoid(address);
        if let Ok(client) = &self.client {
            client.reconnect(address);
        }
    }

    /// Returns its resources. Stale ones count only if the APIService is unchanged, since deletions rely on them.
    pub(crate) fn known_resources(&self) -> Option<Arc<Resources>> {
        if self.is_fresh() || self.confirmed.load(Ordering::Acquire) { self.resources.load_full() } else { None }
    }

    /// Returns the path of its group version.
    pub(crate) fn path(&self) -> String {
        format!("/apis/{}/{}", self.group, self.version)
    }

    /// Returns the APIService's name.
    pub(crate) fn name(&self) -> String {
        format!("{}.{}", self.version, self.group)
    }
}

/// Options for proxying requests.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Proxied {
    /// Whether redirects are treated as errors.
    pub(crate) rejects_redirects: bool,
    /// Whether user UIDs are sent to backends (RemoteRequestHeaderUID).
    pub(crate) sends_uids: bool,
}

/// All remote APIServices.
pub(crate) struct Backends {
    pub(crate) resolver: Arc<Resolver>,
    proxy: Identity,
    proxied: Proxied,
    all: ArcSwap<HashMap<GroupVersion, Arc<Backend>>>,
    /// The user-registered local APIServices.
    local: ArcSwap<Vec<LocalVersion>>,
    unreadable: ArcSwap<Vec<GroupVersion>>,
    generation: AtomicU64,
    /// Notified when backends come or go.
    pub(crate) replaced: Notify,
}

/// A user-managed local APIService. Its group version is listed as specified, even if nothing serves it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct LocalVersion {
    pub(crate) group: Str,
    pub(crate) version: Str,
    pub(crate) group_priority: i64,
    pub(crate) version_priority: i64,
}

impl LocalVersion {
    pub(crate) fn read(spec: &Value) -> Self {
        let text = |key: &str| Str::from(spec.str_at(&[key]).unwrap_or(""));
        let number = |key: &str| spec.get(key).and_then(Value::as_i64).unwrap_or(0);
        LocalVersion {
            group: text("group"),
            version: text("version"),
            group_priority: number("groupPriorityMinimum"),
            version_priority: number("versionPriority"),
        }
    }
}

impl Backends {
    pub(crate) fn new(resolver: Arc<Resolver>, proxy: Identity, proxied: Proxied) -> Self {
        let (all, local, generation) = (ArcSwap::default(), ArcSwap::default(), AtomicU64::new(0));
        Backends {
            resolver,
            proxy,
            proxied,
            all,
            local,
            unreadable: ArcSwap::default(),
            generation,
            replaced: Notify::new(),
        }
    }

    /// Returns the remote server for a group version, if any.
    pub(crate) fn get(&self, group: &str, version: &str) -> Option<Arc<dyn Endpoint>> {
        let all = self.all.load();
        if all.is_empty() {
            return None; // the common case, on every request's path
        }
        all.get(&GroupVersion::new(group, version)).map(|b| b.clone() as Arc<dyn Endpoint>)
    }

    /// Returns the backend of a group version, if any.
    pub(crate) fn find(&self, version: &GroupVersion) -> Option<Arc<Backend>> {
        self.all.load().get(version).cloned()
    }

    /// Returns the backends by their group versions.
    pub(crate) fn by_version(&self) -> Arc<HashMap<GroupVersion, Arc<Backend>>> {
        self.all.load_full()
    }

    /// Returns all backends.
    pub(crate) fn all(&self) -> Vec<Arc<Backend>> {
        self.all.load().values().cloned().collect()
    }

    /// Returns the paths of the user-managed groups and versions.
    pub(crate) fn paths(&self) -> Vec<String> {
        let (remote, local) = (self.all.load(), self.local.load());
        let all =
            remote.keys().map(|of| (&of.group, &of.version)).chain(local.iter().map(|of| (&of.group, &of.version)));
        let all = all.filter(|(group, _)| !group.is_empty());
        all.flat_map(|(group, version)| [format!("/apis/{group}"), format!("/apis/{group}/{version}")]).collect()
    }

    /// Returns whether the named APIService was user-managed or unreadable at the last sync.
    pub(crate) fn knows(&self, name: &str) -> bool {
        let wanted = group_version(name);
        self.all.load().contains_key(&wanted)
            || self.local.load().iter().any(|own| own.group == wanted.group && own.version == wanted.version)
            || self.unreadable.load().contains(&wanted)
    }

    /// Returns the group versions whose APIService cannot be decoded.
    pub(crate) fn unreadable(&self) -> Arc<Vec<GroupVersion>> {
        self.unreadable.load_full()
    }

    pub(crate) fn set_unreadable(&self, unreadable: Vec<GroupVersion>) {
        if **self.unreadable.load() != unreadable {
            self.unreadable.store(Arc::new(unreadable));
            self.changed();
        }
    }

    /// Returns the user-registered local group versions.
    pub(crate) fn local(&self) -> Arc<Vec<LocalVersion>> {
        self.local.load_full()
    }

    pub(crate) fn set_local(&self, local: Vec<LocalVersion>) {
        if **self.local.load() != local {
            self.local.store(Arc::new(local));
            self.changed();
        }
    }

    /// Returns a counter that changes with the backends' discovery data.
    pub(crate) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    /// Signals that the discovery data has changed.
    pub(crate) fn changed(&self) {
        self.generation.fetch_add(1, Ordering::Release);
    }

    /// Syncs the backends with the APIServices. A backend with an unchanged spec is kept, with its connections.
    pub(crate) fn set(&self, specs: &[Value]) {
        let before = self.all.load_full();
        let mut after = HashMap::new();
        for spec in specs {
            let text = |key: &str| spec.str_at(&[key]).unwrap_or_default();
            let key = GroupVersion::new(text("group"), text("version"));
            let kept = before.get(&key).filter(|b| b.spec == *spec).cloned();
            let new = || Some(Arc::new(Backend::new(spec, self)?.succeeding(before.get(&key).map(|b| &**b))));
            if let Some(backend) = kept.or_else(new) {
                after.insert(key, backend);
            }
        }
        let same = before.len() == after.len()
            && after.iter().all(|(k, b)| before.get(k).is_some_and(|old| Arc::ptr_eq(old, b)));
        if !same {
            self.all.store(Arc::new(after));
            self.replaced.notify_one();
            self.changed();
        }
    }
}

/// Builds a client that uses the APIService's trust settings and presents the front proxy's certificate.
fn client(
    spec: &Value,
    service: &ServiceRef,
    all: &Backends,
    certificates: &ServerCertificates,
) -> Result<HttpsClient, String> {
    let insecure = spec.get("insecureSkipTLSVerify").and_then(Value::as_bool).unwrap_or(false);
    let bundle = base64::decode(spec.str_at(&["caBundle"]).unwrap_or("")).map_err(|e| e.to_string())?;
    let trust = match bundle.as_slice() {
        _ if insecure => Trust::Anybody,
        [] => Trust::System,
        bundle => Trust::Bundle(bundle),
    };
    let dial = all.resolver.egress.to(Network::Cluster);
    let client = outbound::client_noting(dial, trust, Some(service.server_name()), Some(&all.proxy), certificates);
    client.map_err(|error| error.to_string())
}
