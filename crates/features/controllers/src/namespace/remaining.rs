//! Wakes the controller when a namespace's remaining objects are gone.

use std::{collections::HashMap, sync::Arc};

use apimachinery::Str;
use parking_lot::Mutex;
use storage::cache::{Everything, Scope};
use tokio::task::JoinSet;

use crate::{kinds::StoredKind, workqueue::Queue};

/// One watch per kind for which a namespace has objects pending deletion.
pub(super) struct Watchers {
    queue: Queue<Str>,
    running: Mutex<HashMap<Str, JoinSet<()>>>,
}

impl Watchers {
    pub(super) fn new(queue: Queue<Str>) -> Self {
        Watchers { queue, running: Mutex::default() }
    }

    /// Stops a namespace's watches.
    pub(super) fn forget(&self, namespace: &str) {
        self.running.lock().remove(namespace);
    }

    /// Requeues the namespace when any of these kinds has no objects left.
    pub(super) fn watch(&self, namespace: &Str, kinds: &[Arc<StoredKind>]) {
        let mut watches = JoinSet::new();
        for kind in kinds {
            watches.spawn(wait(kind.clone(), namespace.clone(), self.queue.clone()));
        }
        self.running.lock().insert(namespace.clone(), watches);
    }
}

async fn wait(kind: Arc<StoredKind>, namespace: Str, queue: Queue<Str>) {
    let cache = kind.lister.cache();
    let prefix = kind.lister.namespace_prefix(&namespace);
    let mut follower = cache.follow(Scope::Namespace(namespace.clone()), Arc::new(Everything));
    while follower.next().await.is_some() {
        if cache.synced().is_ok_and(|snapshot| snapshot.range(&prefix, None).next().is_none()) {
            break;
        }
    }
    queue.add(namespace);
}
