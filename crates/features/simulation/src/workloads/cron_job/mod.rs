//! Starts a CronJob's Jobs on time, and deletes old ones.

mod schedule;

use std::collections::{HashMap, HashSet};

use apimachinery::{
    Value, array,
    meta::{Meta, status::Status},
    object,
};
use schedule::Schedule;

use super::{
    fields::{Fields, length, timestamp},
    job::ending,
    kind::Owned,
    owner::{Owner, is_namespace_terminating},
};

struct Run<'a> {
    owner: &'a Owner,
    status: Value,
    /// The references in `status.active`.
    active: Vec<Value>,
}

pub(super) async fn sync(owner: &mut Owner) -> Result<(), Status> {
    let claimed = owner.claim(Owned::Jobs, |_| true).await?;
    let mut jobs: Vec<Value> = claimed.iter().map(|job| job.value()).collect();
    jobs.sort_by_cached_key(|job| job.time(&["status", "startTime"]).unwrap_or(i64::MAX));
    let mut run = Run { owner, status: owner.object.part(&["status"]), active: Vec::new() };
    run.observe(&jobs).await;
    let started = run.start(&jobs).await;
    let trimmed = run.trim(&jobs).await;
    let Run { mut status, active, .. } = run;
    status.set(&["active"], active);
    let written = record(owner, status).await;
    started.and(trimmed).and(written)
}

/// Writes the status, also if the rest of the CronJob has just been changed. It says which Jobs were started and
/// deleted, and the next sync would otherwise warn of them.
async fn record(owner: &mut Owner, status: Value) -> Result<(), Status> {
    let written = owner.write_status(status.clone()).await;
    if !written.as_ref().is_err_and(Status::is_conflict) {
        return written;
    }
    let current = owner.read_again().await?;
    if Meta::of(&current).uid() != owner.meta().uid() || current.get("status") != owner.object.get("status") {
        return written;
    }
    owner.object = current;
    owner.write_status(status).await
}

