//! POST to a collection.

use apimachinery::meta::status::Status;
use registry::{
    Write,
    decode::{check_namespace, notation_of},
    options::WriteKind,
};

use super::{Target, body, transform::View};
use crate::response::Response;

/// Serves the request.
pub(super) async fn serve(target: &mut Target, warnings: &mut Vec<String>) -> Result<Response, Status> {
    let row = &target.entry.row;
    let view = View::of_request(&target.request, &target.entry)?;
    let options = target.request.write_options(WriteKind::Create)?;
    let kind = row.gvk();
    let (object, bytes, media) =
        body::read_inspected(&mut target.request, row, kind, options.field_validation, warnings, &mut |_| {}).await?;
    let info = &target.request.info;
    check_namespace(&object, &info.namespace, row.namespaced)?;
    let mut write = Write {
        row,
        namespace: &info.namespace,
        subresource: &info.subresource,
        user: &target.request.user,
        audit: &target.request.audit,
        options: &options,
        warnings,
    };
    traces::event("About to store object in database", |_| {});
    let written = target.registry.create_as_sent(&mut write, object, &|| notation_of(&bytes, media, row)).await?;
    traces::event("Write to database call succeeded", |_| {});
    target.after_write_of(options.dry_run, &written).await;
    view.written(&target.registry, &written).await
}
