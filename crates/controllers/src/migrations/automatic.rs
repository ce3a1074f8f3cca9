//! `--migrate-custom-resources`: migrates each CRD whose `status.storedVersions` has more than its storage version.
//!
//! That list is the only state, so a migration resumes after a restart. It needs no StorageVersionMigration, whose API
//! and role are off by default before 1.37.

use std::{sync::Arc, time::Duration};

use apiextensions::impact::{Effect, EffectKind, Impact, StoredPages, decode_stored, lost_fields};
use apimachinery::{
    Str, Value,
    json::scan,
    meta::{GrRef, Meta, kind_of, status::Status},
    object,
};
use auth::User;
use generic_server::{offload, table::Lookup};
use registry::fields::items;
use storage::cache::Object;
use tokio::time::Instant;

use super::{NAME, WORKERS, definition, objects};
use crate::{
    client::{Client, segment},
    context::ControllerContext,
    follow::follow,
    kinds::StoredKind,
    leadership::Office,
    ready::Ready,
    workqueue::{Backoff, Outcome, Queue},
};

pub(crate) const TASK: &str = "custom-resource-migrator";
/// It does not yield to kube-controller-manager, which starts no migrations.
pub(crate) const OFFICE: Office = Office {
    task: "custom-resource-migrator-leader-election",
    lease: "kube-apiserver-custom-resource-migrator",
    yields_to: None,
    runs: "the migrations of custom resources",
};

/// The CRD's condition. A StorageVersionMigration keeps its own state in `StorageMigrating`.
const CONDITION: &str = "StorageMigrated";
const SUCCEEDED: &str = "MigrationSucceeded";
/// The time for other servers to see a new storage version, and for writes in the old one to end.
const SETTLE: Duration = Duration::from_secs(5);
/// A stopped migration pauses for this many times the duration of its last pass, between 5 and 105 seconds.
const PAUSE_FACTOR: u32 = 20;

/// Runs migrations.
pub(crate) async fn run(shared: Arc<ControllerContext>, ready: Ready) {
    let queue: Queue<Str> = Queue::new(TASK, Backoff::default(), &shared.metrics);
    let (added, definitions) = (queue.clone(), shared.definitions.clone());
    let changed = move |old: Option<&Arc<Object>>, new: Option<&Arc<Object>>| {
        let Some(new) = new else { return };
        // A condition alone must not start another pass.
        let (before, after) = (old.map(|old| old.json()).unwrap_or_default(), new.json());
        let paths: [&[&str]; 2] = [&["spec"], &["status", "storedVersions"]];
        if paths.iter().any(|path| scan::field(&before, path) != scan::field(&after, path)) {
            added.add(new.name().into());
        }
    };
    let sync = move |name: Str| {
        let shared = shared.clone();
        async move {
            match sync(&shared, &name).await {
                Err(status) if status.is_not_found() => Ok(Outcome::Done),
                Err(status) if status.is_conflict() => Ok(Outcome::Retry),
                outcome => outcome,
            }
        }
    };
    tokio::select! {
        () = follow(&definitions, changed, || ready.synced()) => {}
        () = queue.work(WORKERS, sync) => {}
    }
}

/// The migration of one CRD.
struct Migration<'a> {
    shared: &'a ControllerContext,
    client: Client,
    /// The state that is migrated to. Every write of the status is conditional on it.
    definition: Value,
    storage: Str,
}

/// The result of a pass over the objects.
#[derive(Default)]
struct Pass {
    rewritten: usize,
    /// What the objects that were left alone would have lost.
    impact: Impact,
}

async fn sync(shared: &ControllerContext, name: &str) -> Result<Outcome, Status> {
    let Some(object) = shared.definitions.find("", name).await? else { return Ok(Outcome::Done) };
    let definition = offload::once(object.json_len(), || shared.definitions.decode(&object.json()))?;
    let Some(storage) = definition::storage_version(&definition).map(Str::from) else { return Ok(Outcome::Done) };
    let is_due = items(&definition, &["status", "storedVersions"]).iter().any(|v| v.as_str() != Some(&storage));
    let client = shared.client().acting_as(User::loopback(), NAME);
    let mut migration = Migration { shared, client, definition, storage };
    let is_begun = migration.condition().is_some_and(|condition| condition.str_at(&["reason"]) != Some(SUCCEEDED));
    if !is_due && !is_begun || Meta::of(&migration.definition).is_terminating() {
        return Ok(Outcome::Done);
    }
    if !is_begun {
        migration.report("MigrationRunning", "Objects are being rewritten in the storage version").await?;
    }
    let settled = Instant::now() + SETTLE;
    loop {
        let begun = Instant::now();
        let (reason, message) = match migration.pass().await {
            Err(status) if status.is_conflict() => return Err(status),
            Err(status) => ("MigrationFailed", status.message),
            Ok(Pass { impact, .. }) if impact.loses_data() => {
                ("FieldsWouldBeLost", format!("If they are rewritten, {}", impact.sentences("").join("; ")))
            }
            Ok(Pass { impact, .. }) if !impact.is_complete() => ("MigrationFailed", impact.sentences("").join("; ")),
            Ok(Pass { rewritten: 0, .. }) if begun >= settled => {
                let message = format!("All objects are stored in {}", migration.storage);
                return migration.report(SUCCEEDED, &message).await.map(|()| Outcome::Done);
            }
            Ok(_) => {
                tokio::time::sleep_until(begun + SETTLE).await;
                continue;
            }
        };
        migration.report(reason, &message).await?;
        return Ok(Outcome::After(SETTLE + begun.elapsed().min(SETTLE) * PAUSE_FACTOR));
    }
}

