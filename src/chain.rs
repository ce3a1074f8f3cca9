//! The server chain: aggregator → kube-core → apiextensions → 404, built in reverse order.

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use admission::{Manifests, Policies, RestMapper};
use aggregator::Aggregator;
use anyhow::{Context as _, Result};
use apiextensions::ApiExtensions;
use apimachinery::{Str, meta::ip, meta::ip::Cidr};
use arc_swap::ArcSwap;
use audit::Auditor;
use auth::Authorizer;
use generic_server::{
    flow_control::FlowControl,
    metrics::Metrics,
    openapi::Described,
    pages::{OpenApi, register_discovery},
    pipeline::{Authentication, Concurrency, Cors, Impersonation, Pipeline},
    server::GenericServer,
    table::{CacheMetrics, ResourceTable, StorageMetrics, StoreMetrics},
    tasks::{Task, Tasks},
    transport::{BindOptions, Lifecycle, Listener},
};
use kube_core::groups::apiserverinternal::StorageVersionPublisher;
use kube_core::{KubeCore, allocators, allocators::Reconciler, groups::rbac::Rbac, node_authorizer::NodeAuthorizer};
use outbound::{
    Resolver,
    egress::{Egress, Network},
};
use registry::{
    Backing, Listers, Placement, Registries, RegistrySettings, admission::Admission, features::Minor,
    register_storage_operations,
};
use storage::{Store, cache::Cache};
use tokio_util::sync::CancellationToken;

use crate::{
    admission_chain, auditing, authorization, backup, config::Config, controllers::controllers, encryption, health,
    health::Healths, identity, pages, pki::Pki, remotes, stores, tracer, tracer::Exporting, version,
};

/// The server chain, ready to serve, and the components that must shut down with it.
pub struct Chain {
    /// The bound port.
    pub listener: Listener,
    /// The request entry point.
    pub pipeline: Arc<Pipeline>,
    /// Background tasks.
    pub tasks: Tasks,
    /// The auditor. Its backends are flushed after requests drain.
    pub auditor: Option<Arc<Auditor>>,
    /// The trace exporter, stopped after requests drain.
    pub exporting: Option<Exporting>,
    /// The main store, closed last.
    pub store: Arc<dyn Store>,
    /// Per-resource stores, closed with the main one.
    pub others: Vec<Arc<dyn Store>>,
}

/// The three servers' resource tables, created before the servers and updated at runtime.
#[derive(Clone, Default)]
struct ServerTables {
    aggregator: Arc<ArcSwap<ResourceTable>>,
    core: Arc<ArcSwap<ResourceTable>>,
    custom: Arc<ArcSwap<ResourceTable>>,
}

impl ServerTables {
    /// Returns the tables in chain order.
    fn all(&self) -> Vec<Arc<ArcSwap<ResourceTable>>> {
        vec![self.aggregator.clone(), self.core.clone(), self.custom.clone()]
    }
}

/// The dependencies that every phase of [`build`] shares.
struct Assembly<'a> {
    config: &'a Config,
    pki: &'a Pki,
    lifecycle: &'a Lifecycle,
    /// The address that the server will listen on.
    address: SocketAddr,
    host: Str,
    /// This server's identity in leases and metrics.
    server: String,
    metrics: Arc<Metrics>,
    egress: Egress,
    authorities: identity::Authorities,
    tables: ServerTables,
}

/// The stores, and everything that only reads them.
struct Storage {
    stores: stores::Stores,
    backing: Backing,
    listers: Listers,
    resolver: Arc<Resolver>,
}

/// Everything that decides whether a request may proceed.
struct Access {
    authorizer: Arc<dyn Authorizer>,
    admission: Arc<dyn Admission>,
    flow_control: Option<Arc<FlowControl>>,
}

