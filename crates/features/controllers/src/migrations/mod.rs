//! The storage-version-migrator-controller: rewrites objects unchanged so that they are stored in the current storage
//! version. Migrations of the same resource run one at a time, oldest first.
//!
//! Differs: objects come from the watch cache, at the revision in the status. Resources of aggregated servers are not
//! migrated, and their migrations fail.

pub(crate) mod automatic;
mod definition;
mod objects;
mod state;

use std::{sync::Arc, time::Duration};

use apimachinery::{
    Str, Value,
    compatibility::Change,
    json::scan,
    meta::{GrRef, Meta, Timestamp, status::Status},
};
use generic_server::{pipeline::client::segment, table::Lookup};
use storage::cache::{CacheEntry, Object};

use crate::{
    context::ControllerContext,
    follow::follow,
    objects::written,
    ready::Ready,
    workqueue::{Backoff, Outcome, Queue},
};

const MIGRATIONS: GrRef<'static> = GrRef::new("storagemigration.k8s.io", "storageversionmigrations");
const NAME: &str = "storage-version-migrator-controller";
/// Number of resources migrated concurrently.
const WORKERS: usize = 5;
/// Seconds to wait for a resource to appear.
const TIMEOUT_SECONDS: i64 = 60;
const RETRY: Duration = Duration::from_secs(5);

/// A resource to migrate.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Resource {
    group: Str,
    plural: Str,
}

/// Runs migrations.
pub(crate) async fn run(shared: Arc<ControllerContext>, ready: Ready) {
    let Some(lister) = shared.listers.get(MIGRATIONS.group, MIGRATIONS.resource).cloned() else {
        tracing::debug!("StorageVersionMigrations are not served: there is nothing to migrate");
        ready.synced();
        return std::future::pending().await;
    };
    let queue: Queue<Resource> = Queue::new(NAME, Backoff::default(), &shared.metrics);
    let added = queue.clone();
    let changed = move |old: Option<&Arc<Object>>, new: Option<&Arc<Object>>| {
        let text = |path: &[&str]| scan::text(&new.or(old)?.json(), path).map(|text| Str::from(&*text));
        if let Some(plural) = text(&["spec", "resource", "resource"]) {
            let group = text(&["spec", "resource", "group"]).unwrap_or_default();
            added.add(Resource { group, plural });
        }
    };
    // A restore ends the term, and may have written objects in old versions at revisions up to this one.
    let began = lister.cache().revision();
    let sync = move |resource: Resource| {
        let shared = shared.clone();
        async move { sync(&shared, &resource, began).await }
    };
    tokio::select! {
        () = follow(&lister, changed, || ready.synced()) => {}
        () = queue.work(WORKERS, sync) => {}
    }
}

/// Returns the migrations for a resource.
async fn all(shared: &ControllerContext, resource: &Resource) -> Result<Vec<Value>, Status> {
    let lister = shared.lister(MIGRATIONS.group, MIGRATIONS.resource);
    let snapshot = lister.current().await?;
    let migrations =
        snapshot.range("", None).filter_map(CacheEntry::object).map(|object| lister.decode(&object.json()));
    let migrations = migrations.collect::<Result<Vec<_>, _>>()?;
    let of = |migration: &Value, member: &str| {
        Str::from(migration.str_at(&["spec", "resource", member]).unwrap_or_default())
    };
    let is_its = |m: &Value| of(m, "group") == resource.group && of(m, "resource") == resource.plural;
    Ok(migrations.into_iter().filter(is_its).collect())
}

/// Performs the next step for a resource. Its write triggers the following step.
async fn sync(shared: &ControllerContext, resource: &Resource, began: u64) -> Result<Outcome, Status> {
    let migrations = all(shared, resource).await?;
    for migration in migrations.iter().filter(|migration| state::is_running(migration) && state::is_over(migration)) {
        if is_stale(definition::end(shared, resource, state::has_succeeded(migration)).await)? {
            return Ok(Outcome::Retry);
        }
        let mut migration = migration.clone();
        state::end_turn(&mut migration);
        if write(shared, &migration).await? == Outcome::Retry {
            return Ok(Outcome::Retry);
        }
    }
    if let Some(running) = migrations.iter().find(|m| state::is_running(m) && !state::is_over(m)) {
        return proceed(shared, resource, running.clone(), began).await;
    }
    let Some(mut next) = state::next(&migrations).cloned() else { return Ok(Outcome::Done) };
    if is_stale(definition::begin(shared, resource, Meta::of(&next).name()).await)? {
        return Ok(Outcome::Retry);
    }
    state::add(&mut next, state::RUNNING, "MigrationRunning", "The migration is running");
    write(shared, &next).await
}

