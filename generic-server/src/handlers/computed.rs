//! Readable virtual resources whose objects are computed on request.

use std::sync::Arc;

use apimachinery::{Value, meta::status::Status, request::Verb};
use async_trait::async_trait;
use http::StatusCode;
use registry::{features::Features, resource::Resource};

use super::{list_options::ListOptions, transform::View};
use crate::{endpoint::Endpoint, request::Request, response::Response, table::TableEntry};

/// The source of a virtual resource's objects. The objects are few and include `kind` and `apiVersion`.
#[async_trait]
pub trait ComputedSource: Send + Sync {
    /// Returns all objects.
    async fn all(&self) -> Vec<Value>;

    /// Returns the named object.
    ///
    /// # Errors
    /// The object does not exist.
    async fn one(&self, name: &str) -> Result<Value, Status>;
}

/// An endpoint for get and list on a computed resource, with selectors and every response format of stored objects.
pub struct Computed<S> {
    entry: Arc<TableEntry>,
    source: S,
}

impl<S: ComputedSource> Computed<S> {
    /// Creates an endpoint from a row and the source of its objects.
    pub fn new(row: Resource, source: S) -> Self {
        Computed { entry: Arc::new(TableEntry::unstored(row)), source }
    }
}

#[async_trait]
impl<S: ComputedSource> Endpoint for Computed<S> {
    async fn serve(&self, request: Request) -> Result<Response, Status> {
        let view = View::of_request(&request, &self.entry)?;
        if request.info.verb == Verb::Get {
            return view.document(StatusCode::OK, &self.source.one(&request.info.name).await?);
        }
        let options = ListOptions::read_whole(&request, &self.entry.row, false, &Features::default())?;
        let mut objects = self.source.all().await;
        objects.retain(|object| options.selection.matches_value(object));
        view.documents(objects)
    }
}
