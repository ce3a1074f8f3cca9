//! `pods/eviction`: pod deletion subject to disruption budgets.

use std::{sync::Arc, time::Duration};

use apimachinery::{
    Str, Value,
    codec::scan,
    compatibility::Change,
    meta::{
        Cause, Details, FieldError, GroupKind, GroupResource, GvkRef, LabelSelector, Meta, TimeForm, Timestamp,
        status::Status,
    },
    object,
};
use async_trait::async_trait;
use generic_server::{audit::Recorder, endpoint::Endpoint, request::Request, response::Response};
use registry::{Deleted, Preconditions, Registry, RegistrySettings, features::Features, options::DeleteOptions};
use storage::growth::Purpose;
use supervisor::WeakMap;
use tokio::sync::Mutex;

use super::{conditions, warnings};
use crate::subresources::create_only::{CreateOnlyRequest, done};

/// The option for deleting corrupt objects. An eviction must be able to read its pod.
const IGNORE_READ_ERROR: &str = "ignoreStoreReadErrorWithClusterBreakingPotential";
/// The maximum number of evictions per budget not yet observed by its controller.
const MAX_DISRUPTED_PODS: usize = 2000;
/// The maximum number of attempts when a pod or budget is modified concurrently.
const MAX_ATTEMPTS: usize = 20;
/// The delay between attempts, since a rapidly changing object would conflict again immediately.
const BACKOFF: Duration = Duration::from_millis(20);

/// Serves evictions.
pub(crate) struct Eviction {
    pub(crate) pods: Arc<Registry>,
    pub(crate) budgets: Arc<Registry>,
    /// A lock for each budget that is being written, by its key.
    pub(crate) writers: WeakMap<String, Mutex<()>>,
}

#[async_trait]
impl Endpoint for Eviction {
    async fn serve(&self, request: Request) -> Result<Response, Status> {
        let mut posted =
            CreateOnlyRequest::read(request, &self.pods.row, GvkRef::new("policy", "v1", "Eviction")).await?;
        // The marks on the pod and its budget are a part of its deletion, which a full store must take.
        let evicted = Purpose::Deletion.of(self.evict_posted(&mut posted)).await;
        Ok(posted.answer(evicted.map(|deleted| done(&self.pods, deleted.json()))))
    }
}

impl Eviction {
    async fn evict_posted(&self, posted: &mut CreateOnlyRequest) -> Result<Deleted, Status> {
        let name = posted.request.info.name.clone();
        posted.wipe();
        posted.track()?;
        posted.mutate(&self.pods, &self.pods.row, &name).await?;
        if Meta::of(&posted.document).name() != name {
            return Err(Status::bad_request("name in URL does not match name in Eviction object"));
        }
        if posted.document.at(&["deleteOptions", IGNORE_READ_ERROR]).and_then(Value::as_bool) == Some(true) {
            let path = format!("deleteOptions.{IGNORE_READ_ERROR}");
            let error =
                FieldError::invalid(path, true, "can not be set for pod eviction, try after removing the option");
            return Err(Status::invalid(&GroupKind::new("policy", "Eviction"), &name, vec![error]));
        }
        propagate_dry_run(posted)?;
        posted.validate(&self.pods, &self.pods.row, &name).await?;
        let namespace = &posted.request.info.namespace;
        let options = match delete_options(posted, self.pods.settings()) {
            Ok(options) => options,
            // The options only matter to the deletion, so what comes before it is reported first.
            Err(invalid) => {
                let trial = trial_options(&posted.document);
                return Err(self.evict(namespace, &name, &trial, &posted.request.audit).await.err().unwrap_or(invalid));
            }
        };
        let (pod, deleted) = self.evict(namespace, &name, &options, &posted.request.audit).await?;
        if !options.dry_run {
            // The condition was a status update.
            posted.warnings.extend(warnings::status_addresses(&pod));
        }
        Ok(deleted)
    }
}

