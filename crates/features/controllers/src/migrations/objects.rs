//! Finds and rewrites the objects of a migration.

use std::sync::Arc;

use apimachinery::{
    codec::json,
    compatibility::Change,
    meta::{GrRef, Meta, status::Status},
    object,
    request::Verb,
};
use bytes::Bytes;
use http::Method;
use storage::cache::Object;

use super::{NAME, Resource};
use crate::{client::Client, context::ControllerContext, kinds::StoredKind, objects::all};

const MERGE_PATCH: &str = "application/merge-patch+json";

/// Why a resource cannot be migrated.
pub(super) enum Unfit {
    /// The resource does not exist.
    Absent,
    /// The resource lacks required verbs. Holds the error message.
    Verbs(String),
}

/// Returns the kind for a resource.
pub(super) fn find(shared: &ControllerContext, resource: &Resource) -> Result<Arc<StoredKind>, Unfit> {
    let lacks = |version: &str| {
        let place = format!("{}/{version}, Resource={}", resource.group, resource.plural);
        Unfit::Verbs(format!("resource {place:?} does not support discovery operations: [update patch list]"))
    };
    let Some(kind) = shared.kinds.list().resource(GrRef::new(&resource.group, &resource.plural)).cloned() else {
        let version = shared.kinds.version_of(&resource.group, &resource.plural);
        return Err(version.map_or(Unfit::Absent, |version| lacks(&version)));
    };
    let can = [Verb::Update, Verb::Patch, Verb::List].iter().all(|verb| kind.verbs.contains(*verb));
    if can { Ok(kind) } else { Err(lacks(&kind.version)) }
}

/// How far a pass over a resource's objects came.
pub(super) struct Progress {
    pub(super) total: usize,
    pub(super) left: usize,
    /// The error of the write that stopped it.
    pub(super) error: Option<Status>,
}

/// Rewrites the objects last written at or before this revision, since later ones need no migration.
pub(super) async fn migrate(shared: &ControllerContext, kind: &StoredKind, until: u64) -> Result<Progress, Status> {
    let snapshot = kind.lister.current().await?;
    let client = shared.client();
    let merges = shared.features().enabled(Change::MigrationByMergePatch);
    let patch_type = if merges { MERGE_PATCH } else { "application/apply-patch+yaml" };
    // Success drops the old stored versions, so an unreadable object must not be skipped.
    let mut objects = all(&kind.lister, &snapshot, "")?;
    let total = objects.len();
    objects.retain(|object| object.revision() <= until);
    for (done, object) in objects.iter().enumerate() {
        if let Err(status) = rewrite(&client, kind, object, patch_type).await {
            return Ok(Progress { total, left: objects.len() - done, error: Some(status) });
        }
    }
    Ok(Progress { total, left: 0, error: None })
}

/// Returns whether an error is transient.
pub(super) fn may_pass(status: &Status) -> bool {
    ["ServerTimeout", "TooManyRequests", "ServiceUnavailable", "InternalError", "Timeout"].iter().any(|r| status.is(r))
}

/// Sends an empty patch for an object, unless it has been changed or deleted.
async fn rewrite(client: &Client, kind: &StoredKind, object: &Object, patch_type: &'static str) -> Result<(), Status> {
    let value = kind.lister.decode(&object.json())?;
    let meta = Meta::of(&value);
    let config = object! {
        "apiVersion" => kind.api_version(), "kind" => kind.kind.clone(),
        "metadata" => object! { "uid" => meta.uid(), "resourceVersion" => meta.resource_version() },
    };
    let path = format!("{}?fieldManager={NAME}", kind.path(object.namespace().unwrap_or_default(), object.name()));
    let body: Bytes = json::encode(&config).into();
    let types = ("application/json", patch_type);
    // A 404 that names no object says that the version is no longer served.
    let is_gone = |status: &Status| {
        status.is_not_found() && status.details.as_ref().is_some_and(|details| details.name == object.name())
    };
    match client.send(Method::PATCH, &path, types, body).await {
        Err(status) if !status.is_conflict() && !is_gone(&status) => Err(status),
        _ => Ok(()),
    }
}