/// Returns whether a CRD changed concurrently and must be processed again.
fn is_stale(result: Result<(), Status>) -> Result<bool, Status> {
    match result {
        Err(status) if status.is_conflict() => Ok(true),
        Err(status) if !status.is_not_found() => Err(status),
        _ => Ok(false),
    }
}

async fn write(shared: &ControllerContext, migration: &Value) -> Result<Outcome, Status> {
    let name = segment(Meta::of(migration).name()).to_string();
    // The migration was read in its storage version, which has the same fields but may not be served.
    let api_version = format!("{}/{}", MIGRATIONS.group, shared.served_version(MIGRATIONS)?);
    let path = format!("/apis/{api_version}/{}/{name}/status", MIGRATIONS.resource);
    let mut migration = migration.clone();
    migration.set(&["apiVersion"], api_version);
    written(shared.client().update(&path, &migration).await)
}

async fn fail(shared: &ControllerContext, mut migration: Value, why: &str) -> Result<Outcome, Status> {
    state::add(&mut migration, state::FAILED, "StorageVersionMigrationFailed", why);
    write(shared, &migration).await
}

/// Continues the active migration. `began` is the revision at the start of the term.
async fn proceed(
    shared: &ControllerContext,
    resource: &Resource,
    mut migration: Value,
    began: u64,
) -> Result<Outcome, Status> {
    let kind = match objects::find(shared, resource) {
        Ok(kind) => kind,
        Err(objects::Unfit::Absent) => {
            let made = Meta::of(&migration)
                .creation_timestamp()
                .and_then(|text| Timestamp::parse(text, apimachinery::meta::TimeForm::Seconds).ok());
            // The resource may appear later.
            if made.is_some_and(|made| made.seconds() + TIMEOUT_SECONDS > Timestamp::now().seconds()) {
                return Ok(Outcome::After(RETRY));
            }
            let kinds = shared.kinds.confirmed(Lookup::Group(&resource.group)).await?;
            if kinds.resource(GrRef::new(&resource.group, &resource.plural)).is_some() {
                return Ok(Outcome::Retry);
            }
            return fail(shared, migration, "resource does not exist in discovery").await;
        }
        Err(objects::Unfit::Verbs(why)) => return fail(shared, migration, &why).await,
    };
    let until = migration.str_at(&["status", "resourceVersion"]).unwrap_or_default();
    if until.is_empty() {
        let revision = kind.lister.current().await?.revision();
        migration.set(&["status", "resourceVersion"], revision.to_string());
        return write(shared, &migration).await;
    }
    let Ok(until) = until.parse() else {
        return fail(shared, migration, "the resourceVersion of the status is no number").await;
    };
    let progress = objects::migrate(shared, &kind, began.max(until)).await?;
    conclude(shared, migration, progress).await
}

/// Records the outcome of a pass over the objects.
async fn conclude(
    shared: &ControllerContext,
    mut migration: Value,
    progress: objects::Progress,
) -> Result<Outcome, Status> {
    let objects::Progress { total, left, error } = progress;
    let reports = shared.features().enabled(Change::MigrationProgress);
    if reports {
        state::report(&mut migration, left, total);
    }
    match error {
        Some(status) if objects::may_pass(&status) => {
            // Differs: the error is left out, as each new wording would start another pass without a backoff.
            if reports {
                write(shared, &migration).await?;
            }
            Err(status)
        }
        Some(status) => {
            let count = if reports { format!("{left}/{total} not yet migrated. ") } else { String::new() };
            fail(shared, migration, &format!("{count}migration encountered unhandled error: {}", status.message)).await
        }
        None => {
            let message = if reports { "Migration completed" } else { "" };
            state::add(&mut migration, state::SUCCEEDED, "StorageVersionMigrationSucceeded", message);
            write(shared, &migration).await
        }
    }
}
