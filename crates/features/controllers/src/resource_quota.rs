//! Recalculates ResourceQuota usage when a limit or an API changes, when objects are deleted or use less, and
//! periodically. Admission charges for new objects.

mod aggregated;

use std::{
    collections::{HashMap, HashSet},
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use apimachinery::{
    Map, Str, Value,
    json::{self, scan},
    meta::{GrRef, GroupResource, Meta, Quantity, status::Status},
};
use generic_server::table::Lookup;
use kube_core::admission::Recount;
use parking_lot::Mutex;
use registry::Lister;
use storage::cache::{CacheEntry, Object};
use tokio::{sync::Notify, task::JoinSet};

use self::aggregated::Lists;
use crate::{
    context::ControllerContext,
    follow::{Changes, follow},
    kinds::{List, StoredKind},
    objects,
    objects::Key,
    ready::Ready,
    workqueue::{Backoff, Outcome, Queue},
};

const QUEUE: &str = "resourcequota_primary";
const QUOTAS: GrRef<'static> = GrRef::new("", "resourcequotas");
/// The number of quotas recounted concurrently (`--concurrent-resource-quota-syncs`).
const WORKERS: usize = 5;
/// The interval between unconditional recounts (`--resource-quota-sync-period`).
const RESYNC: Duration = Duration::from_secs(300);
/// The same for a quota that limits an aggregated resource, whose deletions nothing reports.
const AGGREGATED_RESYNC: Duration = Duration::from_secs(10);
/// The delay before a follow-up recount after a status write. It catches writes that were not yet charged, or charged
/// by another server but not yet stored, during the count.
const AGAIN: Duration = Duration::from_secs(1);
/// The minimum time for which object changes are batched.
const MIN_BACKOFF: Duration = Duration::from_millis(10);
/// The batching time as a multiple of the duration of a recount.
const BACKOFF_FACTOR: u64 = 20;
/// Resources with dedicated quota evaluators.
const RULED: [GrRef<'static>; 4] = [
    GrRef::new("", "pods"),
    GrRef::new("", "services"),
    GrRef::new("", "persistentvolumeclaims"),
    GrRef::new("resource.k8s.io", "resourceclaims"),
];

/// The existing quotas.
#[derive(Default)]
struct Known {
    /// The resources named in each quota's object counts, by quota namespace and name.
    quotas: HashMap<Str, HashMap<Str, HashSet<GroupResource>>>,
    /// Each quota's resourceVersion at its last recount, unless something may have freed a part of it since.
    recounted: HashMap<Key, Str>,
}

struct Controller {
    shared: Arc<ControllerContext>,
    queue: Queue<Key>,
    known: Mutex<Known>,
    lists: Lists,
    /// Signals that the set of resources to follow may have changed.
    changed: Notify,
    /// Signals a recount, which may have found a kind that was not served before.
    counted: Notify,
    /// The duration of a recount, in microseconds.
    cost: AtomicU64,
}

/// Keeps the status of resource quotas up to date.
pub(crate) async fn run(shared: Arc<ControllerContext>, ready: Ready) {
    let queue = Queue::new(QUEUE, Backoff::default(), &shared.metrics);
    let quotas = shared.lister(QUOTAS.group, QUOTAS.resource).clone();
    let controller = Arc::new(Controller {
        lists: Lists::new(shared.clone(), queue.clone()),
        shared,
        queue: queue.clone(),
        known: Mutex::default(),
        changed: Notify::new(),
        counted: Notify::new(),
        cost: AtomicU64::default(),
    });
    let (of_quota, of_objects) = (controller.clone(), controller.clone());
    let sync = move |key: Key| {
        let controller = controller.clone();
        async move { controller.sync(&key).await }
    };
    tokio::select! {
        () = follow(&quotas, move |old, new| of_quota.quota_changed(old, new), || ready.synced()) => {}
        () = of_objects.clone().follow_objects() => {}
        () = of_objects.follow_groups(&of_objects.shared.definitions) => {}
        () = of_objects.follow_api_services() => {}
        () = queue.work(WORKERS, sync) => {}
    }
}

impl Controller {
    fn quota_changed(&self, old: Option<&Arc<Object>>, new: Option<&Arc<Object>>) {
        let Some(key) = new.or(old).map(|quota| Key::of(quota)) else { return };
        let spec = |quota: &Arc<Object>| scan::field(&quota.json(), &["spec"]).map(<[u8]>::to_vec);
        if old.and_then(spec) == new.and_then(spec) && old.is_some() {
            return; // status-only change
        }
        {
            let mut known = self.known.lock();
            known.recounted.remove(&key);
            match new {
                Some(quota) => {
                    let names = counted_by_name(quota);
                    known.quotas.entry(key.namespace.clone()).or_default().insert(key.name.clone(), names);
                }
                None => {
                    if let Some(quotas) = known.quotas.get_mut(&key.namespace) {
                        quotas.remove(&key.name);
                        if quotas.is_empty() {
                            known.quotas.remove(&key.namespace);
                        }
                    }
                }
            }
        }
        self.changed.notify_one();
        if new.is_some() {
            self.queue.add(key);
        } else {
            self.lists.forget(&key);
        }
    }

    async fn follow_api_services(&self) {
        match self.shared.kinds.api_services() {
            Some(services) => self.follow_groups(services).await,
            None => pending().await,
        }
    }

    /// Queues the quotas that count a resource in the group of a changed CRD or APIService.
    async fn follow_groups(&self, lister: &Lister) {
        let mut changes = Changes::of(lister);
        while changes.wait().await {
            let changed = changes.take();
            let entries = changed.iter().filter_map(|(old, new)| new.as_ref().or(old.as_ref()));
            self.groups_changed(&entries.filter_map(group_of).collect());
        }
    }

    fn groups_changed(&self, groups: &HashSet<&str>) {
        if groups.is_empty() {
            return;
        }
        for (namespace, quotas) in &self.known.lock().quotas {
            for (name, counted) in quotas {
                if counted.iter().any(|resource| groups.contains(resource.group.as_str())) {
                    self.queue.add(Key { namespace: namespace.clone(), name: name.clone() });
                }
            }
        }
    }

    /// Follows the resources that any quota counts.
    async fn follow_objects(self: Arc<Self>) {
        let mut followed: HashSet<GroupResource> = HashSet::new();
        let mut tasks: JoinSet<GroupResource> = JoinSet::new();
        loop {
            let mut wanted: HashSet<GroupResource> = HashSet::new();
            {
                let known = self.known.lock();
                if !known.quotas.is_empty() {
                    wanted.extend(RULED.map(GrRef::to_owned));
                }
                known.quotas.values().flat_map(HashMap::values).for_each(|names| wanted.extend(names.iter().cloned()));
            }
            let list = self.shared.kinds.list();
            let is_missing = wanted.iter().any(|name| list.resource(name.as_ref()).is_none());
            for name in wanted {
                let Some(kind) = list.resource(name.as_ref()).filter(|_| !followed.contains(&name)) else {
                    continue;
                };
                followed.insert(name.clone());
                let (own, kind) = (self.clone(), kind.clone());
                tasks.spawn(async move {
                    let each =
                        |old: Option<&Arc<Object>>, new: Option<&Arc<Object>>| own.object_changed(&kind, old, new);
                    follow(&kind.lister, each, || {}).await;
                    name
                });
            }
            tokio::select! {
                () = self.changed.notified() => {}
                () = self.counted.notified(), if is_missing => {}
                // The kind is gone, or its definition has changed.
                Some(ended) = tasks.join_next() => {
                    if let Some(name) = supervisor::propagate(ended) {
                        followed.remove(&name);
                    }
                }
            }
        }
    }

    /// Queues a recount of a namespace's quotas when an object's usage may have decreased.
    fn object_changed(&self, kind: &StoredKind, old: Option<&Arc<Object>>, new: Option<&Arc<Object>>) {
        let Some(old) = old else { return };
        if new.is_some_and(|new| !may_use_less(kind, old, new)) {
            return;
        }
        let namespace = old.namespace().unwrap_or_default();
        let known = &mut *self.known.lock();
        let Some(quotas) = known.quotas.get(namespace) else { return };
        let pause = self.pause();
        for name in quotas.keys() {
            let key = Key { namespace: namespace.into(), name: name.clone() };
            known.recounted.remove(&key);
            self.queue.add_after(key, pause);
        }
    }

    fn pause(&self) -> Duration {
        MIN_BACKOFF.max(Duration::from_micros(self.cost.load(Relaxed).saturating_mul(BACKOFF_FACTOR)))
    }

    async fn sync(&self, key: &Key) -> Result<Outcome, Status> {
        let Some(quota) = objects::read(&self.shared, QUOTAS, key).await? else {
            self.known.lock().recounted.remove(key);
            self.lists.forget(key);
            return Ok(Outcome::Done);
        };
        let version = Str::from(Meta::of(&quota).resource_version());
        let may_be_charging =
            self.known.lock().recounted.insert(key.clone(), version.clone()).is_some_and(|it| it != version)
                && !self.shared.single;
        let spec = quota.get("spec").cloned().unwrap_or(Value::Null);
        let hard = spec.get("hard").cloned().unwrap_or_else(Value::object);
        let kinds = self.kinds_for(&hard).await?;
        self.counted.notify_one();
        Recount::wait_for_charged_writes(&key.namespace).await;
        let aggregated = self.lists.count(&kinds, key, &quota).await?;
        let mut recount = Recount::new(&spec, self.shared.features());
        aggregated.add_to(&mut recount);
        let mut used = self.count(key, &kinds, recount).await?;
        aggregated.correct(&quota, &mut used);
        // Nothing was freed, so the difference may be objects that another server has admitted and not yet stored.
        if may_be_charging && only_releases(&quota, &hard, &used) {
            return Ok(Outcome::After(AGAIN.max(self.pause())));
        }
        let latest = objects::read(&self.shared, QUOTAS, key).await?;
        let is_same = |it: &Value| Meta::of(it).uid() == Meta::of(&quota).uid() && it.get("spec") == quota.get("spec");
        let Some(mut latest) = latest.filter(is_same) else { return Ok(Outcome::Retry) };
        let is_exact = version == Meta::of(&latest).resource_version();
        let used = with_later_charges(&used, &quota, &latest);
        let status = [("hard", hard), ("used", used)].map(|(name, value)| (Str::new_static(name), value));
        let status = Value::from(Map::from_iter(status));
        if latest.get("status") == Some(&status) {
            let resync = if aggregated.is_empty() { RESYNC } else { AGGREGATED_RESYNC };
            return Ok(Outcome::After(if is_exact { resync } else { self.pause() }));
        }
        latest.set(&["status"], status);
        let path = key.path(QUOTAS.in_version("v1"));
        match objects::written(self.shared.client().update(&format!("{path}/status"), &latest).await)? {
            Outcome::Done if !is_exact => Ok(Outcome::After(self.pause())),
            Outcome::Done => Ok(Outcome::After(AGAIN.max(self.pause()))),
            other => {
                if !may_be_charging {
                    self.known.lock().recounted.remove(key);
                }
                Ok(other)
            }
        }
    }

    /// Returns the kinds to count. A custom resource that is not served yet must not count as having no objects.
    async fn kinds_for(&self, hard: &Value) -> Result<Arc<List>, Status> {
        let names = hard.as_object().into_iter().flat_map(Map::keys).map(Str::as_str);
        let mut list = self.shared.kinds.list();
        for name in Recount::counted_by_name(names) {
            if list.resource(name.as_ref()).is_none() {
                list = self.shared.kinds.confirmed(Lookup::Group(&name.group)).await?;
            }
        }
        Ok(list)
    }

    /// Counts the existing objects, off the request path.
    async fn count(&self, key: &Key, kinds: &List, mut count: Recount) -> Result<Value, Status> {
        count.read_extended_resources(&self.shared.listers, &key.namespace).await?;
        let mut counted = Vec::new();
        for kind in kinds.in_namespaces() {
            if !count.counts(&kind.group, &kind.plural) {
                continue;
            }
            let snapshot = kind.lister.current().await?;
            counted.push((kind, snapshot));
        }
        let namespace = key.namespace.clone();
        let began = Instant::now();
        let counting = tokio::task::spawn_blocking(move || {
            for (kind, snapshot) in counted {
                if is_ruled(&kind) {
                    for object in objects::all(&kind.lister, &snapshot, &namespace)? {
                        count.add(&kind.group, &kind.plural, &kind.lister.decode(&object.json())?);
                    }
                } else {
                    // Each counts as one regardless of content, even if it is unreadable.
                    for _ in snapshot.range(&kind.lister.namespace_prefix(&namespace), None) {
                        count.add(&kind.group, &kind.plural, &Value::Null);
                    }
                }
            }
            Ok(count.used())
        });
        let used = counting.await.map_err(Status::internal_error)?;
        self.cost.store(u64::try_from(began.elapsed().as_micros()).unwrap_or(u64::MAX), Relaxed);
        used
    }
}

/// Adds what a quota was charged during a count, which may have missed those objects. It may also have seen them, so
/// the sum is capped at the quota's latest usage.
fn with_later_charges(counted: &Value, before: &Value, latest: &Value) -> Value {
    let raised = |name: &str, counted: &Value| {
        let charged = |quota: &Value| Quantity::from_value(quota.at(&["status", "used", name])?).ok();
        let (before, latest, mut sum) = (charged(before)?, charged(latest)?, Quantity::from_value(counted).ok()?);
        (before < latest && sum < latest).then(|| {
            sum.add(&latest);
            sum.sub(&before);
            Value::from(if sum < latest { sum.text() } else { latest.text() })
        })
    };
    let amounts = counted.as_object().into_iter().flatten();
    amounts.map(|(name, amount)| (name.clone(), raised(name, amount).unwrap_or(amount.clone()))).collect::<Map>().into()
}

/// Returns whether a recount's only news is that less is used.
fn only_releases(quota: &Value, hard: &Value, used: &Value) -> bool {
    let is_covered = |(name, counted): &(Str, Value)| {
        let charged = quota.at(&["status", "used", name]).and_then(|amount| Quantity::from_value(amount).ok());
        Quantity::from_value(counted).ok() <= charged
    };
    quota.at(&["status", "hard"]) == Some(hard)
        && quota.at(&["status", "used"]) != Some(used)
        && used.as_object().into_iter().flatten().all(is_covered)
}

/// Returns the group of a CRD or an APIService, which follows the first dot of its name.
fn group_of(entry: &CacheEntry) -> Option<&str> {
    Some(entry.key().rsplit('/').next()?.split_once('.')?.1)
}

fn is_ruled(kind: &StoredKind) -> bool {
    RULED.contains(&GrRef::new(&kind.group, &kind.plural))
}

/// Returns the resources named in a quota's object counts.
fn counted_by_name(quota: &Object) -> HashSet<GroupResource> {
    let json = quota.json();
    let hard = scan::field(&json, &["spec", "hard"]).map(scan::names).unwrap_or_default();
    Recount::counted_by_name(hard.iter().map(|name| &**name)).into_iter().collect()
}

/// Returns whether a change may free quota: termination or a resize for pods, changed requests for other objects.
fn may_use_less(kind: &StoredKind, old: &Object, new: &Object) -> bool {
    let (old, new) = (old.json(), new.json());
    let differs = |path: &[&str]| scan::field(&old, path) != scan::field(&new, path);
    let paths: &[&[&str]] = match kind.plural.as_str() {
        _ if !is_ruled(kind) => &[],
        "pods" => return pod_may_use_less(&old, &new),
        _ => &[&["spec"], &["status", "allocatedResources"]],
    };
    paths.iter().any(|path| differs(path))
}

/// Binding or starting a pod must not count: a recount erases other servers' charges for pods not stored yet.
fn pod_may_use_less(old: &[u8], new: &[u8]) -> bool {
    let differs = |path: &[&str]| scan::field(old, path) != scan::field(new, path);
    let is_finished = |pod| matches!(scan::field(pod, &["status", "phase"]), Some(br#""Succeeded""# | br#""Failed""#));
    // A container is charged for what it holds until its resize is done.
    let held = |pod, list: &str| -> Vec<Value> {
        let statuses = scan::field(pod, &["status", list]).and_then(|text| json::decode(text).ok()).unwrap_or_default();
        let statuses = statuses.as_array().unwrap_or_default().iter();
        statuses.flat_map(|it| [it.get("resources"), it.get("allocatedResources")]).flatten().cloned().collect()
    };
    let is_resized = |list: &str| {
        let before = held(old, list);
        !before.is_empty() && before != held(new, list)
    };
    is_finished(old) != is_finished(new)
        || differs(&["metadata", "deletionTimestamp"])
        || (differs(&["spec"]) && !differs(&["spec", "nodeName"]))
        || ["containerStatuses", "initContainerStatuses"]
            .iter()
            .any(|list| differs(&["status", list]) && is_resized(list))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_releases_may_wait() {
        let pods = |count: &str| apimachinery::object! { "pods" => count };
        let status = apimachinery::object! { "hard" => pods("5"), "used" => pods("2") };
        let quota = apimachinery::object! { "status" => status };
        let recounts = [("5", "1"), ("5", "2"), ("5", "10"), ("6", "1")];
        assert_eq!(
            recounts.map(|(hard, used)| only_releases(&quota, &pods(hard), &pods(used))),
            [true, false, false, false]
        );
    }

    #[test]
    fn starting_a_pod_causes_no_recount() {
        let pod = |node: &str, phase: &str, container: &str| {
            format!(
                r#"{{"spec":{{"nodeName":"{node}"}},"status":{{"phase":"{phase}","containerStatuses":[{container}]}}}}"#
            )
        };
        let life = [
            pod("", "Pending", ""),
            pod("a", "Pending", ""),
            pod("a", "Running", r#"{"allocatedResources":{"cpu":"2"}}"#),
            pod("a", "Running", r#"{"allocatedResources":{"cpu":"2"},"ready":true}"#),
            pod("a", "Running", r#"{"allocatedResources":{"cpu":"1"}}"#),
            pod("a", "Failed", r#"{"allocatedResources":{"cpu":"1"}}"#),
        ];
        let recounts: Vec<_> = life.windows(2).map(|it| pod_may_use_less(it[0].as_bytes(), it[1].as_bytes())).collect();
        assert_eq!(recounts, [false, false, false, true, true]);
    }
}
