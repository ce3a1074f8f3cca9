//! What the controllers of this crate have in common.

use std::sync::Arc;

use apimachinery::{
    Value,
    codec::json,
    json::scan,
    meta::{GvrRef, Meta, TimeForm, Timestamp, status::Status},
    object,
};
use auth::User;
use controllers::framework::{
    Client, ControllerContext, Framework, Leadership, Outcome, Queue, QueueKey, Ready, Work, follow, objects::Key,
};
use futures_util::future::{BoxFuture, select_all};
use generic_server::tasks::Task;
use registry::Lister;
use storage::cache::Object;
use tokio::sync::Semaphore;

pub(crate) const PODS: GvrRef<'static> = GvrRef::new("", "v1", "pods");
pub(crate) const NODES: GvrRef<'static> = GvrRef::new("", "v1", "nodes");

/// The number of objects that a controller syncs at once. Their writes share the store's commits.
pub(crate) const WORKERS: usize = 16;

/// A controller that stands in for one of kube-controller-manager's.
pub(crate) struct Controller {
    /// Its name in `/readyz`.
    pub(crate) name: &'static str,
    /// Its service account in kube-system.
    pub(crate) account: &'static str,
    /// The entry point, called again each time the controller takes over.
    pub(crate) work: fn(Arc<ControllerContext>, Ready) -> Work,
}

impl Controller {
    pub(crate) fn task(&self, framework: &Framework, leadership: &Leadership) -> Task {
        framework.controller(self.name, self.account, leadership, self.work)
    }
}

/// The caches that a controller follows. Changes of an earlier one are delivered first.
pub(crate) struct Sources<'a> {
    followers: Vec<BoxFuture<'a, ()>>,
    synced: Arc<Semaphore>,
}

impl<'a> Sources<'a> {
    pub(crate) fn new() -> Self {
        Sources { followers: Vec::new(), synced: Arc::new(Semaphore::new(0)) }
    }

    /// Adds a cache. `each` gets the key and the old and new state of every object that changes.
    pub(crate) fn follow(
        mut self,
        lister: &'a Lister,
        mut each: impl FnMut(Key, Option<&Arc<Object>>, Option<&Arc<Object>>) + Send + 'a,
    ) -> Self {
        let synced = self.synced.clone();
        let keyed = move |old: Option<&Arc<Object>>, new: Option<&Arc<Object>>| {
            if let Some(object) = new.or(old) {
                each(Key::of(object), old, new);
            }
        };
        self.followers.push(Box::pin(follow(lister, keyed, move || synced.add_permits(1))));
        self
    }

    /// Follows the caches, and begins `work` once each has delivered its objects. Returns if one stops.
    pub(crate) async fn run(self, work: impl Future<Output = ()>) {
        let Sources { followers, synced } = self;
        let count = u32::try_from(followers.len()).expect("a controller follows a few caches");
        let work = async {
            let _all = synced.acquire_many(count).await;
            work.await;
        };
        tokio::select! {
            _ = select_all(followers) => {}
            () = work => {}
        }
    }
}

/// Reports readiness, and works off a queue with a method of the controller.
pub(crate) async fn work<C, K, Fut>(controller: &Arc<C>, queue: &Queue<K>, ready: Ready, sync: fn(Arc<C>, K) -> Fut)
where
    C: Send + Sync + 'static,
    K: QueueKey,
    Fut: Future<Output = Result<Outcome, Status>> + Send + 'static,
{
    ready.synced();
    let controller = controller.clone();
    queue.work(WORKERS, move |key| sync(controller.clone(), key)).await;
}

/// Returns the client of the kubelets and their storage. It is an administrator, because a test's server may lack the
/// Node authorizer, and no bootstrap role is made for a provisioner.
pub(crate) fn kubelet_client(shared: &ControllerContext) -> Client {
    let groups = vec![User::MASTERS.into(), "system:authenticated".into()];
    let user = User { name: "system:simulated-kubelet".into(), groups, ..User::default() };
    shared.client().acting_as(user, concat!("kubelet/v", env!("CARGO_PKG_VERSION"), " (simulated)"))
}

/// Returns an object from the cache. It may be stale, so a write that follows from it needs a precondition.
pub(crate) async fn cached(lister: &Lister, key: &Key) -> Result<Option<Value>, Status> {
    lister.find(&key.namespace, &key.name).await?.map(|object| lister.decode(&object.json())).transpose()
}

/// Returns an object as the cache has it now. The caller follows the cache, and so learns of what it lacks.
pub(crate) fn peek(lister: &Lister, namespace: &str, name: &str) -> Option<Value> {
    let snapshot = lister.cache().synced().ok()?;
    Some(part(snapshot.get(&lister.key(namespace, name))?.object()?, &[]))
}

/// Like [`peek`], for the chosen objects of all namespaces.
pub(crate) fn peek_all(lister: &Lister, is_chosen: impl Fn(&Object) -> bool) -> Vec<Value> {
    let Ok(snapshot) = lister.cache().synced() else { return Vec::new() };
    lister.objects(&snapshot, "").flatten().filter(|object| is_chosen(object)).map(|object| part(object, &[])).collect()
}

/// Decodes one part of a cached object, which is null if it is absent.
pub(crate) fn part(object: &Object, path: &[&str]) -> Value {
    scan::field(&object.json(), path).and_then(|text| json::decode(text).ok()).unwrap_or(Value::Null)
}

/// Returns the key of a cluster-scoped object.
pub(crate) fn named(name: &str) -> Key {
    Key { namespace: "".into(), name: name.into() }
}

/// Returns the keys of the cached pods that are bound to a node.
pub(crate) fn pods_on(pods: &Lister, node: &str) -> Vec<Key> {
    objects_on(pods, node).iter().map(|pod| Key::of(pod)).collect()
}

/// Returns the cached pods that are bound to a node.
pub(crate) fn objects_on(pods: &Lister, node: &str) -> Vec<Arc<Object>> {
    // `spec.nodeName` is the only field of pods with an index.
    let (Ok(snapshot), Some(&field)) = (pods.cache().synced(), pods.indexed_fields().first()) else {
        return Vec::new();
    };
    snapshot.by_field(field, node, None).into_iter().flatten().cloned().collect()
}

/// Returns a merge patch of one member, which applies only to this version of the object.
pub(crate) fn patch_of(object: &Value, member: &'static str, value: Value) -> Value {
    object! { "metadata" => object! { "resourceVersion" => Meta::of(object).resource_version() }, member => value }
}

/// Returns a condition that begins now. An empty reason or message is left out.
pub(crate) fn new_condition(kind: &str, holds: bool, reason: &str, message: &str) -> Value {
    let (status, now) = (if holds { "True" } else { "False" }, Timestamp::now().text(TimeForm::Seconds));
    let mut condition = object! { "type" => kind, "status" => status, "lastTransitionTime" => now };
    for (member, text) in [("reason", reason), ("message", message)].into_iter().filter(|(_, text)| !text.is_empty()) {
        condition.set(&[member], text);
    }
    condition
}

/// Returns whether a pod in this phase has ended for good.
pub(crate) fn is_final(phase: Option<&str>) -> bool {
    matches!(phase, Some("Succeeded" | "Failed"))
}

/// Parses a timestamp member.
pub(crate) fn time_at(object: &Value, path: &[&str]) -> Option<Timestamp> {
    Timestamp::parse(object.str_at(path)?, TimeForm::Seconds).ok()
}