/// Opens the store, builds and links the servers, binds the port, and starts the background tasks.
pub async fn build(config: &Config, pki: &Pki, lifecycle: &Lifecycle) -> Result<Chain> {
    backup::refuse_interrupted_restore(&config.data_dir)?;
    let bind = &config.serving.bind;
    // The servers publish their port, so one that the kernel picks has to be bound first.
    let ephemeral = (bind.port == 0).then(|| listen(bind)).transpose()?;
    let address = ephemeral.as_ref().map_or(SocketAddr::new(bind.address, bind.port), Listener::local_addr);
    let assembly = Assembly::new(config, pki, lifecycle, address)?;
    let Assembly { metrics, egress, tables, server, .. } = &assembly;

    let storage = assembly.storage().await?;
    let access = assembly.access(&storage)?;

    let extensions = assembly.apiextensions(&storage, &access);
    let tokens = identity::service_accounts(config, pki, metrics).await?;
    let keys = tokens.keys.clone();
    let core = assembly.kube_core(&storage, &access, tokens, extensions.server)?;
    let aggregator = assembly.aggregator(&storage, &access, core.server)?;

    let crds = extensions.definitions.lister();
    let (controllers, slot) =
        controllers(config, pki, (&storage.listers, crds, tables.all()), keys, metrics.registry())?;
    let authentication = identity::authentication(config, pki, &assembly.authorities, core.tokens, metrics);
    let auditor = auditing::auditor(config, egress, &audit::Metrics::new(metrics.registry()))?;
    let (tracer, exporting) =
        tracer::tracer(config, server, egress.to(Network::ControlPlane).cloned(), metrics.registry())?;
    let steps = Steps { authentication, auditor: auditor.clone(), tracer, cors: cors(config)? };

    // Every configuration file has been read by now, and no task has written anything.
    let listener = ephemeral.map_or_else(|| listen(bind), Ok)?;

    let listers = storage.listers.values().chain([crds, aggregator.registry.lister()]);
    let caches: Vec<_> = listers.map(|lister| lister.cache().clone()).collect();
    let publisher = storage_versions(config, &core.registries, tables);
    let mut own = assembly.storage_tasks(&storage, &caches, &aggregator)?;
    own.extend(publisher.as_ref().map(StorageVersionPublisher::task));
    let tasks = [core.tasks, extensions.tasks, aggregator.tasks, own, controllers];
    let ready = CancellationToken::new();
    let tasks = Tasks::start_with_readiness(tasks.into_iter().flatten().collect(), ready.clone())
        .context("cannot start background tasks")?;

    if let Some(store) = storage.stores.embedded.clone() {
        backup::start(config, pki, store, metrics.registry(), (&ready, lifecycle.requested()))?;
    }

    let pages = assembly.pages(&storage, &access, &tasks, caches);
    let announce = health::announce_readiness(pages.checks.readyz.clone(), tasks.clone(), ready.clone());
    tokio::spawn(lifecycle.requested().clone().run_until_cancelled_owned(announce));
    let mut front = pages.attach(aggregator.builder);
    if let Some(publisher) = publisher {
        front = publisher.guard(front);
    }
    let pipeline = assembly.pipeline(front, steps, access, ready);
    slot.open(&pipeline);
    remotes::open_loopback(egress, &pipeline);
    let (store, others) = (storage.stores.main.clone(), storage.stores.others());
    Ok(Chain { listener, pipeline, tasks, auditor, exporting, store, others })
}

/// The pipeline steps that are built before the port is bound.
struct Steps {
    authentication: Authentication,
    auditor: Option<Arc<Auditor>>,
    tracer: Option<traces::Tracer>,
    cors: Option<Cors>,
}

impl<'a> Assembly<'a> {
    fn new(config: &'a Config, pki: &'a Pki, lifecycle: &'a Lifecycle, address: SocketAddr) -> Result<Self> {
        if config.features.is_on("NativeHistograms") {
            histograms::enable_native();
        }
        kube_core::capabilities::allow_privileged(config.allow_privileged);
        generic_server::handlers::set_uncached(crate::uncached::resources(config));
        let metrics = Metrics::new();
        version::build(&config.version, config.versions).describe(&metrics);
        config.features.describe(metrics.registry());
        let host = Str::from(crate::host::name());
        let server = kube_core::server_name(&host);
        let egress = remotes::egress(config, metrics.registry())?;
        let authorities = identity::authorities(config, pki, lifecycle.stopped_listening())?;
        let tables = ServerTables::default();
        Ok(Assembly { config, pki, lifecycle, address, host, server, metrics, egress, authorities, tables })
    }

