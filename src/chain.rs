//! The server chain: aggregator → kube-core → apiextensions → 404, built in reverse order.

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use admission::{Manifests, Policies, RestMapper};
use anyhow::{Context as _, Result};
use apimachinery::{Str, meta::ip::Cidr};
use arc_swap::ArcSwap;
use audit::Auditor;
use generic_server::{
    flow_control::FlowControl,
    metrics::Metrics,
    openapi::Described,
    pages::{OpenApi, register_discovery},
    pipeline::{Concurrency, Cors, Impersonation, Pipeline},
    table::{CacheMetrics, ResourceTable, StorageMetrics, StoreMetrics},
    tasks::{Task, Tasks},
    transport::Lifecycle,
};
use kube_core::{allocators, allocators::Reconciler, groups::rbac::Rbac, node_authorizer::NodeAuthorizer};
use outbound::egress::Network;
use registry::{
    Backing, Listers, Placement, Registries, RegistrySettings, features::Minor, register_storage_operations,
};
use storage::{Store, cache::Cache};
use tokio_util::sync::CancellationToken;

use crate::{
    admission_chain, auditing, authorization, config::Config, controllers::controllers, encryption, health::Healths,
    identity, pages, pki::Pki, remotes, stores, tracer, tracer::Exporting, version,
};

/// The server chain, ready to serve, and the components that must shut down with it.
pub struct Chain {
    /// The way in.
    pub pipeline: Arc<Pipeline>,
    /// What runs beside the requests.
    pub tasks: Tasks,
    /// Who did what; its backends are emptied when no request is left.
    pub auditor: Option<Arc<Auditor>>,
    /// Sends traces; ended when no request is left.
    pub exporting: Option<Exporting>,
    /// Closed last.
    pub store: Arc<dyn Store>,
    /// Those of single resources, closed with it.
    pub others: Vec<Arc<dyn Store>>,
}

/// The tables of the three servers: they exist before the servers do, and change while these run.
#[derive(Clone, Default)]
struct ServerTables {
    aggregator: Arc<ArcSwap<ResourceTable>>,
    core: Arc<ArcSwap<ResourceTable>>,
    custom: Arc<ArcSwap<ResourceTable>>,
}

impl ServerTables {
    /// In the order of the chain.
    fn all(&self) -> Vec<Arc<ArcSwap<ResourceTable>>> {
        vec![self.aggregator.clone(), self.core.clone(), self.custom.clone()]
    }
}

