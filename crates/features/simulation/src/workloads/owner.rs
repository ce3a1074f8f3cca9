//! A workload during one sync, and the one way in which all kinds own, adopt, create and delete objects.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use apimachinery::{
    Value, array,
    codec::json,
    meta::{GrRef, Meta, Timestamp, status::Status},
    object,
};
use controllers::framework::{
    About, Client, ControllerContext, Deletion, collection,
    objects::{self, Key},
};
use futures_util::future::join_all;
use http::Method;
use kube_core::workload_pods::{controller_reference, from_template};

use super::{
    dependents::{Dependent, Item},
    fields::{Fields, is_same_status, scanned},
    kind::{Kind, Owned},
    pod::{Pod, TRACKING},
    shared::{Actor, Shared},
};

/// The most pods that one sync creates, deletes or counts. The changes cause the next sync.
pub(super) const BURST: usize = 500;
/// The most pods of one workload, finished ones included.
const MAX_PODS: usize = 20_000;
/// The most concurrent writes of one sync. They start with one, so that a refused template costs one request.
const MAX_WRITES: usize = 32;
/// The longest time that a workload's timer is set for.
const MAX_WAIT: Duration = Duration::from_secs(3600);

/// A workload, as it was read at the start of a sync.
pub(super) struct Owner {
    pub(super) shared: Arc<Shared>,
    pub(super) kind: Kind,
    pub(super) key: Key,
    pub(super) object: Value,
    /// The start of the sync, in seconds since the epoch.
    pub(super) now: i64,
    /// The number of objects that the sync has looked at.
    pub(super) scanned: usize,
    pods: usize,
    /// Whether `object` has an annotation that is not yet stored.
    is_annotated: bool,
}

impl Owner {
    pub(super) fn new(shared: Arc<Shared>, kind: Kind, key: Key, object: Value) -> Self {
        Owner { shared, kind, key, object, now: Timestamp::now().seconds(), scanned: 0, pods: 0, is_annotated: false }
    }

