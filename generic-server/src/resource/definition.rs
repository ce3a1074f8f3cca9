//! The definition of a resource, as its author writes it.

use std::{fmt::Display, sync::Arc};

use apimachinery::{
    meta::{field_error::FieldError, status::Status},
    request::Verb,
};
use bytes::Bytes;
use futures_util::{FutureExt as _, Stream, StreamExt as _};

use super::{
    backend::{Backend, Functions, Page},
    codec::{Conversions, Defaulting, Object, Validation},
    columns::{Cell, TypedColumn},
    connect::{Connector, ProxyTarget},
    context::RequestContext,
    handle::Handle,
    rules::AsyncValidation,
    subresource::{Handler, Subresource},
};
use crate::custom::ScalePaths;

/// A resource whose objects are values of `T`. It is namespaced unless [`Self::cluster_scoped`] says otherwise.
///
/// No method fails. Mistakes are reported as a [`DefinitionError`](super::DefinitionError) when the server starts, or
/// by [`ApiGroup::check`](super::ApiGroup::check). The functions that it takes run on the request's thread, so they
/// must not block.
#[must_use]
pub struct Resource<T> {
    pub(super) kind: String,
    pub(super) plural: String,
    pub(super) short_names: Vec<String>,
    pub(super) categories: Vec<String>,
    pub(super) namespaced: bool,
    /// The first is the version of `T`.
    pub(super) versions: Vec<(String, Conversions<T>)>,
    /// The keeper of the objects, unless they are stored.
    pub(super) backend: Option<Functions<T>>,
    /// The handler of every resource name that the group version does not have.
    pub(super) wildcard: Option<Handler<T>>,
    pub(super) handle: Handle<T>,
    pub(super) has_status: bool,
    pub(super) scale: Option<ScalePaths>,
    pub(super) defaulting: Option<Defaulting<T>>,
    pub(super) validation: Option<Validation<T>>,
    pub(super) async_validation: Option<AsyncValidation<T>>,
    /// The `spec`s of its CustomResourceDefinitions.
    pub(super) declared: Vec<apimachinery::Value>,
    pub(super) columns: Vec<TypedColumn<T>>,
    pub(super) selectable_fields: Vec<String>,
    pub(super) subresources: Vec<Subresource<T>>,
    pub(super) connectors: Vec<(String, Connector)>,
}

impl<T: Object> Resource<T> {
    /// Defines a resource whose objects are stored in `version`. It has every verb, watches and server-side apply.
    pub fn stored(version: &str, kind: &str, plural: &str) -> Self {
        Resource {
            kind: kind.to_owned(),
            plural: plural.to_owned(),
            short_names: Vec::new(),
            categories: Vec::new(),
            namespaced: true,
            versions: vec![(version.to_owned(), Conversions::of::<T>())],
            backend: None,
            wildcard: None,
            handle: Handle::unbound(),
            has_status: false,
            scale: None,
            defaulting: None,
            validation: None,
            async_validation: None,
            declared: Vec::new(),
            columns: Vec::new(),
            selectable_fields: Vec::new(),
            subresources: Vec::new(),
            connectors: Vec::new(),
        }
    }

