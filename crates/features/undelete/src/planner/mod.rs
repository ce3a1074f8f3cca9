//! Decides which of the selected objects come back, and describes that.

mod access;
mod owners;
mod schemas;
mod volumes;

use std::collections::{BTreeSet, HashSet};

use apimachinery::{
    fields::{flag, items, text},
    meta::{GrRef, Status},
};
use registry::Reservation;

use self::schemas::Schemas;
use crate::{
    moment::Chosen,
    object::{DEFINITIONS, NAMESPACES, Object, Place, SERVICES},
    order::{Kind, Order},
    plan::Plan,
    present::Present,
    refusal,
    selection::{Selection, is_part_of},
    withdrawals::AccessFates,
};

const VOLUMES: GrRef<'static> = GrRef::new("", "persistentvolumes");
const JOBS: GrRef<'static> = GrRef::new("batch", "jobs");
const API_SERVICES: GrRef<'static> = GrRef::new("apiregistration.k8s.io", "apiservices");

/// An order, with what its source has.
pub(crate) struct Job {
    pub(crate) order: Order,
    pub(crate) target: Place,
    pub(crate) chosen: Chosen,
    pub(crate) selection: Selection,
    /// Empty if the order revives access.
    pub(crate) access_fates: AccessFates,
}

/// Works out one plan.
pub(crate) struct Planner<'a> {
    job: &'a Job,
    present: Present,
    pub(crate) plan: Plan,
    /// The objects that still may come back, and in the end do. The target is the first.
    pub(crate) returning: Vec<&'a Object>,
    /// What has been reserved for Services, which the caller must settle whatever the outcome.
    pub(crate) reservations: Vec<Box<dyn Reservation>>,
}

/// What stands in an object's way.
enum Obstacle {
    /// It need not come back, like all objects of this description.
    Needless(&'static str),
    /// It cannot come back, for this reason.
    Lost(String),
}

/// Returns the UID of the target if it exists, and refuses an order that this rules out.
pub(crate) async fn check_target(
    present: &mut Present,
    order: &Order,
    target: &Place,
) -> Result<Option<String>, Status> {
    match present.get(target).await? {
        Some(found) if found.is_being_deleted() => Err(refusal(format!(
            "{order} is still being deleted; wait for that, or remove the finalizers that delay it"
        ))),
        Some(_) if order.kind == Kind::Namespace => {
            Err(refusal(format!("{order} exists; if something has created it again, stop that and delete it first")))
        }
        found => Ok(found.map(|found| found.uid().to_string())),
    }
}

impl<'a> Planner<'a> {
    pub(crate) fn new(job: &'a Job, present: Present) -> Self {
        let Job { chosen, selection, .. } = job;
        let plan = Plan {
            revision: chosen.revision,
            time: chosen.time.clone(),
            is_just_before: chosen.is_just_before,
            other_deletions: chosen.other_deletions.clone(),
            omitted: selection.omitted.clone(),
            deleted_before: selection.deleted_before,
            left_out: selection.left_out.clone(),
            ..Plan::default()
        };
        Planner { job, present, plan, returning: Vec::new(), reservations: Vec::new() }
    }

    /// Makes the plan. Unless the order is a dry run, it reserves the Services' addresses and ports.
    pub(crate) async fn run(&mut self) -> Result<(), Status> {
        let Job { order, target, selection, .. } = self.job;
        let is_recreated = self.check_source().await?;
        let mut schemas = Schemas::new(self.job, is_recreated);
        let (first, others): (Vec<_>, Vec<_>) = selection.objects.iter().partition(|it| it.place.key == target.key);
        for object in first.into_iter().chain(others) {
            match self.obstacle(object, &mut schemas).await? {
                None => self.returning.push(object),
                Some(obstacle) => self.leave_out(object, obstacle),
            }
        }
        self.leave_out_ownerless().await?;
        self.reserve().await?;
        if !is_recreated && self.returning.first().is_none_or(|first| first.place.key != target.key) {
            self.plan.refusals.push(format!("{order} itself cannot come back"));
        }
        self.plan.lost_volumes = volumes::lost(&mut self.present, &self.returning).await?;
        if !self.plan.lost_volumes.is_empty() && !order.allows_lost_volumes {
            self.plan
                .refusals
                .push("claims have lost their volumes; mend that, or pass --allow-lost-volumes".to_owned());
        }
        self.describe().await
    }

    /// Removes the record of the deletion, if a CRD has come back.
    pub(crate) async fn remove_tombstone(&mut self) -> Result<(), Status> {
        let definition = self.returning.first().filter(|first| first.place.is(DEFINITIONS));
        match definition.zip(self.present.registry(DEFINITIONS)) {
            Some((definition, registry)) => registry.forget_deleted_kind(&definition.content.value()).await,
            None => Ok(()),
        }
    }

    /// Refuses a source that does not fit the server. Returns whether the target exists again.
    async fn check_source(&mut self) -> Result<bool, Status> {
        let Job { order, target, selection, .. } = self.job;
        let system = self.present.layout.namespace("kube-system");
        let own = self.present.get(&system).await?.map(|found| found.uid());
        if own.is_none() || own.as_ref() != selection.namespaces.get("kube-system") {
            return Err(refusal("the source is of another cluster: its namespace kube-system has another UID"));
        }
        let exists = check_target(&mut self.present, order, target).await?.is_some();
        if let Some(definition) =
            selection.definitions.get(&target.name).filter(|_| order.kind == Kind::Definition && !exists)
            && let Some((name, holder)) = self.present.taken_name(&definition.value())
        {
            return Err(refusal(format!("the CRD {holder} has taken the name {name}; delete or rename that first")));
        }
        Ok(exists)
    }

