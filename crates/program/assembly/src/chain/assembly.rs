//! What the three servers are built from: the storage, and the components that decide about access.

use std::{
    net::SocketAddr,
    sync::{Arc, OnceLock},
};

use admission::{Manifests, Policies, RestMapper, WebhookInventory};
use anyhow::{Context as _, Result};
use apimachinery::{Str, meta::ip};
use arc_swap::ArcSwap;
use auth::Authorizer;
use authn::oidc::Issuers;
use configuration::config::Config;
use generic_server::{
    flow_control::FlowControl,
    metrics::Metrics,
    table::ResourceTable,
    transport::{BindOptions, Lifecycle, Listener},
};
use kube_core::{groups::rbac::Rbac, node_authorizer::NodeAuthorizer};
use outbound::egress::Egress;
use pki::Pki;
use registry::{
    Backing, Lister, Listers, Placement, Registry, RegistrySettings, Resolver, admission::Admission, budgets::Budgets,
    features::FeatureGate,
};
use revocation::StreamPermissions;
use storage::cache::Cache;

use super::{Environment, admission_chain, authorization, encryption, identity, remotes, stores};

/// The three servers' resource tables, created before the servers and updated at runtime.
#[derive(Default)]
pub struct ServerTables {
    pub(super) aggregator: Arc<ArcSwap<ResourceTable>>,
    pub(super) core: Arc<ArcSwap<ResourceTable>>,
    pub(super) custom: Arc<ArcSwap<ResourceTable>>,
}

impl ServerTables {
    /// Returns the tables in chain order.
    pub fn all(&self) -> Vec<Arc<ArcSwap<ResourceTable>>> {
        vec![self.aggregator.clone(), self.core.clone(), self.custom.clone()]
    }

    /// Frees a stopped server. Its rows refer back to their tables through admission, so nothing else would.
    pub fn clear(&self) {
        self.all().iter().for_each(|table| table.store(Arc::default()));
    }
}

/// The dependencies that every phase of the startup shares.
pub(super) struct Assembly<'a> {
    pub(super) config: &'a Config,
    pub(super) pki: &'a Pki,
    pub(super) lifecycle: &'a Lifecycle,
    /// The address that the server will listen on.
    pub(super) address: SocketAddr,
    /// The port, if it was passed in or the kernel picks it.
    bound: Option<Listener>,
    pub(super) host: Str,
    /// This server's identity in leases and metrics.
    pub(super) server: String,
    pub(super) metrics: Arc<Metrics>,
    pub(super) egress: Egress,
    pub(super) authorities: identity::Authorities,
    pub(super) tables: &'a ServerTables,
    pub(super) environment: &'a Environment,
    /// What `kube-apiserver status` reports on.
    pub(super) status: status::Sources,
    /// What `check --compare` probes.
    pub(super) webhooks: OnceLock<WebhookInventory>,
    pub(super) issuers: OnceLock<Arc<Issuers>>,
}

/// The stores, and everything that only reads them.
pub(super) struct Storage {
    pub(super) stores: stores::Stores,
    pub(super) backing: Backing,
    pub(super) listers: Listers,
    pub(super) resolver: Arc<Resolver>,
    /// The lister of CRDs, once their server is built.
    pub(super) definitions: Arc<OnceLock<Arc<Lister>>>,
}

impl Storage {
    pub(super) fn opened(&self) -> generic_server::Storage {
        generic_server::Storage::Open { backing: Box::new(self.backing.clone()), overrides: self.stores.others() }
    }

    /// Lets the watches of these resources of the other servers resume across a restart, as the built-in groups' do.
    pub(super) fn share_watch_floor(&self, others: [&Arc<Registry>; 2]) {
        if let Some(floor) = self.listers.values().find_map(|lister| lister.watch_floor()) {
            others.iter().for_each(|registry| floor.cover(registry.lister()));
        }
    }

