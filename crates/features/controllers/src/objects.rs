//! Helpers for per-object controllers: keys, the work loop, and writes that must not overwrite concurrent changes.

use std::{future::Future, sync::Arc};

use apimachinery::{
    Str, Value,
    meta::{GrRef, GvrRef, Meta, MetaMut, status::Status},
};
use kube_core::LOST_OWNER;
use registry::Lister;
use storage::cache::{Object, Snapshot};

use crate::{
    client::{Client, Deletion},
    context::ControllerContext,
    follow::follow,
    kinds::collection,
    ready::Ready,
    workqueue::{Backoff, Outcome, Queue},
};

/// An object's namespace (empty if cluster-scoped) and name.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Key {
    /// The namespace.
    pub namespace: Str,
    /// The name.
    pub name: Str,
}

impl Key {
    /// Returns a cached object's key.
    pub fn of(object: &Object) -> Self {
        Key { namespace: object.namespace().unwrap_or_default().into(), name: object.name().into() }
    }

    /// Returns the object's path.
    pub fn path(&self, of: GvrRef<'_>) -> String {
        let objects = collection(of, &self.namespace);
        format!("{objects}/{}", generic_server::pipeline::client::segment(&self.name))
    }
}

/// A controller that syncs each object of one kind independently.
pub(crate) struct Each {
    /// The queue's name in metrics.
    pub queue: &'static str,
    /// The watched resource.
    pub resource: GrRef<'static>,
    /// The number of objects synced concurrently.
    pub workers: usize,
    /// Whether an object may need a sync.
    pub concerns: fn(&Object) -> bool,
}

/// Syncs objects as they are created and updated.
pub(crate) async fn each<F, Fut>(shared: &Arc<ControllerContext>, ready: Ready, of: Each, sync: F)
where
    F: Fn(Arc<ControllerContext>, Key) -> Fut + Clone + Send + Sync + 'static,
    Fut: Future<Output = Result<Outcome, Status>> + Send + 'static,
{
    let queue: Queue<Key> = Queue::new(of.queue, Backoff::default(), &shared.metrics);
    let lister = shared.lister(of.resource.group, of.resource.resource).clone();
    let (added, own) = (queue.clone(), shared.clone());
    let added = move |_: Option<&Arc<Object>>, new: Option<&Arc<Object>>| {
        if let Some(object) = new.filter(|object| (of.concerns)(object)) {
            added.add(Key::of(object));
        }
    };
    tokio::select! {
        () = follow(&lister, added, || ready.synced()) => {}
        () = queue.work(of.workers, move |key| sync(own.clone(), key)) => {}
    }
}

/// Returns the current object in the storage version, or `None` if it is gone.
#[boxed::future]
pub async fn read(shared: &ControllerContext, resource: GrRef<'static>, key: &Key) -> Result<Option<Value>, Status> {
    match shared.lister(resource.group, resource.resource).get_value(&key.namespace, &key.name).await {
        Ok(object) => Ok(Some(object)),
        Err(status) if status.is_not_found() => Ok(None),
        Err(status) => Err(status),
    }
}

/// Returns all objects of a snapshot in a namespace, or in all if it is empty. Fails if one is unreadable, for
/// conclusions that are drawn from what is not among them.
pub fn all<'a>(lister: &'a Lister, snapshot: &'a Snapshot, namespace: &str) -> Result<Vec<&'a Arc<Object>>, Status> {
    lister.objects(snapshot, namespace).collect()
}

/// Deletes an object whose service or account is gone, unless `repair` has marked it to be kept.
pub(crate) async fn delete_leftover(client: &Client, path: &str, object: &Value) -> Result<Outcome, Status> {
    if object.at(&["metadata", "labels", LOST_OWNER]).is_some() {
        return Ok(Outcome::Done);
    }
    delete(client, path, Deletion::unchanged(object)).await
}

/// Deletes an object. Requests a retry if the preconditions no longer hold.
pub async fn delete(client: &Client, path: &str, deletion: Deletion<'_>) -> Result<Outcome, Status> {
    written(client.delete(path, deletion).await)
}

/// Writes the object back with a finalizer added or removed. Requests a retry if it has changed since it was read.
#[boxed::future]
pub(crate) async fn set_finalizer(
    client: &Client,
    path: &str,
    object: &Value,
    finalizer: &str,
    wanted: bool,
) -> Result<Outcome, Status> {
    let mut changed = object.clone();
    match wanted {
        true => MetaMut::of(&mut changed).add_finalizer(finalizer),
        false => drop(MetaMut::of(&mut changed).remove_finalizer(finalizer)),
    }
    written(client.update(path, &changed).await)
}

/// Maps a write result to an outcome. Conflicts are retried.
pub fn written<T>(result: Result<T, Status>) -> Result<Outcome, Status> {
    match result {
        Ok(_) => Ok(Outcome::Done),
        Err(status) if status.is_not_found() => Ok(Outcome::Done),
        Err(status) if status.is_conflict() => Ok(Outcome::Retry),
        Err(status) => Err(status),
    }
}

/// Returns whether an object is terminating and blocked on this finalizer.
pub(crate) fn waits_for(object: &Value, finalizer: &str) -> bool {
    let meta = Meta::of(object);
    meta.is_terminating() && meta.has_finalizer(finalizer)
}