    async fn storage(&self) -> Result<Storage> {
        let Assembly { config, egress, server, metrics, lifecycle, .. } = self;
        let stores = stores::open(config, egress).await?;
        let backing = Backing {
            store: stores.main.clone(),
            encryption: encryption::open(config, (server, metrics.registry()), lifecycle.stopped_listening()).await?,
            root: config.storage.prefix.as_str().into(),
            settings: settings(config, stores.placement.clone()),
        };
        let family =
            config.services.cluster_ip_ranges.first().map_or(ip::Family::V4, |range| ip::family(range.network));
        let listers = Listers::start(&kube_core::resources_for(&backing.settings, family), &backing);
        let resolver = listers.services(config.proxying.route_to_endpoints, egress.clone());
        Ok(Storage { stores, backing, listers, resolver })
    }

    fn access(&self, Storage { listers, backing, resolver, .. }: &Storage) -> Result<Access> {
        let Assembly { config, egress, server, metrics, tables, .. } = self;
        let (registry, stop) = (metrics.registry(), self.lifecycle.stopped_listening());
        let rbac = Arc::new(Rbac::new(listers));
        let nodes = Arc::new(NodeAuthorizer::new(listers, &backing.settings.features));
        let authorizer = authorization::authorizer(config, &rbac, &nodes, registry, (server, egress), stop)?;
        let policies = Policies::new(listers, RestMapper(tables.all()), authorizer.clone(), resolver.clone());
        policies.register(registry);
        let configs = config.admission.configs.clone();
        let manifests = Manifests::new(configs, kube_core::resources(), registry, server, stop.clone());
        let mapper = RestMapper(tables.all());
        let admission =
            admission_chain::chain(config, listers, &mapper, (&policies, &manifests), (rbac, &authorizer), registry)?;
        Ok(Access { authorizer, admission, flow_control: flow_control(config, metrics) })
    }

    fn apiextensions(&self, storage: &Storage, access: &Access) -> ApiExtensions {
        let extensions = apiextensions::build(apiextensions::ExtensionsOptions {
            backing: &storage.backing,
            admission: &access.admission,
            services: &storage.resolver,
            table: &self.tables.custom,
        });
        extensions.metrics.register(self.metrics.registry());
        extensions
    }

    fn kube_core(
        &self,
        storage: &Storage,
        access: &Access,
        service_accounts: kube_core::service_accounts::TokenSettings,
        delegate: Arc<GenericServer>,
    ) -> Result<KubeCore> {
        let Assembly { config, pki, egress, server, metrics, address, .. } = self;
        let trust = self.authorities.trust.borrow().clone();
        let options = kube_core::CoreOptions {
            backing: &storage.backing,
            listers: &storage.listers,
            admission: &access.admission,
            authorizer: &access.authorizer,
            table: &self.tables.core,
            delegate,
            network: &service_network(config, address.port()),
            tokens: identity::bearer_tokens(config, metrics, (server, egress), self.lifecycle.stopped_listening())?,
            service_accounts,
            metrics: metrics.registry(),
            trust,
            kubelets: remotes::kubelets(config, pki, egress, metrics.registry())?,
            address: identity::public_address(config, *address),
            peer_address: remotes::peer_address(config, address.port()),
            host: self.host.clone(),
            leadership: config.leadership,
            flow_control: access.flow_control.as_ref(),
        };
        let reloads = kube_core::Reloads {
            trust: Some(self.authorities.trust.clone()),
            kubelet_ca: config.kubelet.ca.as_deref(),
        };
        kube_core::build_reloading(options, reloads)
            .map_err(|why| anyhow::anyhow!("cannot load the kubelet client certificate or CA: {why}"))
    }

