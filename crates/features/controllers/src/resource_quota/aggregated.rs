//! Counts the objects of aggregated servers, for limits such as `count/flunders.wardle.example.com`.
//!
//! A list may take as long as any request. A slow one goes on in the background, so that it holds up neither the rest of
//! its quota nor a worker.

use std::{
    collections::HashMap,
    sync::{Arc, OnceLock},
    time::Duration,
};

use apimachinery::{
    Map, Str, Value,
    fields::items,
    meta::{GroupResource, status::Status},
    request::Verb,
};
use futures_util::future::join_all;
use kube_core::admission::Recount;
use parking_lot::Mutex;
use supervisor::WeakMap;
use tokio::{sync::Semaphore, task::JoinSet, time::timeout};

use super::with_later_charges;
use crate::{client::Client, context::ControllerContext, kinds::List, objects::Key, remote, workqueue::Queue};

/// The verbs that a resource needs to be counted (same as upstream).
const WANTED: &[Verb] = &[Verb::Create, Verb::Delete, Verb::List, Verb::Watch];
/// The number of one resource's lists that run at once.
const TURNS: usize = 5;
/// For how long a recount waits for a list.
const WAIT: Duration = Duration::from_secs(1);

/// The lists of all quotas.
pub(super) struct Lists {
    shared: Arc<ControllerContext>,
    queue: Queue<Key>,
    turns: WeakMap<GroupResource, Semaphore>,
    slow: Mutex<HashMap<Key, HashMap<GroupResource, SlowList>>>,
}

/// A list that has outlasted its recount. It queues the quota when it ends.
struct SlowList {
    /// The quota before the list.
    quota: Value,
    result: Arc<OnceLock<Option<usize>>>,
    _task: JoinSet<()>,
}

/// The number of one resource's objects.
enum Count {
    /// That of a list, which began at this state of the quota.
    Listed(usize, Value),
    /// Its list is still running.
    Pending(SlowList),
    Unknown,
}

/// The aggregated resources that a quota limits, each with its count.
pub(super) struct Aggregated {
    listed: Vec<(GroupResource, usize, Value)>,
    pending: Vec<GroupResource>,
    unknown: Vec<GroupResource>,
}

impl Lists {
    pub(super) fn new(shared: Arc<ControllerContext>, queue: Queue<Key>) -> Self {
        Lists { shared, queue, turns: WeakMap::default(), slow: Mutex::default() }
    }

    /// Ends the lists of a quota.
    pub(super) fn forget(&self, key: &Key) {
        self.slow.lock().remove(key);
    }

    /// Sends no request unless the quota names a resource that is not among `kinds`, in the group of another server.
    pub(super) async fn count(&self, kinds: &List, key: &Key, quota: &Value) -> Result<Aggregated, Status> {
        let hard = quota.at(&["spec", "hard"]).and_then(Value::as_object);
        let mut names = Recount::counted_by_name(hard.into_iter().flat_map(Map::keys).map(Str::as_str));
        names.retain(|name| kinds.resource(name.as_ref()).is_none());
        names.retain(|name| kinds.routing.has_group(&name.group));
        let mut aggregated = Aggregated { listed: Vec::new(), pending: Vec::new(), unknown: Vec::new() };
        let mut earlier = self.slow.lock().remove(key).unwrap_or_default();
        if names.is_empty() {
            return Ok(aggregated);
        }
        let found = remote::discover(&self.shared.client(), &self.shared.kinds, WANTED).await?;
        let counts = join_all(names.iter().map(|name| {
            let resource = found.resources.iter().find(|it| it.namespaced && it.name() == *name);
            let earlier = earlier.remove(name);
            async move {
                match (resource, earlier) {
                    (None, _) => Count::Unknown,
                    (Some(_), Some(list)) => list.count(),
                    (Some(resource), None) => self.list(resource, key, quota).await,
                }
            }
        }));
        let counts = counts.await;
        for (name, count) in names.into_iter().zip(counts) {
            match count {
                Count::Listed(count, before) => aggregated.listed.push((name, count, before)),
                Count::Unknown => aggregated.unknown.push(name),
                Count::Pending(list) => {
                    self.slow.lock().entry(key.clone()).or_default().insert(name.clone(), list);
                    aggregated.pending.push(name);
                }
            }
        }
        Ok(aggregated)
    }

    async fn list(&self, resource: &remote::Resource, key: &Key, quota: &Value) -> Count {
        let turns = self.turns.get_or_insert_with(resource.name(), || Semaphore::new(TURNS));
        let wait = if turns.available_permits() > 0 { WAIT } else { Duration::ZERO };
        let (client, hangs) = (self.shared.client(), self.shared.hangs.clone());
        let (target, path) = (resource.collection(""), resource.collection(&key.namespace));
        let mut list = Box::pin(async move {
            let _turn = turns.acquire().await;
            let limit = client.request_timeout().await.ok()?;
            hangs.guard(&target, limit, objects_in(&client, &path)).await?.ok()
        });
        if let Ok(result) = timeout(wait, &mut list).await {
            return result.map_or(Count::Unknown, |count| Count::Listed(count, quota.clone()));
        }
        let (result, mut task) = (Arc::new(OnceLock::new()), JoinSet::new());
        let (filled, queue, key) = (result.clone(), self.queue.clone(), key.clone());
        task.spawn(async move {
            let count = supervisor::catch(super::QUEUE, list).await.unwrap_or_default();
            filled.get_or_init(|| count);
            queue.add(key);
        });
        Count::Pending(SlowList { quota: quota.clone(), result, _task: task })
    }
}

impl SlowList {
    fn count(self) -> Count {
        match self.result.get().copied() {
            Some(Some(count)) => Count::Listed(count, self.quota),
            Some(None) => Count::Unknown,
            None => Count::Pending(self),
        }
    }
}

impl Aggregated {
    /// Returns whether the quota limits nothing in the group of another server.
    pub(super) fn is_empty(&self) -> bool {
        self.listed.is_empty() && self.pending.is_empty() && self.unknown.is_empty()
    }

    pub(super) fn add_to(&self, recount: &mut Recount) {
        for (name, count, _) in &self.listed {
            (0..*count).for_each(|_| recount.add(&name.group, &name.resource, &Value::Null));
        }
    }

    /// Corrects a recount's usage. A pending count stays as the quota has it. An unknown one is left out, so admission
    /// refuses new objects of that resource alone.
    pub(super) fn correct(&self, quota: &Value, used: &mut Value) {
        let limit = |name: &GroupResource| format!("count/{}.{}", name.resource, name.group);
        for (name, _, before) in &self.listed {
            let limit = limit(name);
            if let Some(amount) = with_later_charges(used, before, quota).get(&limit) {
                used.set(&[&limit], amount.clone());
            }
        }
        for limit in self.pending.iter().chain(&self.unknown).map(limit) {
            used.remove_at(&[&limit]);
        }
        for limit in self.pending.iter().map(limit) {
            if let Some(amount) = quota.at(&["status", "used", &limit]) {
                used.set(&[&limit], amount.clone());
            }
        }
    }
}

async fn objects_in(client: &Client, collection: &str) -> Result<usize, Status> {
    let (mut count, mut token) = (0, String::new());
    loop {
        let page = client.list_remote(collection, &token).await?;
        count += items(&page, &["items"]).len();
        page.str_at(&["metadata", "continue"]).unwrap_or_default().clone_into(&mut token);
        if token.is_empty() {
            return Ok(count);
        }
    }
}
