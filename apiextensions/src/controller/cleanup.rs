//! Deletes the custom resources of a terminating CRD, then removes its finalizer.
//!
//! Every server that sees the CRD terminate does this, so another one may finish first, and a client may then create the
//! CRD and its objects again under the same keys. A pass therefore lists the objects first and reads the CRD second: if
//! it is still the terminating one, nothing listed belongs to a successor. Deletions name the listed UIDs.

use std::{sync::Arc, time::Duration};

use apimachinery::{
    Str, Value,
    codec::scan,
    meta::{MetaMut, status::Status},
};
use futures_util::{StreamExt, stream};
use registry::{Deleted, Registry, options::DeleteOptions, read_error};
use storage::cache::{CacheEntry, EventType, Everything, Followed, Object, ReadAt, Scope, WatchEvent};
use supervisor::Backoff;
use tokio::sync::Notify;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::{
    definition::{CLEANUP, Condition, Definition, ESTABLISHED, TERMINATING, is_true, set_condition},
    serving::{CreateGate, Served},
};

/// The delays of work that is retried until it succeeds.
pub(super) const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(10));
/// The number of concurrent deletions.
const WORKERS: usize = 16;

/// How long objects may wait for their finalizers before the CRD's status says so.
const FINALIZER_TIMEOUT: Duration = Duration::from_secs(60);

/// The cleanup of one CRD.
pub(super) struct Cleanup {
    definitions: Arc<Registry>,
    /// None if the CRD has no objects of its own.
    objects: Option<(Arc<Registry>, Arc<CreateGate>)>,
    name: Str,
    uid: Str,
    /// `--protect-custom-resources`.
    protects_all: bool,
    /// Canceled once all work that does not depend on others has been tried.
    first_pass: CancellationToken,
}

/// A running cleanup, which stops on drop.
pub(super) struct Running {
    /// See [`Cleanup::first_pass`].
    pub(super) first_pass: CancellationToken,
    again: Arc<Notify>,
    _stop: DropGuard,
}

impl Running {
    /// Runs the cleanup again once it has ended. It may have ended on a restored CRD that has been deleted since.
    pub(super) fn repeat(&self) {
        self.again.notify_one();
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.first_pass.cancel();
    }
}

/// The state of the CRD in the store.
enum Stored {
    /// It waits for this cleanup.
    Terminating(Value),
    /// There is no CRD of that name.
    Absent,
    /// It has been cleaned up, restored or recreated.
    Other,
}

/// What follows a pass.
enum Next {
    Stop,
    Repeat,
    /// Some objects have finalizers.
    Wait,
}

impl Cleanup {
    pub(super) fn new(
        definitions: Arc<Registry>,
        served: Option<&Served>,
        name: &str,
        uid: Str,
        protects_all: bool,
    ) -> Self {
        let objects = served.map(|served| (served.registry().clone(), served.creates().clone()));
        Cleanup { definitions, objects, name: name.into(), uid, protects_all, first_pass: CancellationToken::new() }
    }

    /// Runs the cleanup in the background, until `stop` is canceled.
    pub(super) fn start(self, stop: CancellationToken) -> Running {
        let (first_pass, again) = (self.first_pass.clone(), Arc::new(Notify::new()));
        let running = Running { first_pass, again: again.clone(), _stop: stop.clone().drop_guard() };
        tokio::spawn(stop.run_until_cancelled_owned(async move {
            let repeat = || async {
                loop {
                    self.run().await;
                    again.notified().await;
                }
            };
            supervisor::supervise(format!("crd-cleanup {}", self.name), repeat).await;
        }));
        running
    }

    /// Runs the cleanup, retrying after errors.
    pub(super) async fn run(&self) {
        let mut backoff = BACKOFF;
        loop {
            let hold = self.definitions.hold_restores().await;
            let passed = tokio::select! {
                passed = self.pass() => passed,
                () = hold.interrupted() => Ok(Next::Repeat), // the restore may bring the CRD back
            };
            drop(hold);
            match passed {
                Ok(Next::Stop) => return self.first_pass.cancel(),
                Ok(Next::Repeat) => {}
                Ok(Next::Wait) => {
                    self.first_pass.cancel();
                    if tokio::time::timeout(FINALIZER_TIMEOUT, self.wait_for_finalizers()).await.is_err() {
                        let why = "could not confirm zero CustomResources remaining: context deadline exceeded";
                        let _ = self.note(Condition::new(TERMINATING, true, "InstanceDeletionCheck", why)).await;
                        self.wait_for_finalizers().await;
                    }
                }
                Err(Status { message, .. }) => {
                    tracing::warn!(
                        crd = self.name.as_str(),
                        error = message,
                        "failed to delete the custom resources of a terminating CustomResourceDefinition, retrying"
                    );
                    let why = format!("could not delete all custom resources: {message}");
                    let _ = self.note(Condition::new(TERMINATING, true, "InstanceDeletionFailed", why)).await;
                    self.first_pass.cancel();
                    tokio::time::sleep(backoff.step()).await;
                }
            }
        }
    }