/// Returns the options for a dry run of what upstream does before it validates the real ones.
fn trial_options(eviction: &Value) -> DeleteOptions {
    let marks_pod = eviction.at(&["deleteOptions", "dryRun"]).is_none();
    let precondition = |name: &str| {
        let text = eviction.str_at(&["deleteOptions", "preconditions", name]);
        text.filter(|text| marks_pod && !text.is_empty()).map(Str::from)
    };
    let (uid, resource_version) = (precondition("uid"), precondition("resourceVersion"));
    DeleteOptions { uid, resource_version, dry_run: true, ..DeleteOptions::default() }
}

/// Propagates the request's dry run to delete options that do not specify one.
fn propagate_dry_run(posted: &mut CreateOnlyRequest) -> Result<(), Status> {
    let asked = match posted.options.dry_run {
        true => vec![Value::from("All")],
        false => Vec::new(),
    };
    let Some(options) = posted.document.get("deleteOptions").filter(|options| !options.is_null()) else {
        return Ok(());
    };
    let own = options.get("dryRun").and_then(Value::as_array).unwrap_or_default().to_vec();
    if own.is_empty() && !asked.is_empty() {
        posted.document.set(&["deleteOptions", "dryRun"], asked);
    } else if !asked.is_empty() && own != asked {
        let own: Vec<&str> = own.iter().filter_map(Value::as_str).collect();
        let why = format!("Non-matching dry-run options in request and content: [All] and [{}]", own.join(" "));
        return Err(posted.request.audit.client_error(Status::unknown_error(why)));
    }
    Ok(())
}

/// Returns the delete options from the body, falling back to the request's dry run.
fn delete_options(posted: &CreateOnlyRequest, settings: &RegistrySettings) -> Result<DeleteOptions, Status> {
    let body = posted.document.get("deleteOptions").cloned().unwrap_or_else(Value::object);
    let mut options = DeleteOptions::read(&posted.request.query, Some(body), settings.deletes_unreadable)?;
    options.dry_run |= posted.options.dry_run;
    Ok(options)
}

/// The result of an attempt, which is retried if an object has changed.
enum Attempt {
    Done(Value, Deleted),
    Again(Status),
}

impl Eviction {
    /// Evicts a pod, and returns it as it was, with the outcome of its deletion.
    async fn evict(
        &self,
        namespace: &str,
        name: &str,
        options: &DeleteOptions,
        audit: &Recorder,
    ) -> Result<(Value, Deleted), Status> {
        let pinned = options.resource_version.is_some();
        let mut last = None;
        for _ in 0..MAX_ATTEMPTS {
            match self.evict_once(namespace, name, options, audit).await? {
                Attempt::Done(pod, deleted) => return Ok((pod, deleted)),
                Attempt::Again(status) if pinned => return Err(status),
                Attempt::Again(status) => last = Some(status),
            }
            tokio::time::sleep(BACKOFF).await;
        }
        Err(last.unwrap_or_else(|| Status::timeout("the pod changes too often to be evicted", 10)))
    }

    async fn evict_once(
        &self,
        namespace: &str,
        name: &str,
        options: &DeleteOptions,
        audit: &Recorder,
    ) -> Result<Attempt, Status> {
        let pod = self.pods.get_value(namespace, name).await?;
        if is_free(&pod) {
            // A pending pod that starts in the meantime becomes subject to its budget.
            let options = if is_over(&pod) { options.clone() } else { pinned_to(&pod, options) };
            return match self.remove(namespace, name, &options).await {
                Ok(deleted) => Ok(Attempt::Done(pod, deleted)),
                Err(status) if status.is_conflict() && options.uid.is_none() => Ok(Attempt::Again(status)),
                Err(status) => Err(status),
            };
        }
        let budgets = self.budgets_of(namespace, &pod).await?;
        let budget = match budgets.as_slice() {
            [] => None,
            [budget] => Some(budget),
            _ => {
                let why =
                    "This pod has more than one PodDisruptionBudget, which the eviction subresource does not support.";
                return Err(audit.client_error(Status::unknown_error(why)));
            }
        };
        let Some(budget) = budget else {
            let deleted = self.remove(namespace, name, options).await?;
            return Ok(Attempt::Done(pod, deleted));
        };
        let budget_name = Str::from(Meta::of(budget).name());
        if is_ready(&pod) || !spares_unready(budget) {
            self.disrupt(namespace, budget, name, options.dry_run).await?;
            let deleted = self.remove(namespace, name, options).await?;
            return Ok(Attempt::Done(pod, deleted));
        }
        // The pod does not count as healthy, unless it becomes ready meanwhile.
        match self.remove(namespace, name, &pinned_to(&pod, options)).await {
            Err(status) if status.is_conflict() && options.resource_version.is_none() => {
                Err(still_processed(&budget_name))
            }
            done => done.map(|deleted| Attempt::Done(pod, deleted)),
        }
    }

