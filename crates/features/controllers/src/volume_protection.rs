//! Protects claims and volumes from deletion while in use. Removes a claim's finalizer once no pod uses it, and a
//! volume's once it is unbound.

use std::{collections::HashSet, sync::Arc};

use apimachinery::{
    Str, Value,
    json::scan,
    meta::{GrRef, Meta, status::Status},
};
use parking_lot::Mutex;
use registry::features::FeatureGate;
use storage::cache::{CacheEntry, Object};

use crate::{
    context::ControllerContext,
    follow::follow,
    objects,
    objects::{Each, Key},
    ready::Ready,
    unused_claims,
    workqueue::{Backoff, Outcome, Queue},
};

const CLAIM_FINALIZER: &str = "kubernetes.io/pvc-protection";
const VOLUME_FINALIZER: &str = "kubernetes.io/pv-protection";
const CLAIMS: GrRef<'static> = GrRef::new("", "persistentvolumeclaims");
const VOLUMES: GrRef<'static> = GrRef::new("", "persistentvolumes");

/// Removes the protection finalizer from terminating volumes that are not bound.
pub(crate) async fn volumes(shared: Arc<ControllerContext>, ready: Ready) {
    let concerns = |volume: &Object| needs_look(volume, VOLUME_FINALIZER);
    let of = Each { queue: "pvprotection", resource: VOLUMES, workers: 1, concerns };
    objects::each(&shared, ready, of, |shared, key| async move { sync_volume(&shared, &key).await }).await;
}

/// Returns whether the object is terminating or lacks its finalizer.
fn needs_look(object: &Object, finalizer: &str) -> bool {
    let json = object.json();
    let deleting = scan::metadata(&json).is_some_and(|meta| meta.deletion_timestamp.is_some());
    let finalizers = scan::field(&json, &["metadata", "finalizers"]).unwrap_or_default();
    deleting || !String::from_utf8_lossy(finalizers).contains(finalizer)
}

async fn sync_volume(shared: &ControllerContext, key: &Key) -> Result<Outcome, Status> {
    let Some(volume) = objects::read(shared, VOLUMES, key).await? else { return Ok(Outcome::Done) };
    let path = key.path(VOLUMES.in_version("v1"));
    if objects::waits_for(&volume, VOLUME_FINALIZER) {
        if volume.str_at(&["status", "phase"]) == Some("Bound") {
            return Ok(Outcome::Done);
        }
        return objects::set_finalizer(&shared.client(), &path, &volume, VOLUME_FINALIZER, false).await;
    }
    protect(shared, &path, &volume, VOLUME_FINALIZER).await
}

/// Adds the finalizer if it is missing and the object is not terminating.
pub(crate) async fn protect(
    shared: &ControllerContext,
    path: &str,
    object: &Value,
    finalizer: &str,
) -> Result<Outcome, Status> {
    let meta = Meta::of(object);
    if meta.is_terminating() || meta.has_finalizer(finalizer) {
        return Ok(Outcome::Done);
    }
    objects::set_finalizer(&shared.client(), path, object, finalizer, true).await
}

/// Allows deletion of claims that no pod uses. A namespace's claims are synced together, so its pods are read only
/// once.
pub(crate) async fn claims(shared: Arc<ControllerContext>, ready: Ready) {
    let queue: Queue<Str> = Queue::new("pvcprotection", Backoff::default(), &shared.metrics);
    let (claims, pods) = (shared.lister(CLAIMS.group, CLAIMS.resource).clone(), shared.lister("", "pods").clone());
    // Namespaces with claims blocked by pods.
    let waiting: Arc<Mutex<HashSet<Str>>> = Arc::default();
    let added = queue.clone();
    let of_claim = move |_: Option<&Arc<Object>>, new: Option<&Arc<Object>>| {
        if let Some(claim) = new.filter(|claim| needs_look(claim, CLAIM_FINALIZER)) {
            added.add(claim.namespace().unwrap_or_default().into());
        }
    };
    let (added, known) = (queue.clone(), waiting.clone());
    let of_pod = move |old: Option<&Arc<Object>>, new: Option<&Arc<Object>>| {
        let namespace = new.or(old).and_then(|pod| pod.namespace()).unwrap_or_default();
        if known.lock().contains(namespace) {
            added.add(namespace.into());
        }
    };
    let reports_use = shared.features().enabled(FeatureGate::PersistentVolumeClaimUnusedSinceTime);
    let report_use = unused_claims::run(shared.clone());
    let sync = move |namespace: Str| {
        let (shared, waiting) = (shared.clone(), waiting.clone());
        async move { sync_claims(&shared, &waiting, namespace).await }
    };
    let known = pods.clone();
    let work = async {
        if known.cache().ready().await.is_ok() {
            queue.work(1, sync).await;
        }
    };
    tokio::select! {
        () = follow(&claims, of_claim, || ready.synced()) => {}
        () = follow(&pods, of_pod, || {}) => {}
        () = work => {}
        () = report_use, if reports_use => {}
    }
}

