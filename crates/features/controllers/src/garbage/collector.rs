//! Processes one object for garbage collection, based on its live state and that of its owners.

use std::{collections::HashSet, sync::Arc, time::Duration};

use apimachinery::{
    Str, Value, array,
    meta::{Meta, TimeForm, Timestamp, status::Status},
    object,
};
use futures_util::{StreamExt, stream};

use super::{
    Queues,
    facts::{FOREGROUND, ORPHAN, Reference},
    graph::{Kind, Node, Place},
    live::Live,
    monitors::Monitors,
    owners::{Owner, Owners, Unresolved},
    remotes::Remotes,
    source::Source,
    warnings::{Warnings, shown},
};
use crate::{
    client::{Client, Deletion},
    context::ControllerContext,
    objects::{waits_for, written},
    workqueue::Outcome,
};

/// Number of dependents orphaned concurrently.
const ORPHAN_CONCURRENCY: usize = 20;
/// Maximum attempts for a write that conflicts.
const MAX_ATTEMPTS: usize = 5;

/// Delay before warning that an owner is waiting for a dependent held by its own finalizers.
const FINALIZER_WARNING_DELAY: Duration = Duration::from_secs(10);

/// Delay before looking again for dependents that could not be read.
const UNKNOWN_BACKOFF: Duration = Duration::from_secs(5);

/// Delay before the first read of an owner that nothing watches, and between later ones.
const FIRST_POLL: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// Performs deletion and orphaning.
pub(super) struct Collector {
    client: Client,
    monitors: Arc<Monitors>,
    remotes: Arc<Remotes>,
    queues: Queues,
    owners: Owners,
    warnings: Arc<Warnings>,
}

/// An object's owners, classified by state.
#[derive(Default)]
struct Classes<'a> {
    solid: Vec<&'a Reference>,
    absent: Vec<&'a Reference>,
    waiting: Vec<&'a Reference>,
    /// The absent owners of an aggregated object whose deletion was not seen while it was in the graph.
    unseen: Vec<&'a Reference>,
}

/// Names a dependent if it shares its owner's namespace. The events of a cluster-scoped owner are in `default`.
fn shown_dependent(dependent: &Place<Source>, uid: &str, owner: &Place<Source>) -> Option<String> {
    let Place { kind, namespace, name } = dependent;
    if namespace.is_empty() || *namespace != owner.namespace {
        return None;
    }
    let kind = format!("{}/{}", kind.api_version(), kind.kind());
    Some(format!("the dependent [{kind}, namespace: {namespace}, name: {name}, uid: {uid}]"))
}

/// Returns whether a write failed in a way that only reading the object again explains. A 404 may also mean that the
/// request's version has ceased to be served.
fn is_stale(status: &Status) -> bool {
    status.is_conflict() || status.is_not_found()
}

impl Collector {
    pub(super) fn new(
        shared: &ControllerContext,
        monitors: Arc<Monitors>,
        remotes: Arc<Remotes>,
        queues: Queues,
    ) -> Self {
        let warnings = Arc::new(Warnings::new(shared.events("garbage-collector-controller")));
        let owners = Owners::new(shared, monitors.clone(), warnings.clone());
        Collector { client: shared.client(), monitors, remotes, queues, owners, warnings }
    }

    /// Processes an object. If it cannot be deleted, emits a warning on the owners waiting for it.
    pub(super) async fn attempt_to_delete(&self, uid: &Str) -> Result<Outcome, Status> {
        let result = self.delete_or_let_go(uid).await;
        if let Err(status) = &result {
            self.tell_owners(uid, status).await;
        }
        result
    }

    async fn tell_owners(&self, uid: &str, status: &Status) {
        let (dependent, waiting) = {
            let graph = self.monitors.graph();
            let Some(node) = graph.node(uid) else { return };
            let blocked = node.facts.owners.iter().filter(|owner| owner.blocks).filter_map(|o| graph.node(&o.uid));
            let waiting = blocked.filter(|owner| owner.facts.waits());
            (
                node.place.clone(),
                waiting.map(|owner| (owner.place.clone(), owner.facts.uid.clone())).collect::<Vec<_>>(),
            )
        };
        for (owner, owner_uid) in waiting {
            let what = shown_dependent(&dependent, uid, &owner).unwrap_or_else(|| "a dependent".to_owned());
            let summary = format!("{what} blocks the deletion and cannot be deleted");
            let message = self.warnings.log_error(&dependent, &summary, &status.message);
            self.warnings.about(&owner, &owner_uid, "DependentNotDeleted", &message).await;
        }
    }

