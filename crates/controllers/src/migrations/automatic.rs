//! `--migrate-custom-resources`: migrates each CRD whose `status.storedVersions` has more than its storage version.
//!
//! The CRD's status is the only state, so a migration resumes after a restart. It needs no StorageVersionMigration,
//! whose API and role are off by default before 1.37.
//!
//! It is a storage operation: admission and validation do not run, since they could change or refuse what was checked.

mod managers;
mod object;
mod pass;

use std::{sync::Arc, time::Duration};

use apiextensions::impact::StoredPages;
use apimachinery::{
    Str, Value,
    json::scan,
    meta::{GrRef, Meta, status::Status},
    object,
};
use auth::User;
use futures_util::future::join_all;
use generic_server::{offload, table::Lookup};
use registry::fields::items;
use storage::cache::Object;
use tokio::time::Instant;

use self::pass::Pass;
use super::{NAME, WORKERS, definition};
use crate::{
    client::{Client, segment},
    context::ControllerContext,
    follow::follow,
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
/// The time for other servers to see a new storage version, and for writes in the old one to end.
const SETTLE: Duration = Duration::from_secs(5);
/// A stopped migration pauses for this many times the duration of its last pass, between 5 and 105 seconds.
const PAUSE_FACTOR: u32 = 20;
/// A pass that has lasted this long reports its first obstacle without waiting for its end.
const EARLY_REPORT: Duration = Duration::from_secs(20);
/// The number of one CRD's objects that are migrated at once.
const CONCURRENT_OBJECTS: usize = 4;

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

async fn sync(shared: &ControllerContext, name: &str) -> Result<Outcome, Status> {
    let Some(object) = shared.definitions.find("", name).await? else { return Ok(Outcome::Done) };
    let definition = offload::once(object.json_len(), || shared.definitions.decode(&object.json()))?;
    let Some(storage) = definition::storage_version(&definition).map(Str::from) else { return Ok(Outcome::Done) };
    let client = shared.client().acting_as(User::loopback(), NAME);
    let mut migration = Migration { shared, client, definition, storage };
    let is_begun = migration.reason().is_some_and(|reason| reason != SUCCEEDED);
    if !migration.is_due() && !is_begun || Meta::of(&migration.definition).is_terminating() {
        return Ok(Outcome::Done);
    }
    if !is_begun {
        migration.report(RUNNING, "Objects are being rewritten in the storage version").await?;
    }
    let settled = Instant::now() + SETTLE;
    loop {
        let begun = Instant::now();
        let (reason, message) = match migration.pass().await {
            Err(status) if status.is_conflict() => return Err(status),
            Err(status) => (FAILED, status.message),
            Ok(pass) if let Some(obstacle) = pass.obstacle() => obstacle,
            Ok(pass) if !pass.is_unsettled && begun >= settled => {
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
    fn is_due(&self) -> bool {
        let is_old = |name: &Value| name.as_str() != Some(&self.storage);
        // Clients of an old version record managers in it for as long as it is served.
        let is_retired = |version: &Value| {
            version.get("name").is_some_and(is_old) && version.get("served").and_then(Value::as_bool) != Some(true)
        };
        let observed = self.condition().and_then(|condition| condition.get("observedGeneration")?.as_i64());
        let is_changed = observed.is_some_and(|observed| observed != Meta::of(&self.definition).generation());
        items(&self.definition, &["status", "storedVersions"]).iter().any(is_old)
            || is_changed && items(&self.definition, &["spec", "versions"]).iter().any(is_retired)
    }

    /// Migrates the objects that lose nothing by it. Fails with a conflict if the CRD changes.
    async fn pass(&mut self) -> Result<Pass, Status> {
        let name = Str::from(Meta::of(&self.definition).name());
        let (plural, group) = name.split_once('.').unwrap_or_default();
        let kinds = self.shared.kinds.confirmed(Lookup::Group(group)).await?;
        let kind = kinds.resource(GrRef::new(group, plural)).filter(|kind| !kind.lister.row.built_in);
        let kind = kind.ok_or_else(|| Status::service_unavailable("no version is served"))?;
        let changed = Status::stale(&self.shared.definitions.group_resource(), &name);
        if kind.lister.row.version != self.storage {
            return Err(changed);
        }
        let (mut pages, mut pass, begun) = (StoredPages::new(&kind.lister), Pass::default(), Instant::now());
        while let Some(page) = pages.next_page().await.map_err(Status::internal_error)? {
            for batch in page.chunks(CONCURRENT_OBJECTS) {
                tokio::task::yield_now().await;
                let results = join_all(batch.iter().map(|value| object::migrate(&self.client, kind, value.clone())));
                let results = results.await;
                if kind.lister.is_outdated() {
                    return Err(changed);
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
