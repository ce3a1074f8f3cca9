//! Keeps the `Unused` condition of bound claims, whose transition time tells since when no pod has referred to them.

use std::{collections::HashMap, sync::Arc};

use apimachinery::{
    Str, Value,
    json::{self, scan},
    meta::{GrRef, Meta, TimeForm, Timestamp, status::Status},
    object,
};
use parking_lot::Mutex;
use storage::cache::Object;
use tokio::sync::Notify;

use crate::{
    context::ControllerContext,
    follow::follow,
    objects::{self, Key},
    workqueue::{Backoff, Outcome, Queue},
};

const CLAIMS: GrRef<'static> = GrRef::new("", "persistentvolumeclaims");
const CONDITION: &str = "Unused";

/// The number of references from pods, for each claim that has any.
type References = Mutex<HashMap<Key, usize>>;

/// Runs as a part of the controller that protects claims.
pub(crate) async fn run(shared: Arc<ControllerContext>) {
    let queue: Queue<Key> = Queue::new("pvcprotection_unused", Backoff::default(), &shared.metrics);
    let (references, has_all_pods) = (Arc::new(References::default()), Notify::new());
    let of_claim = |_: Option<&Arc<Object>>, new: Option<&Arc<Object>>| {
        if let Some(claim) = new {
            queue.add(Key::of(claim));
        }
    };
    let of_pod = |old: Option<&Arc<Object>>, new: Option<&Arc<Object>>| {
        let [old, new] = [old, new].map(|pod| pod.map(|pod| claims_of(pod)).unwrap_or_default());
        if old == new {
            return;
        }
        let mut counts = references.lock();
        for (keys, change) in [(new, 1), (old, -1)] {
            for key in keys {
                let count = counts.remove(&key).unwrap_or(0).saturating_add_signed(change);
                if count > 0 {
                    counts.insert(key.clone(), count);
                }
                queue.add(key);
            }
        }
    };
    let state = (shared.clone(), references.clone());
    let sync = move |key: Key| {
        let (shared, references) = state.clone();
        async move { sync(&shared, &references, &key).await }
    };
    let work = async {
        has_all_pods.notified().await;
        queue.work(1, sync).await;
    };
    tokio::select! {
        () = follow(shared.lister(CLAIMS.group, CLAIMS.resource), of_claim, || {}) => {}
        () = follow(shared.lister("", "pods"), of_pod, || has_all_pods.notify_one()) => {}
        () = work => {}
    }
}

async fn sync(shared: &ControllerContext, references: &References, key: &Key) -> Result<Outcome, Status> {
    let is_kept =
        |claim: &Value| claim.str_at(&["status", "phase"]) == Some("Bound") && !Meta::of(claim).is_terminating();
    let Some(mut claim) = objects::read(shared, CLAIMS, key).await?.filter(is_kept) else { return Ok(Outcome::Done) };
    let is_used = references.lock().contains_key(key);
    let (status, reason, message) = match is_used {
        true => ("False", "PodUsingPVC", "A pod is currently referencing this PVC"),
        false => ("True", "NoPodsUsingPVC", "No pods are currently referencing this PVC"),
    };
    let wanted = object! {
        "type" => CONDITION, "status" => status, "reason" => reason, "message" => message,
        "lastTransitionTime" => Timestamp::now().text(TimeForm::Seconds),
    };
    let mut conditions = claim.at(&["status", "conditions"]).and_then(Value::as_array).unwrap_or_default().to_vec();
    match conditions.iter_mut().find(|condition| condition.str_at(&["type"]) == Some(CONDITION)) {
        Some(known) if known.str_at(&["status"]) == Some(status) => return Ok(Outcome::Done),
        Some(known) => *known = wanted,
        None => conditions.push(wanted),
    }
    if !is_used {
        // An unreadable pod may refer to the claim, and cleanup tools act on this condition.
        let pods = shared.lister("", "pods");
        objects::all(pods, &pods.synced().await?, &key.namespace)?;
    }
    claim.set(&["status", "conditions"], conditions);
    objects::written(shared.client().update(&format!("{}/status", key.path(CLAIMS.in_version("v1"))), &claim).await)
}

/// Returns the claims that a pod refers to, unless it has ended. It need not be scheduled.
fn claims_of(pod: &Object) -> Vec<Key> {
    let text = pod.json();
    let part = |path: &[&str]| scan::field(&text, path).and_then(|field| json::decode(field).ok()).unwrap_or_default();
    let is_running = |list: &&str| {
        let is_stopped = |it: &Value| it.at(&["state", "terminated"]).or(it.at(&["state", "waiting"])).is_some();
        !part(&["status", list]).as_array().unwrap_or_default().iter().all(is_stopped)
    };
    let has_ended = matches!(part(&["status", "phase"]).as_str(), Some("Succeeded" | "Failed"))
        || (!part(&["metadata", "deletionTimestamp"]).is_null()
            && !["containerStatuses", "initContainerStatuses", "ephemeralContainerStatuses"].iter().any(is_running));
    let claim = |volume: &Value| {
        let name: Str = match volume.get("ephemeral") {
            Some(_) => format!("{}-{}", pod.name(), volume.str_at(&["name"])?).into(),
            None => volume.str_at(&["persistentVolumeClaim", "claimName"])?.into(),
        };
        Some(Key { name, ..Key::of(pod) })
    };
    let volumes = if has_ended { Value::Null } else { part(&["spec", "volumes"]) };
    volumes.as_array().unwrap_or_default().iter().filter_map(claim).collect()
}
