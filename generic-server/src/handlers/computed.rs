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
        let read = Read::of(&request, &self.entry)?;
        if read.is_get() {
            read.one(&self.source.one(&request.info.name).await?)
        } else {
            read.list(self.source.all().await)
        }
    }
}

/// A valid get or list of computed objects.
pub(crate) struct Read {
    view: View,
    /// The options of a list.
    options: Option<ListOptions>,
}

impl Read {
    pub(crate) fn of(request: &Request, entry: &Arc<TableEntry>) -> Result<Self, Status> {
        let view = View::of_request(request, entry)?;
        let options = || ListOptions::read_whole(request, &entry.row, false, &Features::default());
        Ok(Read { view, options: (request.info.verb != Verb::Get).then(options).transpose()? })
    }

    pub(crate) fn is_get(&self) -> bool {
        self.options.is_none()
    }

    /// Responds with the object.
    pub(crate) fn one(&self, object: &Value) -> Result<Response, Status> {
        self.view.document(StatusCode::OK, object)
    }

    /// Responds with the objects that the selectors match.
    pub(crate) fn list(&self, mut objects: Vec<Value>) -> Result<Response, Status> {
        objects.retain(|object| self.options.iter().all(|options| options.selection.matches_value(object)));
        self.view.documents(objects)
    }
}
