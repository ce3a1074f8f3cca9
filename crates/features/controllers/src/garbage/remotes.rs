//! Tracks objects of aggregated API servers, with one follower per resource that lists and watches like any client.
//!
//! Nothing runs and no requests are sent unless an APIService points to another server. A server's objects stay in the
//! graph while it is down, so nothing is inferred from an outage.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use apimachinery::{
    Str, Value,
    meta::{GroupResource, Meta, status::Status},
    request::Verb,
};
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use storage::cache::{Everything, Followed, Follower, Scope};
use tokio::{
    task::{AbortHandle, JoinSet},
    time::{Instant, sleep, timeout},
};

use super::{
    facts::{Facts, Reference},
    graph::{Graph, Place},
    monitors::{Monitors, is_monitored},
    source::Source,
};
use crate::{
    client::Client,
    kinds::{CONCURRENT_READS, Kinds},
    remote::{self, Resource},
    routing::Routing,
};

/// The verbs a resource needs to be collected (same as upstream).
const WANTED: &[Verb] = &[Verb::Delete, Verb::List, Verb::Watch];
/// Interval between discovery requests (same as upstream). After a start or a change of an APIService, it grows to this
/// from [`BACKOFF`], because a server appears in discovery only once it has been checked.
const POLL_INTERVAL: Duration = Duration::from_secs(30);
/// Duration after which a watch is restarted.
const WATCH: Duration = Duration::from_secs(300);
/// Additional time after which a silent watch is abandoned.
const GRACE: Duration = Duration::from_secs(30);
/// Initial delay between attempts, doubled after each failure.
const BACKOFF: Duration = Duration::from_secs(1);
/// Maximum delay between attempts. A watch that has lasted as long has not failed.
const MAX_BACKOFF: Duration = Duration::from_secs(30);
/// Timeout for listing a resource before an object is orphaned.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The UIDs reported to the graph, and whether their objects were terminating. Those missing from a later list have been
/// deleted.
type Known = Arc<tokio::sync::Mutex<HashMap<Str, bool>>>;

/// The followers of aggregated resources.
pub(super) struct Remotes {
    client: Client,
    kinds: Arc<Kinds>,
    monitors: Arc<Monitors>,
    running: Mutex<HashMap<GroupResource, Running>>,
}

struct Running {
    resource: Arc<Resource>,
    known: Known,
    task: AbortHandle,
}

impl Remotes {
    pub(super) fn new(client: Client, kinds: Arc<Kinds>, monitors: Arc<Monitors>) -> Self {
        Remotes { client, kinds, monitors, running: Mutex::default() }
    }

    /// Returns whether a monitor or a follower would report an owner's deletion.
    pub(super) fn is_watched(&self, graph: &Graph<Source>, owner: &Reference) -> bool {
        if let Some(kind) = self.kinds.list().find(&owner.api_version, &owner.kind) {
            return is_monitored(kind);
        }

        // Of the resources that share a kind, only some may have a follower.
        let seen_in = graph.aggregated_plural(owner);
        let (group, _) = owner.group_version();
        self.running.lock().values().any(|Running { resource, .. }| {
            let is_own = seen_in.as_ref().is_none_or(|plural| *plural == resource.plural);
            resource.group == group && resource.kind == owner.kind && is_own
        })
    }

    /// Follows the resources of aggregated servers as they are added and removed.
    pub(super) async fn run(self: &Arc<Self>) {
        let Some(services) = self.kinds.api_services() else { return std::future::pending().await };
        let mut changes = services.cache().follow(Scope::All, Arc::new(Everything));
        let mut tasks = JoinSet::new();
        let mut routing = self.kinds.list().routing.clone();
        let mut backoff = supervisor::Backoff::new(BACKOFF, POLL_INTERVAL);
        loop {
            let others = routing.may_have_servers();
            if others || !self.running.lock().is_empty() {
                self.adapt(&mut tasks).await;
            }
            tokio::select! {
                next = self.next_routing(&routing, &mut changes) => {
                    let Some(next) = next else { return };
                    routing = next;
                    self.monitors.routing_changed();
                    backoff.reset();
                }
                () = sleep(backoff.delay()), if others => {
                    backoff.step();
                }
                Some(ended) = tasks.join_next() => {
                    supervisor::propagate(ended);
                }
            }
        }
    }