    /// Returns the caches of the built-in groups, and of these resources of the other servers.
    pub(super) fn caches(&self, others: [&Arc<Registry>; 2]) -> Vec<Arc<Cache>> {
        let listers = self.listers.values().chain(others.map(|registry| registry.lister()));
        listers.map(|lister| lister.cache().clone()).collect()
    }
}

/// Everything that decides whether a request may proceed.
pub(super) struct Access {
    pub(super) authorizer: Arc<dyn Authorizer>,
    pub(super) admission: Arc<dyn Admission>,
    pub(super) flow_control: Option<Arc<FlowControl>>,
    /// Set if the authorizers' decisions can change.
    pub(super) streams: Option<Arc<StreamPermissions>>,
}

impl<'a> Assembly<'a> {
    pub(super) fn new(
        config: &'a Config,
        pki: &'a Pki,
        lifecycle: &'a Lifecycle,
        environment: &'a Environment,
    ) -> Result<Self> {
        environment.step(backup::refuse_interrupted_restore(&config.data_dir))?;
        let bind = &config.serving.bind;
        let bound = match &environment.socket {
            Some(socket) => Some(socket.try_clone().and_then(Listener::from_std).context("LISTEN_FDS")?),
            // The servers publish their port, so one that the kernel picks has to be bound first.
            None => (bind.port == 0 && !environment.is_dry_run()).then(|| listen(bind)).transpose()?,
        };
        let address = bound.as_ref().map_or(SocketAddr::new(bind.address, bind.port), Listener::local_addr);
        if config.features.enabled(FeatureGate::WebhookRoundTripLoadBalancing) {
            outbound::Webhook::resolve_before_proxying();
        }
        if config.features.enabled(FeatureGate::NativeHistograms) {
            histograms::enable_native();
        }
        apimachinery::compatibility::set_release(config.versions.binary());
        apimachinery::compatibility::set_minimum(config.versions.compatible);
        kube_core::capabilities::allow_privileged(config.allow_privileged);
        let watch_cache = config.storage.watch_cache.clone();
        generic_server::handlers::set_uncached(move |row| watch_cache.is_uncached(row));
        let metrics = Metrics::new();
        config.features.describe(metrics.registry());
        let host = Str::from(platform::host::name());
        let server = kube_core::server_name(&host);
        let egress = environment.step(remotes::open_egress(config, metrics.registry()))?.unwrap_or_default();
        let authorities = identity::authorities(config, pki, lifecycle.stopped_listening(), environment)?;
        Ok(Assembly {
            config,
            pki,
            lifecycle,
            address,
            bound,
            host,
            server,
            metrics,
            egress,
            authorities,
            tables: &environment.tables,
            environment,
            status: status::Sources::default(),
            webhooks: OnceLock::new(),
            issuers: OnceLock::new(),
        })
    }

    /// Binds the port, unless that is done.
    pub(super) fn listener(&mut self) -> Result<Listener> {
        self.bound.take().map_or_else(|| listen(&self.config.serving.bind), Ok)
    }

    /// Opens the stores, unless the start has `opened` them to read their version, and starts the listers.
    pub(super) async fn storage(&self, opened: Option<stores::Stores>) -> Result<Storage> {
        let Assembly { config, egress, server, metrics, lifecycle, environment, .. } = self;
        let stores = if let Some(opened) = opened {
            opened
        } else if environment.is_dry_run() {
            environment.step(stores::preflight(config))?;
            stores::Stores::in_memory()
        } else {
            stores::Stores::open(config, egress, environment.is_disposable).await?
        };
        let encryption = encryption::load(config, (server, metrics.registry()), lifecycle.stopped_listening()).await;
        let backing = Backing {
            store: stores.main.clone(),
            encryption: environment.step(encryption)?.flatten(),
            root: config.storage.prefix.as_str().into(),
            settings: registry_settings(config, stores.placement.clone()),
        };
        if !environment.is_dry_run() {
            let settled = lifecycle.requested().run_until_cancelled(stores::require_cluster(config, &backing)).await;
            settled.context(stores::StoppedWaiting)??;
        }
        let family =
            config.services.cluster_ip_ranges.first().map_or(ip::Family::V4, |range| ip::family(range.network));
        let listers = Listers::start(&kube_core::resources_for(&backing.settings, family), &backing);
        backing.settings.budgets.follow(listers.of("", "namespaces"));
        let resolver =
            listers.services(config.proxying.route_to_endpoints, remotes::to_services(config, egress, &listers));
        Ok(Storage { stores, backing, listers, resolver, definitions: Arc::default() })
    }

