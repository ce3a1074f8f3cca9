//! Puts the front of a chain together: groups, stores, tasks, pages and the pipeline.

use std::sync::Arc;

use apimachinery::request::Verb;
use arc_swap::ArcSwap;
use registry::{Backing, RegistrySettings, admission::Admission, features::FeatureGate};
use storage::{Store, cache::Cache};
use tokio_util::sync::CancellationToken;
use traces::Tracer;

use super::{
    Builder, ServerError,
    builder::Front,
    checks::{Checks, HealthEndpoints, announce_readiness, storage_readiness},
    pages::Pages,
    recommended::Access,
    storage::Stores,
};
use crate::{
    delegated::ClientTrust,
    delegation::GenericServer,
    endpoint::WILDCARD,
    health::Health,
    metrics::{Metrics, MetricsEndpoint, ServedResources},
    options::HealthOptions,
    pages::{Build, register_discovery},
    pipeline::{Concurrency, Impersonation, Pipeline},
    resource::{Compiled, claim_names},
    table::{CacheMetrics, ResourceTable, StorageMetrics, StoreMetrics, loaded},
    tasks::{Task, Tasks},
    transport::{Lifecycle, Listener},
};

type Table = Arc<ArcSwap<ResourceTable>>;

/// A server whose port is bound and whose tasks run, but which accepts no connection until [`Self::serve`].
pub struct PreparedServer {
    /// The bound port.
    pub listener: Listener,
    /// The entry point of requests.
    pub pipeline: Arc<Pipeline>,
    /// The background tasks.
    pub tasks: Tasks,
    /// Canceled when `/readyz` first passes.
    pub ready: CancellationToken,
    /// The checks of `/readyz`.
    pub readyz: Arc<Health>,
    /// The main store, then the others.
    pub stores: Vec<Arc<dyn Store>>,
    /// The trace exporter.
    #[cfg(feature = "tracing")]
    pub exporting: Option<crate::tracer::Exporting>,
    /// The caches of the groups' resources.
    pub(super) caches: Vec<Arc<Cache>>,
    pub(super) trust: Option<Arc<ClientTrust>>,
}

/// What the servers of a chain have to start.
#[derive(Default)]
pub(super) struct Contents {
    /// Each server's table, and the resources to add to it.
    servers: Vec<(Table, Vec<Compiled>)>,
    tasks: Vec<Task>,
}

impl Contents {
    fn resources(&self) -> impl Iterator<Item = &Compiled> {
        self.servers.iter().flat_map(|(_, resources)| resources)
    }

    fn tables(&self) -> Vec<Table> {
        self.servers.iter().map(|(table, _)| table.clone()).collect()
    }

    /// Installs the resources, and starts the tasks.
    fn start(
        mut self,
        front: &Front,
        stores: Option<Stores>,
        access: &mut Access,
        registry: &prometheus::Registry,
    ) -> Result<Started, ServerError> {
        let (options, backing) = (&front.options, stores.as_ref().map(|stores| &stores.backing));
        let settings = backing.map_or_else(RegistrySettings::default, |backing| backing.settings.clone());
        let own_caches = self.install(backing, &access.admission);
        let caches = [&front.caches[..], &own_caches].concat();
        let tables = self.tables();
        let mut tasks = self.tasks;
        tasks.append(&mut access.tasks);
        tasks.extend(access.trust.as_ref().and_then(ClientTrust::task));
        tasks.extend(
            stores.iter().flat_map(|stores| storage_tasks(stores, &tables, &caches, &options.health, registry)),
        );
        let ready = CancellationToken::new();
        let tasks = Tasks::start_with_readiness(tasks, ready.clone())?;
        let lifecycle = front.lifecycle.clone().unwrap_or_else(|| Lifecycle::new(options.serving.shutdown.clone()));
        Ok(Started { stores, settings, tables, own_caches, caches, tasks, ready, lifecycle })
    }

    /// Adds the resources to their tables, and returns their caches.
    fn install(&mut self, backing: Option<&Backing>, admission: &Arc<dyn Admission>) -> Vec<Arc<Cache>> {
        let mut caches = Vec::new();
        for (table, resources) in &mut self.servers {
            for resource in resources.drain(..) {
                let name = resource.row().group.clone();
                let added = resource.install(backing, admission);
                caches.extend(added[0].registry.iter().filter_map(|registry| registry.running_cache().cloned()));
                table.rcu(|table| {
                    let known = table.group(&name).into_iter().flat_map(|rows| rows.entries());
                    table.with_group(&name, known.chain(&added).cloned().collect())
                });
            }
        }
        caches
    }
}

