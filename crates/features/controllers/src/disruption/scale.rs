//! Computes the desired replica count of the controllers that own a set of pods.

use std::{collections::HashMap, time::Duration};

use apimachinery::{
    Str, Value,
    go_text::quote,
    meta::{GrRef, Meta, OwnerReference},
};

use crate::{
    context::ControllerContext,
    objects::{self, Key},
    remote,
};

/// For how long an aggregated server may occupy a worker.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The total scale of all controllers.
#[derive(Debug, Default)]
pub(super) struct Scale {
    pub(super) pods: i64,
    /// Whether any pod has no controller.
    pub(super) has_unmanaged: bool,
}

/// Finds each pod's controller and sums their scales.
pub(super) async fn of_all(shared: &ControllerContext, pods: &[Value], namespace: &str) -> Result<Scale, String> {
    let mut scale = Scale::default();
    // Maps the controller UID in a pod to the controller that scales it. Several may share one.
    let mut seen: HashMap<Str, Str> = HashMap::new();
    let mut wanted: HashMap<Str, i64> = HashMap::new();
    for pod in pods {
        let Some(controller) = Meta::of(pod).controller() else {
            scale.has_unmanaged = true;
            continue;
        };
        if seen.contains_key(controller.uid()) {
            continue;
        }
        let found = find(shared, controller, namespace).await?;
        let Some((uid, replicas)) = found else {
            return Err(format!("found no controllers for pod {:?}", Meta::of(pod).name()));
        };
        seen.insert(controller.uid().into(), uid.clone());
        wanted.insert(uid, replicas);
    }
    scale.pods = wanted.values().fold(0, |sum: i64, replicas| sum.saturating_add(*replicas));
    Ok(scale)
}

/// Returns the UID and desired replicas of the object that scales a controller's pods.
async fn find(
    shared: &ControllerContext,
    controller: OwnerReference<'_>,
    namespace: &str,
) -> Result<Option<(Str, i64)>, String> {
    let group = controller.api_version().split_once('/').map_or("", |(group, _)| group);
    let known = match (group, controller.kind()) {
        ("", "ReplicationController") => Some(GrRef::new("", "replicationcontrollers")),
        ("apps" | "extensions", "ReplicaSet") => Some(GrRef::new("apps", "replicasets")),
        ("apps", "StatefulSet") => Some(GrRef::new("apps", "statefulsets")),
        _ => None,
    };
    if let Some(resource) = known
        && let Some(object) = owner(shared, resource, controller, namespace).await?
    {
        let above = Meta::of(&object).controller().filter(|_| resource.resource == "replicasets");
        match above {
            Some(above) if above.kind() == "Deployment" => {
                if let Some(deployment) = owner(shared, GrRef::new("apps", "deployments"), above, namespace).await? {
                    return Ok(Some(replicas_of(&deployment)));
                }
            }
            _ => return Ok(Some(replicas_of(&object))),
        }
    }
    of_subresource(shared, controller, namespace).await
}

/// Returns the referenced object, if it exists.
async fn owner(
    shared: &ControllerContext,
    resource: GrRef<'static>,
    reference: OwnerReference<'_>,
    namespace: &str,
) -> Result<Option<Value>, String> {
    let key = Key { namespace: namespace.into(), name: reference.name().into() };
    let object = objects::read(shared, resource, &key).await.map_err(|status| status.message)?;
    Ok(object.filter(|object| Meta::of(object).uid() == reference.uid()))
}

fn replicas_of(object: &Value) -> (Str, i64) {
    let replicas = object.at(&["spec", "replicas"]).and_then(Value::as_i64);
    (Meta::of(object).uid().into(), replicas.unwrap_or(1))
}

/// Reads the scale subresource of any other controller.
async fn of_subresource(
    shared: &ControllerContext,
    controller: OwnerReference<'_>,
    namespace: &str,
) -> Result<Option<(Str, i64)>, String> {
    let (api_version, kind) = (controller.api_version(), controller.kind());
    let read = read_scale(shared, controller, namespace);
    if shared.kinds.list().find(api_version, kind).is_some() {
        return read.await;
    }
    let target = format!("{kind} in {api_version}");
    shared
        .hangs
        .guard(&target, TIMEOUT, read)
        .await
        .unwrap_or_else(|| Err(format!("the server of {target} does not answer")))
}

async fn read_scale(
    shared: &ControllerContext,
    controller: OwnerReference<'_>,
    namespace: &str,
) -> Result<Option<(Str, i64)>, String> {
    let path = format!("{}/scale", path_of(shared, controller, namespace).await?);
    match shared.client().get(&path, "application/json").await {
        Ok(scale) if Meta::of(&scale).uid() == controller.uid() => {
            let replicas = scale.at(&["spec", "replicas"]).and_then(Value::as_i64).unwrap_or(0);
            Ok(Some((controller.uid().into(), replicas)))
        }
        Ok(_) => Ok(None),
        Err(status) if status.is_not_found() => Ok(None),
        Err(status) => Err(status.message),
    }
}

/// Returns the path of a controller on this server or an aggregated one.
async fn path_of(
    shared: &ControllerContext,
    controller: OwnerReference<'_>,
    namespace: &str,
) -> Result<String, String> {
    let (api_version, name) = (controller.api_version(), controller.name());
    if let Some(kind) = shared.kinds.list().find(api_version, controller.kind()) {
        if !kind.has_scale {
            let qualified = kind.lister.row.qualified();
            return Err(format!("{qualified} does not implement the scale subresource"));
        }
        return Ok(kind.path(if kind.namespaced { namespace } else { "" }, name));
    }
    if let Some((group, version)) = api_version.split_once('/')
        && !shared.kinds.is_local(group, version)
    {
        let found = remote::find(&shared.client(), group, version, controller.kind()).await;
        let resources = found.map_err(|status| status.message)?;
        if let Some(resource) = resources.iter().find(|resource| resource.has_scale).or(resources.first()) {
            return Ok(resource.path(if resource.namespaced { namespace } else { "" }, name));
        }
    }
    Err(format!("no matches for kind {} in version {}", quote(controller.kind()), quote(api_version)))
}