/// Opens the store, then builds and links the servers: listers first, then authorization and admission, then
/// registries.
pub async fn build(config: &Config, pki: &Pki, lifecycle: Lifecycle, address: SocketAddr) -> Result<Chain> {
    if config.features.is_on("NativeHistograms") {
        histograms::enable_native();
    }
    let metrics = Metrics::new();
    let registry = metrics.registry();
    version::build(&config.version, config.versions).describe(&metrics);
    config.features.describe(registry);
    let following = lifecycle.stopped_listening();
    let host = Str::from(crate::pki::host_name().unwrap_or_else(|| "localhost".to_owned()));
    let server = kube_core::server_name(&host);
    kube_core::capabilities::allow_privileged(config.allow_privileged);

    // How others are reached.
    let egress = remotes::egress(config, registry)?;

    // What reads.
    let stores = stores::open(config, &egress).await?;
    let store = stores.main.clone();
    let encryption = encryption::open(config, (&server, registry), following).await?;
    let backing = Backing {
        store: store.clone(),
        encryption: encryption.clone(),
        root: config.storage.prefix.as_str().into(),
        settings: settings(config, stores.placement.clone()),
    };
    let listers = Listers::start(&kube_core::resources_as(&backing.settings), &backing);
    let resolver = listers.services(config.proxying.route_to_endpoints, egress.clone());

    // Who decides.
    let rbac = Arc::new(Rbac::new(&listers));
    let nodes = Arc::new(NodeAuthorizer::new(&listers, &backing.settings.features));
    let authorizer = authorization::authorizer(config, &rbac, &nodes, registry, (&server, &egress), following)?;
    let tables = ServerTables::default();
    let policies = Policies::new(&listers, RestMapper(tables.all()), authorizer.clone(), resolver.clone());
    policies.register(registry);
    let configs = config.admission.configs.clone();
    let manifests = Manifests::new(configs, kube_core::resources(), registry, &server, following.clone());
    let deciding = (&policies, &manifests);
    let plugins_see = RestMapper(tables.all());
    let admission = admission_chain::chain(config, &listers, &plugins_see, deciding, (rbac, &authorizer), registry)?;
    let flow_control = flow_control(config, &metrics);

    // What writes: the servers, last one first.
    let extensions = apiextensions::build(apiextensions::ExtensionsOptions {
        backing: &backing,
        admission: &admission,
        services: &resolver,
        table: &tables.custom,
    });
    extensions.metrics.register(registry);
    let core = kube_core::build(kube_core::CoreOptions {
        backing: &backing,
        listers: &listers,
        admission: &admission,
        authorizer: &authorizer,
        table: &tables.core,
        delegate: extensions.server,
        network: &service_network(config, address.port()),
        tokens: identity::bearer_tokens(config, &metrics, (&server, &egress), following)?,
        service_accounts: identity::service_accounts(config, pki, &metrics).await?,
        metrics: registry,
        trust: identity::trust(config, pki)?,
        kubelets: remotes::kubelets(config, pki, &egress, registry)?,
        address: identity::public_address(config, address),
        peer_address: remotes::peer_address(config, address.port()),
        host,
        leadership: config.leadership,
        flow_control: flow_control.as_ref(),
    })
    .map_err(|why| anyhow::anyhow!("kubelet certificates: {why}"))?;
    let front_proxy = remotes::proxy_client(pki)?;
    let aggregator = aggregator::build(aggregator::AggregatorOptions {
        backing: &backing,
        admission: &admission,
        table: tables.aggregator.clone(),
        delegate: core.server,
        core: tables.core.clone(),
        custom: tables.custom.clone(),
        resolver,
        client: front_proxy.clone(),
        address: identity::public_address(config, address),
        rejects_redirects: config.proxying.reject_redirects,
        peers: remotes::peers(config, &listers, &egress, (&server, &front_proxy, address.port()), registry)?,
    })
    .map_err(|why| anyhow::anyhow!("--peer-ca-file: {why}"))?;

    // What runs beside the requests.
    let mut caches: Vec<_> = listers.values().map(|lister| lister.cache().clone()).collect();
    caches.extend([&extensions.definitions, &aggregator.registry].map(|r| r.cache().clone()));
    let storage_metrics = observe_storage(registry, &store, &tables, &aggregator)?;
    let own = [
        storage_metrics.task(config.storage.count_period, config.storage.size_period),
        storage_readiness(caches.clone(), config.storage.initialization_timeout),
    ];
    let storage_versions = storage_versions(config, &core.registries, &tables);
    let (controllers, pipeline_slot) =
        controllers(config, pki, (&listers, extensions.definitions.lister(), tables.all()), registry)?;
    let tasks = core.tasks.into_iter().chain(extensions.tasks).chain(aggregator.tasks).chain(own);
    let tasks = tasks.chain(storage_versions).chain(controllers);
    let tasks = Tasks::start(tasks.collect::<Vec<_>>()).context("tasks")?;

    // The way in.
    let health =
        Healths { config, lifecycle: &lifecycle, store: &store, encryption: encryption.as_ref(), tasks: &tasks };
    let pages = pages::Sources {
        config,
        metrics: &metrics,
        flow_control: flow_control.as_ref(),
        embedded: stores.embedded.clone(),
        tables: tables.all(),
        openapi: OpenApi::new(
            tables.all(),
            pages::published(extensions.definitions.lister().clone()),
            Described {
                version: Minor(config.versions.emulated),
                cbor: serves_cbor(config),
                enums: config.features.is_on("OpenAPIEnums"),
            },
        ),
        checks: health.checks(caches),
    };
    let front = pages.attach(aggregator.builder);
    let auditor = auditing::auditor(config, &egress, &audit::Metrics::new(registry))?;
    let (tracer, exporting) = tracer::tracer(config, &server, egress.to(Network::ControlPlane).cloned(), registry);
    let pipeline = Pipeline {
        front,
        tracer,
        auditor: auditor.clone(),
        authentication: identity::authentication(config, pki, core.tokens, &metrics, following)?,
        impersonation: Impersonation::new(config.features.is_on("ConstrainedImpersonation"), registry),
        authorizer,
        authorizes_selectors: config.features.is_on("AuthorizeWithSelectors"),
        concurrency: concurrency(config, flow_control, tables.all()),
        ready: config.requests.refused_until_ready.then(|| first_ready(&tasks)),
        cors: cors(config)?,
        request_timeout: request_timeout(config),
        compress: config.features.is_on("APIResponseCompression"),
        serves_cbor: serves_cbor(config),
        parts_with_strangers: config.features.is_on("UnauthenticatedHTTP2DOSMitigation"),
        metrics: metrics.clone(),
        lifecycle,
    };
    let pipeline = Arc::new(pipeline);
    pipeline_slot.open(&pipeline);
    let others = stores.others();
    Ok(Chain { pipeline, tasks, auditor, exporting, store, others })
}