    pub(super) fn access(&self, storage: &Storage) -> Result<Access> {
        let Storage { listers, backing, resolver, .. } = storage;
        let Assembly { config, server, metrics, tables, environment, .. } = self;
        let (registry, stop) = (metrics.registry(), self.lifecycle.stopped_listening());
        let rbac = Arc::new(Rbac::new(listers));
        let nodes = Arc::new(NodeAuthorizer::new(listers, &backing.settings.features));
        let authorizer = authorization::authorizer(self, &rbac, &nodes);
        let (authorizer, streams) = environment.step(authorizer)?.unwrap_or_else(|| (rbac.clone(), None));
        let authorizer = self.activity().map_or(authorizer.clone(), |log| log.authorizer(authorizer));
        let policies = Policies::new(listers, RestMapper(tables.all()), authorizer.clone(), resolver.clone());
        let policies = if environment.collector.is_some() { policies.offline() } else { policies };
        policies.register(registry);
        self.status.set_webhooks(self.webhooks.get_or_init(|| policies.webhook_inventory()).clone());
        let configs = config.admission.configs.clone();
        let manifests = Manifests::new(
            configs,
            kube_core::resources_of(self.config.versions.binary()),
            registry,
            server,
            stop.clone(),
        );
        let admission = admission_chain::chain(self, storage, (&policies, &manifests), (rbac, &authorizer))?;
        Ok(Access { authorizer, admission, flow_control: flow_control(config, metrics), streams })
    }
}

fn listen(bind: &BindOptions) -> Result<Listener> {
    Listener::bind(bind).map_err(|error| {
        anyhow::anyhow!(
            "cannot listen on {}:{}: {}",
            bind.address,
            bind.port,
            generic_server::config_files::plain_io_error(&error)
        )
    })
}

/// Builds flow control. Priority levels share the seats of both in-flight limits.
fn flow_control(config: &Config, metrics: &Metrics) -> Option<Arc<FlowControl>> {
    let requests = &config.requests;
    let total = requests.max_reads.saturating_add(requests.max_writes);
    let levels = || flowcontrol::Levels::new(total, flowcontrol::Metrics::new(metrics.registry()));
    requests.priority_and_fairness.then(|| Arc::new(FlowControl::new(levels())))
}

/// Builds the settings shared by all stored resources from the flags.
pub fn registry_settings(config: &Config, placement: Placement) -> RegistrySettings {
    RegistrySettings {
        event_ttl: config.storage.event_ttl,
        min_watch_timeout: config.requests.min_watch_timeout,
        apis: config.apis.clone(),
        disabled_pod_subresources: config.disabled_pod_subresources.clone(),
        max_cached_changes: config.storage.watch_cache.max_events,
        collects_garbage: config.collects_garbage,
        features: config.features.features(),
        versions: config.versions,
        placement,
        budgets: if config.storage.etcd.is_some() { Budgets::unsupported() } else { Budgets::default() },
        deletes_unreadable: config.features.enabled(FeatureGate::AllowUnsafeMalformedObjectDeletion),
        delete_collection_workers: usize::try_from(config.requests.delete_collection_workers).unwrap_or(usize::MAX),
    }
}
