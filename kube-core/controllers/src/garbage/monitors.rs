//! One monitor per kind, which feeds all objects and their changes to the graph.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use apimachinery::{
    json::scan,
    meta::{GrRef, GroupResource, status::Status},
    request::Verb,
};
use generic_server::table::Lookup;
use registry::Lister;
use storage::cache::{CacheEntry, CacheError, EventType, Everything, Followed, ReadAt, Scope, Snapshot, WatchEvent};
use tokio::{sync::Notify, task::JoinSet, time::sleep};

use super::{
    Queues,
    facts::{Facts, Reference},
    graph::{Graph, Place},
    source::Source,
};
use crate::kinds::{Kinds, List, StoredKind};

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
}

/// The monitor for one kind.
struct Monitor {
    kind: Arc<StoredKind>,
    told: tokio::sync::Mutex<Told>,
}

/// What the graph has been told about a kind.
#[derive(Default)]
struct Told {
    /// The last snapshot applied.
    snapshot: Option<Snapshot>,
    /// Its unreadable entries, by key.
    unreadable: BTreeMap<String, CacheEntry>,
}

/// Returns whether a kind is monitored. Events are not collected and own nothing.
fn is_monitored(kind: &StoredKind) -> bool {
    let verbs = [Verb::Delete, Verb::List, Verb::Watch];
    let is_event = kind.plural == "events" && matches!(kind.group.as_str(), "" | "events.k8s.io");
    !is_event && verbs.into_iter().all(|verb| kind.verbs.contains(verb))
}

impl Monitors {
    pub(super) fn new(kinds: Arc<Kinds>, queues: Queues) -> Self {
        Monitors { kinds, queues, graph: Mutex::default(), running: Mutex::default(), outdated: Notify::new() }
    }

    /// Locks the graph. Hold the guard only briefly.
    pub(super) fn graph(&self) -> MutexGuard<'_, Graph<Source>> {
        self.graph.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn running(&self) -> MutexGuard<'_, HashMap<GroupResource, Arc<Monitor>>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Brings the graph up to date with the store, so that it has every dependent of an owner in `namespace` (empty if
    /// it is cluster-scoped). Returns whether it succeeded, since a monitor or cache may lag.
    ///
    /// # Errors
    /// An object that may be a dependent, or its CRD, cannot be read.
    pub(super) async fn catch_up(&self, namespace: &str) -> Result<bool, Status> {
        for kind in self.kinds.confirmed(Lookup::All).await?.all().iter().filter(|kind| is_monitored(kind)) {
            let monitor = self.running().get(&kind.group_resource()).cloned();
            let Some(monitor) = monitor.filter(|monitor| Arc::ptr_eq(&monitor.kind.lister, &kind.lister)) else {
                self.outdated.notify_one();
                return Ok(false);
            };
            // This read falls back to the store, whereas the graph follows the cache.
            let cache = kind.lister.cache();
            let is_current = cache.read(ReadAt::Latest).await.is_ok_and(|read| read.revision() <= cache.revision());
            if !is_current || self.pull(&monitor).await.is_err() {
                return Ok(false);
            }
            if kind.namespaced || namespace.is_empty() {
                let (told, prefix) = (monitor.told.lock().await, kind.lister.namespace_prefix(namespace));
                let first = told.unreadable.range(prefix.clone()..).next();
                if let Some((_, entry)) = first.filter(|(key, _)| key.starts_with(&prefix)) {
                    return Err(kind.lister.unreadable_items(&[entry]));
                }
            }
        }
        Ok(true)
    }

    /// Records an added or updated object of an aggregated server.
    pub(super) fn observe(&self, place: Place<Source>, facts: Facts) {
        let (list, mut work) = (self.kinds.list(), Vec::new());
        self.graph().observe(place, facts, |reference, place| is_known(&list, reference, place), &mut work);
        self.queues.add(work);
    }

    /// Forgets a kind that is no longer served.
    pub(super) fn forget_kind(&self, name: GrRef<'_>) {
        let mut work = Vec::new();
        self.graph().forget_kind(|source| source.name() == name, &mut work);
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
        for kind in self.kinds.list().all().iter().filter(|kind| is_monitored(kind)) {
            let _ = kind.lister.cache().ready().await; // a stopped cache has a successor
        }
        let mut tasks = JoinSet::new();
        self.adapt(&mut tasks);
        let monitors: Vec<_> = self.running().values().cloned().collect();
        for monitor in monitors {
            let _ = self.pull(&monitor).await; // a stopped cache has a successor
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
            () = self.keep_adapting(&mut tasks) => {}
        }
    }

