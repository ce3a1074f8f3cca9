//! One monitor per kind, which feeds all objects and their changes to the graph.

mod barrier;

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

use apimachinery::{
    Str,
    json::scan,
    meta::{GrRef, GroupResource},
    request::Verb,
};
use generic_server::table::Lookup;
use parking_lot::{Mutex, MutexGuard};
use registry::Lister;
use storage::cache::{CacheEntry, EventType, Everything, Followed, Object, ReadAt, Scope, Snapshot, WatchEvent};
use tokio::{
    sync::Notify,
    task::{AbortHandle, JoinSet},
    time::sleep,
};

use super::{
    Queues,
    facts::{Facts, Reference},
    graph::{Graph, Place},
    source::Source,
};
use crate::{
    kinds::{Kinds, List, StoredKind},
    remote::Resource,
};

/// Number of objects processed before yielding to other tasks.
const BATCH: usize = 128;
/// Initial and maximum delay before looking again at kinds that are unconfirmed or being replaced.
const BACKOFF: Duration = Duration::from_millis(20);
const MAX_BACKOFF: Duration = Duration::from_secs(5);

/// The graph and the monitors that feed it.
pub(super) struct Monitors {
    kinds: Arc<Kinds>,
    queues: Queues,
    graph: Mutex<Graph<Source>>,
    running: Mutex<HashMap<GroupResource, Arc<Monitor>>>,
    /// Signals that the monitors may differ from the served kinds.
    outdated: Notify,
    /// Locked while a pass runs.
    last_pass: tokio::sync::Mutex<Option<barrier::Pass>>,
}

/// The monitor for one kind.
struct Monitor {
    kind: Arc<StoredKind>,
    /// Whether it replaces the monitor of the CRD's previous spec, whose nodes are still in the graph.
    is_successor: bool,
    told: tokio::sync::Mutex<Told>,
}

impl Monitor {
    /// Returns whether the cache has caught up with the store.
    async fn is_current(&self) -> bool {
        // This read may fall back to the store, whereas the graph follows the cache.
        let cache = self.kind.lister.cache();
        cache.read(ReadAt::Latest).await.is_ok_and(|read| read.revision() <= cache.revision())
    }
}

/// The tasks of the monitors.
#[derive(Default)]
struct Following {
    /// The kinds that they were last adapted to.
    list: Arc<List>,
    /// Each ends when its monitor's cache stops.
    tasks: JoinSet<Arc<Monitor>>,
    /// Ends a task earlier. The cache of a kind that an APIService hides runs on.
    handles: HashMap<GroupResource, AbortHandle>,
    /// The monitors whose task has ended and that have not been replaced yet.
    stopped: Vec<Arc<Monitor>>,
}

/// What the graph has been told about a kind.
#[derive(Default)]
struct Told {
    /// The last snapshot applied.
    snapshot: Option<Snapshot>,
    /// Its unreadable entries, by key.
    unreadable: BTreeMap<String, CacheEntry>,
}

/// Returns whether a kind is monitored. Events are not collected.
pub(super) fn is_monitored(kind: &StoredKind) -> bool {
    let verbs = [Verb::Delete, Verb::List, Verb::Watch];
    let is_event = kind.plural == "events" && matches!(kind.group.as_str(), "" | "events.k8s.io");
    !is_event && verbs.into_iter().all(|verb| kind.verbs.contains(verb))
}

impl Monitors {
    pub(super) fn new(kinds: Arc<Kinds>, queues: Queues) -> Self {
        Monitors {
            kinds,
            queues,
            graph: Mutex::default(),
            running: Mutex::default(),
            outdated: Notify::new(),
            last_pass: tokio::sync::Mutex::default(),
        }
    }