    /// Deletes an object with no remaining owners, or releases one that was waiting for its dependents.
    async fn delete_or_let_go(&self, uid: &Str) -> Result<Outcome, Status> {
        let node = self.monitors.graph().node(uid).cloned();
        let Some(node) = node else { return self.poll_owner(uid).await };
        if node.facts.deleting && !node.facts.waits() {
            return Ok(Outcome::Done); // its dependents are processed once it is gone
        }
        let Some(latest) = self.read(&node.place, uid).await? else {
            self.gone(uid);
            return Ok(Outcome::Done);
        };
        let facts = &latest.facts;
        if facts.waits() {
            return self.let_go(&node.place, uid, &latest).await;
        }
        if facts.owners.is_empty() || facts.deleting {
            return Ok(Outcome::Done);
        }
        let classes = match self.classify(&latest, &node.place).await {
            Ok(classes) => classes,
            Err(Unresolved::Redefined) => return Ok(Outcome::Retry),
            Err(Unresolved::Failed(status)) => return Err(status),
            // The owner may be served later, and is reported.
            Err(Unresolved::NoKind | Unresolved::Rerouted) => return Ok(Outcome::Retry),
            Err(Unresolved::InNamespace | Unresolved::InvalidName) => return Ok(Outcome::Done),
        };
        for owner in classes.solid.iter().filter(|owner| !self.remotes.is_watched(&self.monitors.graph(), owner)) {
            self.queues.delete.add_after(owner.uid.clone(), FIRST_POLL);
        }
        if let Some(owner) = classes.unseen.first().filter(|_| classes.solid.is_empty() && classes.waiting.is_empty()) {
            let owner = shown(owner, &node.place.namespace);
            let message = format!(
                "ownerRef {owner} does not exist, but its deletion was not seen: the object stays; delete it if it is \
                 no longer needed"
            );
            self.warnings.about(&node.place, uid, "OwnerDeletionNotSeen", &message).await;
            return Ok(Outcome::Done);
        }
        if !classes.solid.is_empty() {
            if classes.absent.is_empty() && classes.waiting.is_empty() {
                return Ok(Outcome::Done);
            }
            let kept: HashSet<&str> =
                classes.solid.iter().chain(&classes.unseen).map(|reference| reference.uid.as_str()).collect();
            let keep = |reference: &Value| kept.contains(reference.str_at(&["uid"]).unwrap_or_default());
            return self.keep_owners(&node.place, &latest.decode()?, keep).await;
        }
        let has_dependents = self.monitors.graph().dependents(uid).next().is_some();
        if !classes.waiting.is_empty() && has_dependents {
            return self.delete_in_foreground(&node, uid, &latest).await;
        }
        let propagation = match (facts.orphan, facts.foreground) {
            (true, _) => "Orphan",
            (_, true) => "Foreground",
            _ => "Background",
        };
        self.delete(&node.place, &latest, propagation).await
    }

    /// Reads an owner that nothing watches, once for all its dependents, until it has none. When it is no longer found
    /// solid, they are queued, and each decides for itself.
    async fn poll_owner(&self, uid: &Str) -> Result<Outcome, Status> {
        let dependent = {
            let graph = self.monitors.graph();
            let is_polled = |owner: &&Reference| owner.uid == *uid && !self.remotes.is_watched(&graph, owner);
            graph.dependents(uid).find_map(|(_, node)| {
                let reference = node.facts.owners.iter().find(is_polled).filter(|_| !node.facts.deleting)?;
                Some((node.place.clone(), node.facts.uid.clone(), reference.clone()))
            })
        };
        let Some((place, dependent, reference)) = dependent else { return Ok(Outcome::Done) };
        let Some(live) = self.read(&place, &dependent).await? else { return Ok(Outcome::After(POLL_INTERVAL)) };
        if let Ok(Owner::Solid { .. }) | Err(Unresolved::Failed(_)) = self.owners.find(&reference, &place, &live).await
        {
            return Ok(Outcome::After(POLL_INTERVAL));
        }
        self.gone(uid);
        Ok(Outcome::Done)
    }

    /// Returns an object's live state, or `None` if it is gone.
    async fn read(&self, place: &Place<Source>, uid: &str) -> Result<Option<Live>, Status> {
        Live::read(&self.client, place, uid).await
    }

