//! PUT of an object, or of its status.

use apimachinery::{Value, meta::status::Status, schema::Notation};
use async_trait::async_trait;
use registry::{
    Change, Replace, ReplaceOrCreate, Write,
    decode::{check_name, check_namespace, inspect_update},
    options::WriteKind,
};

use super::{Target, body, permission::Permitted, transform::View};
use crate::response::Response;

/// Serves the request.
pub(super) async fn serve(target: &mut Target, warnings: &mut Vec<String>) -> Result<Response, Status> {
    let row = &target.entry.row;
    let view = View::of_request(&target.request, &target.entry)?;
    let options = target.request.write_options(WriteKind::Update)?;
    let kind = row.gvk();
    let (subresource, mut notation) = (target.request.info.subresource.clone(), Notation::default());
    let mut inspect = |document: &mut Value| notation = inspect_update(row, &subresource, document);
    let (object, ..) =
        body::read_inspected(&mut target.request, row, kind, options.field_validation, warnings, &mut inspect).await?;
    let info = &target.request.info;
    check_namespace(&object, &info.namespace, row.namespaced)?;
    check_name(&object, &info.name)?;
    target.registry.assume(&object);
    let mut write = Write {
        row,
        namespace: &info.namespace,
        subresource: &info.subresource,
        user: &target.request.user,
        audit: &target.request.audit,
        options: &options,
        warnings,
    };
    let creates = info.subresource.is_empty() && row.strategy.traits().allows_create_on_update;
    let change: &dyn Change = if creates { &ReplaceOrCreate(object) } else { &Replace(object) };
    let change: &dyn Change = if notation.is_empty() { change } else { &WithNotation(change, notation) };
    let change = Permitted::new(change, &target.request);
    traces::event("About to store object in database", |_| {});
    let written = target.registry.update(&mut write, &info.name, &change).await?;
    traces::event("Write to database call succeeded", |_| {});
    target.after_write_of(options.dry_run, &written).await;
    view.written(&target.registry, &written).await
}

/// A replacement whose document had more than decoding kept.
struct WithNotation<'a>(&'a dyn Change, Notation);

#[async_trait]
impl Change for WithNotation<'_> {
    async fn apply(&self, current: Option<&Value>, warnings: &mut Vec<String>) -> Result<Option<Value>, Status> {
        self.0.apply(current, warnings).await
    }

    fn notation(&self) -> Notation {
        self.1.clone()
    }

    fn replaces(&self) -> bool {
        true
    }
}