impl Builder {
    /// Does all that [`Self::start`] does except TLS, for a program that connects more to the pipeline before it
    /// serves.
    ///
    /// # Errors
    /// See [`ServerError`].
    #[doc(hidden)]
    #[boxed::future]
    pub async fn prepare(mut self) -> Result<PreparedServer, ServerError> {
        let contents = self.take_contents()?;
        self.prepare_with(contents).await
    }

    /// Collects the groups and tasks of the chain, and checks the definitions.
    pub(super) fn take_contents(&mut self) -> Result<Contents, ServerError> {
        let mut own = Some(std::mem::take(&mut self.deferred));
        let mut contents = Contents::default();
        for server in self.server.chain() {
            let deferred = match own.take() {
                Some(own) => own,
                None => {
                    let deferred = std::mem::take(&mut *server.deferred.lock());
                    if let Some(setting) = deferred.front_setting {
                        return Err(ServerError::NotFront { server: server.name, setting });
                    }
                    deferred
                }
            };
            let mut resources = Vec::new();
            for group in deferred.groups {
                resources.extend(group.into_resources()?);
            }
            contents.servers.push((server.table.clone(), resources));
            contents.tasks.extend(deferred.tasks);
        }
        claim_names(contents.servers.iter_mut().flat_map(|(_, resources)| resources))?;
        self.front.check_policy_choice(contents.resources().map(Compiled::row))?;
        Ok(contents)
    }

    pub(super) async fn prepare_with(mut self, contents: Contents) -> Result<PreparedServer, ServerError> {
        let mut front = std::mem::take(&mut self.front);
        front.options.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        let (metrics, shown_metrics) = front.metrics.take().unwrap_or_else(|| (Metrics::new(), Default::default()));
        let registry = metrics.registry();
        register_discovery(registry);
        outbound::register_requests(registry);
        let rows = || contents.resources().map(Compiled::row);
        let needs_store = rows().any(|row| row.is_stored());
        let needs_namespaces = rows().any(|row| row.namespaced && row.verbs.contains(Verb::Create));

        let mut access = front.take_access(needs_namespaces, &contents.tables(), registry).await?;
        #[cfg(feature = "tracing")]
        let (tracer, exporting) = front.take_tracing(self.server.name, registry)?.unzip();
        #[cfg(not(feature = "tracing"))]
        let tracer = None;
        front.open_auditor(&contents.resources().map(Compiled::row).collect(), registry)?;
        let listener = front.take_listener()?;
        let encryption = front.open_encryption(rows().filter(|row| row.is_stored()).collect(), registry).await?;
        let stores = front.take_stores(needs_store).await?.map(|stores| stores.encrypted(encryption));
        let started = contents.start(&front, stores, &mut access, registry)?;

        let health = started.health(&front);
        let readyz = health.readyz.clone();
        let (checks, tasks, ready) = (readyz.clone(), started.tasks.clone(), started.ready.clone());
        let announce = move || announce_readiness(checks.clone(), tasks.clone(), ready.clone());
        supervisor::spawn("readiness", started.lifecycle.requested(), announce);
        let build = front.build.take().unwrap_or_else(|| library_build(&started.settings));
        build.describe(&metrics);
        let pages = Pages {
            settings: &started.settings,
            tables: started.tables.clone(),
            address: listener.local_addr(),
            health,
            metrics: MetricsEndpoint(metrics.clone(), shown_metrics),
            build: &build,
            flow_control: front.flow_control.clone(),
            profiling: front.options.profiling,
        };
        let (trust, server) = (access.trust.clone(), pages.attach(self));
        started.sweep_metrics(&server, &metrics);
        let pipeline = Arc::new(started.pipeline(server, front, access, tracer, metrics));
        let Started { tasks, ready, stores, own_caches, .. } = started;
        Ok(PreparedServer {
            listener,
            pipeline,
            tasks,
            ready,
            readyz,
            stores: stores.into_iter().flat_map(Stores::into_all).collect(),
            #[cfg(feature = "tracing")]
            exporting,
            caches: own_caches,
            trust,
        })
    }
}

