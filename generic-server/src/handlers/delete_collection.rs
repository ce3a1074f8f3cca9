//! DELETE of a collection: deletes its current objects one by one.

use std::sync::atomic::{AtomicBool, Ordering};

use apimachinery::{
    meta::{field_error::FieldError, status::Status},
    object,
};
use futures_util::{StreamExt, future, stream};
use http::StatusCode;
use registry::{
    Write,
    options::{IGNORE_READ_ERROR, WriteOptions, refuse},
};

use super::{Target, collection, delete_options::read_options, list_options::ListOptions, transform::View};
use crate::response::{Response, document};

/// Serves the request, returning the list of deleted objects.
pub(super) async fn serve(target: &mut Target, warnings: &mut Vec<String>) -> Result<Response, Status> {
    let view = View::of_request(&target.request, &target.entry)?;
    view.check_list()?;
    let features = &target.registry.settings().features;
    let list = ListOptions::read_whole(&target.request, &target.entry.row, false, features)?;
    let options = read_options(&mut target.request, target.registry.settings()).await?;
    if options.ignore_store_read_error {
        let why = "is not allowed with DELETECOLLECTION, try again after removing the option";
        refuse("DeleteOptions", vec![FieldError::invalid(IGNORE_READ_ERROR, true, why)])?;
    }
    if options.propagation.is_none() && options.orphan_dependents.is_none() {
        warnings.extend(target.registry.row.strategy.traits().orphan_warning.map(str::to_owned)); // even with no objects
    }
    let list = list.continued(&target.request)?;
    let info = &target.request.info;
    let page = collection::of(&target.registry).page(target, &view, &list).await?;
    view.convert_all(target.registry.lister(), &page.objects).await?;
    let write_options = WriteOptions { dry_run: options.dry_run, ..WriteOptions::default() };
    let target_ref = &*target;
    let (options_ref, write_options_ref) = (&options, &write_options);
    // After a failure, deletions in progress finish and no others begin.
    let failed = &AtomicBool::new(false);
    let results: Vec<(Result<(), Status>, Vec<String>)> = stream::iter(page.objects.clone())
        .take_while(move |_| future::ready(!failed.load(Ordering::Relaxed)))
        .map(|object| async move {
            let mut warnings = Vec::new();
            let mut write = Write {
                row: &target_ref.entry.row,
                namespace: object.namespace().unwrap_or(""),
                subresource: "",
                user: &target_ref.request.user,
                audit: &target_ref.request.audit,
                options: write_options_ref,
                warnings: &mut warnings,
            };
            let result = match target_ref.registry.delete_item(&mut write, object.name(), options_ref).await {
                Ok(_) => {
                    let namespace = object.namespace().unwrap_or("");
                    target_ref.after_write(options_ref.dry_run, namespace, object.name()).await;
                    Ok(())
                }
                Err(status) if status.is_not_found() => Ok(()), // concurrently deleted
                Err(status) => Err(status),
            };
            failed.fetch_or(result.is_err(), Ordering::Relaxed);
            (result, warnings)
        })
        .buffer_unordered(target.registry.settings().delete_collection_workers)
        .collect()
        .await;
    let (results, of_items): (Vec<_>, Vec<_>) = results.into_iter().unzip();
    warnings.extend(of_items.into_iter().flatten());
    results.into_iter().collect::<Result<Vec<()>, Status>>()?;
    let accepted = view.accepted().whole();
    // An error now would invite a retry, which would delete objects that were created since.
    view.list(target.registry.lister(), page.objects, &page.meta).await.or_else(|error| {
        tracing::warn!(path = %info.path, error = %error.message, "failed to list the deleted objects in the response");
        let status =
            object! { "kind" => "Status", "apiVersion" => "v1", "metadata" => object! {}, "status" => "Success" };
        Ok(document(StatusCode::OK, &status, accepted))
    })
}
