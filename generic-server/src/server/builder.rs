//! The settings of a server.

use std::sync::{Arc, Weak};

use apimachinery::{Str, schema::pattern};
use arc_swap::ArcSwap;
use audit::Auditor;
use auth::Authorizer;
use authn::TokenAuthenticator;
use parking_lot::Mutex;
use registry::admission::Admission;
use storage::cache::Cache;

use super::{PluginSet, Storage};
use crate::{
    delegation::{Deferred, GenericServer, ServerScope},
    endpoint::{Endpoint, VersionEndpoints},
    flow_control::FlowControl,
    grants::Trackers,
    health::Check,
    metrics::{Metrics, MetricsFilter},
    options::Options,
    pages::Build,
    pipeline::{Authentication, Cors},
    resource::ApiGroup,
    table::ResourceTable,
    tasks::Task,
    transport::{Lifecycle, Listener},
};

/// Builds one server of a delegation chain.
///
/// [`Self::build`] makes it the delegate of another. [`Self::start`] and [`Self::run`] make it the front: it then gets
/// the port, the request pipeline, discovery, OpenAPI, health checks and metrics for the whole chain, and starts every
/// server's groups and tasks. What is not set follows the [`Options`].
pub struct Builder {
    pub(super) server: GenericServer,
    pub(super) deferred: Deferred,
    pub(super) front: Front,
}

