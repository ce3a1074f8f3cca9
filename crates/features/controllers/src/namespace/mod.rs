//! Deletes namespaces: removes pods first (with the OrderedNamespaceDeletion feature gate), then all other content,
//! reporting progress in conditions, and then finalizes the namespace.
//!
//! A namespace whose objects are blocked on finalizers is requeued periodically and when the last object of a kind is
//! gone. A deleted namespace is swept once more, because a write admitted before the deletion may have landed late.

mod conditions;
mod content;
mod delay;
mod remaining;

use std::{sync::Arc, time::Duration};

use apimachinery::{
    Str, Value,
    json::scan,
    meta::{GrRef, GroupResource, Meta, TimeForm, Timestamp, status::Status},
    request::Verb,
};
use conditions::Conditions;
use content::{Content, Deleted};
use delay::{Delays, RemoteContent};
use generic_server::{pipeline::client::segment, table::Lookup};
use registry::{features::FeatureGate, read_error};
use remaining::Watchers;
use storage::cache::{Object, ReadAt};
use tokio::time::Instant;

use crate::{
    client::Client,
    context::ControllerContext,
    follow::follow,
    kinds::StoredKind,
    ready::Ready,
    remote,
    workqueue::{Backoff, Outcome, Queue},
};

/// The number of namespaces synced concurrently (`--concurrent-namespace-syncs`).
const WORKERS: usize = 10;
const BACKOFF: Backoff = Backoff { base: Duration::from_millis(5), max: Duration::from_secs(60) };
/// The delay before the final sweep of a deleted namespace.
const SWEEP_AFTER: Duration = Duration::from_secs(5);
/// The finalizer that this controller removes.
const FINALIZER: &str = "kubernetes";

/// The namespace controller.
struct Controller {
    shared: Arc<ControllerContext>,
    client: Client,
    watchers: Watchers,
    delays: Delays,
}

/// Deletes the content of terminating namespaces.
pub(crate) async fn run(shared: Arc<ControllerContext>, ready: Ready) {
    let queue = Queue::new("namespace", BACKOFF, &shared.metrics);
    let namespaces = shared.lister("", "namespaces").clone();
    let (watchers, delays) = (Watchers::new(queue.clone()), Delays::new(shared.single));
    let controller = Arc::new(Controller { client: shared.client(), watchers, delays, shared });
    let added = queue.clone();
    let each = move |old: Option<&Arc<Object>>, new: Option<&Arc<Object>>| match (old, new) {
        (_, Some(namespace)) if is_terminating(namespace) => added.add(namespace.name().into()),
        (Some(gone), None) => added.add_after(gone.name().into(), SWEEP_AFTER),
        _ => {}
    };
    let sync = move |name: Str| {
        let controller = controller.clone();
        async move { controller.sync(&name).await }
    };
    tokio::select! {
        () = follow(&namespaces, each, || ready.synced()) => {}
        () = queue.work(WORKERS, sync) => {}
    }
}

fn is_terminating(namespace: &Object) -> bool {
    scan::metadata(&namespace.json()).is_some_and(|meta| meta.deletion_timestamp.is_some())
}

/// A namespace's remaining content.
struct Left {
    /// Estimated seconds until it is gone, or 0 if nothing is known to remain.
    estimate: i64,
    /// Kinds with remaining objects.
    kinds: Vec<Arc<StoredKind>>,
}

/// The result of one pass over a namespace's content.
#[derive(Default)]
struct Pass {
    conditions: Conditions,
    errors: Vec<String>,
    estimate: i64,
    /// Locally served kinds with remaining objects.
    kinds: Vec<Arc<StoredKind>>,
}

impl Pass {
    fn note(&mut self, kind: Option<&Arc<StoredKind>>, resource: GroupResource, deleted: Deleted) {
        self.estimate = self.estimate.max(deleted.estimate);
        if deleted.remaining > 0 {
            self.kinds.extend(kind.cloned());
        }
        self.conditions.remaining(resource, &deleted);
        if let Some(error) = deleted.error {
            self.conditions.content_failed(&error);
            self.errors.push(error);
        }
    }
}

