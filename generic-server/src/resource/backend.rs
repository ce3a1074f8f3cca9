//! A backend of one's own: the functions that keep a resource's objects.

use std::{collections::BTreeMap, sync::Arc};

use apimachinery::{
    meta::status::Status,
    request::{Verb, Verbs},
};
use futures_util::{FutureExt as _, Stream, StreamExt as _};
use registry::external::{Event, ListQuery, Listed};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    codec::{Codecs, Object},
    context::RequestContext,
    session::Calls,
};

/// The functions that keep a resource's objects, for [`Resource::backed`](super::Resource::backed). Each one that is set
/// is a verb of the resource. `get` with `update` also gives `patch`, and `list` with `delete` gives `deletecollection`.
/// They share a state, such as a database pool.
///
/// The server decodes, defaults, validates and admits a write, maintains its metadata, and calls no write for a dry
/// run. A backend keeps the whole object as it gets it, and owns one field: `metadata.resourceVersion`, a positive
/// decimal number that grows with each write to the resource. Objects need none if the backend has no `watch`, and
/// accepts that concurrent updates overwrite each other.
///
/// The functions must not block. Their futures are dropped if the request times out or its client goes away.
///
/// ```
/// # use std::{collections::BTreeMap, sync::{Arc, Mutex}};
/// # use generic_server::resource::{ApiGroup, Backend, Metadata, RequestContext, Resource, Status};
/// #[derive(Clone, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
/// struct Vote {
///     metadata: Metadata,
///     choice: String,
/// }
///
/// #[derive(Default)]
/// struct Ballots(Mutex<BTreeMap<String, Vote>>);
///
/// impl Ballots {
///     async fn get(self: Arc<Self>, request: RequestContext) -> Result<Option<Vote>, Status> {
///         Ok(self.0.lock().unwrap().get(request.key().1).cloned())
///     }
///
///     async fn create(self: Arc<Self>, request: RequestContext, vote: Vote) -> Result<Vote, Status> {
///         let mut votes = self.0.lock().unwrap();
///         if votes.contains_key(&vote.metadata.name) {
///             return Err(request.conflict());
///         }
///         votes.insert(vote.metadata.name.clone(), vote.clone());
///         Ok(vote)
///     }
/// }
///
/// let backend = Backend::new(Ballots::default()).get(Ballots::get).create(Ballots::create);
/// let votes = Resource::backed("v1", "Vote", "votes", backend).cluster_scoped();
/// assert!(ApiGroup::new("example.com").resource(votes).check().is_ok());
/// ```
#[must_use]
pub struct Backend<S, T> {
    state: Arc<S>,
    pub(super) functions: Functions<T>,
}

/// Adds one function to the calls, behind the conversions of its objects.
type Bind<T> = Box<dyn FnOnce(&mut Calls, Arc<Codecs<T>>) + Send + Sync>;

/// A backend without its state's type.
pub(super) struct Functions<T> {
    /// The verbs that are served, but for those that follow from others.
    pub(super) verbs: Vec<Verb>,
    binds: Vec<Bind<T>>,
    /// Whether the objects are computed, and so come in no order.
    pub(super) is_computed: bool,
}

impl<T> Functions<T> {
    pub(super) fn verbs(&self) -> Verbs {
        let both = |a, b| self.verbs.contains(&a) && self.verbs.contains(&b);
        let mut verbs = self.verbs.clone();
        verbs.extend(both(Verb::Get, Verb::Update).then_some(Verb::Patch));
        verbs.extend(both(Verb::List, Verb::Delete).then_some(Verb::DeleteCollection));
        Verbs::of(&verbs)
    }

    pub(super) fn bind(self, codecs: &Arc<Codecs<T>>) -> Calls {
        let mut calls = Calls { is_computed: self.is_computed, ..Calls::default() };
        self.binds.into_iter().for_each(|bind| bind(&mut calls, codecs.clone()));
        calls
    }
}

/// The objects that a backend's `list` returns.
#[derive(Clone, Debug)]
#[must_use]
pub struct Page<T> {
    items: Vec<T>,
    version: u64,
    next: Option<String>,
}

impl<T> Page<T> {
    /// Creates the last page, or the only one. It may exceed the limit: the server then pages it by name.
    pub fn new(items: Vec<T>) -> Self {
        Page { items, version: 0, next: None }
    }

    /// Sets the version of the last write to the resource, as of the time before the objects were read. Clients watch
    /// from it, so a backend with `watch` must set it. 0 means that nothing has been written yet.
    pub fn version(self, version: u64) -> Self {
        Page { version, ..self }
    }

    /// Sets the cursor with which the next page will be asked for, if there is one.
    pub fn next(self, cursor: Option<String>) -> Self {
        Page { next: cursor, ..self }
    }
}