async fn sync_claims(
    shared: &ControllerContext,
    waiting: &Mutex<HashSet<Str>>,
    namespace: Str,
) -> Result<Outcome, Status> {
    let lister = shared.lister(CLAIMS.group, CLAIMS.resource);
    let snapshot = lister.current().await?;
    let claims = snapshot.range(&lister.namespace_prefix(&namespace), None).filter_map(CacheEntry::object);
    let mut used: Option<HashSet<Str>> = None;
    let (mut outcome, mut waits) = (Outcome::Done, false);
    for claim in claims.filter(|claim| needs_look(claim, CLAIM_FINALIZER)) {
        let (key, value) = (Key::of(claim), lister.decode(&claim.json())?);
        let path = key.path(CLAIMS.in_version("v1"));
        let written = if objects::waits_for(&value, CLAIM_FINALIZER) {
            // Record this before reading the pods, so that no concurrent pod deletion is missed.
            waiting.lock().insert(namespace.clone());
            let used = match &mut used {
                Some(used) => used,
                none => none.insert(used_claims(shared, &namespace).await?),
            };
            if used.contains(&key.name) {
                waits = true;
                continue;
            }
            objects::set_finalizer(&shared.client(), &path, &value, CLAIM_FINALIZER, false).await?
        } else {
            protect(shared, &path, &value, CLAIM_FINALIZER).await?
        };
        if written == Outcome::Retry {
            outcome = Outcome::Retry;
        }
    }
    if !waits {
        waiting.lock().remove(&namespace);
    }
    Ok(outcome)
}

/// Returns the claims used by a namespace's scheduled pods. Kubelets never start a pod with a terminating claim.
async fn used_claims(shared: &ControllerContext, namespace: &str) -> Result<HashSet<Str>, Status> {
    let lister = shared.lister("", "pods");
    let snapshot = lister.current().await?;
    let mut used = HashSet::new();
    for pod in objects::all(lister, &snapshot, namespace)? {
        used.extend(claims_of(&lister.decode(&pod.json())?));
    }
    Ok(used)
}

fn claims_of(pod: &Value) -> Vec<Str> {
    if pod.str_at(&["spec", "nodeName"]).is_none_or(str::is_empty) {
        return Vec::new();
    }
    let meta = Meta::of(pod);
    let is_shut_down = meta.is_terminating() && meta.deletion_grace_period_seconds() == Some(0);
    let volumes = pod.at(&["spec", "volumes"]).and_then(Value::as_array).unwrap_or_default();
    let claim = |volume: &Value| match volume.str_at(&["persistentVolumeClaim", "claimName"]) {
        Some(claim) => Some(Str::from(claim)),
        None if volume.get("ephemeral").is_some() && !is_shut_down => {
            Some(format!("{}-{}", meta.name(), volume.str_at(&["name"])?).into())
        }
        None => None,
    };
    volumes.iter().filter_map(claim).collect()
}

#[cfg(test)]
mod tests {
    use apimachinery::{array, object};

    use super::*;

    #[test]
    fn a_scheduled_pod_has_the_claims_of_its_volumes() {
        let mut pod = object! {
            "metadata" => object! { "name" => "p" },
            "spec" => object! { "volumes" => array![
                object! { "name" => "a", "persistentVolumeClaim" => object! { "claimName" => "data" } },
                object! { "name" => "scratch", "ephemeral" => object! {} },
                object! { "name" => "c", "emptyDir" => object! {} },
            ] },
        };
        assert!(claims_of(&pod).is_empty(), "nobody has started it");
        pod.set(&["spec", "nodeName"], "n1");
        assert_eq!(claims_of(&pod), ["data", "p-scratch"]);
        pod.set(&["metadata", "deletionTimestamp"], "2026-01-01T00:00:00Z");
        pod.set(&["metadata", "deletionGracePeriodSeconds"], 0);
        assert_eq!(claims_of(&pod), ["data"]);
    }
}