    /// Deletes an evictable pod after recording the reason in its status.
    async fn remove(&self, namespace: &str, name: &str, options: &DeleteOptions) -> Result<Deleted, Status> {
        let mut options = options.clone();
        if !options.dry_run {
            let mut checks = options.clone();
            // An empty version matches any.
            checks.resource_version.take_if(|version| version.is_empty());
            let mark = |pod: &mut Value| {
                self.pods.check_preconditions(name, pod, &checks)?;
                let now = Timestamp::now().text(TimeForm::Seconds);
                let condition = object! {
                    "type" => "DisruptionTarget", "status" => "True", "lastProbeTime" => Value::Null,
                    "lastTransitionTime" => now, "reason" => "EvictionByEvictionAPI", "message" => "Eviction API: evicting",
                };
                conditions::put(pod, condition);
                Ok(())
            };
            let marked = self.pods.rewrite((namespace, name), &Preconditions::default(), false, mark).await?;
            if options.resource_version.is_some() {
                options.resource_version = scan::text(&marked.bytes, &["metadata", "resourceVersion"]).map(Str::from);
            }
        }
        self.pods.delete_admitted(namespace, name, &options).await
    }

    /// Returns the budgets that match a pod. A missing or invalid selector matches nothing.
    async fn budgets_of(&self, namespace: &str, pod: &Value) -> Result<Vec<Value>, Status> {
        let snapshot = self.budgets.current_in(namespace).await?;
        let mut covering = Vec::new();
        for object in self.budgets.objects(&snapshot, namespace) {
            let object = object?;
            let budget = self.budgets.decode(&object.json())?;
            let selector = budget.at(&["spec", "selector"]).map(LabelSelector::from_value);
            if let Some(Ok(selector)) = selector
                && selector.matches_object(pod)
            {
                covering.push(budget);
            }
        }
        Ok(covering)
    }

    /// Consumes one of a budget's allowed disruptions.
    async fn disrupt(&self, namespace: &str, current: &Value, pod: &str, dry_run: bool) -> Result<(), Status> {
        let features = &self.budgets.settings().features;
        take_disruption(&mut current.clone(), pod, features)?;
        if dry_run {
            return Ok(());
        }
        // A drain evicts its pods at once. If they all raced for the budget, the store's writes would be quadratic.
        let budget = Meta::of(current).name();
        let writer = self.writers.get_or_insert_with(self.budgets.key(namespace, budget), Mutex::default);
        let _turn = writer.lock().await;
        let take = |budget: &Value| {
            let mut budget = budget.clone();
            take_disruption(&mut budget, pod, features)?;
            Ok(budget)
        };
        self.budgets.edit(namespace, budget, "status", take).await.map(|_| ())
    }
}

/// Returns whether the pod is exempt from budgets because it is not yet or no longer running.
fn is_free(pod: &Value) -> bool {
    is_over(pod) || phase(pod) == "Pending"
}

fn is_over(pod: &Value) -> bool {
    Meta::of(pod).is_terminating() || matches!(phase(pod), "Succeeded" | "Failed")
}

