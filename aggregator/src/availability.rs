//! The `Available` condition: probes of remote servers, and the controller for local APIServices.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use apimachinery::{
    Value,
    codec::{json, scan},
    meta::{TimeForm, Timestamp, status::Status},
    object,
};
use futures_util::{FutureExt as _, StreamExt as _, future::join_all, stream::FuturesUnordered};
use generic_server::tasks::{Task, TaskResult};
use http::uri::Authority;
use registry::{Registry, Unavailable};
use storage::cache::{CacheEntry, Everything, Followed, Object, Scope, WatchEvent};
use tokio::time::timeout;

use crate::{
    backends::Backend,
    download::{Get, refusal},
    problem::{Cause, Problem},
    remote_discovery,
    reports::Reports,
    rules::local_condition,
};

/// The reason if the service has endpoints, but they do not serve the group version.
pub(crate) const PROBE_FAILED: &str = "FailedDiscoveryCheck";
/// As upstream, a probe asks for no media type.
const PROBE: Get = Get { accept: None, ..remote_discovery::GET };
/// The endpoints that a probe asks at first, on their open connections.
const ENDPOINTS: usize = 8;
/// The time after which the silent ones are suspected. If none has succeeded, further requests go on new connections.
const HEDGE_DELAY: Duration = Duration::from_secs(1);
/// The number of those. Each may reach another endpoint, and one must succeed.
const HEDGES: u32 = 4;
/// The delay between their starts.
const STAGGER: Duration = Duration::from_millis(100);

/// Probes the server by requesting its group version. If all endpoints fail, it returns the last problem of the lowest
/// address, so that each check and each replica names the same one.
pub(crate) async fn probe(backend: &Backend) -> Result<(), Problem> {
    let addresses = backend.balancer.pick_several(ENDPOINTS).map_err(|why| Problem::new(Cause::Unroutable, why))?;
    let mut first: Vec<_> = addresses.iter().map(|address| attempt(backend, address.clone()).boxed()).collect();
    let outcomes = join_all(first.iter_mut().map(|attempt| timeout(HEDGE_DELAY, attempt)).collect::<Vec<_>>()).await;
    let mut attempts = FuturesUnordered::new();
    for ((address, attempt), outcome) in addresses.iter().zip(first).zip(&outcomes) {
        if outcome.is_err() {
            backend.suspect(address);
            attempts.push(attempt);
        }
    }
    if outcomes.contains(&Ok(Ok(()))) {
        return Ok(());
    }
    for n in 0..HEDGES {
        attempts.push(Box::pin(async move {
            tokio::time::sleep(STAGGER * n).await;
            attempt(backend, backend.authority().map_err(|problem| (String::new(), problem))?).await
        }));
    }
    let mut problems: BTreeMap<_, _> = outcomes.into_iter().flatten().filter_map(Result::err).collect();
    while let Some(outcome) = attempts.next().await {
        let Err((address, problem)) = outcome else { return Ok(()) };
        problems.insert(address, problem);
    }
    Err(problems.into_values().next().expect("every hedge has failed"))
}

/// Asks one endpoint. The error has its address.
async fn attempt(backend: &Backend, address: Authority) -> Result<(), (String, Problem)> {
    let path = backend.path();
    let shown = format!("https://{address}{path}");
    let problem = match PROBE.send(backend, (&address, None), &path, None).await {
        Ok(response) if response.status().is_success() => {
            backend.balancer.restore(&address);
            return Ok(());
        }
        Ok(response) => refusal(response).await.context(&format!("bad status from {shown}")),
        Err(problem) => problem,
    };
    backend.suspect(&address);
    Err((address.to_string(), problem.context(&format!("failing or missing response from {shown}"))))
}

