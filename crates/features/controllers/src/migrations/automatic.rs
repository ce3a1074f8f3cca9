//! `--migrate-custom-resources`: migrates each CRD whose `status.storedVersions` has more than its storage version,
//! or that retires a version.
//!
//! The CRD's status is the only state, so a migration resumes after a restart. It needs no StorageVersionMigration,
//! whose API and role are off by default before 1.37.
//!
//! It is a storage operation: admission does not run, since it could change or refuse what was checked.

mod late_writes;
mod managers;
mod object;
mod pass;
mod redact;

use std::{
    collections::{HashMap, HashSet},
    pin::pin,
    sync::Arc,
    time::Duration,
};

use apiextensions::impact::{StoredPages, decode_stored};
use apimachinery::{
    Str, Value,
    fields::items,
    json::{self, scan},
    meta::{GrRef, Meta, status::Status},
    object,
};
use auth::User;
use futures_util::future::join_all;
use generic_server::{offload, pipeline::client::segment, table::Lookup};
use parking_lot::Mutex;
use storage::{cache::Object, compressed::unpacked_size};
use tokio::{
    sync::Semaphore,
    time::{Instant, timeout},
};

use self::{late_writes::LateWrites, pass::Pass};
use super::{NAME, definition};
use crate::{
    client::Client,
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
const RUNNING: &str = "MigrationRunning";
const FAILED: &str = "MigrationFailed";
const SUCCEEDED: &str = "MigrationSucceeded";
/// The time in which writes in the old version usually end. Waiting for it makes [`late_writes`] rare.
const SETTLE: Duration = Duration::from_secs(5);
/// The time after which the condition gets back an `observedGeneration` that a writer has dropped.
const RESTORE_DELAY: Duration = Duration::from_secs(2);
/// A stopped migration pauses for this many times the duration of its last pass, between 5 and 105 seconds.
const PAUSE_FACTOR: u32 = 20;
/// A pass that has lasted this long reports its first obstacle without waiting for its end.
const EARLY_REPORT: Duration = Duration::from_secs(20);
/// The number of one CRD's objects that are migrated at once.
const CONCURRENT_OBJECTS: usize = 4;
/// The number of passes that work at once. They take turns by batches of objects.
const TURNS: usize = 5;
/// A pass gives up its turn while it waits this long for an object, as for a webhook that hangs.
const SLOW_OBJECT: Duration = Duration::from_secs(1);
/// The number of migrations in progress, most of which only wait.
const WORKERS: usize = 1000;

/// What the migrations of all CRDs share.
struct Migrator {
    shared: Arc<ControllerContext>,
    queue: Queue<Str>,
    turns: Semaphore,
    late_writes: Mutex<HashMap<Str, LateWrites>>,
}

/// Runs migrations.
pub(crate) async fn run(shared: Arc<ControllerContext>, ready: Ready) {
    let queue: Queue<Str> = Queue::new(TASK, Backoff::default(), &shared.metrics);
    let (added, definitions) = (queue.clone(), shared.definitions.clone());
    let changed = move |old: Option<&Arc<Object>>, new: Option<&Arc<Object>>| {
        let Some(new) = new else { return old.into_iter().for_each(|old| added.add(old.name().into())) };
        // A condition alone must not start another pass.
        let (before, after) = (old.map(|old| old.json()).unwrap_or_default(), new.json());
        let paths: [&[&str]; 3] = [&["spec"], &["metadata", "generation"], &["status", "storedVersions"]];
        if paths.iter().any(|path| scan::field(&before, path) != scan::field(&after, path)) {
            added.add(new.name().into());
        } else if lacks_observed_generation(&after) {
            // Whoever has dropped it may write the CRD again after each change.
            added.add_after(new.name().into(), RESTORE_DELAY);
        }
    };
    let turns = Semaphore::new(TURNS);
    let migrator = Arc::new(Migrator { shared, queue: queue.clone(), turns, late_writes: Mutex::default() });
    let sync = move |name: Str| {
        let migrator = migrator.clone();
        async move {
            match sync(&migrator, &name).await {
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

/// Clients and servers before 1.35 do not know that field of a condition, and drop it when they write a CRD.
fn lacks_observed_generation(definition: &[u8]) -> bool {
    let status = scan::field(definition, &["status"]).and_then(|status| json::decode(status).ok());
    status.as_ref().and_then(condition_in).is_some_and(|condition| condition.get("observedGeneration").is_none())
}

fn condition_in(status: &Value) -> Option<&Value> {
    items(status, &["conditions"]).iter().find(|found| found.str_at(&["type"]) == Some(CONDITION))
}

/// The migration of one CRD.
struct Migration<'a> {
    shared: &'a ControllerContext,
    turns: &'a Semaphore,
    client: Client,
    /// The state that is migrated to. Every write of the status is conditional on it.
    definition: Value,
    storage: Str,
    /// The version of a late write, until the status has it.
    late: Option<Str>,
    versions_without_webhook: Vec<Str>,
    has_removed_version: bool,
}

async fn sync(migrator: &Migrator, name: &Str) -> Result<Outcome, Status> {
    let Migrator { shared, queue, turns, late_writes } = migrator;
    // A decoded CRD is large, and most need no migration.
    let turn = turns.acquire().await;
    let Some(object) = shared.definitions.find("", name).await? else {
        late_writes.lock().remove(name);
        return Ok(Outcome::Done);
    };
    let definition = offload::once(object.json_len(), || shared.definitions.decode(&object.json()))?;
    let Some(storage) = definition::storage_version(&definition).map(Str::from) else { return Ok(Outcome::Done) };
    let (late, versions_without_webhook, has_removed_version) = {
        let mut all = late_writes.lock();
        let own = all.entry(name.clone()).or_default();
        (own.take(), own.versions_without_webhook(&definition), own.has_removed_version(&definition))
    };
    if Meta::of(&definition).is_terminating() {
        return Ok(Outcome::Done);
    }
    drop(turn);
    let client = shared.client().acting_as(User::loopback(), NAME);
    let mut migration =
        Migration { shared, turns, client, definition, storage, late, versions_without_webhook, has_removed_version };
    if migration.is_due() || migration.is_changed() && migration.has_unserved_managers().await? {
        if let Some(pause) = migration.run().await? {
            return Ok(Outcome::After(pause));
        }
    } else if migration.is_changed() {
        // `kubectl wait` ignores a condition of an earlier generation.
        migration.succeed().await?;
    }
    if migration.condition().is_some()
        && let Some(kind) = migration.kind().await?
        && let Some(own) = late_writes.lock().get_mut(name)
    {
        let (queue, name) = (queue.clone(), name.clone());
        own.watch(kind.lister.clone(), move || queue.add(name));
    }
    Ok(Outcome::Done)
}

impl Migration<'_> {
    fn is_due(&self) -> bool {
        let stored = items(&self.definition, &["status", "storedVersions"]);
        self.is_begun() || self.late.is_some() || stored.iter().any(|name| name.as_str() != Some(&self.storage))
    }

    fn is_begun(&self) -> bool {
        self.reason().is_some_and(|reason| reason != SUCCEEDED)
    }

    /// Returns whether the CRD has a condition of an earlier or unknown generation, or has retired a version without one.
    fn is_changed(&self) -> bool {
        let Some(condition) = self.condition() else {
            return self.has_removed_version || !items(&self.definition, &["spec", "versions"]).iter().all(is_served);
        };
        condition.get("observedGeneration").and_then(Value::as_i64) != Some(Meta::of(&self.definition).generation())
    }

    /// Returns whether an object has a manager in a version that is no longer served. It calls no webhook.
    async fn has_unserved_managers(&self) -> Result<bool, Status> {
        let unserved: HashSet<&str> =
            self.other_versions().filter(|it| !is_served(it)).filter_map(|it| it.str_at(&["name"])).collect();
        if unserved.is_empty() {
            return Ok(false);
        }
        let Some(kind) = self.kind().await? else { return Ok(false) };
        let _turn = self.turns.acquire().await;
        let mut pages = StoredPages::new(&kind.lister);
        while let Some(page) = pages.next_page().await.map_err(Status::internal_error)? {
            for value in &page {
                tokio::task::consume_budget().await;
                let Some(stored) = offload::once(unpacked_size(&value.value), || decode_stored(&value.value)) else {
                    continue;
                };
                let entries = items(&stored, &["metadata", "managedFields"]).iter();
                let mut versions = entries.filter_map(|entry| entry.str_at(&["apiVersion"])?.split_once('/'));
                if versions.any(|(_, version)| unserved.contains(version)) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn other_versions(&self) -> impl Iterator<Item = &Value> {
        let versions = items(&self.definition, &["spec", "versions"]).iter();
        versions.filter(|version| version.str_at(&["name"]) != Some(&self.storage))
    }

    /// Makes passes until the migration succeeds or stops. If it stops, returns the pause before the next attempt.
    async fn run(&mut self) -> Result<Option<Duration>, Status> {
        if !self.is_begun() {
            self.report(RUNNING, "Objects are being rewritten in the storage version").await?;
        }
        let settled = Instant::now() + SETTLE;
        loop {
            let begun = Instant::now();
            let (reason, message) = match self.pass().await {
                Err(status) if status.is_conflict() => return Err(status),
                Err(status) => (FAILED, status.message),
                Ok(pass) if let Some(obstacle) = pass.obstacle() => obstacle,
                Ok(pass) if !pass.is_unsettled && begun >= settled => return self.succeed().await.map(|()| None),
                Ok(_) => {
                    tokio::time::sleep_until(begun + SETTLE).await;
                    continue;
                }
            };
            self.report(reason, &message).await?;
            return Ok(Some(SETTLE + begun.elapsed().min(SETTLE) * PAUSE_FACTOR));
        }
    }

    async fn succeed(&mut self) -> Result<(), Status> {
        let mut message = format!("All objects are stored in {}", self.storage);
        if self.other_versions().any(is_served) {
            message += ". Before you remove another version, stop serving it, and wait for this condition again";
        }
        self.report(SUCCEEDED, &message).await
    }

    /// Returns the resource, if a version is served. Fails with a conflict if the storage version has changed.
    async fn kind(&self) -> Result<Option<Arc<StoredKind>>, Status> {
        let (plural, group) = Meta::of(&self.definition).name().split_once('.').unwrap_or_default();
        let kinds = self.shared.kinds.confirmed(Lookup::Group(group)).await?;
        match kinds.resource(GrRef::new(group, plural)).filter(|kind| !kind.lister.row.built_in) {
            Some(kind) if kind.lister.row.version != self.storage => Err(self.conflict()),
            kind => Ok(kind.cloned()),
        }
    }

    fn conflict(&self) -> Status {
        Status::stale(&self.shared.definitions.group_resource(), Meta::of(&self.definition).name())
    }

    /// Migrates the objects that lose nothing by it. Fails with a conflict if the CRD changes.
    async fn pass(&mut self) -> Result<Pass, Status> {
        let kind = &self.kind().await?.ok_or_else(|| Status::service_unavailable("no version is served"))?;
        let (mut pages, mut pass, begun) = (StoredPages::new(&kind.lister), Pass::default(), Instant::now());
        while let Some(page) = pages.next_page().await.map_err(Status::internal_error)? {
            for batch in page.chunks(CONCURRENT_OBJECTS) {
                tokio::task::yield_now().await;
                let results = {
                    let turn = self.turns.acquire().await;
                    let (client, former) = (&self.client, &self.versions_without_webhook);
                    let mut results =
                        pin!(join_all(batch.iter().map(|it| object::migrate(client, kind, former, it.clone()))));
                    match timeout(SLOW_OBJECT, &mut results).await {
                        Ok(results) => results,
                        Err(_) => {
                            drop(turn);
                            results.await
                        }
                    }
                };
                if kind.lister.is_outdated() {
                    return Err(self.conflict());
                }
                for (value, result) in batch.iter().zip(results) {
                    pass.add(kind, &value.key, result);
                }
                // A webhook that hangs can make a pass last for hours.
                if begun.elapsed() > EARLY_REPORT
                    && self.reason() == Some(RUNNING)
                    && let Some((reason, message)) = pass.obstacle()
                {
                    self.report(reason, &format!("Not all objects have been tried yet. {message}")).await?;
                }
            }
        }
        Ok(pass)
    }

    fn reason(&self) -> Option<&str> {
        self.condition()?.str_at(&["reason"])
    }

    fn condition(&self) -> Option<&Value> {
        condition_in(self.definition.get("status")?)
    }

    /// Sets the condition. The same write trims the stored versions on success, or adds that of a late write.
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
        } else if let Some(late) = self.late.take()
            && self.other_versions().any(|version| version.str_at(&["name"]) == Some(&late))
        {
            let mut stored = items(&self.definition, &["status", "storedVersions"]).to_vec();
            stored.retain(|name| name.as_str() != Some(&late));
            stored.insert(0, late.into());
            status.set(&["storedVersions"], stored);
        }
        let meta = Meta::of(&self.definition);
        let path = format!("/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{}/status", segment(meta.name()));
        let patch =
            object! { "metadata" => object! { "resourceVersion" => meta.resource_version() }, "status" => status };
        self.definition = self.client.merge(&path, &patch).await?;
        Ok(())
    }
}

fn is_served(version: &Value) -> bool {
    version.get("served").and_then(Value::as_bool) == Some(true)
}
