//! Runs one task per remote server, which keeps its availability, discovery and OpenAPI documents up to date. A slow
//! server therefore delays no other.

use std::{
    collections::HashMap,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use apimachinery::meta::GroupVersion;
use generic_server::tasks::{Task, TaskContext, TaskResult};
use registry::Registry;
use storage::cache::CacheEntry;
use tokio::{
    sync::{mpsc, watch},
    task::{AbortHandle, JoinSet},
    time::timeout,
};

use crate::{
    availability,
    backends::{Backend, Backends},
    download::backoff,
    metrics,
    remote_discovery::Refresher,
    remote_openapi,
    triggers::{SERVICE_NAME, Triggers},
};

/// The interval between checks of a server whose Service does not change.
const INTERVAL: Duration = Duration::from_secs(10);
/// The longest that readiness waits for the first checks.
const FIRST_CHECKS: Duration = Duration::from_secs(5);

/// Returns the task that monitors the remote servers. It is ready once those known at startup have been checked, so
/// that a ready server does not report a working API as unavailable.
pub(crate) fn task(registry: Arc<Registry>, backends: Arc<Backends>) -> Task {
    let task = Task::new("apiservice-status-remote-available-controller", move |cx| {
        let monitors = Monitors { registry: registry.clone(), backends: backends.clone() };
        async move { cx.cancel_token().run_until_cancelled(monitors.run(&cx)).await.unwrap_or(Ok(())) }
    });
    task.after("start-kube-aggregator-informers")
}

/// A guard that is held until a server has been checked.
type Unchecked = Option<mpsc::Sender<()>>;

#[derive(Clone)]
struct Monitors {
    registry: Arc<Registry>,
    backends: Arc<Backends>,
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
                    Some(Err(error)) = tasks.join_next() => match error.is_panic() {
                        true => return Err(error.into()),
                        false => triggers.prune(),
                    },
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
        let (mut discovery, mut failures, mut was_available) = (Refresher::default(), 0, false);
        loop {
            // Until then the service is unknown, not missing.
            while backend.resolver.ready().await.is_err() {
                let _ = timeout(INTERVAL, trigger.changed()).await;
            }
            let inputs = self.inputs(backend);
            let found = availability::probe(backend).await;
            let before = backend.state.swap(Arc::new(found.clone()));
            if let (Err(why), Ok(())) = (&found, &*before) {
                metrics::lost(&backend.name(), why.reason);
            }
            let has_address = found.as_ref().err().is_none_or(|why| why.reason == availability::PROBE_FAILED);
            if (!has_address || found.is_err() && before.is_ok()) && backend.fresh.swap(false, Ordering::AcqRel) {
                self.backends.changed();
            }
            if found.is_ok() && !was_available {
                changed.send_replace(());
            }
            was_available = found.is_ok();
            // A client that waits for the condition finds the resources in discovery.
            if was_available && discovery.refresh(backend).await {
                self.backends.changed();
                changed.send_replace(());
            }
            drop(unchecked.take());
            let is_written = availability::report(&self.registry, backend, &found).await;
            // As upstream, discovery does not depend on the probe.
            if !was_available && has_address && discovery.refresh(backend).await {
                self.backends.changed();
            }
            let is_well = was_available && is_written && backend.is_fresh();
            failures = if is_well { 0 } else { u32::saturating_add(failures, 1) };
            let new_inputs = async { while trigger.changed().await.is_ok() && self.inputs(backend) == inputs {} };
            let _ = timeout(backoff(failures, INTERVAL), new_inputs).await;
        }
    }

    /// Returns numbers that change with what a check depends on: the APIService's creation, its Service and its endpoints.
    fn inputs(&self, backend: &Backend) -> Vec<u64> {
        let (resolver, namespace, name) = (&backend.resolver, &backend.service.namespace, &backend.service.name);
        let caches = (self.registry.cache().synced(), resolver.services.synced(), resolver.slices.synced());
        let (Ok(registered), Ok(services), Ok(slices)) = caches else { return Vec::new() };
        let registered = registered.get(&self.registry.key("", &backend.name())).and_then(CacheEntry::object);
        let service = services.get(&format!("{}{namespace}/{name}", resolver.service_prefix));
        let prefix = format!("{}{namespace}/", resolver.slice_prefix);
        let slices = slices.range(&prefix, None).filter_map(CacheEntry::object);
        let slices = slices.filter(|slice| slice.labels().get(SERVICE_NAME) == Some(name.as_str()));
        let created = registered.map(|object| object.create_revision());
        let objects = service.and_then(CacheEntry::object).into_iter().chain(slices);
        created.into_iter().chain(objects.map(|object| object.serial())).collect()
    }
}