    /// Adapts the monitors after each change, repeatedly until the resource tables have caught up with it.
    async fn keep_adapting(self: &Arc<Self>, tasks: &mut JoinSet<()>) {
        let mut pause = BACKOFF;
        loop {
            let is_complete = self.kinds.confirmed(Lookup::All).await.is_ok();
            self.adapt(tasks);
            while tasks.try_join_next().is_some() {}
            let is_stopped =
                |monitor: &Arc<Monitor>| matches!(monitor.kind.lister.cache().synced(), Err(CacheError::Stopped));
            let is_settled = is_complete && !self.running().values().any(is_stopped);
            tokio::select! {
                () = self.outdated.notified() => pause = BACKOFF,
                () = sleep(pause), if !is_settled => pause = (pause * 2).min(MAX_BACKOFF),
            }
        }
    }

    /// Starts monitors for new kinds and stops those for removed kinds.
    fn adapt(self: &Arc<Self>, tasks: &mut JoinSet<()>) {
        let list = self.kinds.list();
        let mut running = self.running();
        let gone: Vec<GroupResource> = running
            .iter()
            .filter(|(name, monitor)| {
                let now = list.resource(name.as_ref());
                now.is_none_or(|now| !is_monitored(now) || !Arc::ptr_eq(&now.lister, &monitor.kind.lister))
            })
            .map(|(name, _)| name.clone())
            .collect();
        let has_gap = !gone.is_empty();
        for name in gone {
            running.remove(&name);
            if list.resource(name.as_ref()).is_none() {
                self.forget_kind(name.as_ref());
            }
        }
        for kind in list.all().iter().filter(|kind| is_monitored(kind)) {
            let name = kind.group_resource();
            if running.contains_key(&name) {
                continue;
            }
            let monitor = Arc::new(Monitor { kind: kind.clone(), told: tokio::sync::Mutex::default() });
            running.insert(name, monitor.clone());
            let monitors = self.clone();
            tasks.spawn(async move {
                monitors.follow(&monitor).await;
                monitors.outdated.notify_one();
            });
        }
        drop(running);
        if has_gap {
            self.recheck(); // the last deletions in a stopped cache are not delivered
        }
    }

    async fn follow(&self, monitor: &Monitor) {
        let mut follower = monitor.kind.lister.cache().follow(Scope::All, Arc::new(Everything));
        let mut is_first = true;
        while let Some(followed) = follower.next().await {
            match followed {
                // The object may have been created and deleted between two cache reads.
                Followed::Event(WatchEvent::Object { kind: EventType::Deleted, object, .. }) => {
                    let uid = scan::text(object.bytes(), &["metadata", "uid"]).unwrap_or_default();
                    self.removed(&uid);
                }
                Followed::Event(_) => {}
                Followed::Reset(_) if std::mem::take(&mut is_first) => {}
                Followed::Reset(_) => self.recheck(),
            }
            if self.pull(monitor).await.is_err() {
                return; // the cache has stopped
            }
        }
    }

    fn recheck(&self) {
        let (list, mut work) = (self.kinds.list(), Vec::new());
        self.graph().recheck(|reference, place| is_known(&list, reference, place), &mut work);
        self.queues.add(work);
    }

    /// Applies a cache's changes since the last call to the graph.
    async fn pull(&self, monitor: &Monitor) -> Result<(), CacheError> {
        let mut told = monitor.told.lock().await;
        let latest = monitor.kind.lister.cache().synced()?;
        let mut changes: Vec<(Option<CacheEntry>, Option<CacheEntry>)> = Vec::new();
        match &told.snapshot {
            Some(last) if last.shares(&latest) => return Ok(()),
            Some(last) => last.changes(&latest, |old, new| changes.push((old.cloned(), new.cloned()))),
            None => changes.extend(latest.range("", None).map(|entry| (None, Some(entry.clone())))),
        }
        let list = self.kinds.list();
        for batch in changes.chunks(BATCH) {
            let mut work = Vec::new();
            {
                let mut graph = self.graph();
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
        told.snapshot = Some(latest);
        Ok(())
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
            Some(CacheEntry::Object(new)) => Some((new, Facts::read(new.bytes()))),
            Some(CacheEntry::Broken(_)) => return, // unreadable, but not deleted
            None => None,
        };
        if let Some(CacheEntry::Object(old)) = old {
            let uid = scan::text(old.bytes(), &["metadata", "uid"]).unwrap_or_default();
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
            graph.observe(place, facts, |reference, place| is_known(list, reference, place), work);
        }
    }
}

/// Returns whether an owner is in its cache.
fn is_known(list: &List, reference: &Reference, place: &Place<Source>) -> bool {
    let Some(kind) = list.find(&reference.api_version, &reference.kind) else { return false };
    let namespace = if kind.namespaced { place.namespace.as_str() } else { "" };
    if kind.namespaced && namespace.is_empty() {
        return false;
    }
    let Ok(snapshot) = kind.lister.cache().synced() else { return false };
    let found = snapshot.get(&kind.lister.key(namespace, &reference.name)).and_then(CacheEntry::object);
    found.is_some_and(|owner| scan::text(owner.bytes(), &["metadata", "uid"]).is_some_and(|uid| *uid == *reference.uid))
}