impl<S: Send + Sync + 'static, T: Object> Backend<S, T> {
    /// Creates a backend without verbs. A resource that has only subresources needs no more than `Backend::new(())`.
    pub fn new(state: S) -> Self {
        Self::shared(Arc::new(state))
    }

    /// Like [`Self::new`], for a state that other backends or tasks use too.
    pub fn shared(state: Arc<S>) -> Self {
        Backend { state, functions: Functions { verbs: Vec::new(), binds: Vec::new(), is_computed: false } }
    }

    /// Sets the function that returns the object with the request's [key](RequestContext::key), if there is one. Updates
    /// and deletes read the object first, with this function or else with `list`. Without either, they see no old
    /// object, and a delete ignores finalizers.
    pub fn get<F>(self, get: impl Fn(Arc<S>, RequestContext) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Option<T>, Status>> + Send + 'static,
    {
        self.with(Verb::Get, |calls, state, codecs| {
            calls.get = Some(Box::new(move |request| {
                let (found, codec) = (get(state.clone(), request), codecs.0[0].clone());
                async move { found.await?.map(|object| codec.write(object)).transpose() }.boxed()
            }));
        })
    }

    /// Sets the function that returns a page of objects. It may return more than the request's namespace and name and
    /// the query select, because the server drops the rest.
    pub fn list<F>(self, list: impl Fn(Arc<S>, RequestContext, ListQuery) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Page<T>, Status>> + Send + 'static,
    {
        self.with(Verb::List, |calls, state, codecs| {
            calls.list = Some(Box::new(move |request, query| {
                let (page, codec) = (list(state.clone(), request, query), codecs.0[0].clone());
                let listed = async move {
                    let Page { items, version, next } = page.await?;
                    let items = Box::new(items.into_iter().map(move |object| codec.write(object)));
                    Ok(Listed { items, version, next, is_unordered: false })
                };
                listed.boxed()
            }));
        })
    }

    /// Sets the function that streams every change after a version, in order. It is called once for each client's watch,
    /// and the server drops the changes that the client does not select. The version is that of a page or an earlier
    /// event, or 0 if the backend has no `list` and the client names none.
    ///
    /// If those changes are no longer known, the function or the stream must fail with [`Status::expired`], on which
    /// clients list again. If the stream ends, they resume. An [`EventLog`](super::EventLog) does all this.
    pub fn watch<F, W>(self, watch: impl Fn(Arc<S>, RequestContext, u64) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<W, Status>> + Send + 'static,
        W: Stream<Item = Result<Event<T>, Status>> + Send + 'static,
    {
        self.with(Verb::Watch, |calls, state, codecs| {
            calls.watch = Some(Box::new(move |request, after| {
                let (events, codec) = (watch(state.clone(), request, after), codecs.0[0].clone());
                let encode = move |event: Result<Event<T>, Status>| event?.try_map(|object| codec.write(object));
                async move { Ok(events.await?.map(encode).boxed()) }.boxed()
            }));
        })
    }

    /// Sets the function that adds an object, and returns it with its version. If the key is taken, it must fail with
    /// [`RequestContext::conflict`].
    pub fn create<F>(self, create: impl Fn(Arc<S>, RequestContext, T) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<T, Status>> + Send + 'static,
    {
        self.write(Verb::Create, move |state, request, object, _| create(state, request, object))
    }

    /// Sets the function that replaces an object, and returns it with its new version. Unless the object exists and has
    /// the given version, it must fail with [`RequestContext::conflict`], and the server starts the write over. The
    /// version is 0 if none is known.
    ///
    /// Finalizers, and deletions that orphan or wait for dependents, need this function.
    pub fn update<F>(self, update: impl Fn(Arc<S>, RequestContext, T, u64) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<T, Status>> + Send + 'static,
    {
        self.write(Verb::Update, update)
    }

    /// Sets the function that removes the object with the request's key, under the same condition as [`Self::update`].
    /// The server calls it once the object has no finalizers.
    pub fn delete<F>(self, delete: impl Fn(Arc<S>, RequestContext, u64) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<(), Status>> + Send + 'static,
    {
        self.with(Verb::Delete, |calls, state, _| {
            calls.delete = Some(Box::new(move |request, version| delete(state.clone(), request, version).boxed()));
        })
    }

    fn write<F>(self, verb: Verb, write: impl Fn(Arc<S>, RequestContext, T, u64) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<T, Status>> + Send + 'static,
    {
        self.with(verb, move |calls, state, codecs| {
            let typed = codecs.clone();
            calls.through_type = Some(Box::new(move |object| typed.0[0].write(typed.read(object)?)));
            let call = if verb == Verb::Create { &mut calls.create } else { &mut calls.update };
            *call = Some(Box::new(move |request, object, version| {
                let kept = codecs.read(&object).map(|object| write(state.clone(), request, object, version));
                let codec = codecs.0[0].clone();
                async move { codec.write(kept?.await?) }.boxed()
            }));
        })
    }

    fn with(
        mut self,
        verb: Verb,
        bind: impl FnOnce(&mut Calls, Arc<S>, Arc<Codecs<T>>) + Send + Sync + 'static,
    ) -> Self {
        let state = self.state.clone();
        self.functions.verbs.push(verb);
        self.functions.binds.push(Box::new(move |calls, codecs| bind(calls, state, codecs)));
        self
    }
}

/// All of an object's metadata, which a backend that takes writes must keep. It is for programs without k8s-openapi,
/// whose `ObjectMeta` works as well.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct Metadata {
    /// The name.
    pub name: String,
    /// The namespace; empty if the resource is cluster-scoped.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub namespace: String,
    /// The version of the last write, as a decimal number.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub resource_version: String,
    /// The labels.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// The annotations.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
    /// The other fields, such as `uid`, `finalizers`, `ownerReferences` and `managedFields`.
    #[serde(flatten)]
    pub other: serde_json::Map<String, serde_json::Value>,
}