    /// Waits until the APIService of an aggregated server changes. Returns `None` once their cache has stopped. Cancel
    /// safe.
    async fn next_routing(&self, before: &Arc<Routing>, changes: &mut Follower) -> Option<Arc<Routing>> {
        loop {
            let is_reset = matches!(changes.next().await?, Followed::Reset(_));
            let routing = self.kinds.list().routing.clone();
            if is_reset || !Arc::ptr_eq(&routing, before) {
                return Some(routing);
            }
        }
    }

    async fn discover(&self) -> Result<remote::Found, Status> {
        if !self.kinds.list().routing.may_have_servers() {
            return Ok(remote::Found::default());
        }
        remote::discover(&self.client, &self.kinds, WANTED).await
    }

    /// Starts followers for new resources and stops those for resources no longer served.
    async fn adapt(self: &Arc<Self>, tasks: &mut JoinSet<()>) {
        let found = match self.discover().await {
            Ok(found) => found,
            Err(status) => {
                return tracing::debug!(error = status.message, "garbage collector failed to discover aggregated APIs");
            }
        };
        let mut running = self.running.lock();
        let is_down = |resource: &Resource| found.stale.iter().any(|(version, _)| *version == resource.api_version());
        let mut old: HashMap<GroupResource, (Arc<Resource>, Known)> = HashMap::new();
        running.retain(|name, follower| {
            let now = found.resources.iter().find(|resource| resource.name() == *name);
            let stays = now.map_or_else(|| is_down(&follower.resource), |now| *now == *follower.resource);
            if !stays {
                follower.task.abort();
                old.insert(name.clone(), (follower.resource.clone(), follower.known.clone()));
            }
            stays
        });
        for resource in found.resources {
            let name = resource.name();
            if running.contains_key(&name) {
                continue;
            }
            let resource = Arc::new(resource);
            let known = old.remove(&name).map(|(_, known)| known).unwrap_or_default();
            let (remotes, followed, told) = (self.clone(), resource.clone(), known.clone());
            let task = tasks.spawn(async move { remotes.follow(&followed, &told).await });
            running.insert(name, Running { resource, known, task });
        }
        drop(running);
        for (resource, _) in old.into_values() {
            self.monitors.forget_kind(&Source::Remote(resource));
        }
    }

    /// Lists and watches a resource. Failed lists and failed watches each have a backoff, so that a server whose watches
    /// always fail is not listed every second.
    async fn follow(&self, resource: &Arc<Resource>, known: &Known) {
        let mut list_backoff = supervisor::Backoff::new(BACKOFF, MAX_BACKOFF);
        let mut watch_backoff = supervisor::Backoff::new(BACKOFF, MAX_BACKOFF);
        loop {
            let version = match self.list(resource, known).await {
                Ok(version) => version,
                Err(status) => {
                    if list_backoff.step() == BACKOFF {
                        let resource = format!("{}.{}", resource.plural, resource.group);
                        tracing::warn!(
                            resource,
                            error = status.message,
                            "garbage collector failed to list an aggregated resource, retrying; check its APIService"
                        );
                    }
                    sleep(list_backoff.delay()).await;
                    continue;
                }
            };
            list_backoff.reset();
            self.monitors.listed(resource, &*known.lock().await);

            let began = Instant::now();
            self.watch(resource, known, version).await;
            if began.elapsed() >= MAX_BACKOFF {
                watch_backoff.reset();
            }
            sleep(watch_backoff.step()).await;
        }
    }