fn phase(pod: &Value) -> &str {
    pod.str_at(&["status", "phase"]).unwrap_or_default()
}

fn is_ready(pod: &Value) -> bool {
    let conditions = pod.at(&["status", "conditions"]).and_then(Value::as_array).unwrap_or_default();
    conditions.iter().any(|c| c.str_at(&["type"]) == Some("Ready") && c.str_at(&["status"]) == Some("True"))
}

/// Returns whether a budget allows evicting unready pods, either always or because enough others are healthy.
fn spares_unready(budget: &Value) -> bool {
    let (healthy, wanted) = (number(budget, "currentHealthy"), number(budget, "desiredHealthy"));
    budget.str_at(&["spec", "unhealthyPodEvictionPolicy"]) == Some("AlwaysAllow") || (healthy >= wanted && wanted > 0)
}

fn number(budget: &Value, member: &str) -> i64 {
    budget.at(&["status", member]).and_then(Value::as_i64).unwrap_or(0)
}

/// Returns the options with the pod's resourceVersion as a precondition, unless the client set one.
fn pinned_to(pod: &Value, options: &DeleteOptions) -> DeleteOptions {
    let mut options = options.clone();
    options.resource_version.get_or_insert_with(|| Meta::of(pod).resource_version().into());
    options
}

const REFUSAL: &str = "Cannot evict pod as it would violate the pod's disruption budget.";

fn refusal(why: String, retry_after: i32) -> Status {
    let cause = Cause::new("DisruptionBudget", why);
    let details = Details { causes: vec![cause], retry_after_seconds: retry_after, ..Details::default() };
    Status::too_many_requests(REFUSAL, retry_after).with_details(details)
}

fn still_processed(budget: &str) -> Status {
    refusal(format!("The disruption budget {budget} is still being processed by the server."), 10)
}

/// Records a disruption in a budget's status, if one is still allowed.
fn take_disruption(budget: &mut Value, pod: &str, features: &Features) -> Result<(), Status> {
    let meta = Meta::of(budget);
    let (name, generation) = (Str::from(meta.name()), meta.generation());
    let resource = GroupResource::new("policy", "poddisruptionbudget");
    let forbidden = |why: &str, cause: &str| {
        let mut status = Status::forbidden(&resource, &name, why);
        if features.enabled(Change::DisruptionBudgetCauses) {
            let cause = format!("The disruption budget {name} does not allow evicting pods currently: {cause}");
            status.details.get_or_insert_default().causes.push(Cause::new("DisruptionBudget", cause));
        }
        Err(status)
    };
    let allowed = number(budget, "disruptionsAllowed");
    let disrupted = budget.at(&["status", "disruptedPods"]).and_then(Value::as_object).map_or(0, |map| map.len());
    if number(budget, "observedGeneration") < generation {
        return Err(still_processed(&name));
    }
    if allowed < 0 {
        let why = "pdb disruptions allowed is negative";
        return forbidden(why, why);
    }
    if disrupted > MAX_DISRUPTED_PODS {
        return forbidden(
            "DisruptedPods map too big - too many evictions not confirmed by PDB controller",
            "too many pending evictions not confirmed by PDB controller",
        );
    }
    if allowed == 0 {
        return Err(refusal(why_none(budget), 0));
    }
    let now = Timestamp::now().text(TimeForm::Seconds);
    budget.set(&["status", "disruptionsAllowed"], allowed - 1);
    if allowed == 1 {
        let condition = object! {
            "type" => "DisruptionAllowed", "status" => "False", "observedGeneration" => generation,
            "lastTransitionTime" => now.as_str(), "reason" => "InsufficientPods", "message" => "",
        };
        conditions::put(budget, condition);
    }
    budget.set(&["status", "disruptedPods", pod], now);
    Ok(())
}

