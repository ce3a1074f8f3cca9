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
    json::scan,
    meta::{GrRef, GroupResource, Meta, status::Status},
    request::Verb,
};
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use registry::{Derived, Lister};
use storage::cache::{Everything, Followed, Follower, Scope, Snapshot};
use tokio::{
    task::{AbortHandle, JoinSet},
    time::{Instant, sleep, timeout},
};

use super::{
    facts::{Facts, Reference},
    graph::Place,
    monitors::{Monitors, is_monitored},
    source::Source,
};
use crate::{
    client::Client,
    kinds::{CONCURRENT_READS, Kinds, StoredKind},
    remote::{self, Resource},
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
/// Maximum delay between attempts.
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
    others: Mutex<Others>,
}

/// The APIServices that point to another server, or may do so because they are unreadable.
#[derive(Default)]
struct Others(Derived<()>);

impl Others {
    /// Returns whether any of them has changed.
    fn update(&mut self, services: &Lister, snapshot: &Snapshot) -> bool {
        self.0.update(services, snapshot, |object, _| {
            let json = object.json();
            Ok(scan::field(&json, &["spec", "service"]).is_some_and(|service| service.starts_with(b"{")).then_some(()))
        })
    }

    /// Waits until one of them changes, which the APIServices of CRDs do not cause. Returns `None` once the cache has
    /// stopped. Cancel safe.
    async fn changed(&mut self, services: &Lister, changes: &mut Follower) -> Option<()> {
        loop {
            let is_reset = matches!(changes.next().await?, Followed::Reset(_));
            if services.cache().synced().is_ok_and(|snapshot| self.update(services, &snapshot)) || is_reset {
                return Some(());
            }
        }
    }
}

struct Running {
    resource: Arc<Resource>,
    known: Known,
    task: AbortHandle,
}

impl Remotes {
    pub(super) fn new(client: Client, kinds: Arc<Kinds>, monitors: Arc<Monitors>) -> Self {
        Remotes { client, kinds, monitors, running: Mutex::default(), others: Mutex::default() }
    }

    /// Returns whether a monitor or a follower would report an owner's deletion.
    pub(super) fn is_watched(&self, owner: &Reference) -> bool {
        if let Some(kind) = self.kinds.list().find(&owner.api_version, &owner.kind) {
            return is_monitored(kind);
        }
        let group = owner.api_version.split_once('/').map_or("", |(group, _)| group);
        self.running
            .lock()
            .values()
            .any(|follower| follower.resource.group == group && follower.resource.kind == owner.kind)
    }

    fn services(&self) -> Option<Arc<StoredKind>> {
        self.kinds.list().resource(GrRef::new("apiregistration.k8s.io", "apiservices")).cloned()
    }

    /// Returns whether any APIService points to another server, or may do so because it is unreadable.
    async fn has_others(&self) -> Result<bool, Status> {
        let Some(services) = self.services() else { return Ok(false) };
        let snapshot = services.lister.current().await?;
        let mut others = self.others.lock();
        others.update(&services.lister, &snapshot);
        Ok(others.0.keys().next().is_some())
    }

    /// Follows the resources of aggregated servers as they are added and removed.
    pub(super) async fn run(self: &Arc<Self>) {
        let Some(services) = self.services() else { return std::future::pending().await };
        let mut changes = services.lister.cache().follow(Scope::All, Arc::new(Everything));
        let (mut tasks, mut seen) = (JoinSet::new(), Others::default());
        let mut backoff = supervisor::Backoff::new(BACKOFF, POLL_INTERVAL);
        loop {
            let others = self.has_others().await.unwrap_or(true);
            if others || !self.running.lock().is_empty() {
                self.adapt(&mut tasks).await;
            }
            tokio::select! {
                next = seen.changed(&services.lister, &mut changes) => match next {
                    Some(()) => backoff.reset(),
                    None => return,
                },
                () = sleep(backoff.delay()), if others => {
                    backoff.step();
                }
                Some(ended) = tasks.join_next() => {
                    supervisor::propagate(ended);
                }
            }
        }
    }

    async fn discover(&self) -> Result<remote::Found, Status> {
        if !self.has_others().await? {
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
        let mut old: HashMap<GroupResource, Known> = HashMap::new();
        running.retain(|name, follower| {
            let now = found.resources.iter().find(|resource| resource.name() == *name);
            let stays = now.map_or_else(|| is_down(&follower.resource), |now| *now == *follower.resource);
            if !stays {
                follower.task.abort();
                old.insert(name.clone(), follower.known.clone());
            }
            stays
        });
        for resource in found.resources {
            let name = resource.name();
            if running.contains_key(&name) {
                continue;
            }
            let (resource, known) = (Arc::new(resource), old.remove(&name).unwrap_or_default());
            let (remotes, followed, told) = (self.clone(), resource.clone(), known.clone());
            let task = tasks.spawn(async move { remotes.follow(&followed, &told).await });
            running.insert(name, Running { resource, known, task });
        }
        drop(running);
        old.keys().for_each(|name| self.monitors.forget_kind(name.as_ref()));
    }

    async fn follow(&self, resource: &Arc<Resource>, known: &Known) {
        let mut backoff = supervisor::Backoff::new(BACKOFF, MAX_BACKOFF);
        loop {
            match self.list(resource, known).await {
                Ok(version) => {
                    backoff.reset();
                    self.monitors.listed(resource, &*known.lock().await);
                    self.watch(resource, known, version).await;
                }
                Err(status) => {
                    if backoff.delay() == BACKOFF {
                        let resource = format!("{}.{}", resource.plural, resource.group);
                        tracing::warn!(
                            resource,
                            error = status.message,
                            "garbage collector failed to list an aggregated resource, retrying; check its APIService"
                        );
                    }
                    backoff.step();
                }
            }
            sleep(backoff.delay()).await;
        }
    }

    /// Reports all current and deleted objects to the graph. Returns the list's resourceVersion.
    async fn list(&self, resource: &Arc<Resource>, known: &Known) -> Result<String, Status> {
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
            self.monitors.observe(Place { kind: Source::Remote(resource.clone()), namespace, name }, facts);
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
