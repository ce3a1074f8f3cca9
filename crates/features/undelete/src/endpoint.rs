//! Carries out an order.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use apimachinery::meta::Status;
use async_trait::async_trait;
use generic_server::{
    Body,
    endpoint::Endpoint,
    pages::Snapshots,
    request::Request,
    response::{self, Response},
};
use http::{Method, StatusCode};
use registry::Backing;
use storage::{
    Error,
    embedded::{Addition, Embedded, History},
    encrypt::Keyring,
};
use tokio::task::spawn_blocking;

use crate::{
    failed, moment,
    order::{Kind, Order},
    plan::Plan,
    planner::{Job, Planner, check_target},
    present::Present,
    refusal, selection,
    values::{Layout, Past},
    withdrawals::{self, AccessFates},
};

/// The number of plans that are tried while clients create the same objects.
const ATTEMPTS: usize = 3;

/// The endpoint at [`PATH`](crate::PATH). It takes turns with live restores, and has their permission and their guard.
#[derive(Clone)]
pub struct Undelete {
    store: Arc<Embedded>,
    layout: Arc<Layout>,
    snapshots: Arc<Snapshots>,
}

impl Undelete {
    /// Creates the endpoint for the store of `backing`.
    pub fn new(store: Arc<Embedded>, backing: Backing, snapshots: Arc<Snapshots>) -> Self {
        Undelete { store, layout: Arc::new(Layout::new(backing)), snapshots }
    }

    async fn present(&self) -> Result<Present, Status> {
        Ok(Present::new(self.layout.clone(), &self.snapshots.current_tables().await?))
    }

    async fn carry_out(&self, mut request: Request, order: Order) -> Result<Plan, Status> {
        let _turn = self.snapshots.take_turn()?;
        let upload = match order.has_snapshot {
            true => Some(self.snapshots.receive(&mut request).await?),
            false => None,
        };
        let job = self.read_source(order, upload.as_ref().map(|(_, path)| path.as_path())).await?;
        if job.order.is_dry_run {
            let mut planner = Planner::new(&job, self.present().await?);
            planner.run().await?;
            planner.plan.refusals.extend(self.snapshots.check_guard().err().map(|refusal| refusal.message));
            return Ok(planner.plan);
        }
        self.snapshots.check_guard()?;
        let addition = self.store.begin_addition().await.map_err(failed)?;
        if !job.order.has_snapshot {
            addition.keep_history();
        }
        let plan = self.add(&job, &addition).await?;
        drop(addition);
        // It is done, also if it has brought back a definition that cannot be served.
        let _ = self.snapshots.current_tables().await;
        let (revision, objects) = (plan.revision, plan.count());
        request.audit.annotate("undelete.kube-apiserver/revision", revision.to_string());
        request.audit.annotate("undelete.kube-apiserver/objects", objects.to_string());
        let (user, target) = (request.user.name.as_str(), job.target.to_string());
        tracing::warn!(user, target, revision, objects, "undid a deletion");
        Ok(plan)
    }

    async fn read_source(&self, order: Order, snapshot: Option<&Path>) -> Result<Job, Status> {
        let target = match order.kind {
            Kind::Namespace => self.layout.namespace(&order.name),
            Kind::Definition => self.layout.definition(&order.name),
        };
        let live = check_target(&mut self.present().await?, &order, &target).await?;
        let (store, layout, snapshot) = (self.store.clone(), self.layout.clone(), snapshot.map(Path::to_owned));
        let read = move || {
            let past = |history, keyring| Past { history, store: store.clone(), layout: layout.clone(), keyring };
            let own = past(History::of_store(&store), None);
            let open = |path: PathBuf| {
                let history = History::of_snapshot(&path).map_err(failed)?;
                Ok::<_, Status>(past(history, keys_in(&path)?))
            };
            let sent = snapshot.map(open).transpose()?;
            let past = sent.as_ref().unwrap_or(&own);
            let chosen = moment::choose(past, &order, &target, live.as_deref())?;
            let selection = selection::select(past, &order, &target, chosen.revision)?;
            let access_fates = if order.revives_access {
                AccessFates::new()
            } else {
                withdrawals::find(&own, &selection.objects, chosen.revision)?
            };
            Ok(Job { order, target, chosen, selection, access_fates })
        };
        spawn_blocking(read).await.map_err(Status::internal_error)?
    }

    async fn add(&self, job: &Job, addition: &Addition) -> Result<Plan, Status> {
        for _ in 0..ATTEMPTS {
            let mut planner = Planner::new(job, self.present().await?);
            let is_written = self.write(&mut planner, addition).await;
            // This keeps what a stored Service has, and so releases only what was not written.
            for reservation in planner.reservations {
                reservation.roll_back().await;
            }
            if is_written? {
                return Ok(planner.plan);
            }
        }
        Err(refusal("something keeps creating the same objects; stop it first"))
    }

    /// Makes a plan, and writes its objects. Returns `false` if one of them has been created in between.
    async fn write(&self, planner: &mut Planner<'_>, addition: &Addition) -> Result<bool, Status> {
        planner.run().await?;
        if !planner.plan.refusals.is_empty() {
            return Err(refusal(planner.plan.refusals.join("; and ")));
        }
        let mut values = Vec::with_capacity(planner.returning.len());
        for object in &planner.returning {
            let value = self.layout.to_store(&object.place, object.content.stored.clone()).await?;
            self.store.count_gathered(value.len()).map_err(failed)?;
            values.push((object.place.key.clone(), value));
        }
        self.snapshots.check_guard()?;
        match addition.commit(values).await {
            Err(Error::Conflict { .. }) => return Ok(false),
            written => written.map_err(failed)?,
        }
        // The objects are back in any case, and an outdated tombstone only makes the collector spare some.
        if let Err(status) = planner.remove_tombstone().await {
            tracing::warn!(error = status.message, "failed to remove the tombstone of a CRD that is back");
        }
        Ok(true)
    }
}

/// Returns the encryption keys that a backup has.
fn keys_in(path: &Path) -> Result<Option<Keyring>, Status> {
    let invalid = |why: String| Status::bad_request(format!("the backup cannot be used: {why}"));
    let config = backup::encryption_config_in(path).map_err(|error| invalid(format!("{error:#}")))?;
    config.map(|config| Keyring::parse(&config).map_err(|fault| invalid(fault.to_string()))).transpose()
}

#[async_trait]
impl Endpoint for Undelete {
    async fn serve(&self, request: Request) -> Result<Response, Status> {
        if request.method != Method::POST {
            return Err(Status::method_not_allowed());
        }
        Snapshots::authorize(&request, "restore").await?;
        let (this, order) = (self.clone(), Order::of(&request)?);
        // A client that leaves must not end the turn or the controllers' pause before the work ends.
        let plan = tokio::spawn(async move { this.carry_out(request, order).await });
        let plan = plan.await.map_err(Status::internal_error)??;
        let text = serde_json::to_vec(&plan).map_err(Status::internal_error)?;
        Ok(response::bytes(StatusCode::OK, "application/json", Body::full(text)))
    }
}