/// Is cancelled when all tasks are ready for the first time.
fn first_ready(tasks: &Tasks) -> CancellationToken {
    let (ready, tasks) = (CancellationToken::new(), tasks.clone());
    let told = ready.clone();
    tokio::spawn(async move {
        tasks.wait_ready().await;
        told.cancel();
    });
    ready
}

/// Whether documents may be CBOR.
fn serves_cbor(config: &Config) -> bool {
    config.features.is_on("CBORServingAndStorage")
}

/// Adds what is counted of the store, of caches and of aggregated servers to what the server shows.
fn observe_storage(
    registry: &prometheus::Registry,
    store: &Arc<dyn Store>,
    tables: &ServerTables,
    aggregator: &aggregator::Aggregator,
) -> Result<StorageMetrics> {
    let available = aggregator::Availability::new(aggregator.registry.cache().clone());
    registry.register(Box::new(available)).context("metrics of APIServices")?;
    register_storage_operations(registry);
    register_discovery(registry);
    outbound::register_requests(registry);
    registry.register(Box::new(CacheMetrics::new(tables.all()))).context("metrics of the caches")?;
    registry.register(Box::new(StoreMetrics::default())).context("metrics of the store")?;
    Ok(StorageMetrics::new(registry, store.clone(), tables.all()))
}

/// Writes which versions this server reads and writes, where that is served.
fn storage_versions(config: &Config, registries: &Registries, tables: &ServerTables) -> Option<Task> {
    let registry = registries.get("internal.apiserver.k8s.io", "storageversions")?;
    let host = crate::pki::host_name().unwrap_or_else(|| "localhost".to_owned());
    let task = || kube_core::groups::apiserverinternal::storage_versions(registry, RestMapper(tables.all()), &host);
    config.features.is_on("StorageVersionAPI").then(task)
}

fn request_timeout(config: &Config) -> Duration {
    Some(config.requests.timeout).filter(|timeout| !timeout.is_zero()).unwrap_or(Duration::from_secs(60))
}

/// Priority levels share the places of both limits.
fn flow_control(config: &Config, metrics: &Metrics) -> Option<Arc<FlowControl>> {
    let requests = &config.requests;
    let total = requests.max_reads.saturating_add(requests.max_writes);
    let levels = || flowcontrol::Levels::new(total, flowcontrol::Metrics::new(metrics.registry()));
    requests.priority_and_fairness.then(|| Arc::new(FlowControl::new(levels())))
}

/// How many requests run at once, and which.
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

/// What services take their addresses and ports from.
fn service_network(config: &Config, port: u16) -> allocators::NetworkSettings {
    let address = config.serving.public_address();
    let ranges = config.services.cluster_ip_ranges.iter();
    allocators::NetworkSettings {
        ranges: ranges.map(|range| Cidr { ip: range.network, prefix: range.prefix }).collect(),
        node_ports: config.services.node_ports,
        // An address that nobody else could use is not written down as one of the service's.
        reconciler: if address.is_some() { config.services.reconciler } else { Reconciler::None },
        address: address.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST)),
        port,
        kubernetes_node_port: config.services.kubernetes_node_port,
    }
}

/// What flags say of all stored resources.
fn settings(config: &Config, placement: Placement) -> RegistrySettings {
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

/// Is done when the caches are filled, or have had their time (`--storage-initialization-timeout`).
fn storage_readiness(caches: Vec<Arc<Cache>>, patience: Duration) -> Task {
    Task::new("storage-readiness", move |_| {
        let caches = caches.clone();
        async move {
            let all = async {
                for cache in &caches {
                    // A cache that was stopped has nothing to wait for.
                    let _ = cache.ready().await;
                }
            };
            if tokio::time::timeout(patience, all).await.is_err() {
                tracing::warn!("some watch caches are not filled yet, going on without them");
            }
            Ok(())
        }
    })
}

fn cors(config: &Config) -> Result<Option<Cors>> {
    let origins = &config.requests.cors_allowed_origins;
    if origins.is_empty() {
        return Ok(None);
    }
    Cors::new(origins).map(Some).map_err(|why| anyhow::anyhow!("--cors-allowed-origins: {why}"))
}