impl Migration<'_> {
    /// Rewrites the objects in other versions that lose nothing by it. Fails with a conflict if the CRD changes.
    async fn pass(&self) -> Result<Pass, Status> {
        let name = Meta::of(&self.definition).name();
        let (plural, group) = name.split_once('.').unwrap_or_default();
        let kinds = self.shared.kinds.confirmed(Lookup::Group(group)).await?;
        let kind = kinds.resource(GrRef::new(group, plural)).filter(|kind| !kind.lister.row.built_in);
        let kind = kind.ok_or_else(|| Status::service_unavailable("no version is served"))?;
        let (lister, mut pass) = (&kind.lister, Pass::default());
        let mut pages = StoredPages::new(lister);
        while let Some(page) = pages.next_page().await.map_err(Status::internal_error)? {
            for value in page {
                tokio::task::yield_now().await;
                let size = value.value.len();
                let Some(stored) = offload::once(size, || decode_stored(&value.value)) else {
                    pass.impact.add_unreadable();
                    continue;
                };
                if kind_of(&stored).version == self.storage {
                    pass.impact.add(&stored, Vec::new());
                    continue;
                }
                let entry = offload::once(size, || lister.cache().entry_of(value));
                let object = lister.readable(&entry)?;
                let lost = lost_fields(&stored, &round_trip(kind, object).await?);
                if lister.is_outdated() || lister.row.version != self.storage {
                    return Err(Status::stale(&self.shared.definitions.group_resource(), name));
                }
                if lost.is_empty() {
                    objects::rewrite(&self.client, kind, object, objects::MERGE_PATCH).await?;
                    pass.rewritten += 1;
                }
                let effects = lost.into_iter().map(|field| Effect::new(EffectKind::Lost, &self.storage, field));
                pass.impact.add(&stored, effects.collect());
            }
        }
        Ok(pass)
    }

    fn condition(&self) -> Option<&Value> {
        items(&self.definition, &["status", "conditions"])
            .iter()
            .find(|found| found.str_at(&["type"]) == Some(CONDITION))
    }

    /// Sets the condition. On success, the same write trims the stored versions.
    async fn report(&mut self, reason: &str, message: &str) -> Result<(), Status> {
        let holds = if reason == SUCCEEDED { "True" } else { "False" };
        let mut condition = definition::condition(&self.definition, holds, reason, message);
        condition.set(&["type"], CONDITION);
        let unchanged = self.condition().filter(|old| old.str_at(&["status"]) == Some(holds));
        if let Some(since) = unchanged.and_then(|old| old.get("lastTransitionTime")) {
            condition.set(&["lastTransitionTime"], since.clone());
        }
        let mut conditions = items(&self.definition, &["status", "conditions"]).to_vec();
        conditions.retain(|other| other.str_at(&["type"]) != Some(CONDITION));
        conditions.push(condition);
        let mut status = object! { "conditions" => conditions };
        if reason == SUCCEEDED {
            status.set(&["storedVersions"], vec![self.storage.clone()]);
        }
        let meta = Meta::of(&self.definition);
        let path = format!("/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{}/status", segment(meta.name()));
        let patch =
            object! { "metadata" => object! { "resourceVersion" => meta.resource_version() }, "status" => status };
        self.definition = self.client.merge(&path, &patch).await?;
        Ok(())
    }
}

/// Returns what readers of an object's present version would get after a rewrite. Only the way back can tell whether
/// a webhook has moved a field or dropped it.
async fn round_trip(kind: &StoredKind, object: &Object) -> Result<Value, Status> {
    let lister = &kind.lister;
    let mut value = offload::once(object.json_len(), || lister.decode(&object.json()))?;
    let own = kind_of(&value).version;
    for version in [&kind.version, &lister.row.version, &own] {
        let row = lister.versions().iter().find(|row| row.version == *version).unwrap_or(&lister.row);
        value = lister.value_in_version(row, value).await?;
    }
    Ok(value)
}