    /// Judges an object by itself, apart from its owners and addresses.
    async fn obstacle(&mut self, object: &Object, schemas: &mut Schemas<'_>) -> Result<Option<Obstacle>, Status> {
        let (Job { order, target, chosen, selection, access_fates }, place) = (self.job, &object.place);
        let lost = |why: &str| Ok(Some(Obstacle::Lost(why.to_owned())));
        match self.present.get(place).await? {
            Some(found) if found.uid() != object.uid => return lost("it has been created again, and stays as it is"),
            Some(found) if found.is_being_deleted() => return lost("it is still being deleted"),
            Some(_) => return Ok(Some(Obstacle::Needless("objects that still exist"))),
            None => {}
        }
        if !is_part_of(place, order, target) && self.has_live_owner(object).await? {
            return Ok(Some(Obstacle::Needless("dependents that were not collected, since an owner still exists")));
        }
        if place.key != target.key && (place.is(NAMESPACES) || place.is(DEFINITIONS)) {
            return lost("undelete it afterward, so that its objects come back too");
        }
        if place.is(VOLUMES) {
            return lost("a volume is never written, since its storage may be gone");
        }
        if order.kind == Kind::Definition && !place.namespace.is_empty() {
            let namespace = self.present.layout.namespace(&place.namespace);
            let live = self.present.get(&namespace).await?.filter(|found| !found.is_being_deleted());
            if live.is_none_or(|live| Some(&live.uid()) != selection.namespaces.get(&place.namespace)) {
                let revision = chosen.revision;
                return lost(&format!(
                    "its namespace has been deleted; undelete that, and repeat this with --revision={revision}"
                ));
            }
        }
        if !order.revives_access
            && let Some(why) = access::withdrawal(object, access_fates)
        {
            return lost(&format!("{why}; --revive-access brings it back"));
        }
        Ok(schemas.misfit(&mut self.present, object).await?.map(Obstacle::Lost))
    }

    fn leave_out(&mut self, object: &Object, obstacle: Obstacle) {
        match obstacle {
            Obstacle::Needless(description) => *self.plan.omitted.entry(description.to_owned()).or_default() += 1,
            Obstacle::Lost(why) => self.plan.left_out.push(format!("{}: {why}", object.place)),
        }
    }

    /// Reserves what the Services had, and leaves out those that cannot have it.
    async fn reserve(&mut self) -> Result<(), Status> {
        let services: Vec<_> = self.returning.iter().copied().filter(|object| object.place.is(SERVICES)).collect();
        let Some(registry) = self.present.registry(SERVICES).filter(|_| !services.is_empty()) else { return Ok(()) };
        let values: Vec<_> = services.iter().map(|service| service.content.value()).collect();
        let reclaimed = registry.reclaim(&values, self.job.order.is_dry_run).await?;
        let mut lost = HashSet::new();
        for (service, reclaimed) in services.into_iter().zip(reclaimed) {
            match reclaimed {
                Ok(reservation) => self.reservations.push(reservation),
                Err(why) => {
                    lost.insert(&service.place.key);
                    self.leave_out(service, Obstacle::Lost(why));
                }
            }
        }
        self.returning.retain(|object| !lost.contains(&object.place.key));
        self.leave_out_ownerless().await
    }

    async fn describe(&mut self) -> Result<(), Status> {
        for object in &self.returning {
            *self.plan.returning.entry(object.place.resource.to_string()).or_default() += 1;
        }
        self.plan.access = access::describe(&self.present, &self.returning).await?;
        let definitions = self.returning.iter().filter(|object| object.place.is(DEFINITIONS));
        self.plan.allowed_losses =
            definitions.filter_map(|crd| apiextensions::command_to_end_allowed_loss(&crd.content.value())).collect();
        let jobs = self.returning.iter().filter(|object| object.place.is(JOBS) && will_run(object));
        self.plan.jobs = jobs.map(|job| job.place.to_string()).collect();
        let mut groups = BTreeSet::new();
        let note = |service: apimachinery::Value| {
            if !text(&service, &["spec", "service", "name"]).is_empty() {
                groups.insert(text(&service, &["spec", "group"]).to_owned());
            }
        };
        self.present.each(API_SERVICES, note).await?;
        let aggregated = groups.iter().map(|group| format!("any objects of {group}: an aggregated server keeps those"));
        self.plan.left_out.extend(aggregated);
        for lines in [&mut self.plan.access, &mut self.plan.jobs, &mut self.plan.left_out] {
            lines.sort_unstable();
        }
        Ok(())
    }
}

fn will_run(job: &Object) -> bool {
    let job = job.content.value();
    let has_ended = items(&job, &["status", "conditions"]).iter().any(|condition| {
        matches!(text(condition, &["type"]), "Complete" | "Failed") && text(condition, &["status"]) == "True"
    });
    !has_ended && !flag(&job, &["spec", "suspend"])
}
