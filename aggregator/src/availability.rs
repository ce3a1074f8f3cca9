//! Checks remote servers and maintains the `Available` condition, on every change and periodically.

use std::{sync::Arc, time::Duration};

use apimachinery::{
    Value,
    meta::{TimeForm, Timestamp},
    object,
};
use generic_server::tasks::Task;
use outbound::Unavailable;
use registry::Registry;

use crate::{
    backends::{Backend, Backends},
    metrics, remote_discovery,
};

/// The cache polling interval.
const TICK: Duration = Duration::from_millis(200);
/// The number of ticks between full rechecks.
const PERIOD: u64 = 50;
/// The timeout of an availability check.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the task that maintains the conditions.
pub(crate) fn control(registry: Arc<Registry>, backends: Arc<Backends>) -> Task {
    Task::new("apiservice-status-remote-available-controller", move |cx| {
        let (registry, backends) = (registry.clone(), backends.clone());
        async move {
            registry.cache().ready().await?;
            cx.ready();
            let mut seen = 0;
            for tick in 0_u64.. {
                let all = backends.all();
                let now = all.first().map_or(0, |b| {
                    let resolver = &b.resolver;
                    resolver.services.metrics().changes + resolver.slices.metrics().changes
                });
                let now = now + backends.generation();
                if now != seen || tick % PERIOD == 0 {
                    seen = now;
                    for backend in all {
                        let (registry, backends) = (registry.clone(), backends.clone());
                        // A hung server must not block the checks of the others.
                        tokio::spawn(async move { check(&registry, &backends, &backend).await });
                    }
                }
                tokio::select! {
                    () = cx.cancelled() => break,
                    () = tokio::time::sleep(TICK) => {}
                }
            }
            Ok(())
        }
    })
}

async fn check(registry: &Arc<Registry>, backends: &Backends, backend: &Backend) {
    let Ok(_alone) = backend.checking.try_lock() else { return };
    if backend.resolver.ready().await.is_err() {
        return; // the service is unknown, not missing
    }
    let found = probe(backend).await;
    if let (Err(why), Ok(())) = (&found, &**backend.state.load()) {
        metrics::lost(&backend.name(), why.reason);
    }
    let mut changed = found.is_ok() != backend.state.load().is_ok();
    if found.is_ok()
        && (changed || backend.resources.load().is_none())
        && let Some(resources) = remote_discovery::fetch(backend).await
    {
        backend.resources.store(Some(Arc::new(resources)));
        changed = true;
    }
    let condition = condition(&found);
    backend.state.store(Arc::new(found));
    if changed {
        backends.changed();
    }
    write(registry, backend, condition).await;
}

/// Probes the server by requesting its group version.
async fn probe(backend: &Backend) -> Result<(), Unavailable> {
    backend.resolver.check(&backend.service)?;
    let failed = |message| Unavailable { reason: "FailedDiscoveryCheck", message };
    let (host, port) = backend.resolver.resolve(&backend.service).map_err(|why| failed(why.to_string()))?;
    let path = format!("/apis/{}/{}", backend.group, backend.version);
    let shown = format!("https://{host}:{port}{path}");
    let missing = |why: String| failed(format!("failing or missing response from {shown}: {why}"));
    let response = remote_discovery::get(backend, &path, "application/json", TIMEOUT).await;
    match response {
        Err(error) => Err(missing(error)),
        Ok(response) if response.status().is_success() => Ok(()),
        Ok(response) => Err(missing(format!("bad status from {shown}: {}", response.status().as_u16()))),
    }
}

fn condition(found: &Result<(), Unavailable>) -> Value {
    let (status, reason, message) = match found {
        Ok(()) => ("True", "Passed", "all checks passed"),
        Err(why) => ("False", why.reason, why.message.as_str()),
    };
    object! { "type" => "Available", "status" => status, "reason" => reason, "message" => message }
}

/// Writes the condition if it has changed, and if the APIService still names the server that was checked.
async fn write(registry: &Arc<Registry>, backend: &Backend, condition: Value) {
    let name = &backend.name();
    let edit = |current: &Value| {
        let mut new = current.clone();
        if current.get("spec") != Some(&backend.spec) {
            return Ok(new);
        }
        let mut conditions: Vec<Value> =
            current.at(&["status", "conditions"]).and_then(Value::as_array).unwrap_or_default().to_vec();
        let old = conditions.iter().position(|c| c.str_at(&["type"]) == Some("Available"));
        let mut condition = condition.clone();
        let before = old.map(|i| conditions[i].clone());
        let same_status = before.as_ref().is_some_and(|b| b.get("status") == condition.get("status"));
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
        Ok(_) => {}
        Err(status) if status.is_not_found() => {} // concurrently deleted
        Err(status) => tracing::warn!(apiservice = name, error = %status, "cannot write the condition"),
    }
}
