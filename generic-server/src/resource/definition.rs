//! The definition of a resource, as its author writes it.

use std::sync::Arc;

use apimachinery::meta::{field_error::FieldError, status::Status};
use futures_util::FutureExt as _;

use super::{
    codec::{Conversions, Defaulting, Object, Validation},
    columns::{Cell, TypedColumn},
    computed::Compute,
    context::RequestContext,
    subresource::Subresource,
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
    /// The source of the objects, unless they are stored.
    pub(super) compute: Option<Compute<T>>,
    pub(super) has_status: bool,
    pub(super) scale: Option<ScalePaths>,
    pub(super) defaulting: Option<Defaulting<T>>,
    pub(super) validation: Option<Validation<T>>,
    pub(super) columns: Vec<TypedColumn<T>>,
    pub(super) selectable_fields: Vec<String>,
    pub(super) subresources: Vec<Subresource<T>>,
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
            compute: None,
            has_status: false,
            scale: None,
            defaulting: None,
            validation: None,
            columns: Vec::new(),
            selectable_fields: Vec::new(),
            subresources: Vec::new(),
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
        Resource {
            compute: Some(Arc::new(move |request| compute(request).boxed())),
            ..Self::stored(version, kind, plural)
        }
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
    /// defaulting, validation, columns and subresources apply to every version, after conversion to `T`. What `V`
    /// cannot hold is lost in a write through it, unless the conversions keep it in an annotation.
    ///
    /// Objects that an earlier program stored in this version are converted when they are read.
    pub fn version<V: Object + From<T> + Into<T>>(mut self, version: &str) -> Self {
        self.versions.push((version.to_owned(), Conversions::of::<V>()));
        self
    }

    /// Adds the status subresource. Only it can then write the `status` field, which must be optional.
    pub fn status(mut self) -> Self {
        self.has_status = true;
        self
    }

    /// Adds the scale subresource to the version of `T`. The paths name fields, as `spec.replicas` does. `selector` is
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

    /// Sets the function that completes an object before it is validated and stored. It may run several times. Of the
    /// metadata, it can only set labels and annotations. For a constant, `#[serde(default)]` is better: that appears in
    /// OpenAPI, and also applies to objects that were stored without the field.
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
    /// `B` is the body's kind. `post` must have no effects if the request is a dry run.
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
}
