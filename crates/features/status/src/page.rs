//! The route, which makes a report for each request.
//!
//! A report names users and objects of all namespaces, so permission on the path is not enough. As with snapshots, it
//! takes a verb of its own on a virtual resource, which no role for reading or monitoring has.

use std::{
    ops::RangeInclusive,
    sync::{Arc, OnceLock, Weak},
    time::{Duration, Instant},
};

use admission::WebhookInventory;
use apimachinery::{
    meta::{GvrRef, Status, TimeForm, Timestamp},
    request::resource_info,
};
use arc_swap::ArcSwap;
use generic_server::{
    Body, async_trait,
    endpoint::Endpoint,
    health::Health,
    metrics::Metrics,
    offload,
    request::Request,
    response::{self, Response},
    server::PreparedServer,
    table::ResourceTable,
};
use http::{Method, StatusCode};
use parking_lot::Mutex;
use storage::Store;

use crate::{
    checks::{
        alerts, api_services, apis, clients, definitions, deletions, gauges, latencies,
        members::{MemberHistory, SAMPLE_INTERVAL},
        namespaces, refusals,
        resources::Resources,
        stores, symptoms, tasks, webhooks,
    },
    leftovers::{Leftover, Leftovers},
    render::to_json,
    report::{KubernetesVersion, Problem, Report},
};

/// The path of the report.
pub const PATH: &str = "/debug/status";

/// The windows over which a report can judge failures, in seconds.
pub const WINDOW_SECONDS: RangeInclusive<u64> = 1..=histograms::recent::RETENTION.as_secs();

const DEFAULT_WINDOW_SECONDS: u64 = 60;
const DEFAULT_STUCK_AFTER_SECONDS: u32 = 60;

/// The parts of a started server that a report reads.
pub struct Server {
    host: String,
    version: String,
    kubernetes: KubernetesVersion,
    started: Instant,
    tables: Vec<Arc<ArcSwap<ResourceTable>>>,
    stores: Vec<Arc<dyn Store>>,
    members: MemberHistory,
    readyz: Arc<Health>,
    metrics: Arc<Metrics>,
    authorization_is_off: bool,
}

impl Server {
    /// Takes the parts. `tables` has those of the aggregator, kube-core and apiextensions, in that order.
    pub fn new(
        server: &PreparedServer,
        tables: Vec<Arc<ArcSwap<ResourceTable>>>,
        host: &str,
        version: &str,
        kubernetes: KubernetesVersion,
    ) -> Self {
        Server {
            host: host.to_owned(),
            version: version.to_owned(),
            kubernetes,
            started: Instant::now(),
            tables,
            stores: server.stores.clone(),
            members: MemberHistory::default(),
            readyz: server.readyz.clone(),
            metrics: server.pipeline.metrics.clone(),
            authorization_is_off: false,
        }
    }

    /// Makes reports say that every authenticated user may do anything.
    pub fn without_authorization(self) -> Self {
        Server { authorization_is_off: true, ..self }
    }
}

type Source<T = Problem> = Box<dyn Fn() -> Vec<T> + Send + Sync>;

/// What reports are made from, and the endpoint that serves them. It is filled while the server is built. Clones share
/// their content.
#[derive(Clone, Default)]
pub struct Sources {
    server: Arc<OnceLock<Server>>,
    webhooks: Arc<OnceLock<WebhookInventory>>,
    others: Arc<Mutex<Vec<Source>>>,
    leftovers: Arc<OnceLock<Source<Leftover>>>,
}

impl Sources {
    /// Adds a source of problems. Each report calls it, so it must not block.
    pub fn add(&self, source: impl Fn() -> Vec<Problem> + Send + Sync + 'static) {
        self.others.lock().push(Box::new(source));
    }

    /// Sets the source of the objects whose manifests are gone, unless it is set. It must not block.
    pub fn set_leftovers(&self, source: impl Fn() -> Vec<Leftover> + Send + Sync + 'static) {
        self.leftovers.get_or_init(|| Box::new(source));
    }

    /// Sets the admission webhooks, unless they are set.
    pub fn set_webhooks(&self, webhooks: WebhookInventory) {
        self.webhooks.get_or_init(|| webhooks);
    }