impl Controller {
    async fn sync(&self, name: &Str) -> Result<Outcome, Status> {
        self.watchers.forget(name);
        let namespace = match self.shared.lister("", "namespaces").get_value("", name).await {
            Ok(namespace) => namespace,
            Err(status) if status.is_not_found() => {
                self.delays.forget(name);
                return self.sweep(name).await;
            }
            Err(status) => return Err(status),
        };
        let Some(deleted_at) = Meta::of(&namespace).deletion_timestamp() else {
            self.delays.forget(name);
            return Ok(Outcome::Done);
        };
        let deleted_at = Timestamp::parse(deleted_at, TimeForm::Seconds).unwrap_or_else(|_| Timestamp::now());
        let finalizers = namespace.at(&["spec", "finalizers"]).and_then(Value::as_array).unwrap_or_default();
        if finalizers.is_empty() {
            return Ok(Outcome::Done);
        }
        if self.must_wait(name, &namespace).await {
            return Ok(Outcome::After(delay::POLL));
        }
        let namespace = self.as_terminating(name, namespace).await?;
        let Some(namespace) = namespace else { return Ok(Outcome::Done) };
        let left = self.delete_content(name, &namespace, deleted_at).await?;
        if left.estimate > 0 {
            self.watchers.watch(name, &left.kinds);
            let seconds = left.estimate / 2 + 1;
            return Ok(Outcome::After(Duration::from_secs(seconds.unsigned_abs())));
        }
        self.finalize(name, &namespace).await?;
        Ok(Outcome::Done)
    }

    /// Returns whether the client that deleted the namespace may still be deleting its content.
    async fn must_wait(&self, name: &Str, namespace: &Value) -> bool {
        let uid = Meta::of(namespace).uid();
        if conditions::are_in(namespace) || self.delays.is_over(name, uid) {
            return false;
        }
        let local: usize = self.shared.kinds.list().in_namespaces().iter().map(|kind| delay::count(kind, name)).sum();
        if let Some(remote) = self.delays.recent_remote(name, uid, Instant::now()) {
            return !self.delays.observe((name, uid), local, remote, Instant::now());
        }
        let remote = self.count_remote(name).await;
        let is_over = self.delays.observe((name, uid), local, remote, Instant::now());
        self.delays.note_remote(name, remote, Instant::now());
        !is_over
    }

    /// Counts a namespace's objects on other servers. Failures are left for the deletion to report.
    async fn count_remote(&self, name: &str) -> RemoteContent {
        let Ok(found) = remote::discover(&self.client, &self.shared.kinds, &[Verb::Delete]).await else {
            return RemoteContent { objects: 0, may_grow: true };
        };

        let mut content = RemoteContent { objects: 0, may_grow: found.unknown().is_some() };
        for resource in found.resources.iter().filter(|resource| resource.namespaced) {
            content.may_grow = true;
            if resource.verbs.contains(Verb::List) {
                let items = self.client.list_metadata(&resource.collection(name)).await.unwrap_or_default();
                content.objects += items.iter().filter(|item| !Meta::of(item).is_terminating()).count();
            }
        }
        content
    }

    /// Ensures that the phase is `Terminating` and returns the resulting namespace.
    async fn as_terminating(&self, name: &str, namespace: Value) -> Result<Option<Value>, Status> {
        if namespace.str_at(&["status", "phase"]) == Some("Terminating") {
            return Ok(Some(namespace));
        }
        self.write(name, "status", namespace, |namespace| namespace.set(&["status", "phase"], "Terminating")).await
    }

    /// Updates a namespace subresource, retrying on conflict. Returns `None` if it is gone or no longer terminating.
    async fn write(
        &self,
        name: &str,
        subresource: &str,
        mut namespace: Value,
        edit: impl Fn(&mut Value),
    ) -> Result<Option<Value>, Status> {
        let uid = Meta::of(&namespace).uid().to_owned();
        loop {
            edit(&mut namespace);
            let path = format!("/api/v1/namespaces/{}/{subresource}", segment(name));
            match self.client.update(&path, &namespace).await {
                Ok(written) => return Ok(Some(written)),
                Err(status) if status.is_not_found() => return Ok(None),
                Err(status) if status.is_conflict() => {}
                Err(status) => return Err(status),
            }
            namespace = match self.shared.lister("", "namespaces").get_value("", name).await {
                Ok(now) if Meta::of(&now).uid() == uid && Meta::of(&now).is_terminating() => now,
                Ok(_) => return Ok(None),
                Err(status) if status.is_not_found() => return Ok(None),
                Err(status) => return Err(status),
            };
        }
    }