    fn aggregator(&self, storage: &Storage, access: &Access, delegate: Arc<GenericServer>) -> Result<Aggregator> {
        let Assembly { config, egress, server, metrics, tables, address, .. } = self;
        let client = remotes::proxy_client(self.pki)?;
        let peers =
            remotes::peers(config, &storage.listers, egress, (server, &client, address.port()), metrics.registry())?;
        let options = aggregator::AggregatorOptions {
            backing: &storage.backing,
            admission: &access.admission,
            table: tables.aggregator.clone(),
            delegate,
            core: tables.core.clone(),
            custom: tables.custom.clone(),
            resolver: storage.resolver.clone(),
            client: client.clone(),
            address: identity::public_address(config, *address),
            rejects_redirects: config.proxying.reject_redirects,
            peers,
        };
        aggregator::build_reloading(options, config.peers.authorities.as_deref())
            .map_err(|why| anyhow::anyhow!("--peer-ca-file: {why}"))
    }

    /// Returns the tasks that span the storage of all three servers.
    fn storage_tasks(&self, storage: &Storage, caches: &[Arc<Cache>], aggregator: &Aggregator) -> Result<Vec<Task>> {
        let Assembly { config, metrics, tables, .. } = self;
        let observed = observe_storage(metrics.registry(), &storage.stores.main, tables, aggregator)?;
        let observed = observed.with_overrides(storage.stores.others());
        Ok(vec![
            observed.task(config.storage.count_period, config.storage.size_period),
            storage_readiness(caches.to_vec(), config.storage.initialization_timeout),
        ])
    }

    fn pages(
        &'a self,
        storage: &Storage,
        access: &'a Access,
        tasks: &Tasks,
        caches: Vec<Arc<Cache>>,
    ) -> pages::Sources<'a> {
        let Assembly { config, metrics, tables, lifecycle, .. } = self;
        let Backing { store, encryption, .. } = &storage.backing;
        let described = Described {
            version: Minor(config.versions.emulated),
            cbor: serves_cbor(config),
            enums: config.features.is_on("OpenAPIEnums"),
        };
        pages::Sources {
            config,
            metrics,
            flow_control: access.flow_control.as_ref(),
            embedded: storage.stores.embedded.clone(),
            tables: tables.all(),
            // The rows of custom resources carry their own schemas.
            openapi: OpenApi::new(tables.all(), Arc::new(|_| None), described),
            checks: Healths {
                config,
                lifecycle,
                store,
                overrides: storage.stores.others(),
                encryption: encryption.as_ref(),
                tasks,
            }
            .checks(caches),
        }
    }

    fn pipeline(
        &self,
        front: Arc<GenericServer>,
        steps: Steps,
        access: Access,
        ready: CancellationToken,
    ) -> Arc<Pipeline> {
        let Assembly { config, metrics, .. } = self;
        Arc::new(Pipeline {
            front,
            tracer: steps.tracer,
            auditor: steps.auditor,
            authentication: steps.authentication,
            impersonation: Impersonation::new(config.features.is_on("ConstrainedImpersonation"), metrics.registry()),
            authorizer: access.authorizer,
            authorizes_selectors: config.features.is_on("AuthorizeWithSelectors"),
            concurrency: concurrency(config, access.flow_control, self.tables.all()),
            ready: config.requests.refused_until_ready.then_some(ready),
            cors: steps.cors,
            request_timeout: request_timeout(config),
            compress: config.features.is_on("APIResponseCompression"),
            serves_cbor: serves_cbor(config),
            parts_with_strangers: config.features.is_on("UnauthenticatedHTTP2DOSMitigation"),
            metrics: metrics.clone(),
            lifecycle: self.lifecycle.clone(),
        })
    }
}

fn listen(bind: &BindOptions) -> Result<Listener> {
    Listener::bind(bind).map_err(|error| {
        anyhow::anyhow!("cannot listen on {}:{}: {}", bind.address, bind.port, crate::plain_io_error(&error))
    })
}

/// Returns whether CBOR is enabled.
fn serves_cbor(config: &Config) -> bool {
    config.features.is_on("CBORServingAndStorage")
}

/// Registers metrics for the store, caches and aggregated servers.
fn observe_storage(
    registry: &prometheus::Registry,
    store: &Arc<dyn Store>,
    tables: &ServerTables,
    aggregator: &Aggregator,
) -> Result<StorageMetrics> {
    let available = aggregator::Availability::new(aggregator.registry.cache().clone());
    registry.register(Box::new(available)).context("cannot register APIService metrics")?;
    register_storage_operations(registry);
    register_discovery(registry);
    outbound::register_requests(registry);
    registry.register(Box::new(CacheMetrics::new(tables.all()))).context("cannot register watch cache metrics")?;
    registry.register(Box::new(StoreMetrics::default())).context("cannot register storage metrics")?;
    Ok(StorageMetrics::new(registry, store.clone(), tables.all()))
}