    async fn pass(&self) -> Result<Next, Status> {
        let Some((registry, creates)) = &self.objects else { return self.finish().await };
        creates.drain().await;
        let listed = registry.cache().read(ReadAt::Latest).await.map_err(|error| read_error(&error))?;
        let entries = || listed.range(registry.prefix(), None).cloned().collect();
        match self.stored().await? {
            Stored::Other => Ok(Next::Stop),
            // These were created through a server that had not yet seen the CRD terminate.
            Stored::Absent => delete_all(registry, entries()).await.map(|_| Next::Stop),
            // Differs: a CRD whose names are accepted is served, so it can have objects without being established.
            Stored::Terminating(definition) if listed.is_empty() && !is_true(&definition, ESTABLISHED) => {
                self.finish().await
            }
            // They were created while the deletion was admitted, or it came through a server that does not protect them.
            Stored::Terminating(definition)
                if !listed.is_empty() && Definition(&definition).is_deletion_protected(self.protects_all) =>
            {
                let annotation = Definition(&definition).loss_override();
                let why = format!("they are protected; delete them, or set the annotation {annotation}");
                Err(Status::new(403, "Forbidden", why))
            }
            Stored::Terminating(definition) => {
                let text = "CustomResource deletion is in progress";
                self.note(Condition::new(TERMINATING, true, "InstanceDeletionInProgress", text)).await?;
                if !listed.is_empty() {
                    return delete_all(registry, entries()).await;
                }
                self.definitions.record_deleted_kind(&definition).await?;
                self.finish().await
            }
        }
    }

    async fn stored(&self) -> Result<Stored, Status> {
        match self.definitions.get_value("", &self.name).await {
            Ok(definition) if self.is_awaited_by(&definition) => Ok(Stored::Terminating(definition)),
            Ok(_) => Ok(Stored::Other),
            Err(status) if status.is_not_found() => Ok(Stored::Absent),
            Err(status) => Err(status),
        }
    }

    fn is_awaited_by(&self, definition: &Value) -> bool {
        Definition(definition).uid() == self.uid && Definition(definition).awaits_cleanup()
    }

    /// Waits until no object is left, or one is not marked for deletion.
    async fn wait_for_finalizers(&self) {
        let Some((registry, _)) = &self.objects else { return };
        let mut follower = registry.cache().follow(Scope::All, Arc::new(Everything));
        while let Some(followed) = follower.next().await {
            let is_due = match followed {
                Followed::Reset(left) => {
                    let is_unmarked = |entry: &CacheEntry| !entry.object().is_some_and(|object| is_marked(object));
                    left.is_empty() || left.range(registry.prefix(), None).any(is_unmarked)
                }
                Followed::Event(WatchEvent::Object { kind: EventType::Deleted, .. }) => {
                    registry.cache().synced().map_or(true, |left| left.is_empty())
                }
                Followed::Event(WatchEvent::Object { object, .. }) => !is_marked(&object),
                Followed::Event(WatchEvent::Bookmark { .. }) => false,
            };
            if is_due {
                return;
            }
        }
    }

    async fn note(&self, condition: Condition) -> Result<(), Status> {
        self.edit(|new| set_condition(new, &condition)).await
    }

    /// Removes the finalizer, which completes the CRD's deletion.
    async fn finish(&self) -> Result<Next, Status> {
        let remove = |new: &mut Value| {
            let (reason, message) = match (is_true(new, ESTABLISHED), &self.objects) {
                (false, _) => ("NeverEstablished", "resource was never established"),
                (true, None) => ("OverlappingBuiltInResource", "instances overlap with built-in resources in storage"),
                (true, Some(_)) => ("InstanceDeletionCompleted", "removed all instances"),
            };
            // Differs: upstream sets it to false. Creates are still refused, and a client that waits for the condition
            // would miss a cleanup that takes a millisecond.
            set_condition(new, &Condition::new(TERMINATING, true, reason, message));
            MetaMut::of(new).remove_finalizer(CLEANUP);
        };
        self.edit(remove).await.map(|()| Next::Stop)
    }

    /// Edits the CRD, unless it no longer waits for this cleanup.
    async fn edit(&self, change: impl Fn(&mut Value) + Send + Sync) -> Result<(), Status> {
        let edit = |current: &Value| {
            // Unlike an edit that changes nothing, an error is checked against the store if the cache may lag.
            if !self.is_awaited_by(current) {
                return Err(Status::not_found(&self.definitions.group_resource(), &self.name));
            }
            let mut new = current.clone();
            change(&mut new);
            Ok(new)
        };
        match self.definitions.edit("", &self.name, "status", edit).await {
            Err(status) if !status.is_not_found() => Err(status),
            _ => Ok(()),
        }
    }
}

/// Returns whether an object is marked for deletion.
pub(super) fn is_marked(object: &Object) -> bool {
    scan::text(&object.json(), &["metadata", "deletionTimestamp"]).is_some()
}

/// Requests the deletion of these objects. One that fails does not keep the others.
async fn delete_all(registry: &Registry, entries: Vec<CacheEntry>) -> Result<Next, Status> {
    let mut deletions = stream::iter(entries).map(|entry| delete(registry, entry)).buffer_unordered(WORKERS);
    let mut next = Ok(Next::Repeat);
    while let Some(deleted) = deletions.next().await {
        match deleted {
            Ok(Deleted::Marked(_)) => next = next.and(Ok(Next::Wait)),
            Err(status) if !status.is_not_found() && !status.is_conflict() => next = next.and(Err(status)),
            _ => {}
        }
    }
    next
}

/// Deletes an object. As upstream, admission is skipped: its webhooks are often uninstalled together with the CRD.
async fn delete(registry: &Registry, entry: CacheEntry) -> Result<Deleted, Status> {
    let object = entry.object().ok_or_else(|| registry.unreadable(&entry))?;
    let json = object.json();
    let uid = scan::text(&json, &["metadata", "uid"]).unwrap_or_default();
    let options = DeleteOptions { uid: Some(Str::from(&*uid)), ..DeleteOptions::default() };
    registry.delete_admitted(object.namespace().unwrap_or(""), object.name(), &options).await
}