/// The settings that a whole chain shares.
#[derive(Default)]
pub(super) struct Front {
    pub(super) options: Options,
    pub(super) storage: Option<Storage>,
    pub(super) caches: Vec<Arc<Cache>>,
    pub(super) authentication: Option<Authentication>,
    pub(super) authenticators: Vec<Arc<dyn TokenAuthenticator>>,
    pub(super) authorizer: Option<Arc<dyn Authorizer>>,
    pub(super) admission: Vec<(&'static str, Arc<dyn Admission>)>,
    pub(super) plugin_set: Option<Box<dyn PluginSet>>,
    pub(super) auditor: Option<Arc<Auditor>>,
    #[cfg(feature = "tracing")]
    pub(super) tracing: Option<(traces::Tracer, crate::tracer::Exporting)>,
    pub(super) cors: Option<Cors>,
    pub(super) flow_control: Option<Arc<FlowControl>>,
    pub(super) metrics: Option<(Arc<Metrics>, MetricsFilter)>,
    pub(super) build: Option<Build>,
    pub(super) checks: Vec<(String, Arc<dyn Check>)>,
    pub(super) task_checks: Vec<(String, Vec<&'static str>)>,
    pub(super) listener: Option<Listener>,
    pub(super) lifecycle: Option<Lifecycle>,
}

/// What this server serves.
impl Builder {
    /// Starts building an empty server.
    ///
    /// If the process has no default rustls provider yet, it gets aws-lc-rs: a client library that enables `ring`, as
    /// kube does, would otherwise find two and panic.
    pub fn new(name: &'static str, claims: ServerScope) -> Self {
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default(); // an earlier choice stands
        pattern::set_cache_bytes(platform::capacity::by_memory(pattern::DEFAULT_CACHE_BYTES));
        Builder { server: GenericServer::new(name, claims), deferred: Deferred::default(), front: Front::default() }
    }

    /// Serves a group of resources that are Rust types.
    #[must_use]
    pub fn group(mut self, group: ApiGroup) -> Self {
        self.deferred.groups.push(group);
        self
    }

    /// Adds background tasks, which `/readyz` waits for.
    #[must_use]
    pub fn tasks(mut self, tasks: impl IntoIterator<Item = Task>) -> Self {
        self.deferred.tasks.extend(tasks);
        self
    }

    /// Sets the rows. The owner of the `ArcSwap` may replace them later.
    #[must_use]
    #[doc(hidden)]
    pub fn table(mut self, table: Arc<ArcSwap<ResourceTable>>) -> Self {
        self.server.table = table;
        self
    }

    /// Serves one path.
    #[must_use]
    pub fn path(mut self, path: impl Into<Str>, endpoint: Arc<dyn Endpoint>) -> Self {
        self.server.paths.insert(path.into(), endpoint);
        self
    }

    /// Serves one path that the index does not list.
    #[must_use]
    pub fn unlisted(mut self, path: impl Into<Str>, endpoint: Arc<dyn Endpoint>) -> Self {
        let path = path.into();
        self.server.unlisted.insert(path.clone());
        self.path(path, endpoint)
    }

    /// Serves all paths with this prefix.
    #[must_use]
    pub fn prefix(mut self, prefix: impl Into<Str>, endpoint: Arc<dyn Endpoint>) -> Self {
        self.server.prefixes.push((prefix.into(), endpoint));
        self
    }

    /// Serves whole group versions selected by a rule. A chain that has such a rule serves discovery through it.
    #[must_use]
    #[doc(hidden)]
    pub fn versions(mut self, versions: Arc<dyn VersionEndpoints>) -> Self {
        self.server.versions = Some(versions);
        self
    }

    /// Sets the delegate for requests that this server does not claim.
    #[must_use]
    pub fn delegate(mut self, delegate: Arc<GenericServer>) -> Self {
        self.server.delegate = Some(delegate);
        self
    }

    /// Builds the server as a delegate. Its groups and tasks start with the front of its chain.
    pub fn build(self) -> Arc<GenericServer> {
        Arc::new(self.into_server())
    }

    /// Builds the server with pages that refer back to it.
    #[doc(hidden)]
    pub(crate) fn build_cyclic(self, pages: impl FnOnce(Self, &Weak<GenericServer>) -> Self) -> Arc<GenericServer> {
        Arc::new_cyclic(|server| pages(self, server).into_server())
    }

    fn into_server(mut self) -> GenericServer {
        self.server.deferred = Mutex::new(self.deferred);
        self.server
    }
}

/// The settings of the whole chain. Only its front may have them.
impl Builder {
    /// Sets the options that flags give.
    #[must_use]
    pub fn options(mut self, options: Options) -> Self {
        self.front("options").options = options;
        self
    }

    /// Sets where objects are stored, in place of the options' store.
    #[must_use]
    pub fn storage(mut self, storage: Storage) -> Self {
        self.front("storage").storage = Some(storage);
        self
    }

    /// Adds an authenticator of bearer tokens. A server that has one does not ask a cluster who its callers are, and
    /// believes only the certificates that its options name.
    #[must_use]
    pub fn authenticator(mut self, authenticator: Arc<dyn TokenAuthenticator>) -> Self {
        self.front("authenticator").authenticators.push(authenticator);
        self
    }

    /// Replaces all of authentication.
    #[must_use]
    #[doc(hidden)]
    pub fn authentication(mut self, authentication: Authentication) -> Self {
        self.front("authentication").authentication = Some(authentication);
        self
    }

    /// Sets the authorizer of all requests, in place of a cluster's.
    #[must_use]
    pub fn authorizer(mut self, authorizer: Arc<dyn Authorizer>) -> Self {
        self.front("authorizer").authorizer = Some(authorizer);
        self
    }

    /// Adds an admission plugin for the groups' resources. Plugins run in order, after NamespaceLifecycle.
    #[must_use]
    pub fn admission(mut self, name: &'static str, plugin: Arc<dyn Admission>) -> Self {
        self.front("admission").admission.push((name, plugin));
        self
    }

    /// Sets the admission plugins that depend on the cluster. They run after the others. With `admission::FromCluster`,
    /// the cluster's admission policies and webhooks apply to the groups' resources, and with
    /// [`NoClusterPolicies`](super::NoClusterPolicies) they do not. A server with writable resources that delegates
    /// authentication or authorization does not start without this call.
    #[must_use]
    pub fn admission_plugins(mut self, plugins: impl PluginSet + 'static) -> Self {
        self.front("admission_plugins").plugin_set = Some(Box::new(plugins));
        self
    }

    /// Sets the auditor, for a server without `--audit-*` flags. Its backends are flushed after the last request.
    #[must_use]
    pub fn auditor(mut self, auditor: Option<Arc<Auditor>>) -> Self {
        self.front("auditor").auditor = auditor;
        self
    }

    /// Sets the tracer and its exporter, in place of the options'.
    #[cfg(feature = "tracing")]
    #[must_use]
    #[doc(hidden)]
    pub fn tracing(mut self, tracing: Option<(traces::Tracer, crate::tracer::Exporting)>) -> Self {
        self.front("tracing").tracing = tracing;
        self
    }

    /// Sets the origins that browsers may call from.
    #[must_use]
    pub fn cors(mut self, cors: Option<Cors>) -> Self {
        self.front("cors").cors = cors;
        self
    }

    /// Sets priority and fairness, in place of the options' in-flight limits.
    #[must_use]
    #[doc(hidden)]
    pub fn flow_control(mut self, control: Option<Arc<FlowControl>>) -> Self {
        self.front("flow_control").flow_control = control;
        self
    }

    /// Sets the metrics, in whose registry other components have theirs, and which of them `/metrics` shows.
    #[must_use]
    pub fn metrics(mut self, metrics: Arc<Metrics>, shown: MetricsFilter) -> Self {
        self.front("metrics").metrics = Some((metrics, shown));
        self
    }

    /// Sets what `/version` reports.
    #[must_use]
    pub fn build_info(mut self, build: Build) -> Self {
        self.front("build_info").build = Some(build);
        self
    }

    /// Sets what can withdraw access from connections and requests that have it.
    #[must_use]
    #[doc(hidden)]
    pub fn trackers(mut self, trackers: Trackers) -> Self {
        self.front("trackers");
        self.server.trackers = trackers;
        self
    }

    /// Adds a check to `/healthz` and `/readyz`.
    #[must_use]
    pub fn health_check(mut self, name: impl Into<String>, check: Arc<dyn Check>) -> Self {
        self.front("health_check").checks.push((name.into(), check));
        self
    }

    /// Shows the readiness of these tasks as one check, in place of a check for each. Tasks that do not exist are left
    /// out, and so is a check without any.
    #[must_use]
    pub fn task_check(mut self, name: impl Into<String>, tasks: &[&'static str]) -> Self {
        self.front("task_check").task_checks.push((name.into(), tasks.to_vec()));
        self
    }

    /// Adds watch caches that must sync before the server is ready, beside those of the groups.
    #[must_use]
    #[doc(hidden)]
    pub fn caches(mut self, caches: impl IntoIterator<Item = Arc<Cache>>) -> Self {
        self.front("caches").caches.extend(caches);
        self
    }

    /// Sets a port that is already bound, in place of the options'.
    #[must_use]
    pub fn listener(mut self, listener: Listener) -> Self {
        self.front("listener").listener = Some(listener);
        self
    }

    /// Sets the lifecycle, for components that need it before the server exists.
    #[must_use]
    pub fn lifecycle(mut self, lifecycle: Lifecycle) -> Self {
        self.front("lifecycle").lifecycle = Some(lifecycle);
        self
    }

    fn front(&mut self, setting: &'static str) -> &mut Front {
        self.deferred.front_setting.get_or_insert(setting);
        &mut self.front
    }
}