    pub(super) fn meta(&self) -> Meta<'_> {
        Meta::of(&self.object)
    }

    pub(super) fn context(&self) -> &ControllerContext {
        &self.shared.context
    }

    fn actor(&self) -> &Actor {
        self.shared.actor(self.kind)
    }

    pub(super) fn client(&self) -> &Client {
        &self.actor().client
    }

    /// Returns the path of an object in the workload's namespace.
    pub(super) fn path(&self, resource: GrRef<'_>, name: &str) -> String {
        Key { namespace: self.key.namespace.clone(), name: name.into() }.path(resource.in_version("v1"))
    }

    /// Returns the reference to the workload that its dependents have.
    pub(super) fn reference(&self) -> Value {
        let names = self.kind.names();
        controller_reference(names.api_version, names.kind, &self.key.name, self.meta().uid())
    }

    /// Returns the objects that the workload controls, after it has adopted those that match and released those that
    /// do not. `is_member` is a further condition, beside the selector.
    pub(super) async fn claim(
        &mut self,
        owned: Owned,
        is_member: impl Fn(&Dependent) -> bool + Send + Sync,
    ) -> Result<Vec<Arc<Dependent>>, Status> {
        let selector = self.kind.selector(&self.object.part(&["spec", "selector"]));
        let dependents = self.shared.dependents(owned);
        let matches = |dependent: &Dependent| dependent.is_selected_by(&selector) && is_member(dependent);
        let uid = self.meta().uid();
        let mut found = dependents.find(self.kind, &self.key, &selector).await?;
        found.orphans.retain(|orphan| is_member(orphan) && !orphan.is_terminating());
        let is_own = |dependent: &Arc<Dependent>| dependent.owner_uid == uid;
        let mut strays = Vec::from_iter(found.controlled.extract_if(.., |it| !(is_own(it) && matches(it))));
        strays.retain(is_own);
        if !(strays.is_empty() && found.orphans.is_empty()) && self.is_still_alive().await? {
            let release = object! { "ownerReferences" => array![object! { "$patch" => "delete", "uid" => uid }] };
            let mut adopt = object! { "ownerReferences" => array![self.reference()] };
            if self.kind == Kind::Job {
                adopt.set(&["finalizers"], array![TRACKING]);
            }
            for (changed, metadata) in [(&strays, &release), (&found.orphans, &adopt)] {
                for dependent in changed {
                    let uid = scanned(&dependent.object.json(), &["metadata", "uid"]);
                    let path = self.path(owned.resource(), dependent.object.name());
                    patch_metadata(self.client(), &path, uid.text(&[]), metadata.clone()).await?;
                }
            }
            found = dependents.find(self.kind, &self.key, &selector).await?;
            found.controlled.retain(|dependent| is_own(dependent) && matches(dependent));
        }
        self.scanned += found.controlled.len();
        if owned == Owned::Pods {
            self.pods = found.controlled.len();
        }
        Ok(found.controlled)
    }

    /// Returns what has the workload's name now, or null.
    pub(super) async fn read_again(&self) -> Result<Value, Status> {
        Ok(objects::read(self.context(), self.kind.names().resource, &self.key).await?.unwrap_or_default())
    }

    /// Returns whether it may adopt. An orphan may be one because the workload has been deleted since the sync began.
    async fn is_still_alive(&self) -> Result<bool, Status> {
        let current = self.read_again().await?;
        Ok(Meta::of(&current).uid() == self.meta().uid() && !Meta::of(&current).is_terminating())
    }

    /// Returns a pod of the workload that is made from a template.
    pub(super) fn new_pod(&self, template: &Value) -> Value {
        from_template(template, self.reference())
    }

    /// Creates an object in the workload's namespace.
    pub(super) async fn create(&self, resource: GrRef<'_>, object: &Value) -> Result<Value, Status> {
        self.client().create(&collection(resource.in_version("v1"), &self.key.namespace), object).await
    }

    /// Deletes an object in the background. Returns whether it was still there.
    pub(super) async fn delete(&self, owned: Owned, name: &str, uid: &str) -> Result<bool, Status> {
        let deletion = Deletion::at(uid, "");
        let deletion = if owned == Owned::Jobs { deletion.propagating("Background") } else { deletion };
        match self.client().delete(&self.path(owned.resource(), name), deletion).await {
            Ok(()) => Ok(true),
            Err(status) if status.is_not_found() || status.is_conflict() => Ok(false),
            Err(status) => Err(status),
        }
    }

    /// Returns how many more pods the workload may have.
    pub(super) fn room(&self) -> usize {
        MAX_PODS.saturating_sub(self.pods)
    }

    /// Creates pods, with an event for each. Stops at the first that is refused.
    pub(super) async fn create_pods(&mut self, pods: &[Value]) -> Result<(), Status> {
        let (allowed, refused) = pods.split_at(pods.len().min(self.room()));
        let resource = Owned::Pods.resource();
        for batch in batches(allowed) {
            let mut outcome = Ok(());
            let writes: Vec<_> = batch.iter().map(|pod| self.create(resource, pod)).collect();
            for (result, sent) in join_all(writes).await.into_iter().zip(batch) {
                let name = Meta::of(result.as_ref().unwrap_or(sent)).name();
                self.pod_event("Create", name, result.as_ref().err()).await;
                outcome = outcome.and(result.map(|_| ()));
            }
            self.pods += batch.len();
            outcome?;
        }
        let Some(pod) = refused.first() else { return Ok(()) };
        let why = format!("a simulated workload has at most {MAX_PODS} pods");
        let status = Status::forbidden(&resource.to_owned(), Meta::of(pod).name(), why);
        self.pod_event("Create", Meta::of(pod).name(), Some(&status)).await;
        Err(status)
    }

    /// Deletes pods, with an event for each.
    pub(super) async fn delete_pods(&self, pods: &[&Pod]) -> Result<(), Status> {
        let mut outcome = Ok(());
        for batch in batches(pods) {
            let writes: Vec<_> = batch.iter().map(|pod| self.delete(Owned::Pods, &pod.name, &pod.uid)).collect();
            for (result, pod) in join_all(writes).await.into_iter().zip(batch) {
                if result != Ok(false) {
                    self.pod_event("Delete", &pod.name, result.as_ref().err()).await;
                }
                outcome = outcome.and(result.map(|_| ()));
            }
        }
        outcome
    }

    async fn pod_event(&self, verb: &str, pod: &str, failure: Option<&Status>) {
        let message = match (self.kind, failure.map(|status| &status.message)) {
            (Kind::StatefulSet, None) => format!("{verb} Pod {pod} in StatefulSet {} successful", self.key.name),
            (Kind::StatefulSet, Some(why)) => {
                format!("{verb} Pod {pod} in StatefulSet {} failed error: {why}", self.key.name)
            }
            (_, None) => format!("{verb}d pod: {pod}"),
            (_, Some(why)) => format!("Error {}ing: {why}", verb.trim_end_matches('e').to_lowercase()),
        };
        match failure {
            None => self.note(&format!("Successful{verb}"), &message).await,
            Some(status) if status.is_already_exists() || is_namespace_terminating(status) => {}
            Some(_) => self.warn(&format!("Failed{verb}"), &message).await,
        }
    }

    /// Records a Normal event.
    pub(super) async fn note(&self, reason: &str, message: &str) {
        self.actor().notes.make(&self.about(), "Normal", reason, message).await;
    }

    /// Records a Warning event.
    pub(super) async fn warn(&self, reason: &str, message: &str) {
        self.actor().warnings.make(&self.about(), "Warning", reason, message).await;
    }

    fn about(&self) -> About<'_> {
        let (names, Key { namespace, name }) = (self.kind.names(), &self.key);
        About { api_version: names.api_version, kind: names.kind, namespace, name, uid: self.meta().uid() }
    }

    /// Sets an annotation, which is written with the status.
    pub(super) fn annotate(&mut self, name: &str, value: &str) {
        self.is_annotated |= self.meta().annotation(name) != Some(value);
        self.object.set(&["metadata", "annotations", name], value);
    }

    /// Writes the status, if it has changed. Fails if the workload has.
    pub(super) async fn write_status(&self, status: Value) -> Result<(), Status> {
        if !self.is_annotated && is_same_status(&status, &self.object.part(&["status"])) {
            return Ok(());
        }
        let mut changed = self.object.clone();
        changed.remove_at(&["metadata", "managedFields"]);
        changed.set(&["status"], status);
        let path = format!("{}/status", self.path(self.kind.names().resource, &self.key.name));
        self.client().update(&path, &changed).await.map(|_| ())
    }

    /// Syncs the workload again at a time, in seconds since the epoch.
    pub(super) fn wake_at(&self, time: i64) {
        let time = SystemTime::from(Timestamp::new(time.clamp(0, Timestamp::MAX.seconds()), 0));
        let wait = time.duration_since(SystemTime::now()).unwrap_or_default().min(MAX_WAIT);
        self.shared.queue.add_after(Item::Workload(self.kind, self.key.clone()), wait + Duration::from_millis(1));
    }

    /// Returns the time since which a pod must have been ready to be available, and sets the timer for the next pod
    /// that becomes so.
    pub(super) fn availability_cutoff(&self, pods: &[&Pod]) -> i64 {
        let wait = self.object.int(&["spec", "minReadySeconds"]);
        if wait == 0 {
            return i64::MAX;
        }
        let cutoff = self.now - wait;
        if let Some(next) = pods.iter().filter_map(|pod| pod.ready_since).filter(|since| *since > cutoff).min() {
            self.wake_at(next + wait);
        }
        cutoff
    }
}

/// Applies a strategic merge patch to the metadata of the object with this UID, unless it is gone.
pub(super) async fn patch_metadata(client: &Client, path: &str, uid: &str, mut metadata: Value) -> Result<(), Status> {
    metadata.set(&["uid"], uid);
    let media = ("application/json", "application/strategic-merge-patch+json");
    match client.send(Method::PATCH, path, media, json::encode(&object! { "metadata" => metadata }).into()).await {
        Err(status) if !status.is_not_found() => Err(status),
        _ => Ok(()),
    }
}

/// Returns whether a creation was refused because the namespace is being deleted, which is no fault of the workload.
pub(super) fn is_namespace_terminating(status: &Status) -> bool {
    status.details.iter().flat_map(|details| &details.causes).any(|cause| cause.reason == "NamespaceTerminating")
}

/// Splits writes into batches of 1, 2, 4 and so on.
pub(super) fn batches<T>(mut rest: &[T]) -> Vec<&[T]> {
    let (mut batches, mut size) = (Vec::new(), 1);
    while !rest.is_empty() {
        let (batch, later) = rest.split_at(size.min(rest.len()));
        batches.push(batch);
        (rest, size) = (later, MAX_WRITES.min(2 * size));
    }
    batches
}