/// Writes the result of a check, and returns whether that succeeded. As upstream, a server that answers is available
/// even if it has a `flaw`.
pub(crate) async fn report(
    registry: &Arc<Registry>,
    backend: &Backend,
    found: &Result<(), Unavailable>,
    flaw: Option<&Problem>,
    reports: &mut Reports,
) -> bool {
    let flaw = flaw.map(|flaw| format!("the backend answers, but {}", flaw.explained(&backend.service)));
    let (status, reason, message) = match found {
        Ok(()) => ("True", "Passed", flaw.as_deref().unwrap_or("all checks passed")),
        Err(why) if why.reason == "ServiceAccessError" => ("Unknown", why.reason, why.message.as_str()),
        Err(why) => ("False", why.reason, why.message.as_str()),
    };
    let condition = object! { "type" => "Available", "status" => status, "reason" => reason, "message" => message };
    let name = backend.name();
    let replace = if reports.observe(reason, message) { Replace::Any } else { Replace::OtherStatus };
    let written = write(registry, &name, &backend.spec, &condition, replace).await;
    if written.is_ok() && replace == Replace::Any {
        reports.confirm();
    }
    written
        .inspect_err(|error| {
            tracing::warn!(
                apiservice = name,
                %error,
                "failed to update the Available condition of an APIService"
            )
        })
        .is_ok()
}

/// Returns the task that keeps local APIServices available, such as one whose service has been removed.
pub(crate) fn local(registry: Arc<Registry>) -> Task {
    let task = Task::new("apiservice-status-local-available-controller", move |cx| {
        let registry = registry.clone();
        cx.ready();
        async move { cx.cancel_token().run_until_cancelled(follow_local(&registry)).await.unwrap_or(Ok(())) }
    });
    task.after_readiness()
}

/// Follows the APIServices. After a failed write, the task starts over.
async fn follow_local(registry: &Arc<Registry>) -> TaskResult {
    let mut follower = registry.cache().follow(Scope::All, Arc::new(Everything));
    while let Some(followed) = follower.next().await {
        let objects: Vec<Arc<Object>> = match followed {
            Followed::Reset(all) => {
                all.range(registry.prefix(), None).filter_map(CacheEntry::object).cloned().collect()
            }
            Followed::Event(WatchEvent::Object { object, .. }) => vec![object],
            Followed::Event(WatchEvent::Bookmark { .. }) => continue,
        };
        let mut outcome = Ok(());
        for object in objects.iter().filter(|object| lacks_local_condition(&object.json())) {
            if let Some(Ok(spec)) = scan::field(&object.json(), &["spec"]).map(json::decode) {
                outcome = outcome.and(write(registry, object.name(), &spec, &local_condition(), Replace::Any).await);
            }
        }
        outcome?;
    }
    Ok(())
}

fn lacks_local_condition(service: &[u8]) -> bool {
    let conditions = scan::field(service, &["status", "conditions"]).and_then(|text| json::decode(text).ok());
    let is_local = |condition: &Value| {
        [("type", "Available"), ("status", "True"), ("reason", "Local")]
            .into_iter()
            .all(|(name, wanted)| condition.str_at(&[name]) == Some(wanted))
    };
    scan::field(service, &["spec", "service"]).is_none_or(|text| text == b"null")
        && !conditions.as_ref().and_then(Value::as_array).unwrap_or_default().iter().any(is_local)
}

/// The stored conditions that a write replaces.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Replace {
    Any,
    OtherStatus,
}

/// Writes the condition if it has changed, and if the APIService still has this spec.
async fn write(
    registry: &Arc<Registry>,
    name: &str,
    spec: &Value,
    condition: &Value,
    replace: Replace,
) -> Result<(), Status> {
    let edit = |current: &Value| {
        let mut new = current.clone();
        if current.get("spec") != Some(spec) {
            return Ok(new);
        }
        let mut conditions: Vec<Value> =
            current.at(&["status", "conditions"]).and_then(Value::as_array).unwrap_or_default().to_vec();
        let old = conditions.iter().position(|c| c.str_at(&["type"]) == Some("Available"));
        let mut condition = condition.clone();
        let before = old.map(|i| conditions[i].clone());
        let same_status = before.as_ref().is_some_and(|b| b.get("status") == condition.get("status"));
        if same_status && replace == Replace::OtherStatus {
            return Ok(new);
        }
        let time = before.as_ref().filter(|_| same_status).and_then(|b| b.get("lastTransitionTime").cloned());
        let time = time.unwrap_or_else(|| Timestamp::now().text(TimeForm::Seconds).into());
        condition.make_object().insert("lastTransitionTime", time);
        match old {
            Some(i) => conditions[i] = condition,
            None => conditions.push(condition),
        }
        new.set(&["status", "conditions"], conditions);
        Ok(new)
    };
    match registry.edit("", name, "status", edit).await {
        Err(status) if !status.is_not_found() => Err(status),
        _ => Ok(()), // it may have been deleted
    }
}