    fn gone(&self, uid: &str) {
        self.warnings.forget(uid);
        self.monitors.removed(uid);
    }

    async fn classify<'a>(&self, latest: &'a Live, place: &Place<Source>) -> Result<Classes<'a>, Unresolved> {
        let (mut classes, uid) = (Classes::default(), &latest.facts.uid);
        for reference in &latest.facts.owners {
            let found = self.owners.find(reference, place, latest).await;
            if let Err(why) = &found {
                self.tell_unresolved(reference, place, uid, why).await;
            }
            let found = found?;
            if matches!(found, Owner::Solid { is_terminating: false } | Owner::Waiting) {
                self.monitors.graph().bind(uid, &reference.uid);
            }
            match found {
                Owner::Absent if place.kind.is_aggregated() && !self.monitors.graph().is_bound(uid, &reference.uid) => {
                    classes.unseen.push(reference);
                }
                Owner::Absent => classes.absent.push(reference),
                Owner::Solid { .. } => classes.solid.push(reference),
                Owner::Waiting => classes.waiting.push(reference),
            }
        }
        Ok(classes)
    }

    /// Reports why an object with an unresolvable owner is kept. A namespace mismatch is reported where it is detected.
    async fn tell_unresolved(&self, reference: &Reference, place: &Place<Source>, uid: &str, why: &Unresolved) {
        let owner = shown(reference, &place.namespace);
        match why {
            Unresolved::NoKind => {
                let message = format!("ownerRef {owner} is of a kind that is not served: the object stays");
                self.warnings.once(place, uid, "OwnerRefUnknownKind", &message).await;
            }
            Unresolved::Rerouted => {
                let message = format!(
                    "ownerRef {owner} is out of reach, because an APIService for its version was added or removed: the \
                     object stays"
                );
                self.warnings.once(place, uid, "OwnerRefRerouted", &message).await;
            }
            Unresolved::InvalidName => {
                let message = format!("ownerRef {owner} has an invalid name: the object stays");
                self.warnings.once(place, uid, "OwnerRefInvalidName", &message).await;
            }
            Unresolved::Failed(status) => {
                let summary = format!("ownerRef {owner} cannot be looked for, the object stays");
                let message = self.warnings.log_error(place, &summary, &status.message);
                self.warnings.once(place, uid, "OwnerRefUnreachable", &message).await;
            }
            Unresolved::InNamespace | Unresolved::Redefined => {}
        }
    }

    /// Releases a waiting owner once nothing blocks it. Until then, processes the blocking dependents.
    async fn let_go(&self, place: &Place<Source>, uid: &Str, latest: &Live) -> Result<Outcome, Status> {
        if let Some(later) = self.catch_up(place, uid).await {
            return Ok(later); // an unseen object may block it
        }
        let blocking: Vec<(Str, bool)> = {
            let graph = self.monitors.graph();
            graph.blocking(uid).map(|(dependent, node)| (dependent.clone(), node.facts.waits())).collect()
        };
        if blocking.is_empty() {
            return self.remove_finalizer(place, uid, FOREGROUND).await;
        }
        let is_deadlocked = blocking.iter().any(|(_, waits)| *waits) && self.monitors.graph().blocks_itself(uid);
        if is_deadlocked {
            return written(self.unblock_owners(place, latest).await).map(|_| Outcome::Retry);
        }
        blocking.into_iter().filter(|(_, waits)| !waits).for_each(|(dependent, _)| self.queues.delete.add(dependent));
        self.warn_of_finalizers(place, uid, latest).await
    }

    /// Brings all of an owner's local dependents into the graph. If that fails, returns when to try again.
    async fn catch_up(&self, owner: &Place<Source>, uid: &str) -> Option<Outcome> {
        let why = match self.monitors.catch_up(&owner.namespace).await {
            Ok(is_complete) => return (!is_complete).then_some(Outcome::Retry),
            Err(status) => status.message,
        };
        Some(self.wait(owner, uid, "objects that may be dependents cannot be read, they are waited for", &why).await)
    }

    /// Reports why an owner's dependents are not known, and returns when to try again.
    async fn wait(&self, owner: &Place<Source>, uid: &str, summary: &str, error: &str) -> Outcome {
        let message = self.warnings.log_error(owner, summary, error);
        self.warnings.about(owner, uid, "DependentsUnknown", &message).await;
        Outcome::After(UNKNOWN_BACKOFF)
    }

    /// Reports the finalizers of a dependent that has blocked its owner for a while.
    ///
    /// The owner is requeued until there is something to report: nothing else queues it when a dependent starts terminating.
    async fn warn_of_finalizers(&self, owner: &Place<Source>, uid: &Str, latest: &Live) -> Result<Outcome, Status> {
        let later = Outcome::After(FINALIZER_WARNING_DELAY);
        let owner_now = latest.decode()?;
        let since =
            Meta::of(&owner_now).deletion_timestamp().and_then(|at| Timestamp::parse(at, TimeForm::Seconds).ok());
        let waited = since.map_or(0, |since| Timestamp::now().seconds() - since.seconds());
        if waited < FINALIZER_WARNING_DELAY.as_secs().cast_signed() {
            return Ok(later);
        }
        let held = {
            let graph = self.monitors.graph();
            let mut held = graph.blocking(uid).filter(|(_, node)| node.facts.deleting && !node.facts.waits());
            held.next().map(|(dependent, node)| (dependent.clone(), node.place.clone()))
        };
        let Some((dependent, place)) = held else { return Ok(later) };
        let Some(live) = self.read(&place, &dependent).await? else { return Ok(later) };
        let finalizers = Meta::of(&live.decode()?).finalizers().collect::<Vec<_>>().join(", ");
        if finalizers.is_empty() {
            return Ok(later);
        }
        let message = match shown_dependent(&place, &dependent, owner) {
            Some(what) => format!("{what} blocks the deletion and waits for its finalizers: {finalizers}"),
            None => "a dependent blocks the deletion and waits for its finalizers".to_owned(),
        };
        self.warnings.once(owner, uid, "DependentNotDeleted", &message).await;
        Ok(Outcome::Done)
    }

    /// Deletes an object that has dependents and whose owner is waiting for it. If a dependent is already waiting,
    /// there may be a cycle, so the object stops blocking its owners.
    async fn delete_in_foreground(&self, node: &Node<Source>, uid: &Str, latest: &Live) -> Result<Outcome, Status> {
        let is_cycle = self.monitors.graph().dependents(uid).any(|(_, dependent)| dependent.facts.waits());
        if !is_cycle {
            return self.delete(&node.place, latest, "Foreground").await;
        }
        match self.unblock_owners(&node.place, latest).await {
            Ok(unblocked) => self.delete(&node.place, &Live::of(unblocked), "Foreground").await,
            Err(status) if is_stale(&status) => Ok(Outcome::Retry),
            Err(status) => Err(status),
        }
    }

    /// Clears `blockOwnerDeletion` in an object's owner references.
    async fn unblock_owners(&self, place: &Place<Source>, latest: &Live) -> Result<Value, Status> {
        let object = latest.decode()?;
        let owners = object.at(&["metadata", "ownerReferences"]).and_then(Value::as_array).unwrap_or_default();
        let free = |reference: &Value| {
            let mut reference = reference.clone();
            if reference.get("blockOwnerDeletion").and_then(Value::as_bool) == Some(true) {
                reference.set(&["blockOwnerDeletion"], false);
            }
            reference
        };
        let owners: Vec<Value> = owners.iter().map(free).collect();
        self.patch(place, &object, object! { "ownerReferences" => owners }).await
    }

    /// Deletes an object, even one that keeps changing, as long as the facts that doom it stay the same.
    async fn delete(&self, place: &Place<Source>, seen: &Live, propagation: &str) -> Result<Outcome, Status> {
        let (path, uid) = (place.kind.path(&place.namespace, &place.name), &seen.facts.uid);
        let mut version = seen.version();
        for _ in 0..MAX_ATTEMPTS {
            match self.client.delete(&path, Deletion::at(uid, &version).propagating(propagation)).await {
                Err(status) if is_stale(&status) => {}
                deleted => return deleted.map(|()| Outcome::Done),
            }
            match self.read(place, uid).await? {
                Some(now) if now.facts == seen.facts => version = now.version(),
                _ => break,
            }
        }
        Ok(Outcome::Retry)
    }

    /// Removes the owner references that do not match `keep`.
    async fn keep_owners(
        &self,
        place: &Place<Source>,
        latest: &Value,
        keep: impl Fn(&Value) -> bool,
    ) -> Result<Outcome, Status> {
        let owners = latest.at(&["metadata", "ownerReferences"]).and_then(Value::as_array).unwrap_or_default();
        let kept: Vec<Value> = owners.iter().filter(|reference| keep(reference)).cloned().collect();
        let patch = object! { "ownerReferences" => if kept.is_empty() { Value::Null } else { kept.into() } };
        match self.patch(place, latest, patch).await {
            Ok(_) => Ok(Outcome::Done),
            Err(status) if is_stale(&status) => Ok(Outcome::Retry),
            Err(status) => Err(status),
        }
    }

    /// Patches an object's metadata, if the object is unchanged since it was read.
    async fn patch(&self, place: &Place<Source>, seen: &Value, mut metadata: Value) -> Result<Value, Status> {
        let meta = Meta::of(seen);
        metadata.set(&["uid"], meta.uid());
        metadata.set(&["resourceVersion"], meta.resource_version());
        let path = place.kind.path(&place.namespace, &place.name);
        self.client.merge(&path, &object! { "metadata" => metadata }).await
    }

    async fn remove_finalizer(&self, place: &Place<Source>, uid: &str, finalizer: &str) -> Result<Outcome, Status> {
        for _ in 0..MAX_ATTEMPTS {
            let Some(latest) = self.read(place, uid).await? else { return Ok(Outcome::Done) };
            let latest = latest.decode()?;
            let meta = Meta::of(&latest);
            if !waits_for(&latest, finalizer) {
                return Ok(Outcome::Done);
            }
            let others: Vec<&str> = meta.finalizers().filter(|other| *other != finalizer).collect();
            let others = if others.is_empty() { array![] } else { others.into() };
            match self.patch(place, &latest, object! { "finalizers" => others }).await {
                Ok(_) => return Ok(Outcome::Done),
                Err(status) if is_stale(&status) => {}
                Err(status) => return Err(status),
            }
        }
        Ok(Outcome::Retry)
    }

    /// Removes an object from its dependents' owner references, then releases it.
    pub(super) async fn attempt_to_orphan(&self, uid: &Str) -> Result<Outcome, Status> {
        let Some(node) = self.monitors.graph().node(uid).cloned() else { return Ok(Outcome::Done) };
        if self.read(&node.place, uid).await?.is_none_or(|latest| !latest.facts.orphans()) {
            return Ok(Outcome::Done);
        }
        if let Some(later) = self.catch_up(&node.place, uid).await {
            return Ok(later); // an unseen object may be a dependent, and would be deleted
        }
        self.remotes.catch_up().await;
        match self.release_dependents(uid).await {
            Ok(Outcome::Done) => {}
            // The queue's backoff would outlast an outage by minutes.
            Err(status) if self.monitors.graph().dependents(uid).any(|(_, node)| node.place.kind.is_aggregated()) => {
                let summary = "a dependent cannot be orphaned, it is waited for";
                return Ok(self.wait(&node.place, uid, summary, &status.message).await);
            }
            unfinished => return unfinished,
        }
        self.remove_finalizer(&node.place, uid, ORPHAN).await
    }

    /// Removes an owner from the references of its dependents in the graph.
    async fn release_dependents(&self, uid: &Str) -> Result<Outcome, Status> {
        let dependents: Vec<_> =
            self.monitors.graph().dependents(uid).map(|(uid, node)| (uid.clone(), node.place.clone())).collect();
        let forget = stream::iter(dependents).map(|(dependent, place)| self.forget_owner(place, dependent, uid));
        let outcomes: Vec<_> = forget.buffer_unordered(ORPHAN_CONCURRENCY).collect().await;
        for outcome in outcomes {
            if outcome? != Outcome::Done {
                return Ok(Outcome::Retry);
            }
        }
        Ok(Outcome::Done)
    }

    async fn forget_owner(&self, place: Place<Source>, dependent: Str, owner: &str) -> Result<Outcome, Status> {
        for _ in 0..MAX_ATTEMPTS {
            let Some(latest) = self.read(&place, &dependent).await? else { return Ok(Outcome::Done) };
            if !latest.facts.owners.iter().any(|reference| reference.uid == owner) {
                return Ok(Outcome::Done);
            }
            let keep = |reference: &Value| reference.str_at(&["uid"]) != Some(owner);
            if self.keep_owners(&place, &latest.decode()?, keep).await? == Outcome::Done {
                return Ok(Outcome::Done);
            }
        }
        Ok(Outcome::Retry)
    }
}
