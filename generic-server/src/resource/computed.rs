//! Serves the objects of a computed resource.

use std::sync::Arc;

use apimachinery::{
    Value,
    meta::{GroupResource, Meta, status::Status},
};
use async_trait::async_trait;
use futures_util::future::BoxFuture;
use registry::resource::Resource;

use super::{codec::Codec, context::RequestContext};
use crate::{
    endpoint::Endpoint, handlers::computed::Read, offload, request::Request, response::Response, table::TableEntry,
};

/// The size that a computed object is assumed to have, to decide whether a list is encoded off the reactor.
const OBJECT_BYTES: usize = 1024;

pub(super) type Compute<T> = Arc<dyn Fn(RequestContext) -> BoxFuture<'static, Result<Vec<T>, Status>> + Send + Sync>;

/// A computed resource in one version.
pub(super) struct ComputedObjects<T> {
    entry: Arc<TableEntry>,
    codec: Arc<Codec<T>>,
    compute: Compute<T>,
}

impl<T: Send> ComputedObjects<T> {
    pub(super) fn new(row: &Resource, codec: Arc<Codec<T>>, compute: Compute<T>) -> Self {
        ComputedObjects { entry: Arc::new(TableEntry::unstored(row.clone())), codec, compute }
    }

    /// Returns the objects with the request's namespace and name, in key order. Authorization covers only those.
    async fn select(&self, context: RequestContext) -> Result<Vec<Value>, Status> {
        let values = (self.compute)(context.clone()).await?;
        offload::sized(&context.user.name, values.len() * OBJECT_BYTES, || self.encode(values, &context)).await?
    }

    fn encode(&self, values: Vec<T>, context: &RequestContext) -> Result<Vec<Value>, Status> {
        let (row, mut objects) = (&self.entry.row, Vec::new());
        for value in values {
            let object = self.codec.write(value)?;
            let meta = Meta::of(&object);
            if meta.name().is_empty() || meta.namespace().is_empty() == row.namespaced {
                let needs = if row.namespaced { "a name and a namespace" } else { "a name, and no namespace" };
                return Err(Status::internal_error(format!("each computed {} must have {needs}", row.kind)));
            }
            let is = |wanted: &Option<String>, own: &str| wanted.as_ref().is_none_or(|wanted| wanted == own);
            if is(&context.namespace, meta.namespace()) && is(&context.name, meta.name()) {
                objects.push(object);
            }
        }
        objects.sort_by(|a, b| {
            let [a, b] = [a, b].map(Meta::of);
            (a.namespace(), a.name()).cmp(&(b.namespace(), b.name()))
        });
        Ok(objects)
    }

    pub(super) async fn get(&self, context: RequestContext) -> Result<Value, Status> {
        let (row, name) = (&self.entry.row, context.name.clone().unwrap_or_default());
        let missing = || Status::not_found(&GroupResource::new(row.group.clone(), row.plural.clone()), &name);
        self.select(context).await?.into_iter().next().ok_or_else(missing)
    }
}

#[async_trait]
impl<T: Send + 'static> Endpoint for ComputedObjects<T> {
    async fn serve(&self, request: Request) -> Result<Response, Status> {
        let (read, context) = (Read::of(&request, &self.entry)?, RequestContext::of(&request));
        if read.is_get() {
            return read.one(&self.get(context).await?);
        }
        let objects = self.select(context).await?;
        offload::sized(&request.user.name, objects.len() * OBJECT_BYTES, || read.list(objects)).await?
    }
}