    /// Locks the graph. Hold the guard only briefly.
    pub(super) fn graph(&self) -> MutexGuard<'_, Graph<Source>> {
        self.graph.lock()
    }

    fn running(&self) -> MutexGuard<'_, HashMap<GroupResource, Arc<Monitor>>> {
        self.running.lock()
    }

    fn is_running(&self, monitor: &Monitor) -> bool {
        self.running().get(&monitor.kind.group_resource()).is_some_and(|now| std::ptr::eq(&raw const **now, monitor))
    }

    /// Locks the graph unless the monitor has been replaced. Its cache then runs on for a grace period, in which it must
    /// not overwrite what its successor has recorded.
    fn graph_for(&self, monitor: &Monitor) -> Option<MutexGuard<'_, Graph<Source>>> {
        let graph = self.graph();
        self.is_running(monitor).then_some(graph)
    }

    /// Records an added or updated object of an aggregated server.
    pub(super) fn observe(&self, resource: &Resource, place: Place<Source>, facts: Facts) {
        let mut graph = self.graph();
        // The APIService is gone, and the kind's own monitor has taken over.
        if self.kinds.is_local(&resource.group, &resource.version) {
            return;
        }

        let list = self.kinds.list();
        if list.routing.is_aggregated(&resource.group, &resource.version) {
            graph.locate(&facts.uid, Some(GrRef::new(&resource.group, &resource.plural)));
        }
        let mut work = Vec::new();
        let is_undeleted =
            |owner: &&Reference| cached(&list, owner, &place).is_some_and(|owner| !Facts::read(&owner.json()).deleting);
        let undeleted: Vec<Str> = facts.owners.iter().filter(is_undeleted).map(|owner| owner.uid.clone()).collect();
        graph.observe(place, facts, |reference, place| is_known(&list, reference, place), &mut work);
        for owner in undeleted {
            graph.bind_all(&owner);
        }
        drop(graph);
        self.queues.add(work);
    }

    /// Forgets a kind that is no longer served.
    pub(super) fn forget_kind(&self, kind: &Source) {
        let mut work = Vec::new();
        self.graph().forget_kind(kind, &mut work);
        self.queues.add(work);
    }

    /// Has the monitors adapted to an APIService that may hide stored kinds, or no longer does.
    pub(super) fn routing_changed(&self) {
        self.outdated.notify_one();
    }

    /// Queues the dependents of an aggregated resource's objects that are missing from a list of it. Their deletion is
    /// not seen otherwise if they were in no earlier list.
    pub(super) fn listed(&self, resource: &Resource, uids: &HashMap<Str, bool>) {
        let is_known = |owner: &Reference, _: &Place<Source>| {
            uids.contains_key(&owner.uid)
                || owner.api_version.split_once('/').is_none_or(|(group, _)| group != resource.group)
        };
        let mut work = Vec::new();
        self.graph().recheck(&resource.kind, is_known, &mut work);
        self.queues.add(work);
    }

    /// Records that an object was found to be deleted.
    pub(super) fn removed(&self, uid: &str) {
        let mut work = Vec::new();
        self.graph().remove(uid, &mut work);
        self.queues.add(work);
    }

    /// Monitors all kinds as CRDs are added and removed. Calls `synced` once all objects are in the graph.
    pub(super) async fn run(self: &Arc<Self>, definitions: &Lister, synced: impl FnOnce()) {
        let kinds: Vec<Arc<StoredKind>> = self.kinds.list().all().filter(|kind| is_monitored(kind)).cloned().collect();
        for kind in kinds {
            let _ = kind.lister.cache().ready().await; // a stopped cache has a successor
        }
        let mut following = Following::default();
        self.adapt(&mut following);
        let monitors: Vec<_> = self.running().values().cloned().collect();
        for monitor in monitors {
            self.pull(&monitor).await; // a stopped cache has a successor
        }
        synced();
        let mut changes = definitions.cache().follow(Scope::All, Arc::new(Everything));
        let changed = async {
            while changes.next().await.is_some() {
                self.outdated.notify_one();
            }
        };
        tokio::select! {
            () = changed => {}
            () = self.keep_adapting(&mut following) => {}
        }
    }

    /// Adapts the monitors after each change, repeatedly until the resource tables have caught up with it.
    async fn keep_adapting(self: &Arc<Self>, following: &mut Following) {
        let mut backoff = supervisor::Backoff::new(BACKOFF, MAX_BACKOFF);
        loop {
            let is_complete = self.kinds.confirmed(Lookup::All).await.is_ok();
            self.adapt(following);
            let is_settled = is_complete && following.stopped.is_empty();
            tokio::select! {
                () = self.outdated.notified() => backoff.reset(),
                Some(ended) = following.tasks.join_next() => {
                    following.stopped.extend(supervisor::propagate(ended));
                    backoff.reset();
                }
                () = sleep(backoff.delay()), if !is_settled => {
                    backoff.step();
                }
            }
        }
    }

    /// Starts monitors for new kinds and stops those for removed kinds. Visits only the kinds that have changed.
    fn adapt(self: &Arc<Self>, following: &mut Following) {
        let list = self.kinds.list();
        let before = std::mem::replace(&mut following.list, list.clone());
        for (old, new) in list.changes_since(&before) {
            let is_gone = new.is_none();
            let [old, new] = [old, new].map(|kind| kind.filter(|kind| is_monitored(kind)));
            if old
                .zip(new)
                .is_some_and(|(old, new)| Arc::ptr_eq(&old.lister, &new.lister) && old.version == new.version)
            {
                continue;
            }
            if let Some(old) = old {
                let name = old.group_resource();
                self.running().remove(&name);
                if let Some(task) = following.handles.remove(&name) {
                    task.abort();
                }
                if is_gone {
                    self.forget_kind(&Source::Own(old.clone()));
                }
                self.recheck(old); // the last deletions in a stopped cache are not delivered
            }
            if let Some(new) = new {
                let told = tokio::sync::Mutex::default();
                let monitor = Arc::new(Monitor { kind: new.clone(), is_successor: old.is_some(), told });
                self.running().insert(new.group_resource(), monitor.clone());
                let monitors = self.clone();
                let task = following.tasks.spawn(async move {
                    monitors.follow(&monitor).await;
                    monitor
                });
                following.handles.insert(new.group_resource(), task);
            }
        }
        following
            .stopped
            .extend(std::iter::from_fn(|| following.tasks.try_join_next()).filter_map(supervisor::propagate));
        following.stopped.retain(|monitor| self.is_running(monitor));
    }

    async fn follow(&self, monitor: &Monitor) {
        // A cache that lags behind its predecessor's would take dependents out of the graph.
        let mut backoff = supervisor::Backoff::new(BACKOFF, MAX_BACKOFF);
        while monitor.is_successor && self.is_running(monitor) && !monitor.is_current().await {
            sleep(backoff.step()).await;
        }
        let mut follower = monitor.kind.lister.cache().follow(Scope::All, Arc::new(Everything));
        while let Some(followed) = follower.next().await {
            match followed {
                // The object may have been created and deleted between two cache reads.
                Followed::Event(WatchEvent::Object { kind: EventType::Deleted, object, .. }) => {
                    let json = object.json();
                    let uid = scan::text(&json, &["metadata", "uid"]).unwrap_or_default();
                    self.removed(&uid);
                }
                Followed::Event(_) => {}
                // The first one too: an owner may have been found, and then deleted before the watch began.
                Followed::Reset(_) => {
                    // The kind's accepted name may have changed since the monitor was started.
                    let now = self.kinds.list().resource(monitor.kind.group_resource().as_ref()).cloned();
                    self.recheck(now.as_ref().unwrap_or(&monitor.kind));
                }
            }
            self.pull(monitor).await;
        }
    }

    /// Queues the dependents of a kind's objects that are not in the cache, after its changes were missed.
    fn recheck(&self, kind: &StoredKind) {
        let (list, mut work) = (self.kinds.list(), Vec::new());
        self.graph().recheck(&kind.kind, |reference, place| is_known(&list, reference, place), &mut work);
        self.queues.add(work);
    }

    /// Applies a cache's changes since the last call to the graph. Returns false if the cache is not running, or the
    /// monitor has been replaced.
    async fn pull(&self, monitor: &Monitor) -> bool {
        let mut told = monitor.told.lock().await;
        let Some(latest) = monitor.kind.lister.cache().synced().ok().filter(|_| self.is_running(monitor)) else {
            return false;
        };
        let mut changes: Vec<(Option<CacheEntry>, Option<CacheEntry>)> = Vec::new();
        if told.snapshot.as_ref().is_some_and(|last| last.shares(&latest)) {
            return true;
        }
        latest.changes_since(told.snapshot.as_ref(), |old, new| changes.push((old.cloned(), new.cloned())));
        let list = self.kinds.list();
        for batch in changes.chunks(BATCH) {
            let mut work = Vec::new();
            {
                let Some(mut graph) = self.graph_for(monitor) else { return false };
                for (old, new) in batch {
                    self.tell(&mut graph, &list, monitor, (old.as_ref(), new.as_ref()), &mut work);
                }
            }
            self.queues.add(work);
            tokio::task::yield_now().await;
        }
        for (old, new) in changes {
            if let Some(CacheEntry::Broken(old)) = old {
                told.unreadable.remove(&*old.key);
            }
            if let Some(new @ CacheEntry::Broken(_)) = new {
                told.unreadable.insert(new.key().to_string(), new);
            }
        }
        if monitor.is_successor && told.snapshot.is_none() {
            self.take_over(monitor, &told);
        }
        told.snapshot = Some(latest);
        true
    }

    /// Settles the predecessor's nodes that a successor's first snapshot has not replaced. Their objects are deleted or
    /// unreadable.
    fn take_over(&self, monitor: &Monitor, told: &Told) {
        let (kind, mut work) = (&monitor.kind, Vec::new());
        let keep = |place: &mut Place<Source>| {
            let before = std::mem::replace(&mut place.kind, Source::Own(kind.clone()));
            matches!(before, Source::Own(before) if before == *kind)
                || told.unreadable.contains_key(&*kind.lister.key(&place.namespace, &place.name))
        };
        if let Some(mut graph) = self.graph_for(monitor) {
            graph.retain_kind(&Source::Own(kind.clone()), keep, &mut work);
        }
        self.queues.add(work);
    }

    fn tell(
        &self,
        graph: &mut Graph<Source>,
        list: &List,
        monitor: &Monitor,
        (old, new): (Option<&CacheEntry>, Option<&CacheEntry>),
        work: &mut Vec<super::Work>,
    ) {
        let new = match new {
            Some(CacheEntry::Object(new)) => Some((new, Facts::read(&new.json()))),
            Some(CacheEntry::Broken(_)) => return, // unreadable, but not deleted
            None => None,
        };
        if let Some(CacheEntry::Object(old)) = old {
            let json = old.json();
            let uid = scan::text(&json, &["metadata", "uid"]).unwrap_or_default();
            if new.as_ref().is_none_or(|(_, facts)| facts.uid != *uid) {
                graph.remove(&uid, work);
            }
        }
        if let Some((object, facts)) = new {
            let place = Place {
                kind: Source::Own(monitor.kind.clone()),
                namespace: object.namespace().unwrap_or_default().into(),
                name: object.name().into(),
            };
            graph.locate(&facts.uid, None);
            graph.observe(place, facts, |reference, place| is_known(list, reference, place), work);
        }
    }
}

/// Returns whether an owner is in a monitored cache.
fn is_known(list: &List, reference: &Reference, place: &Place<Source>) -> bool {
    cached(list, reference, place).is_some()
}

/// Returns an owner from a monitored cache.
fn cached(list: &List, reference: &Reference, place: &Place<Source>) -> Option<Arc<Object>> {
    let kind = list.find(&reference.api_version, &reference.kind)?;
    let namespace = if kind.namespaced { place.namespace.as_str() } else { "" };
    if !is_monitored(kind) || kind.namespaced && namespace.is_empty() {
        return None;
    }
    let snapshot = kind.lister.cache().synced().ok()?;
    let owner = snapshot.get(&kind.lister.key(namespace, &reference.name)).and_then(CacheEntry::object)?;
    scan::text(&owner.json(), &["metadata", "uid"]).is_some_and(|uid| *uid == *reference.uid).then(|| owner.clone())
}
