//! The ControllerRevisions of a StatefulSet or DaemonSet, which `kubectl rollout history` and `undo` read.

use std::collections::HashSet;

use apimachinery::{
    Value, array,
    meta::{Meta, status::Status},
    object,
};

use super::{
    fields::{Fields, length},
    kind::{Kind, Owned},
    owner::Owner,
    pod::REVISION,
    template,
};

/// A workload's revisions.
pub(super) struct History {
    /// The revision with the current template.
    pub(super) latest: Value,
    /// The others, from the lowest number.
    older: Vec<Value>,
}

impl History {
    /// Reads the revisions, and makes the one with the current template the latest.
    pub(super) async fn record(owner: &mut Owner) -> Result<Self, Status> {
        let claimed = owner.claim(Owned::Revisions, |_| true).await?;
        let mut older: Vec<Value> = claimed.iter().map(|revision| revision.value()).collect();
        older.sort_by_key(|revision| revision.int(&["revision"]));
        let current = owner.object.part(&["spec", "template"]);
        let same = older.iter().rposition(|revision| template::is_same(&template_of(revision), &current));
        let same = same.map(|position| older.remove(position));
        let number = older.last().map_or(0, |revision| revision.int(&["revision"])).saturating_add(1);
        let latest = match same {
            Some(revision) if revision.int(&["revision"]) >= number => revision,
            Some(revision) => {
                let path = owner.path(Owned::Revisions.resource(), Meta::of(&revision).name());
                let unchanged = object! { "resourceVersion" => Meta::of(&revision).resource_version() };
                owner.client().merge(&path, &object! { "metadata" => unchanged, "revision" => number }).await?
            }
            None => create(owner, number).await?,
        };
        Ok(History { latest, older })
    }

    /// Returns the revision with this name, or else the latest.
    pub(super) fn named(&self, name: &str) -> &Value {
        self.older.iter().find(|revision| Meta::of(revision).name() == name).unwrap_or(&self.latest)
    }

    /// Deletes the revisions beyond `revisionHistoryLimit`, except those whose [`label`] is in use.
    pub(super) async fn trim(&self, owner: &Owner, used: HashSet<&str>) -> Result<(), Status> {
        let limit = owner.object.int(&["spec", "revisionHistoryLimit"]);
        let mut unused: Vec<&Value> = self.older.iter().filter(|old| !used.contains(label(owner.kind, old))).collect();
        // Revisions in use count towards a DaemonSet's limit only.
        let counted = if owner.kind == Kind::DaemonSet { self.older.len() } else { unused.len() };
        unused.truncate(if limit < 0 { 0 } else { counted.saturating_sub(length(limit)) });
        for revision in unused {
            owner.delete(Owned::Revisions, Meta::of(revision).name(), Meta::of(revision).uid()).await?;
        }
        Ok(())
    }
}

/// Returns the value of the label [`REVISION`] on the pods of a revision.
pub(super) fn label(kind: Kind, revision: &Value) -> &str {
    let meta = Meta::of(revision);
    meta.label(REVISION).filter(|_| kind == Kind::DaemonSet).unwrap_or(meta.name())
}

pub(super) fn template_of(revision: &Value) -> Value {
    let mut template = revision.part(&["data", "spec", "template"]);
    template.remove_at(&["$patch"]);
    template
}

async fn create(owner: &Owner, number: i64) -> Result<Value, Status> {
    // Upstream compares the data byte for byte: it is this patch, with sorted keys.
    let mut data = object! { "spec" => object! { "template" => owner.object.part(&["spec", "template"]) } };
    data.set(&["spec", "template", "$patch"], "replace");
    let mut status = owner.object.part(&["status"]);
    let hash = template::hash(&data, status.int(&["collisionCount"]));
    let mut metadata = object! {
        "name" => template::suffixed(&owner.key.name, 223, &hash),
        "labels" => data.part(&["spec", "template", "metadata", "labels"]),
        "annotations" => owner.object.part(&["metadata", "annotations"]),
        "ownerReferences" => array![owner.reference()],
    };
    let hash_label = if owner.kind == Kind::DaemonSet { REVISION } else { "controller.kubernetes.io/hash" };
    metadata.set(&["labels", hash_label], hash);
    let revision = object! {
        "apiVersion" => "apps/v1", "kind" => "ControllerRevision", "metadata" => metadata,
        "data" => data, "revision" => number,
    };
    let created = owner.create(Owned::Revisions.resource(), &revision).await;
    if created.as_ref().is_err_and(Status::is_already_exists) {
        status.set(&["collisionCount"], template::after_collision(status.int(&["collisionCount"]))?);
        owner.write_status(status).await?;
    }
    created
}
