//! An index of the objects of one kind by their controller.
//!
//! It is brought up to date before each read, so a sync sees every write that an earlier one made. That is why no
//! controller needs to remember which creations and deletions it still expects.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, OnceLock},
    time::Duration,
};

use apimachinery::{
    Str, Value,
    json::scan,
    meta::{LabelSelector, status::Status},
};
use controllers::framework::{
    Changes, Queue,
    objects::{self, Key},
};
use registry::Lister;
use storage::cache::{CacheEntry, Object, Snapshot};
use tokio::sync::Mutex;

use super::{
    fields::{Fields, scanned},
    kind::{Kind, Owned},
    pod::Pod,
};

/// An entry of the work queue.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Item {
    Workload(Kind, Key),
    /// An object that has no controller.
    Orphan(Owned, Key),
    /// The labels or taints of nodes have changed.
    Nodes,
}

/// One version of an object that a workload controls, or may adopt.
pub(super) struct Dependent {
    pub(super) object: Arc<Object>,
    /// The UID of its controller, or empty.
    pub(super) owner_uid: Str,
    group: Group,
    pod: OnceLock<Pod>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
enum Group {
    /// The objects that name this controller, whether or not it exists with their UID.
    Of(Kind, Key),
    /// The objects of a namespace that have no controller.
    Orphans(Str),
}

impl Dependent {
    /// Returns `None` if its controller is not a workload.
    fn new(owned: Owned, object: &Arc<Object>) -> Option<Self> {
        let namespace = Str::from(object.namespace().unwrap_or_default());
        let references = scanned(&object.json(), &["metadata", "ownerReferences"]);
        let (group, owner_uid) = match references.items(&[]).iter().find(|owner| owner.is_true(&["controller"])) {
            None => (owned.is_adoptable().then_some(Group::Orphans(namespace))?, Str::default()),
            Some(owner) => {
                let named = (owner.text(&["apiVersion"]), owner.text(&["kind"]));
                let kind = owned.owners().iter().find(|kind| (kind.names().api_version, kind.names().kind) == named)?;
                (Group::Of(*kind, Key { namespace, name: owner.text(&["name"]).into() }), owner.text(&["uid"]).into())
            }
        };
        Some(Dependent { object: object.clone(), owner_uid, group, pod: OnceLock::new() })
    }

    /// Returns the facts of a pod, which are parsed once.
    pub(super) fn pod(&self) -> &Pod {
        self.pod.get_or_init(|| Pod::of(&self.object))
    }

    /// Parses the whole object.
    pub(super) fn value(&self) -> Value {
        scanned(&self.object.json(), &[])
    }

    pub(super) fn is_selected_by(&self, selector: &LabelSelector) -> bool {
        selector.matches_with(|label| self.object.labels().get(label))
    }

    pub(super) fn is_terminating(&self) -> bool {
        scan::field(&self.object.json(), &["metadata", "deletionTimestamp"]).is_some()
    }
}

/// The index of one kind. It queues the workloads whose dependents change.
pub(super) struct Dependents {
    owned: Owned,
    lister: Arc<Lister>,
    queue: Queue<Item>,
    /// Locked during a read of the cache, so that no snapshot is applied after a newer one.
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    snapshot: Option<Snapshot>,
    by_key: HashMap<Arc<str>, Arc<Dependent>>,
    groups: HashMap<Group, BTreeMap<Arc<str>, Arc<Dependent>>>,
}

/// What the index holds for one workload.
pub(super) struct Found {
    /// The objects that name it as their controller.
    pub(super) controlled: Vec<Arc<Dependent>>,
    /// The objects without a controller that its selector matches.
    pub(super) orphans: Vec<Arc<Dependent>>,
}

impl Dependents {
    pub(super) fn new(owned: Owned, lister: Arc<Lister>, queue: Queue<Item>) -> Self {
        Dependents { owned, lister, queue, state: Mutex::default() }
    }

    /// Follows the cache until it stops.
    pub(super) async fn follow(&self) {
        let mut changes = Changes::of(&self.lister);
        while changes.wait().await {
            while !self.catch_up().await {
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        }
    }

    async fn catch_up(&self) -> bool {
        let mut state = self.state.lock().await;
        self.update(&mut state).await.is_ok()
    }

    /// Returns the current dependents of a workload, in the order of their names.
    pub(super) async fn find(&self, kind: Kind, key: &Key, selector: &LabelSelector) -> Result<Found, Status> {
        let mut state = self.state.lock().await;
        let snapshot = self.update(&mut state).await?;
        if !snapshot.is_readable() {
            // An unreadable object may be one of them, and must not be replaced.
            objects::all(&self.lister, &snapshot, &key.namespace)?;
        }
        let group = |group: Group| state.groups.get(&group).into_iter().flat_map(BTreeMap::values);
        let orphans = group(Group::Orphans(key.namespace.clone())).filter(|orphan| orphan.is_selected_by(selector));
        Ok(Found {
            controlled: group(Group::Of(kind, key.clone())).cloned().collect(),
            orphans: orphans.cloned().collect(),
        })
    }

    /// Returns an object, if it had no controller when it was last seen.
    pub(super) async fn orphan(&self, key: &Key) -> Option<Arc<Dependent>> {
        let key = self.lister.key(&key.namespace, &key.name);
        self.state.lock().await.by_key.get(key.as_str()).filter(|found| found.owner_uid.is_empty()).cloned()
    }

    async fn update(&self, state: &mut State) -> Result<Snapshot, Status> {
        let latest = self.lister.current().await?;
        let last = state.snapshot.replace(latest.clone());
        latest.changes_since(last.as_ref(), |old, new| {
            let old = old.and_then(|old| state.remove(old.key()));
            let new = new.and_then(CacheEntry::object).and_then(|new| Dependent::new(self.owned, new));
            self.changed(old.as_deref(), new.as_ref());
            if let Some(new) = new {
                state.insert(Arc::new(new));
            }
        });
        Ok(latest)
    }

    fn changed(&self, old: Option<&Dependent>, new: Option<&Dependent>) {
        let is_same = |old: &Dependent, new: &Dependent| {
            old.group == new.group && old.object.labels().iter().eq(new.object.labels().iter())
        };
        if let Some(Group::Of(kind, key)) = old.map(|old| &old.group) {
            self.queue.add(Item::Workload(*kind, key.clone()));
        }
        let Some(new) = new else { return };
        match &new.group {
            Group::Of(kind, key) => self.queue.add(Item::Workload(*kind, key.clone())),
            Group::Orphans(_) if old.is_some_and(|old| is_same(old, new)) => {}
            Group::Orphans(_) => self.queue.add(Item::Orphan(self.owned, Key::of(&new.object))),
        }
    }
}

impl State {
    fn insert(&mut self, dependent: Arc<Dependent>) {
        let key = dependent.object.key().clone();
        self.groups.entry(dependent.group.clone()).or_default().insert(key.clone(), dependent.clone());
        self.by_key.insert(key, dependent);
    }

    fn remove(&mut self, key: &str) -> Option<Arc<Dependent>> {
        let dependent = self.by_key.remove(key)?;
        let members = self.groups.get_mut(&dependent.group)?;
        members.remove(key);
        if members.is_empty() {
            self.groups.remove(&dependent.group);
        }
        Some(dependent)
    }
}
