//! Rolls a Deployment out through ReplicaSets, one for each of its templates.

mod plan;
mod status;

use apimachinery::{
    Value, array,
    compatibility::Change,
    meta::{LabelSelector, Meta, status::Status},
    object,
};
use controllers::framework::objects::Key;
use kube_core::groups::DELEGATION_ANNOTATIONS;
use plan::{Size, Strategy};
use status::Report;

use super::{
    fields::{Fields, length},
    kind::{Kind, Owned},
    owner::{Owner, is_namespace_terminating},
    replica_set::TERMINATING_REPLICAS,
    template,
};

const REVISION: &str = "deployment.kubernetes.io/revision";
const HISTORY: &str = "deployment.kubernetes.io/revision-history";
const DESIRED: &str = "deployment.kubernetes.io/desired-replicas";
const MOST: &str = "deployment.kubernetes.io/max-replicas";
/// The annotations that a ReplicaSet does not inherit.
const OWN: &[&str] = &[
    REVISION,
    HISTORY,
    DESIRED,
    MOST,
    "kubectl.kubernetes.io/last-applied-configuration",
    "deprecated.deployment.rollback.to",
];
/// The length of the annotation [`HISTORY`], beyond which its oldest revisions are dropped.
const HISTORY_LENGTH: usize = 2000;

struct Rollout<'a> {
    owner: &'a mut Owner,
    strategy: Strategy,
    /// The ReplicaSets, from the oldest.
    sets: Vec<Value>,
    /// The position of the set with the current template.
    new: Option<usize>,
    report: Report,
}

pub(super) async fn sync(owner: &mut Owner) -> Result<(), Status> {
    let mut claimed = owner.claim(Owned::ReplicaSets, |_| true).await?;
    claimed.sort_by_key(|set| set.object.create_revision());
    let mut sets: Vec<Value> = claimed.iter().map(|set| set.value()).collect();
    sets.sort_by_cached_key(|set| set.time(&["metadata", "creationTimestamp"]));
    let current = owner.object.part(&["spec", "template"]);
    let new = sets.iter().position(|set| template::is_same(&set.part(&["spec", "template"]), &current));
    let (strategy, report) = (Strategy::of(&owner.object), Report::new(&owner.object, owner.now));
    let mut rollout = Rollout { owner, strategy, sets, new, report };
    let outcome = rollout.advance().await;
    // A failed step may leave the numbers as they were, but a condition or a collision that explains it is reported.
    let Rollout { owner, report: Report { mut status, .. }, .. } = rollout;
    if !owner.context().features().enabled(TERMINATING_REPLICAS) {
        status.remove_at(&["terminatingReplicas"]);
    }
    let written = owner.write_status(status).await;
    outcome.and(written)
}

