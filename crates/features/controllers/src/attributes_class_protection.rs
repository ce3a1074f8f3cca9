//! Removes the protection finalizer from terminating VolumeAttributesClasses that no claim or volume refers to.

use std::sync::Arc;

use apimachinery::{
    Str,
    json::scan,
    meta::{GrRef, status::Status},
};
use registry::features::FeatureGate;
use storage::cache::Object;

use crate::{
    context::ControllerContext,
    follow::follow,
    kinds::StoredKind,
    objects,
    ready::Ready,
    volume_protection::protect,
    workqueue::{Backoff, Outcome, Queue},
};

const FINALIZER: &str = "kubernetes.io/vac-protection";
const CLASSES: GrRef<'static> = GrRef::new("storage.k8s.io", "volumeattributesclasses");
/// The resources that refer to classes.
const USERS: [&str; 2] = ["persistentvolumeclaims", "persistentvolumes"];
/// The fields that hold a class name.
const REFERENCES: [&[&str]; 3] = [
    &["spec", "volumeAttributesClassName"],
    &["status", "currentVolumeAttributesClassName"],
    &["status", "modifyVolumeStatus", "targetVolumeAttributesClassName"],
];

/// Syncs a class when it changes or loses a user. Idles if classes are disabled.
pub(crate) async fn run(shared: Arc<ControllerContext>, ready: Ready) {
    let kind = shared.kinds.list().stored(CLASSES).cloned();
    let Some(kind) = kind.filter(|_| shared.features().enabled(FeatureGate::VolumeAttributesClass)) else {
        ready.synced();
        return std::future::pending().await;
    };
    let queue: Queue<Str> = Queue::new("vacprotection", Backoff::default(), &shared.metrics);
    let classes = kind.lister.clone();
    let [claims, volumes] = USERS.map(|plural| shared.lister("", plural).clone());
    let added = queue.clone();
    let class_changed = move |_: Option<&Arc<Object>>, new: Option<&Arc<Object>>| {
        if let Some(class) = new {
            added.add(class.name().into());
        }
    };
    let added = queue.clone();
    let user_changed = move |old: Option<&Arc<Object>>, new: Option<&Arc<Object>>| {
        let [before, after] = [old, new].map(|user| user.map(|user| classes_of(&user.json())).unwrap_or_default());
        before.into_iter().filter(|name| !after.contains(name)).for_each(|name| added.add(name));
    };
    let (claim_changed, volume_changed) = (user_changed.clone(), user_changed);
    let sync = move |name: Str| {
        let (shared, kind) = (shared.clone(), kind.clone());
        async move { sync(&shared, &kind, &name).await }
    };
    tokio::select! {
        () = follow(&classes, class_changed, || ready.synced()) => {}
        () = follow(&claims, claim_changed, || {}) => {}
        () = follow(&volumes, volume_changed, || {}) => {}
        () = queue.work(1, sync) => {}
    }
}

fn classes_of(user: &[u8]) -> Vec<Str> {
    let names = REFERENCES.into_iter().filter_map(|path| scan::text(user, path));
    names.filter(|name| !name.is_empty()).map(|name| Str::from(&*name)).collect()
}

async fn sync(shared: &ControllerContext, kind: &StoredKind, name: &Str) -> Result<Outcome, Status> {
    let class = match kind.lister.get_value("", name).await {
        Ok(class) => class,
        Err(status) if status.is_not_found() => return Ok(Outcome::Done),
        Err(status) => return Err(status),
    };
    let path = kind.path("", name);
    if !objects::waits_for(&class, FINALIZER) {
        return protect(shared, &path, &class, FINALIZER).await;
    }
    for plural in USERS {
        let lister = shared.lister("", plural);
        let users = lister.current().await?;
        if objects::all(lister, &users, "")?.iter().any(|user| classes_of(&user.json()).contains(name)) {
            return Ok(Outcome::Done);
        }
    }
    objects::set_finalizer(&shared.client(), &path, &class, FINALIZER, false).await
}