/// A chain whose resources are installed and whose tasks run.
struct Started {
    stores: Option<Stores>,
    settings: RegistrySettings,
    tables: Vec<Table>,
    /// The caches of the groups' resources.
    own_caches: Vec<Arc<Cache>>,
    /// All caches that readiness depends on.
    caches: Vec<Arc<Cache>>,
    tasks: Tasks,
    ready: CancellationToken,
    lifecycle: Lifecycle,
}

impl Started {
    fn health(&self, front: &Front) -> HealthEndpoints {
        let checks = Checks {
            options: &front.options.health,
            lifecycle: &self.lifecycle,
            stores: self.stores.as_ref(),
            caches: &self.caches,
            tasks: &self.tasks,
            own: &front.checks,
            of_tasks: &front.task_checks,
        };
        checks.endpoints()
    }

    /// Makes the metrics of a resource end when the chain stops serving it.
    fn sweep_metrics(&self, front: &GenericServer, metrics: &Arc<Metrics>) {
        let (tables, versions) = (self.tables.clone(), front.versions.clone());
        metrics.follow(move || {
            let (tables, mut served) = (loaded(&tables).ok()?, ServedResources::default());
            for remote in versions.as_ref()?.remote()? {
                served.add(&remote.group, &remote.version, "");
            }
            for entry in tables.iter().flat_map(|table| table.entries()) {
                let resource = if entry.endpoints.contains_key(WILDCARD) { "" } else { entry.row.plural.as_str() };
                served.add(&entry.row.group, &entry.row.version, resource);
            }
            Some(served)
        });
        let metrics = Arc::downgrade(metrics);
        let sweep = move || Metrics::sweep_periodically(metrics.clone());
        supervisor::spawn("metrics-sweep", self.lifecycle.requested(), sweep);
    }

    fn pipeline(
        &self,
        server: Arc<GenericServer>,
        front: Front,
        access: Access,
        tracer: Option<Tracer>,
        metrics: Arc<Metrics>,
    ) -> Pipeline {
        let (requests, features) = (&front.options.requests, &self.settings.features);
        Pipeline {
            front: server,
            tracer,
            auditor: front.auditor,
            authentication: access.authentication,
            impersonation: Impersonation::new(
                features.enabled(FeatureGate::ConstrainedImpersonation),
                metrics.registry(),
            ),
            authorizer: access.authorizer,
            authorizes_selectors: features.enabled(FeatureGate::AuthorizeWithSelectors),
            concurrency: match front.flow_control {
                Some(control) => {
                    Concurrency::Fair { control, tables: self.tables.clone(), patience: requests.timeout() / 4 }
                }
                None => Concurrency::in_flight(requests.max_reads, requests.max_writes),
            },
            ready: requests.refused_until_ready.then(|| self.ready.clone()),
            cors: front.cors,
            request_timeout: requests.timeout(),
            min_watch_timeout: self.settings.min_watch_timeout,
            compress: features.enabled(FeatureGate::APIResponseCompression),
            serves_cbor: features.enabled(FeatureGate::CBORServingAndStorage),
            parts_with_strangers: features.enabled(FeatureGate::UnauthenticatedHTTP2DOSMitigation),
            metrics,
            lifecycle: self.lifecycle.clone(),
        }
    }
}

/// Registers the metrics of the stores and caches, and returns the tasks that watch over them.
fn storage_tasks(
    stores: &Stores,
    tables: &[Table],
    caches: &[Arc<Cache>],
    options: &HealthOptions,
    registry: &prometheus::Registry,
) -> [Task; 2] {
    registry::register_storage_operations(registry);
    registry.register(Box::new(CacheMetrics::new(tables.to_vec()))).expect("each name is registered once");
    registry.register(Box::new(StoreMetrics::default())).expect("each name is registered once");
    let counts = StorageMetrics::new(registry, stores.backing.store.clone(), tables.to_vec());
    [
        counts.with_overrides(stores.overrides.clone()).task(options.object_count_period, options.store_size_period),
        storage_readiness(caches.to_vec(), options.cache_sync_timeout),
    ]
}

fn library_build(settings: &RegistrySettings) -> Build {
    let date = "1970-01-01T00:00:00Z".to_owned();
    let version = apimachinery::compatibility::version_of(settings.versions.binary()).to_owned();
    Build { version, commit: "", tree_state: "", date, versions: settings.versions }
}
