//! The controllers that make pods.
//!
//! They are one task, with one work queue and one index of pods. A sync reads a workload and its dependents, plans its
//! next step with a pure function, and writes. It keeps nothing in memory, so a restart, a restore or a hand-over to
//! kube-controller-manager can come at any point.

mod cron_job;
mod daemon_set;
mod dependents;
mod deployment;
mod fields;
mod history;
mod job;
mod kind;
mod owner;
mod pod;
mod replica_set;
mod shared;
mod stateful_set;
mod template;

use std::{sync::Arc, time::Duration};

use apimachinery::{json::scan, meta::status::Status};
use controllers::framework::{
    ControllerContext, Outcome, Ready, follow,
    objects::{self, Key},
};
use dependents::Item;
use fields::scanned;
use futures_util::future::select_all;
use kind::{Kind, Owned};
use owner::Owner;
use shared::Shared;
use storage::cache::Object;
use tokio::time::Instant;

use crate::controller::Controller;

/// The workload controllers.
pub(crate) const CONTROLLERS: &[Controller] = &[Controller {
    name: "simulated-workload-controllers",
    account: "",
    work: |context, ready| Box::pin(run(context, ready)),
}];

const WORKERS: usize = 16;
/// The least time between two syncs of a workload, for each object that they look at. A sync costs as much as the
/// workload is large, so without the pause the work would be quadratic in its pods.
const PACE: Duration = Duration::from_micros(40);

async fn run(context: Arc<ControllerContext>, ready: Ready) {
    let shared = Arc::new(Shared::new(context));
    // No request waits for these controllers, and a sync waits for the caches that it reads.
    ready.synced();
    let workloads = Kind::ALL.map(|kind| Box::pin(follow_workloads(&shared, kind)));
    let dependents = Owned::ALL.map(|owned| Box::pin(shared.dependents(owned).follow()));
    let own = shared.clone();
    tokio::select! {
        _ = select_all(workloads) => {}
        _ = select_all(dependents) => {}
        () = follow_nodes(&shared) => {}
        () = shared.queue.work(WORKERS, move |item| process(own.clone(), item)) => {}
    }
}

async fn follow_workloads(shared: &Shared, kind: Kind) {
    let changed = |old: Option<&Arc<Object>>, new: Option<&Arc<Object>>| {
        if let Some(workload) = new.or(old) {
            shared.queue.add(Item::Workload(kind, Key::of(workload)));
        }
    };
    follow(shared.lister(kind.names().resource), changed, || {}).await;
}

async fn follow_nodes(shared: &Shared) {
    let changed = |old: Option<&Arc<Object>>, new: Option<&Arc<Object>>| {
        let is_same = old.zip(new).is_some_and(|(old, new)| {
            let taints = ["spec", "taints"];
            old.labels().iter().eq(new.labels().iter())
                && scan::field(&old.json(), &taints) == scan::field(&new.json(), &taints)
        });
        if !is_same {
            shared.queue.add(Item::Nodes);
        }
    };
    follow(shared.lister(daemon_set::NODES), changed, || {}).await;
}

async fn process(shared: Arc<Shared>, item: Item) -> Result<Outcome, Status> {
    let result = match item {
        Item::Workload(kind, key) => sync(shared, kind, key).await,
        Item::Orphan(owned, key) => offer(&shared, owned, &key).await,
        Item::Nodes => wake(&shared, Kind::DaemonSet, "", |_| true).await,
    };
    match result {
        Ok(()) => Ok(Outcome::Done),
        // Another writer came first, or admission refused a pod, which an event has told the user.
        Err(status) if matches!(status.code, 403 | 404 | 409) => {
            tracing::debug!(error = status.message, "workload sync failed, retrying");
            Ok(Outcome::Retry)
        }
        Err(status) => Err(status),
    }
}

async fn sync(shared: Arc<Shared>, kind: Kind, key: Key) -> Result<(), Status> {
    let began = Instant::now();
    let object = objects::read(&shared.context, kind.names().resource, &key).await?;
    if kind == Kind::Job {
        pace(began, job::release_abandoned(&shared, &key, object.as_ref()).await?).await;
    }
    let Some(object) = object else { return Ok(()) };
    let mut owner = Owner::new(shared, kind, key, object);
    let result = match kind {
        Kind::Deployment => deployment::sync(&mut owner).await,
        Kind::ReplicaSet | Kind::ReplicationController => replica_set::sync(&mut owner).await,
        Kind::StatefulSet => stateful_set::sync(&mut owner).await,
        Kind::DaemonSet => daemon_set::sync(&mut owner).await,
        Kind::Job => job::sync(&mut owner).await,
        Kind::CronJob => cron_job::sync(&mut owner).await,
    };
    pace(began, owner.scanned).await;
    result
}

async fn pace(began: Instant, objects: usize) {
    let next = began + PACE * u32::try_from(objects).unwrap_or(u32::MAX);
    if next > Instant::now() {
        tokio::time::sleep_until(next).await;
    }
}

/// Queues the workloads that may adopt an orphan.
async fn offer(shared: &Shared, owned: Owned, key: &Key) -> Result<(), Status> {
    let Some(orphan) = shared.dependents(owned).orphan(key).await else { return Ok(()) };
    if owned == Owned::Pods && orphan.pod().is_tracked {
        job::release_orphan(shared, &orphan).await?;
    }
    for &kind in owned.owners() {
        let selects = |workload: &Object| {
            orphan.is_selected_by(&kind.selector(&scanned(&workload.json(), &["spec", "selector"])))
        };
        wake(shared, kind, &key.namespace, selects).await?;
    }
    Ok(())
}

/// Queues the chosen workloads of a namespace, or of all if it is empty.
async fn wake(shared: &Shared, kind: Kind, namespace: &str, is_chosen: impl Fn(&Object) -> bool) -> Result<(), Status> {
    let lister = shared.lister(kind.names().resource);
    let snapshot = lister.synced().await?;
    for workload in lister.objects(&snapshot, namespace).flatten().filter(|workload| is_chosen(workload)) {
        shared.queue.add(Item::Workload(kind, Key::of(workload)));
    }
    Ok(())
}