    /// Reports all current and deleted objects to the graph. Returns the list's resourceVersion.
    async fn list(&self, resource: &Arc<Resource>, known: &Known) -> Result<String, Status> {
        // This fails until the aggregator follows a new APIService. Before then, a stored kind could answer the list.
        self.kinds.confirm_aggregated(&resource.group, &resource.version).await?;
        // Serialize lists, so that an older one is never applied last.
        let mut known = known.lock().await;
        let (path, mut seen, mut token) = (resource.collection(""), HashSet::new(), String::new());
        let version = loop {
            let page = self.client.list_remote(&path, &token).await?;
            for item in page.get("items").and_then(Value::as_array).unwrap_or_default() {
                seen.insert(self.observe(resource, &mut known, item));
            }
            page.str_at(&["metadata", "continue"]).unwrap_or_default().clone_into(&mut token);
            if token.is_empty() {
                break page.str_at(&["metadata", "resourceVersion"]).unwrap_or_default().to_owned();
            }
        };
        for (gone, was_terminating) in known.extract_if(|uid, _| !seen.contains(uid)) {
            self.note_deletion(&gone, Some(was_terminating));
            self.monitors.removed(&gone);
        }
        Ok(version)
    }

    /// Applies watch events to the graph until a relist is needed.
    async fn watch(&self, resource: &Arc<Resource>, known: &Known, mut version: String) {
        let path = resource.collection("");
        loop {
            let began = Instant::now();
            let Ok(mut watch) = self.client.watch_remote(&path, &version, WATCH).await else { return };
            while let Ok(Some(event)) = timeout(WATCH + GRACE, watch.next()).await {
                let Ok(event) = event else { return };
                let object = event.get("object").unwrap_or(&Value::Null);
                match event.str_at(&["type"]) {
                    Some("ADDED" | "MODIFIED") => {
                        self.observe(resource, &mut *known.lock().await, object);
                    }
                    Some("DELETED") => {
                        let uid = Meta::of(object).uid();
                        let was_terminating = known.lock().await.remove(uid);
                        self.note_deletion(uid, was_terminating);
                        self.monitors.removed(uid);
                    }
                    Some("BOOKMARK") => {}
                    _ => return, // expired version or unknown event type
                }
                Meta::of(object).resource_version().clone_into(&mut version);
            }
            // Do not reconnect immediately to a server that ends each watch immediately.
            if began.elapsed() < BACKOFF {
                return;
            }
        }
    }

    /// Reports an object to the graph and returns its UID.
    fn observe(&self, resource: &Arc<Resource>, known: &mut HashMap<Str, bool>, object: &Value) -> Str {
        let (meta, facts) = (Meta::of(object), Facts::of(object));
        let uid = facts.uid.clone();
        let (namespace, name) = (meta.namespace().into(), meta.name().into());
        let was_terminating = known.insert(uid.clone(), facts.deleting);
        if facts.deleting {
            self.note_deletion(&uid, was_terminating);
        }
        if !uid.is_empty() {
            self.monitors.observe(resource, Place { kind: Source::Remote(resource.clone()), namespace, name }, facts);
        }
        uid
    }

    /// Binds the dependents of an object that is terminating or gone, if this is the first that is seen of its deletion.
    fn note_deletion(&self, uid: &str, was_terminating: Option<bool>) {
        if was_terminating == Some(false) {
            self.monitors.graph().bind_all(uid);
        }
    }

    /// Brings the graph up to date with the aggregated servers that answer. The dependents that it misses are not bound
    /// to their owner, and so outlive it.
    pub(super) async fn catch_up(&self) {
        let Ok(found) = self.discover().await else { return };
        let lists: Vec<_> = found.resources.into_iter().map(|resource| self.catch_up_with(resource)).collect();
        stream::iter(lists).buffer_unordered(CONCURRENT_READS).collect::<()>().await;
    }

    async fn catch_up_with(&self, resource: Resource) {
        let known =
            self.running.lock().get(&resource.name()).map(|follower| follower.known.clone()).unwrap_or_default();
        // Its follower logs the failure.
        let _ = timeout(TIMEOUT, self.list(&Arc::new(resource), &known)).await;
    }
}