impl Rollout<'_> {
    async fn advance(&mut self) -> Result<(), Status> {
        if self.owner.meta().is_terminating() {
            self.count();
            return Ok(());
        }
        let is_paused = self.owner.object.is_true(&["spec", "paused"]);
        self.report.set_paused(is_paused);
        self.refresh_new().await?;
        let is_rescaled = |set: &Value| {
            set.int(&["spec", "replicas"]) > 0
                && annotated(set, DESIRED).is_some_and(|desired| desired != self.strategy.replicas)
        };
        if is_paused || self.sets.iter().any(is_rescaled) {
            self.resize(self.strategy.scale(&self.sizes(), self.new)).await?;
            self.count();
            return if is_paused { self.trim_history().await } else { Ok(()) };
        }
        match self.strategy.is_rolling {
            true => self.roll().await?,
            false => self.recreate().await?,
        }
        self.count();
        self.judge();
        if self.report.is_complete(self.strategy) { self.trim_history().await } else { Ok(()) }
    }

    async fn roll(&mut self) -> Result<(), Status> {
        let new = match self.new {
            Some(new) => new,
            None => self.create(self.strategy.grown(&self.sizes(), 0)).await?,
        };
        self.resize_in_rollout(self.strategy.roll(&self.sizes(), new)).await
    }

    /// Resizes the sets. Newer releases report the progress even if that fails, so that its deadline can pass.
    async fn resize_in_rollout(&mut self, sizes: Vec<i64>) -> Result<(), Status> {
        let resized = self.resize(sizes).await;
        if resized.is_err() && self.owner.context().features().enabled(Change::DeploymentStatusAfterFailure) {
            self.count();
            self.judge();
        }
        resized
    }

    async fn recreate(&mut self) -> Result<(), Status> {
        let is_clear = !self.has_old_pods().await?;
        let sizes = self.sizes().into_iter().enumerate().map(|(set, size)| match Some(set) == self.new {
            true if is_clear => self.strategy.replicas,
            true => size.replicas,
            false => 0,
        });
        let sizes = sizes.collect();
        self.resize_in_rollout(sizes).await?;
        if is_clear && self.new.is_none() {
            self.create(self.strategy.replicas).await?;
        }
        Ok(())
    }

    /// Returns whether a pod of an earlier template runs, or may still be created.
    async fn has_old_pods(&self) -> Result<bool, Status> {
        let (pods, nothing) = (self.owner.shared.dependents(Owned::Pods), LabelSelector::nothing());
        for set in self.old() {
            let key = Key { namespace: self.owner.key.namespace.clone(), name: Meta::of(set).name().into() };
            let found = pods.find(Kind::ReplicaSet, &key, &nothing).await?;
            if !is_idle(set) || found.controlled.iter().any(|pod| !pod.pod().is_finished()) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn old(&self) -> Vec<&Value> {
        self.sets.iter().enumerate().filter(|(set, _)| Some(*set) != self.new).map(|(_, set)| set).collect()
    }

    fn sizes(&self) -> Vec<Size> {
        let size = |set: &Value| {
            let replicas = set.int(&["spec", "replicas"]);
            let available = set.int(&["status", "availableReplicas"]).min(replicas);
            Size { replicas, available, most: annotated(set, MOST).unwrap_or(0) }
        };
        self.sets.iter().map(size).collect()
    }

    /// Gives the set with the current template the highest revision, and what it inherits from the Deployment.
    fn inherit(&self, set: &mut Value) {
        let annotations = self.owner.meta().annotations().into_iter().flatten();
        let keeps_delegation = self.owner.context().features().enabled(Change::DelegationAnnotations);
        let is_own = |name: &str| OWN.contains(&name) || (keeps_delegation && DELEGATION_ANNOTATIONS.contains(&name));
        for (name, value) in annotations.filter(|(name, _)| !is_own(name.as_str())) {
            set.set(&["metadata", "annotations", name], value.clone());
        }
        match self.owner.object.number(&["spec", "minReadySeconds"]) {
            Some(seconds) => set.set(&["spec", "minReadySeconds"], seconds),
            None => drop(set.remove_at(&["spec", "minReadySeconds"])),
        }
        let highest = self.old().into_iter().filter_map(|old| annotated(old, REVISION)).max().unwrap_or(0);
        let revision = annotated(set, REVISION);
        if revision.is_some_and(|revision| revision > highest) {
            return;
        }
        if let Some(revision) = revision {
            let history = format!("{},{revision}", Meta::of(set).annotation(HISTORY).unwrap_or_default());
            let mut commas = history.match_indices(',').map(|(comma, _)| comma + 1);
            let start = match history.starts_with(',') || history.len() > HISTORY_LENGTH {
                true => commas.find(|start| history.len() - start <= HISTORY_LENGTH).unwrap_or(0),
                false => 0,
            };
            set.set(&["metadata", "annotations", HISTORY], &history[start..]);
        }
        set.set(&["metadata", "annotations", REVISION], highest.saturating_add(1).to_string());
    }

    async fn refresh_new(&mut self) -> Result<(), Status> {
        let Some(new) = self.new else { return Ok(()) };
        let mut set = self.sets[new].clone();
        self.inherit(&mut set);
        self.update(new, set).await?;
        let meta = Meta::of(&self.sets[new]);
        self.owner.annotate(REVISION, meta.annotation(REVISION).unwrap_or_default());
        if self.report.progress_reason().is_empty() {
            let message = format!("Found new replica set \"{}\"", meta.name());
            self.report.set_progress("True", "FoundNewReplicaSet", &message);
        }
        Ok(())
    }

    /// Creates the set for the current template, and returns its position.
    async fn create(&mut self, replicas: i64) -> Result<usize, Status> {
        let collisions = self.report.status.int(&["collisionCount"]);
        let mut spec = object! {
            "selector" => self.owner.object.part(&["spec", "selector"]),
            "template" => self.owner.object.part(&["spec", "template"]),
        };
        let hash = template::hash(&spec.part(&["template"]), collisions);
        spec.set(&["selector", "matchLabels", template::HASH], hash.as_str());
        spec.set(&["template", "metadata", "labels", template::HASH], hash.as_str());
        let name = template::suffixed(&self.owner.key.name, 252 - hash.len(), &hash);
        let metadata = object! {
            "name" => name.as_str(),
            "labels" => spec.part(&["template", "metadata", "labels"]),
            "ownerReferences" => array![self.owner.reference()],
        };
        let mut set =
            object! { "apiVersion" => "apps/v1", "kind" => "ReplicaSet", "metadata" => metadata, "spec" => spec };
        self.inherit(&mut set);
        self.set_size(&mut set, replicas);
        let set = match self.owner.create(Owned::ReplicaSets.resource(), &set).await {
            Ok(set) => set,
            Err(status) => {
                if status.is_already_exists() {
                    self.report.status.set(&["collisionCount"], template::after_collision(collisions)?);
                } else if !is_namespace_terminating(&status) {
                    let message = format!("Failed to create new replica set \"{name}\": {}", status.message);
                    self.report.set_progress("False", "ReplicaSetCreateError", &message);
                    self.owner.warn("ReplicaSetCreateError", &message).await;
                }
                return Err(status);
            }
        };
        self.scaled(&name, 0, replicas).await;
        self.owner.annotate(REVISION, Meta::of(&set).annotation(REVISION).unwrap_or_default());
        self.report.set_progress("True", "NewReplicaSetCreated", &format!("Created new replica set \"{name}\""));
        self.sets.push(set);
        Ok(*self.new.insert(self.sets.len() - 1))
    }

    async fn resize(&mut self, sizes: Vec<i64>) -> Result<(), Status> {
        for (position, size) in sizes.into_iter().enumerate() {
            let mut set = self.sets[position].clone();
            let before = set.int(&["spec", "replicas"]);
            if size != before || (size > 0 && annotated(&set, DESIRED).is_some_and(|n| n != self.strategy.replicas)) {
                self.set_size(&mut set, size);
                self.update(position, set).await?;
                self.scaled(Meta::of(&self.sets[position]).name(), before, size).await;
            }
        }
        Ok(())
    }

    fn set_size(&self, set: &mut Value, replicas: i64) {
        set.set(&["spec", "replicas"], replicas.min(i32::MAX.into()));
        set.set(&["metadata", "annotations", DESIRED], self.strategy.replicas.to_string());
        set.set(&["metadata", "annotations", MOST], self.strategy.most().to_string());
    }

    async fn update(&mut self, position: usize, set: Value) -> Result<(), Status> {
        if set != self.sets[position] {
            let path = self.owner.path(Owned::ReplicaSets.resource(), Meta::of(&set).name());
            self.sets[position] = self.owner.client().update(&path, &set).await?;
        }
        Ok(())
    }

    async fn scaled(&self, name: &str, from: i64, to: i64) {
        if from != to {
            let direction = if from < to { "up" } else { "down" };
            let message = format!("Scaled {direction} replica set {name} from {from} to {to}");
            self.owner.note("ScalingReplicaSet", &message).await;
        }
    }

    fn count(&mut self) {
        self.report.count(self.strategy, &self.sets, self.new.map(|new| &self.sets[new]));
        self.report.status.set(&["observedGeneration"], self.owner.meta().generation());
    }

    fn judge(&mut self) {
        let new = self.new.map(|new| &self.sets[new]);
        let subject = match new {
            Some(set) => format!("ReplicaSet \"{}\"", Meta::of(set).name()),
            None => format!("Deployment \"{}\"", self.owner.key.name),
        };
        if let Some(deadline) = self.report.judge(self.strategy, &subject) {
            self.owner.wake_at(deadline);
        }
        self.report.copy_failure(new.into_iter().chain(&self.sets));
    }

    /// Deletes the empty sets of the revisions beyond `revisionHistoryLimit`.
    async fn trim_history(&self) -> Result<(), Status> {
        let mut old = self.old();
        old.retain(|set| !Meta::of(set).is_terminating());
        old.sort_by_key(|set| annotated(set, REVISION));
        old.truncate(old.len().saturating_sub(length(self.owner.object.int(&["spec", "revisionHistoryLimit"]))));
        old.retain(|set| is_idle(set));
        for set in old {
            self.owner.delete(Owned::ReplicaSets, Meta::of(set).name(), Meta::of(set).uid()).await?;
        }
        Ok(())
    }
}

/// Returns the number in an annotation.
fn annotated(set: &Value, name: &str) -> Option<i64> {
    Meta::of(set).annotation(name)?.parse().ok()
}

/// Returns whether a ReplicaSet has no active pods, and its controller knows that it wants none.
fn is_idle(set: &Value) -> bool {
    set.int(&["spec", "replicas"]) == 0
        && set.int(&["status", "replicas"]) == 0
        && set.int(&["status", "observedGeneration"]) >= Meta::of(set).generation()
}
