//! Runs one task per remote server, which keeps its availability, discovery and OpenAPI documents up to date. A slow
//! server therefore delays no other.

use std::{
    collections::HashMap,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use apimachinery::meta::GroupVersion;
use arc_swap::ArcSwap;
use futures_util::future::join;
use generic_server::{
    table::ResourceTable,
    tasks::{Task, TaskContext, TaskResult},
};
use registry::{Registry, Unavailable};
use storage::cache::CacheEntry;
use tokio::{
    sync::{mpsc, watch},
    task::{AbortHandle, JoinSet},
    time::{sleep, timeout},
};

use crate::{
    availability,
    backends::{Backend, Backends},
    check_policy::{Finding, INTERVAL, Standing, Step},
    download::backoff,
    events::Events,
    metrics,
    problem::{Cause, service_remedy},
    remote_discovery::Refresher,
    remote_openapi,
    reports::Reports,
    triggers::Triggers,
};

/// The shortest interval at which failed requests bring a check forward.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The longest that readiness waits for the first checks.
const FIRST_CHECKS: Duration = Duration::from_secs(5);

/// Returns the task that monitors the remote servers. It is ready once those known at startup have been checked, so
/// that a ready server does not report a working API as unavailable.
pub(crate) fn task(registry: Arc<Registry>, backends: Arc<Backends>, core: Arc<ArcSwap<ResourceTable>>) -> Task {
    let task = Task::new("apiservice-status-remote-available-controller", move |cx| {
        let monitors = Monitors { registry: registry.clone(), backends: backends.clone(), core: core.clone() };
        async move { cx.cancel_token().run_until_cancelled(monitors.run(&cx)).await.unwrap_or(Ok(())) }
    });
    task.after("start-kube-aggregator-informers").serving_reads()
}

/// A guard that is held until a server has been checked.
type Unchecked = Option<mpsc::Sender<()>>;

#[derive(Clone)]
struct Monitors {
    registry: Arc<Registry>,
    backends: Arc<Backends>,
    /// The built-in resources, among them events.
    core: Arc<ArcSwap<ResourceTable>>,
}

impl Monitors {
    async fn run(&self, cx: &TaskContext) -> TaskResult {
        let (unchecked, mut checked) = mpsc::channel(1);
        let readiness = async {
            let _ = timeout(FIRST_CHECKS, checked.recv()).await;
            cx.ready();
        };
        tokio::join!(self.supervise(Some(unchecked)), readiness).0
    }

    /// Starts and stops tasks as backends come and go.
    async fn supervise(&self, mut unchecked: Unchecked) -> TaskResult {
        let (mut tasks, mut triggers) = (JoinSet::new(), Triggers::new(self.registry.cache(), &self.backends.resolver));
        let mut running: HashMap<GroupVersion, (Arc<Backend>, AbortHandle)> = HashMap::new();
        loop {
            let all = self.backends.by_version();
            let gone =
                running.extract_if(|version, (old, _)| all.get(version).is_none_or(|new| !Arc::ptr_eq(old, new)));
            gone.for_each(|(_, (_, task))| task.abort());
            for (version, backend) in all.iter() {
                running.entry(version.clone()).or_insert_with(|| {
                    let trigger = triggers.subscribe(&backend.service);
                    (backend.clone(), tasks.spawn(self.clone().monitor(backend.clone(), trigger, unchecked.clone())))
                });
            }
            unchecked = None;
            loop {
                tokio::select! {
                    () = self.backends.replaced.notified() => break,
                    () = triggers.relay(&self.backends) => {}
                    Some(ended) = tasks.join_next() => {
                        supervisor::propagate(ended);
                        triggers.prune();
                    }
                }
            }
        }
    }

    async fn monitor(self, backend: Arc<Backend>, trigger: watch::Receiver<()>, unchecked: Unchecked) {
        let (changed, changes) = watch::channel(());
        tokio::join!(self.check(&backend, trigger, &changed, unchecked), remote_openapi::follow(&backend, changes));
    }

    /// Checks a server at intervals, and when `trigger` signals new inputs. Signals `changed` when its OpenAPI
    /// documents may have changed.
    async fn check(
        &self,
        backend: &Backend,
        mut trigger: watch::Receiver<()>,
        changed: &watch::Sender<()>,
        mut unchecked: Unchecked,
    ) {
        let (mut discovery, mut failures) = (Refresher::default(), 0);
        let mut standing = if backend.state.load().is_ok() { Standing::Inherited } else { Standing::Unavailable };
        let mut events = Events::new(self.registry.clone(), self.core.clone(), backend.name());
        let mut created = None;
        let mut reports = Reports::default();
        loop {
            // Until then the service is unknown, not missing.
            while backend.resolver.ready().await.is_err() {
                let _ = timeout(INTERVAL, trigger.changed()).await;
            }
            let inputs = self.inputs(backend);
            // An APIService that is recreated with the same spec keeps its backend.
            if std::mem::replace(&mut created, inputs.0) != inputs.0 {
                backend.confirmed.store(false, Ordering::Release);
                self.backends.changed();
                events.clear();
            }
            let (finding, found) = availability_of(backend).await;
            backend.state.store(Arc::new(found.clone()));
            failures = u32::saturating_add(failures, 1);
            for step in finding.steps(standing) {
                match step {
                    Step::CountLoss => {
                        if let Err(why) = &found {
                            metrics::lost(&backend.name(), why.reason);
                        }
                    }
                    Step::ExpireDiscovery => self.expire_discovery(backend),
                    Step::RefreshDiscovery => self.refresh_discovery(backend, &mut discovery, changed).await,
                    Step::RefreshOpenApi => changed.send_replace(()),
                    Step::Report => {
                        drop(unchecked.take());
                        let is_written = self.report(backend, &found, &discovery, &mut events, &mut reports).await;
                        if is_written && finding == Finding::Available && backend.is_fresh() {
                            failures = 0;
                        }
                    }
                }
            }
            standing = finding.standing();
            let new_inputs = async { while trigger.changed().await.is_ok() && self.inputs(backend) == inputs {} };
            tokio::select! {
                // The stored condition may describe the old inputs.
                () = new_inputs => reports = Reports::default(),
                () = sleep(backoff(failures, finding.interval())) => {}
                _ = join(sleep(RECHECK_INTERVAL), backend.recheck.notified()) => {}
            }
        }
    }

    fn expire_discovery(&self, backend: &Backend) {
        if backend.fresh.swap(false, Ordering::AcqRel) {
            self.backends.changed();
        }
    }

    async fn refresh_discovery(&self, backend: &Backend, discovery: &mut Refresher, changed: &watch::Sender<()>) {
        if discovery.refresh(backend).await {
            self.backends.changed();
            if backend.state.load().is_ok() {
                changed.send_replace(());
            }
        }
    }

    /// Writes the result of a check, and returns whether that succeeded.
    async fn report(
        &self,
        backend: &Backend,
        found: &Result<(), Unavailable>,
        discovery: &Refresher,
        events: &mut Events,
        reports: &mut Reports,
    ) -> bool {
        if self.registry.lister().is_read_only() {
            return true;
        }
        match found {
            Err(why) if let Some(remedy) = service_remedy(why.reason) => {
                // The event is in the namespace `default`, whose readers may not know the Service.
                events.warn(why.reason, format!("its Service cannot be used; {remedy}")).await;
            }
            _ => events.clear(),
        }
        let openapi = backend.openapi_problems.iter().find_map(|problem| problem.load_full());
        availability::report(&self.registry, backend, found, discovery.problem().or(openapi.as_deref()), reports).await
    }

    /// Returns numbers that change with what a check depends on: the APIService's creation, its Service and its endpoints.
    fn inputs(&self, backend: &Backend) -> (Option<u64>, Vec<u64>) {
        let (all, key) = (self.registry.cache().synced().ok(), self.registry.key("", &backend.name()));
        let created = all.and_then(|all| all.get(&key).and_then(CacheEntry::object).map(|it| it.create_revision()));
        (created, backend.resolver.serials(&backend.service))
    }
}

/// Checks a server, and returns the finding with what the `Available` condition says about it.
async fn availability_of(backend: &Backend) -> (Finding, Result<(), Unavailable>) {
    if let Err(why) = backend.resolver.check(&backend.service) {
        return (Finding::NoEndpoints, Err(why));
    }
    let Err(problem) = availability::probe(backend).await else { return (Finding::Available, Ok(())) };
    let why = Unavailable { reason: availability::PROBE_FAILED, message: problem.explained(&backend.service) };
    let is_known = matches!(&**backend.state.load(), Err(before) if before.message == why.message);
    if !problem.response.is_empty() && !is_known {
        tracing::warn!(
            apiservice = backend.name(),
            error = problem.text,
            response = problem.response,
            "an aggregated API server refused its availability check"
        );
    }
    match problem.cause {
        Cause::Status(_) => (Finding::Refusing, Err(why)),
        _ => (Finding::Unreachable, Err(why)),
    }
}
