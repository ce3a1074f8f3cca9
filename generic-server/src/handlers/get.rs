//! GET of one object.

use std::{pin::pin, slice, time::SystemTime};

use apimachinery::{
    compatibility::Change,
    meta::{gvk::GroupKind, status::Status},
};
use audit::Layer;
use http::StatusCode;
use storage::cache::ReadAt;

use super::{
    Target,
    list_options::{parse_resource_version, parse_revision},
    point_in_time, replaced_versions, reused_namespace, span, transform,
};
use crate::{access_history, offload, response::Response};

/// Serves the request.
pub(super) async fn serve(target: Target) -> Result<Response, Status> {
    if target.request.query.flag("export") {
        let text = "the export parameter, deprecated since v1.14, is no longer supported";
        return Err(Status::bad_request(text));
    }
    let view = transform::View::of_request(&target.request, &target.entry)?;
    let at = match point_in_time::moment(&target.request)? {
        Some(moment) => Box::pin(past(&target, moment)).await?,
        None => version(&target).map_err(|error| target.request.audit.client_error(error))?,
    };
    let at = replaced_versions::after_access_began(&target, at).await;
    let info = &target.request.info;
    traces::event("About to Get from storage", |_| {});
    let span = span::of_get(&target.request, || target.registry.shown_key(&info.namespace, &info.name));
    let read = target.registry.get(&info.namespace, &info.name, at);
    let object = target.request.audit.timed(Layer::Storage, span.within(pin!(read))).await;
    drop(span);
    let object = object.map_err(|status| target.in_own_group(target.read_failed(status)))?;
    if let ReadAt::Exact(revision) = at
        && Box::pin(replaced_versions::is_any_hidden(&target, revision, slice::from_ref(&object))).await?
    {
        return Err(access_history::expired());
    }
    let shown = view.object(StatusCode::OK, &target.registry, &object, at);
    if object.json_len() <= offload::INLINE {
        return shown.await;
    }
    Box::pin(async { offload::run(&target.request.user.name, pin!(shown)).await }).await?
}

/// Returns the state at a point in time.
async fn past(target: &Target, moment: SystemTime) -> Result<ReadAt, Status> {
    let revision = point_in_time::revision(&target.registry, moment).await?;
    if reused_namespace::is_state_of_predecessor(target, revision).await? {
        return Err(reused_namespace::expired());
    }
    Ok(ReadAt::Exact(revision))
}

/// Returns the state that the resourceVersion selects.
pub(super) fn version(target: &Target) -> Result<ReadAt, Status> {
    Ok(match target.request.query.get("resourceVersion").unwrap_or("") {
        "" => ReadAt::Latest,
        "0" => ReadAt::Any,
        text if target.registry.settings().features.enabled(Change::InvalidVersionInGet) => {
            // Upstream names the resource where other such errors name the kind.
            let resource = GroupKind::new(target.registry.row.group.clone(), target.registry.row.plural.clone());
            let invalid = |error| Status::invalid(&resource, &target.request.info.name, vec![error]);
            ReadAt::NotOlderThan(parse_revision(text).map_err(invalid)?)
        }
        text => {
            // Upstream does not cache expiring kinds, and its store words the error differently.
            let revision = match target.entry.row.strategy.traits().expires {
                true => parse_resource_version(text)?,
                false => parse_revision(text).map_err(|error| Status::unknown_error(error.to_string()))?,
            };
            ReadAt::NotOlderThan(revision)
        }
    })
}