/// Explains why a budget allows no disruptions: a controller failure, too few healthy pods, or another reason from the
/// controller.
fn why_none(budget: &Value) -> String {
    let name = Meta::of(budget).name();
    let (wanted, healthy) = (number(budget, "desiredHealthy"), number(budget, "currentHealthy"));
    let said = conditions::get(budget, "DisruptionAllowed").filter(|c| c.str_at(&["status"]) == Some("False"));
    let said = said.map(|c| (c.str_at(&["reason"]).unwrap_or_default(), c.str_at(&["message"]).unwrap_or_default()));
    let none = format!("The disruption budget {name} does not allow evicting pods currently");
    match said.filter(|(_, message)| !message.is_empty()) {
        Some(("SyncFailed", message)) => format!("{none} because it failed sync: {message}"),
        _ if healthy <= wanted => {
            format!("The disruption budget {name} needs {wanted} healthy pods and has {healthy} currently")
        }
        Some((reason, message)) => format!("{none} ({reason}): {message}"),
        None => none,
    }
}

#[cfg(test)]
mod tests {
    use apimachinery::array;

    use super::*;

    fn budget(allowed: i64, observed: i64) -> Value {
        object! {
            "metadata" => object! { "name" => "b", "generation" => 2 },
            "status" => object! {
                "observedGeneration" => observed, "disruptionsAllowed" => allowed,
                "desiredHealthy" => 3, "currentHealthy" => 4,
            },
        }
    }

    #[test]
    fn a_budget_is_spent_one_by_one() {
        let mut left = budget(2, 2);
        take_disruption(&mut left, "p", &Features::default()).expect("two are left");
        assert_eq!(left.at(&["status", "conditions"]), None);
        take_disruption(&mut left, "q", &Features::default()).expect("one is left");
        assert_eq!(number(&left, "disruptionsAllowed"), 0);
        assert_eq!(left.at(&["status", "disruptedPods"]).and_then(Value::as_object).map(|m| m.len()), Some(2));
        let conditions = left.at(&["status", "conditions"]).and_then(Value::as_array).expect("said so");
        assert_eq!(conditions[0].str_at(&["reason"]), Some("InsufficientPods"));
    }

    #[test]
    fn refusals_say_why_and_when_to_come_back() {
        let check = |mut budget: Value, code: u16, retry: Option<i32>, why: &str| {
            let status = take_disruption(&mut budget, "p", &Features::default()).expect_err("refused");
            let cause = status.details.as_ref().and_then(|d| d.causes.first()).map(|c| c.message.clone());
            assert_eq!((status.code, status.retry_after()), (code, retry));
            assert!(cause.unwrap_or(status.message).contains(why), "{why}");
        };
        check(budget(0, 2), 429, None, "The disruption budget b does not allow evicting pods currently");
        let mut few = budget(0, 2);
        few.set(&["status", "currentHealthy"], 3);
        check(few, 429, None, "needs 3 healthy pods and has 3 currently");
        check(budget(5, 1), 429, Some(10), "still being processed");
        check(budget(-1, 2), 403, None, "negative");
        let mut failed = budget(0, 2);
        let condition =
            object! { "type" => "DisruptionAllowed", "status" => "False", "reason" => "SyncFailed", "message" => "m" };
        failed.set(&["status", "conditions"], array![condition]);
        check(failed, 429, None, "failed sync: m");
    }

    #[test]
    fn pods_that_are_not_ready_may_go_while_others_suffice() {
        let check = |healthy: i64, wanted: i64, policy: &str, expect: bool| {
            let budget = object! {
                "spec" => object! { "unhealthyPodEvictionPolicy" => policy },
                "status" => object! { "currentHealthy" => healthy, "desiredHealthy" => wanted },
            };
            assert_eq!(spares_unready(&budget), expect, "{healthy} {wanted} {policy}");
        };
        check(1, 1, "", true);
        check(0, 1, "IfHealthyBudget", false);
        check(0, 0, "", false);
        check(0, 1, "AlwaysAllow", true);
    }
}