    /// Defines a resource with `get` and `list`, whose objects `compute` returns for each request. They need a name,
    /// and a namespace unless the resource is cluster-scoped. The server selects those that the request asks for, so
    /// `compute` has to look at the context only to save work.
    ///
    /// ```
    /// # use generic_server::resource::{ApiGroup, ObjectMeta, Resource};
    /// #[derive(serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
    /// struct Caller {
    ///     metadata: ObjectMeta,
    ///     user: String,
    /// }
    ///
    /// let callers = Resource::computed("v1", "Caller", "callers", |request| async move {
    ///     let metadata = ObjectMeta { name: "me".into(), ..ObjectMeta::default() };
    ///     Ok(vec![Caller { metadata, user: request.user.name.to_string() }])
    /// });
    /// assert!(ApiGroup::new("example.com").resource(callers.cluster_scoped()).check().is_ok());
    /// ```
    pub fn computed<F>(
        version: &str,
        kind: &str,
        plural: &str,
        compute: impl Fn(RequestContext) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<Vec<T>, Status>> + Send + 'static,
    {
        let mut backend = Backend::new(()).list(move |_, request, _| compute(request).map(|all| all.map(Page::new)));
        backend.functions.verbs.push(Verb::Get);
        backend.functions.is_computed = true;
        Self::backed(version, kind, plural, backend)
    }

    /// Defines a resource whose objects a [`Backend`] keeps, and which has that backend's verbs.
    pub fn backed<S>(version: &str, kind: &str, plural: &str, backend: Backend<S, T>) -> Self {
        Resource { backend: Some(backend.functions), ..Self::stored(version, kind, plural) }
    }

    /// Defines a resource that answers a GET of any resource name that its group version does not otherwise have, as
    /// `external.metrics.k8s.io` does for the name of a metric. `get` finds that name in [`RequestContext::resource`],
    /// and applies any selectors itself. The response is its document, of the given kind. Discovery shows `plural`.
    pub fn wildcard<F>(
        version: &str,
        kind: &str,
        plural: &str,
        get: impl Fn(RequestContext) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<T, Status>> + Send + 'static,
    {
        let mut backend = Backend::new(());
        backend.functions.verbs.push(Verb::Get);
        Resource { wildcard: Some(Handler::computed(get)), ..Self::backed(version, kind, plural, backend) }
    }

    /// Returns a handle with which the server's own functions and tasks read and write the objects.
    pub fn handle(&self) -> Handle<T> {
        self.handle.clone()
    }

    /// Makes the resource cluster-scoped.
    pub fn cluster_scoped(mut self) -> Self {
        self.namespaced = false;
        self
    }

    /// Adds a short name for kubectl.
    pub fn short_name(mut self, name: &str) -> Self {
        self.short_names.push(name.to_owned());
        self
    }

    /// Adds the resource to a category, such as `all`.
    pub fn category(mut self, name: &str) -> Self {
        self.categories.push(name.to_owned());
        self
    }

    /// Also serves the objects in another version, whose type `V` converts from and to `T`. The schema of `T`,
    /// defaulting, validation, columns and subresources apply to every version, after conversion to `T`. A write
    /// through `V` keeps the fields that `V` lacks, except in an atomic list or an enum that it changes. A conversion that
    /// passes the metadata on can add and remove annotations; one that builds it anew can only add them.
    ///
    /// Objects that an earlier program stored in this version are converted when they are read.
    pub fn version<V: Object + From<T> + Into<T>>(mut self, version: &str) -> Self {
        self.versions.push((version.to_owned(), Conversions::of::<V>()));
        self
    }

    /// Like [`Self::version`], with conversions that can fail. A write that does not convert, there and back, is invalid;
    /// return a [`FieldError`] to name the field. An object that `V` cannot hold can still be written as a `T`, but it then
    /// fails every get, list and watch in `version` that includes it.
    pub fn try_version<V>(mut self, version: &str) -> Self
    where
        V: Object + TryFrom<T, Error: Display + 'static> + TryInto<T, Error: Display + 'static>,
    {
        self.versions.push((version.to_owned(), Conversions::of::<V>()));
        self
    }

    /// Adds the status subresource. Only it can then write the `status` field, which must be optional.
    pub fn status(mut self) -> Self {
        self.has_status = true;
        self
    }

    /// Adds the scale subresource to every version. The paths name fields of `T`, as `spec.replicas` does. `selector` is
    /// a string field with a label selector, which autoscalers need.
    pub fn scale(mut self, replicas: &str, status_replicas: &str, selector: Option<&str>) -> Self {
        let path = |path: &str| format!(".{path}").into();
        self.scale = Some(ScalePaths {
            replicas: path(replicas),
            status_replicas: path(status_replicas),
            selector: selector.map(path),
        });
        self
    }

    /// Sets the function that completes an object before it is validated and stored. It may run several times. For a
    /// constant, `#[serde(default)]` is better: that appears in OpenAPI, and also applies to objects that were stored
    /// without the field.
    ///
    /// It can change the status, labels, annotations, owners and finalizers; a change to other metadata fails the write.
    /// It adds no finalizer to an object that is being deleted, and changes only the status in a write to `/status`.
    pub fn defaulting(mut self, defaulting: impl Fn(&mut T) + Send + Sync + 'static) -> Self {
        self.defaulting = Some(Arc::new(defaulting));
        self
    }

    /// Sets the function that checks each write, after the schema has. It gets the new object and, unless this is a
    /// create, the old one. An update is not refused for an error that the old object has in the same unchanged field.
    pub fn validation(
        mut self,
        validation: impl Fn(&T, Option<&T>) -> Vec<FieldError> + Send + Sync + 'static,
    ) -> Self {
        self.validation = Some(Arc::new(validation));
        self
    }

    /// Sets a check that can wait, such as a query. It is like [`Self::validation`], but runs only for writes that pass
    /// all other validation. An `Err` fails the request with that status. If it finds errors in an update, it also runs
    /// on the old object, to tell which are new. The context has no query parameters.
    pub fn async_validation<F>(
        mut self,
        validation: impl Fn(RequestContext, T, Option<T>) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<Vec<FieldError>, Status>> + Send + 'static,
    {
        self.async_validation = Some(Arc::new(move |request, new, old| validation(request, new, old).boxed()));
        self
    }

    /// Adds a column to `kubectl get`, between the name and the age.
    pub fn column<C: Cell>(mut self, name: &str, cell: impl Fn(&T) -> C + Send + Sync + 'static) -> Self {
        self.columns.push(TypedColumn::new(name, 0, cell));
        self
    }

    /// Adds a column to `kubectl get -o wide`.
    pub fn wide_column<C: Cell>(mut self, name: &str, cell: impl Fn(&T) -> C + Send + Sync + 'static) -> Self {
        self.columns.push(TypedColumn::new(name, 1, cell));
        self
    }

    /// Lets field selectors use a string, integer or boolean field, such as `spec.room`, in the version of `T`.
    pub fn selectable_field(mut self, path: &str) -> Self {
        self.selectable_fields.push(path.to_owned());
        self
    }

    /// Adds a subresource whose GET returns what `get` makes of the object. The name of `R` is the response's kind.
    pub fn get_subresource<R: Object, F>(
        mut self,
        name: &str,
        get: impl Fn(RequestContext, T) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<R, Status>> + Send + 'static,
    {
        self.subresources.push(Subresource::get(name, get));
        self
    }

    /// Adds a subresource that takes a `B` by POST and answers with a `B`, as `serviceaccounts/token` does. The name of
    /// `B` is the body's kind. A dry run gets 400, and does not reach `post`.
    pub fn post_subresource<B: Object, F>(
        mut self,
        name: &str,
        post: impl Fn(RequestContext, T, B) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<B, Status>> + Send + 'static,
    {
        self.subresources.push(Subresource::post(name, post));
        self
    }

    /// Adds a subresource that takes a `B` by POST and changes the stored object, as `pods/binding` does. The result is
    /// admitted and validated like any update. `update` runs again if another write came first.
    pub fn update_subresource<B: Object>(
        mut self,
        name: &str,
        update: impl Fn(&RequestContext, &mut T, &B) -> Result<(), Status> + Send + Sync + 'static,
    ) -> Self {
        self.subresources.push(Subresource::update(name, update));
        self
    }

    /// Like [`Self::get_subresource`], but the server does not look for the object, so the resource needs no verbs.
    pub fn computed_subresource<R: Object, F>(
        mut self,
        name: &str,
        get: impl Fn(RequestContext) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<R, Status>> + Send + 'static,
    {
        self.subresources.push(Subresource::computed(name, get));
        self
    }

    /// Adds a subresource whose GET sends a stream as it is produced, as `pods/log` does. The request has no timeout, and
    /// an error in the stream aborts the response. The server does not look for the object; a [`Handle`] does.
    pub fn stream_subresource<F, W, B>(
        mut self,
        name: &str,
        content_type: &str,
        open: impl Fn(RequestContext) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<W, Status>> + Send + 'static,
        W: Stream<Item = Result<B, Status>> + Send + 'static,
        B: Into<Bytes>,
    {
        let open = move |request| {
            let opened = open(request);
            async move { Ok(opened.await?.map(|piece| piece.map(Into::into)).boxed()) }.boxed()
        };
        let connector = Connector::Stream { content_type: content_type.to_owned(), open: Box::new(open) };
        self.connectors.push((name.to_owned(), connector));
        self
    }

    /// Adds a subresource that forwards any method, path below it, body and upgrade to the server that `target` names,
    /// as `pods/proxy` does. The request has no timeout, and is admitted as a CONNECT. The server does not look for the
    /// object; a [`Handle`] does.
    pub fn proxy_subresource<F>(
        mut self,
        name: &str,
        target: impl Fn(RequestContext) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<ProxyTarget, Status>> + Send + 'static,
    {
        self.connectors.push((name.to_owned(), Connector::Proxy(Box::new(move |request| target(request).boxed()))));
        self
    }
}