    /// Removes the finalizer that held the namespace until its content was deleted.
    async fn finalize(&self, name: &str, namespace: &Value) -> Result<(), Status> {
        let edit = |namespace: &mut Value| {
            let finalizers = namespace.at(&["spec", "finalizers"]).and_then(Value::as_array).unwrap_or_default();
            let mut others: Vec<Str> = finalizers
                .iter()
                .filter_map(|finalizer| finalizer.as_shared_str().cloned())
                .filter(|finalizer| finalizer != FINALIZER)
                .collect();
            others.sort_unstable();
            others.dedup();
            namespace.set(&["spec", "finalizers"], others);
        };
        self.write(name, "finalize", namespace.clone(), edit).await.map(|_| ())
    }

    fn content<'a>(&'a self, namespace: &'a str, uid: Option<&'a str>, deleted_at: Timestamp) -> Content<'a> {
        Content { client: &self.client, namespaces: self.shared.lister("", "namespaces"), namespace, uid, deleted_at }
    }

    /// Deletes the namespace's content and records the result.
    async fn delete_content(&self, name: &Str, namespace: &Value, deleted_at: Timestamp) -> Result<Left, Status> {
        let content = self.content(name, Some(Meta::of(namespace).uid()), deleted_at);
        let mut pass = Pass::default();
        // What is known is deleted, but the namespace stays while a kind may be missing.
        let list = self.shared.kinds.confirmed(Lookup::All).await.unwrap_or_else(|status| {
            pass.conditions.discovery_failed(&status.message);
            pass.errors.push(status.message);
            self.shared.kinds.list()
        });
        let mut kinds = list.in_namespaces();
        let mut waits = false;
        let pods_first = self.shared.features().enabled(FeatureGate::OrderedNamespaceDeletion);
        if let Some(pods) = list.resource(GrRef::new("", "pods")).filter(|_| pods_first) {
            kinds.retain(|kind| kind.lister.prefix() != pods.lister.prefix());
            pass.note(Some(pods), pods.group_resource(), content.delete(pods).await);
            waits = !pass.kinds.is_empty(); // keep what pods use until they are gone
        }
        if !waits {
            for kind in content.occupied(&kinds).await {
                pass.note(Some(kind), kind.group_resource(), content.delete(kind).await);
            }
            self.delete_remote_content(&content, &mut pass).await;
        }
        // A group version that has moved during the pass may have been emptied in neither place.
        if self.shared.kinds.list().routing != list.routing {
            pass.errors.push("an APIService has changed while the content was deleted".to_owned());
        }
        let mut changed = namespace.clone();
        pass.conditions.write(&mut changed, waits);
        if changed != *namespace {
            let edit = |namespace: &mut Value| pass.conditions.write(namespace, waits);
            self.write(name, "status", namespace.clone(), edit).await?;
        }
        match pass.errors.is_empty() {
            true => Ok(Left { estimate: pass.estimate, kinds: pass.kinds }),
            false => {
                // Pods that outlive their grace period are an error. Their removal must not wait for the backoff.
                self.watchers.watch(name, &pass.kinds);
                Err(Status { message: pass.errors.join(", "), ..Status::internal_error("") })
            }
        }
    }

    async fn delete_remote_content(&self, content: &Content<'_>, pass: &mut Pass) {
        let found = remote::discover(&self.client, &self.shared.kinds, &[Verb::Delete]).await;
        // Differs: upstream also waits for a server that had nothing to delete, such as a metrics API.
        let failure = found.as_ref().map_or_else(|status| Some(status.message.clone()), remote::Found::unknown);
        if let Some(failure) = failure {
            pass.conditions.discovery_failed(&failure);
            pass.errors.push(failure);
        }
        for resource in found.unwrap_or_default().resources.iter().filter(|resource| resource.namespaced) {
            let deleted = content.delete_remote(resource).await;
            pass.note(None, GroupResource::new(resource.group.clone(), resource.plural.clone()), deleted);
        }
    }

    /// Deletes the leftovers of a deleted namespace.
    async fn sweep(&self, name: &Str) -> Result<Outcome, Status> {
        let content = self.content(name, None, Timestamp::now());
        for kind in self.shared.kinds.list().in_namespaces() {
            let snapshot = kind.lister.cache().read(ReadAt::Any).await.map_err(|error| read_error(&error))?;
            let seen: Vec<_> = snapshot.range(&kind.lister.namespace_prefix(name), None).cloned().collect();
            if !seen.is_empty() {
                tracing::info!(
                    namespace = name.as_str(),
                    kind = kind.kind.as_str(),
                    "deleting objects left in a deleted namespace"
                );
                content.delete_seen(&kind, &seen).await?;
            }
        }
        Ok(Outcome::Done)
    }
}