/// Publishes the versions that this server reads and writes, if that API is served.
fn storage_versions(
    config: &Config,
    registries: &Registries,
    tables: &ServerTables,
) -> Option<StorageVersionPublisher> {
    let registry = registries.get("internal.apiserver.k8s.io", "storageversions")?;
    let host = crate::host::name();
    let publisher = || StorageVersionPublisher::new(registry, RestMapper(tables.all()), host);
    config.features.is_on("StorageVersionAPI").then(publisher)
}

fn request_timeout(config: &Config) -> Duration {
    Some(config.requests.timeout).filter(|timeout| !timeout.is_zero()).unwrap_or(Duration::from_secs(60))
}

/// Builds flow control. Priority levels share the seats of both in-flight limits.
fn flow_control(config: &Config, metrics: &Metrics) -> Option<Arc<FlowControl>> {
    let requests = &config.requests;
    let total = requests.max_reads.saturating_add(requests.max_writes);
    let levels = || flowcontrol::Levels::new(total, flowcontrol::Metrics::new(metrics.registry()));
    requests.priority_and_fairness.then(|| Arc::new(FlowControl::new(levels())))
}

/// Returns the request concurrency policy.
fn concurrency(
    config: &Config,
    flow_control: Option<Arc<FlowControl>>,
    tables: Vec<Arc<ArcSwap<ResourceTable>>>,
) -> Concurrency {
    match flow_control {
        Some(control) => Concurrency::Fair { control, tables, patience: request_timeout(config) / 4 },
        None => Concurrency::in_flight(config.requests.max_reads, config.requests.max_writes),
    }
}

/// Builds the settings for service address and port allocation.
fn service_network(config: &Config, port: u16) -> allocators::NetworkSettings {
    let address = config.serving.public_address();
    let ranges = config.services.cluster_ip_ranges.iter();
    allocators::NetworkSettings {
        ranges: ranges.map(|range| Cidr { ip: range.network, prefix: range.prefix }).collect(),
        node_ports: config.services.node_ports,
        // Do not publish an address that others cannot reach as a service endpoint.
        reconciler: if address.is_some() { config.services.reconciler } else { Reconciler::None },
        address: address.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST)),
        port,
        kubernetes_node_port: config.services.kubernetes_node_port,
    }
}

/// Builds the settings shared by all stored resources from the flags.
pub(crate) fn settings(config: &Config, placement: Placement) -> RegistrySettings {
    RegistrySettings {
        event_ttl: config.storage.event_ttl,
        min_watch_timeout: config.requests.min_watch_timeout,
        apis: config.apis.clone(),
        collects_garbage: config.collects_garbage,
        features: config.features.features(),
        versions: config.versions,
        placement,
        deletes_unreadable: config.features.is_on("AllowUnsafeMalformedObjectDeletion"),
        delete_collection_workers: usize::try_from(config.requests.delete_collection_workers).unwrap_or(usize::MAX),
    }
}

/// Builds a task that finishes when the caches are synced or `--storage-initialization-timeout` expires.
fn storage_readiness(caches: Vec<Arc<Cache>>, patience: Duration) -> Task {
    Task::new("storage-readiness", move |_| {
        let caches = caches.clone();
        async move {
            let all = async {
                for cache in &caches {
                    // There is no need to wait for a stopped cache.
                    let _ = cache.ready().await;
                }
            };
            if tokio::time::timeout(patience, all).await.is_err() {
                tracing::warn!("watch caches did not sync within --storage-initialization-timeout; check the store");
            }
            Ok(())
        }
    })
}

pub(crate) fn cors(config: &Config) -> Result<Option<Cors>> {
    let origins = &config.requests.cors_allowed_origins;
    if origins.is_empty() {
        return Ok(None);
    }
    Cors::new(origins).map(Some).map_err(|why| anyhow::anyhow!("--cors-allowed-origins: {why}"))
}