impl Run<'_> {
    /// Finds out which of the active Jobs still are, and when the last one succeeded.
    async fn observe(&mut self, jobs: &[Value]) {
        let owner = self.owner;
        let by_uid: HashMap<&str, &Value> = jobs.iter().map(|job| (Meta::of(job).uid(), job)).collect();
        for reference in owner.object.items(&["status", "active"]) {
            let name = reference.text(&["name"]);
            match by_uid.get(reference.text(&["uid"])).copied().map(ending) {
                Some(None) => self.active.push(reference.clone()),
                Some(Some(ending)) => {
                    owner.note("SawCompletedJob", &format!("Saw completed job: {name}, condition: {ending}")).await;
                }
                None => owner.note("MissingJob", &format!("Active job went missing: {name}")).await,
            }
        }
        let known: HashSet<&str> = self.active.iter().map(|reference| reference.text(&["uid"])).collect();
        for job in jobs {
            let meta = Meta::of(job);
            if ending(job).is_none() && !meta.is_terminating() && !known.contains(meta.uid()) {
                let message = format!("Saw a job that the controller did not create or forgot: {}", meta.name());
                owner.warn("UnexpectedJob", &message).await;
            }
        }
        let successes = jobs.iter().filter_map(|job| job.time(&["status", "completionTime"]));
        if let Some(last) = successes.chain(self.status.time(&["lastSuccessfulTime"])).max() {
            self.status.set(&["lastSuccessfulTime"], timestamp(last));
        }
    }

    /// Starts the Job of the latest time that has passed without one, and sets the timer for the next.
    async fn start(&mut self, jobs: &[Value]) -> Result<(), Status> {
        let (owner, spec) = (self.owner, self.owner.object.part(&["spec"]));
        if owner.meta().is_terminating() || spec.is_true(&["suspend"]) {
            return Ok(());
        }
        let schedule = match Schedule::parse(spec.text(&["schedule"]), spec.text(&["timeZone"])) {
            Ok(schedule) => schedule,
            Err(why) => {
                let message = format!("unparseable schedule: {:?} : {why}", spec.text(&["schedule"]));
                owner.warn("UnparseableSchedule", &message).await;
                return Ok(());
            }
        };
        let last = self.status.time(&["lastScheduleTime"]).or(owner.object.time(&["metadata", "creationTimestamp"]));
        let (due, next) = schedule.around(last.unwrap_or(owner.now), owner.now);
        if let Some(next) = next {
            owner.wake_at(next);
        }
        let deadline = spec.number(&["startingDeadlineSeconds"]).unwrap_or(i64::MAX);
        let Some(due) = due.filter(|due| owner.now - due < deadline) else { return Ok(()) };
        let name = format!("{}-{}", owner.key.name, due / 60);
        // The Job exists if the status could not be written after it was created.
        let job = match jobs.iter().find(|job| Meta::of(job).name() == name) {
            Some(job) => job.clone(),
            None if self.make_room(spec.text(&["concurrencyPolicy"])).await? => {
                self.create(&name, schedule.text(due)).await?
            }
            None => return Ok(()),
        };
        let meta = Meta::of(&job);
        if ending(&job).is_none() && !self.active.iter().any(|active| active.text(&["uid"]) == meta.uid()) {
            self.active.push(object! {
                "apiVersion" => "batch/v1", "kind" => "Job", "namespace" => meta.namespace(), "name" => meta.name(),
                "uid" => meta.uid(), "resourceVersion" => meta.resource_version(),
            });
        }
        self.status.set(&["lastScheduleTime"], timestamp(due));
        Ok(())
    }

    /// Applies the concurrency policy. Returns whether another Job may start.
    async fn make_room(&mut self, policy: &str) -> Result<bool, Status> {
        if policy == "Forbid" && !self.active.is_empty() {
            let message = "Not starting job because prior execution is running and concurrency policy is Forbid";
            self.owner.note("JobAlreadyActive", message).await;
            return Ok(false);
        }
        while let Some(job) = self.active.last().filter(|_| policy == "Replace") {
            self.delete(job.text(&["name"]), job.text(&["uid"])).await?;
            self.active.pop();
        }
        Ok(true)
    }

    async fn create(&self, name: &str, time: String) -> Result<Value, Status> {
        let template = self.owner.object.part(&["spec", "jobTemplate"]);
        let mut metadata = object! {
            "name" => name,
            "labels" => template.part(&["metadata", "labels"]),
            "annotations" => template.part(&["metadata", "annotations"]),
            "ownerReferences" => array![self.owner.reference()],
        };
        metadata.set(&["annotations", "batch.kubernetes.io/cronjob-scheduled-timestamp"], time);
        let spec = template.part(&["spec"]);
        let job = object! { "apiVersion" => "batch/v1", "kind" => "Job", "metadata" => metadata, "spec" => spec };
        let created = self.owner.create(Owned::Jobs.resource(), &job).await;
        match &created {
            Ok(_) => self.owner.note("SuccessfulCreate", &format!("Created job {name}")).await,
            Err(status) if is_namespace_terminating(status) => {}
            Err(status) => self.owner.warn("FailedCreate", &format!("Error creating job: {}", status.message)).await,
        }
        created
    }

    async fn delete(&self, name: &str, uid: &str) -> Result<(), Status> {
        if self.owner.delete(Owned::Jobs, name, uid).await? {
            self.owner.note("SuccessfulDelete", &format!("Deleted job {name}")).await;
        }
        Ok(())
    }

    /// Deletes the finished Jobs beyond the history limits.
    async fn trim(&self, jobs: &[Value]) -> Result<(), Status> {
        for (kind, limit) in [("Complete", "successfulJobsHistoryLimit"), ("Failed", "failedJobsHistoryLimit")] {
            let limit = self.owner.object.number(&["spec", limit]).map_or(usize::MAX, length);
            let ended: Vec<&Value> =
                jobs.iter().filter(|job| ending(job) == Some(kind) && !Meta::of(job).is_terminating()).collect();
            for job in &ended[..ended.len().saturating_sub(limit)] {
                self.delete(Meta::of(job).name(), Meta::of(job).uid()).await?;
            }
        }
        Ok(())
    }
}