    /// Sets the server, unless it is set.
    pub fn set_server(&self, server: Server) {
        let has_members = server.stores.iter().any(|store| !store.status().members.is_empty());
        if self.server.set(server).is_ok()
            && has_members
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let server = Arc::downgrade(&self.server);
            runtime.spawn(supervisor::supervise("etcd-member-history", move || sample_members(server.clone())));
        }
    }

    async fn report(&self, user: &str, stuck_after: i64, window: Duration) -> Result<Report, Status> {
        let (Some(server), Some(webhooks)) = (self.server.get(), self.webhooks.get()) else {
            return Err(Status::service_unavailable("the server is starting").with_retry_after(1));
        };
        let now = Timestamp::now();
        let mut report = Report {
            host: server.host.clone(),
            version: server.version.clone(),
            kubernetes: Some(server.kubernetes.clone()),
            time: now.text(TimeForm::Seconds),
            uptime_seconds: server.started.elapsed().as_secs() as i64,
            authorization_is_off: server.authorization_is_off,
            leftovers: Leftovers::new(self.leftovers.get().map(|source| source()).unwrap_or_default()),
            ..Report::default()
        };
        symptoms::check(server.metrics.traffic(), window, &mut report);
        let ((), resources, admission) = tokio::join!(
            stores::check(&server.stores, &server.readyz, &server.members, window, &mut report),
            Resources::read(&server.tables),
            webhooks.list()
        );
        let budgets = namespaces::read(&resources).await;
        let check = || {
            resources.check(&mut report);
            namespaces::check(budgets, &mut report);
            let outages = api_services::check(&resources, &mut report);
            gauges::check(&server.metrics.registry().gather(), &outages, now.seconds(), &mut report);
            for source in self.others.lock().iter() {
                source().into_iter().for_each(|problem| report.add(problem));
            }
            tasks::check(window, &mut report);
            webhooks::check(admission, &resources, window, &mut report);
            definitions::check(&resources, now.seconds(), &mut report);
            deletions::check(&resources, now.seconds(), stuck_after, &mut report);
            apis::check(server.metrics.traffic(), &outages, window, &mut report);
            latencies::check(server.metrics.traffic(), window, &mut report);
            alerts::name_gaps(&mut report);
            clients::check(server.metrics.traffic(), window, &mut report);
            refusals::check(server.metrics.traffic().refused_requests(), &mut report);
        };
        offload::sized(user, usize::MAX, check).await?;
        Ok(report)
    }
}

/// Records the health of etcd's members for as long as the server exists.
async fn sample_members(server: Weak<OnceLock<Server>>) {
    loop {
        tokio::time::sleep(SAMPLE_INTERVAL).await;
        let held = server.upgrade();
        let Some(Server { stores, members, .. }) = held.as_deref().and_then(OnceLock::get) else { return };
        members.record(Instant::now(), stores.iter().flat_map(|store| store.status().members).collect());
    }
}

#[async_trait]
impl Endpoint for Sources {
    async fn serve(&self, request: Request) -> Result<Response, Status> {
        if request.method != Method::GET {
            return Err(Status::method_not_allowed());
        }
        let wanted = resource_info("inspect", GvrRef::new("internal.apiserver.k8s.io", "v1", "apiservers"));
        auth::authorize_info(&*request.authorizer, &wanted, &request.user).await?;
        let stuck_after = request.query.get("stuckAfterSeconds").map_or(Ok(DEFAULT_STUCK_AFTER_SECONDS), str::parse);
        let stuck_after = stuck_after.map_err(|error| Status::bad_request(format!("stuckAfterSeconds: {error}")))?;
        let window = request.query.get("windowSeconds").map_or(Ok(DEFAULT_WINDOW_SECONDS), str::parse);
        let window = window.ok().filter(|seconds| WINDOW_SECONDS.contains(seconds));
        let window =
            window.ok_or_else(|| Status::bad_request(format!("windowSeconds must be in {WINDOW_SECONDS:?}")))?;
        let report = self.report(&request.user.name, stuck_after.into(), Duration::from_secs(window)).await?;
        Ok(response::bytes(StatusCode::OK, "application/json", Body::full(to_json(&report))))
    }
}
