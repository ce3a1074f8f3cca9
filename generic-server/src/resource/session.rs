//! Calls a backend on behalf of a request, and checks what it returns. Nothing here depends on the objects' type, so a
//! user's build compiles it once.

use std::sync::{Arc, OnceLock};

use apimachinery::{
    Value,
    meta::{GroupKind, GroupResource, Meta, field_error::FieldError, status::Status},
    object,
    request::Verb,
};
use async_trait::async_trait;
use futures_util::{StreamExt as _, future::BoxFuture, stream::BoxStream};
use registry::{
    Registry,
    external::{Event, External, ListQuery, Listed},
    resource::Resource,
};

use super::context::RequestContext;
use crate::{
    endpoint::Endpoint,
    handlers::{Target, serve_external},
    offload,
    request::Request,
    response::Response,
    table::TableEntry,
};

type Answer<T> = BoxFuture<'static, Result<T, Status>>;
type Events = BoxStream<'static, Result<Event<Value>, Status>>;
type Get = Box<dyn Fn(RequestContext) -> Answer<Option<Value>> + Send + Sync>;
type Call<A, R> = Box<dyn Fn(RequestContext, A) -> Answer<R> + Send + Sync>;
type Put = Box<dyn Fn(RequestContext, Value, u64) -> Answer<Value> + Send + Sync>;
type Convert = Box<dyn Fn(&Value) -> Result<Value, Status> + Send + Sync>;

/// The size that an object is assumed to have, to decide whether a page is searched off the reactor.
const OBJECT_BYTES: usize = 1024;

/// A backend's functions, with objects in the storage version.
#[derive(Default)]
pub(super) struct Calls {
    pub(super) get: Option<Get>,
    pub(super) list: Option<Call<ListQuery, Listed>>,
    pub(super) watch: Option<Call<u64, Events>>,
    pub(super) create: Option<Put>,
    pub(super) update: Option<Put>,
    pub(super) delete: Option<Call<u64, ()>>,
    /// Returns what the Rust type keeps of an object.
    pub(super) through_type: Option<Convert>,
    pub(super) is_computed: bool,
}

/// A resource's backend.
pub(super) struct Keeper {
    /// The row of the storage version.
    pub(super) row: Resource,
    pub(super) calls: Calls,
}

impl Keeper {
    /// Returns the backend as a requester sees it.
    pub(super) fn session(self: &Arc<Self>, context: RequestContext) -> Arc<dyn External> {
        Arc::new(Session { keeper: self.clone(), context, assumed: OnceLock::new() })
    }

    fn can_read(&self) -> bool {
        self.calls.get.is_some() || self.calls.list.is_some()
    }

    fn unsupported(&self, verb: Verb) -> Status {
        Status::method_not_supported(&GroupResource::new(self.row.group.clone(), self.row.plural.clone()), verb.name())
    }

    /// Refuses an object that the backend should not have returned.
    fn checked(&self, object: Value) -> Result<Value, Status> {
        let (row, meta) = (&self.row, Meta::of(&object));
        let version = meta.resource_version();
        let needs_version = self.calls.watch.is_some() || self.calls.update.is_some() && !version.is_empty();
        let needs = if meta.name().is_empty() || meta.namespace().is_empty() == row.namespaced {
            if row.namespaced { "a name and a namespace" } else { "a name, and no namespace" }
        } else if needs_version && !matches!(version.parse::<u64>(), Ok(1..)) {
            "a resourceVersion that is a positive number"
        } else {
            return Ok(object);
        };
        let source = if self.calls.is_computed { "computed" } else { "backend's" };
        Err(Status::internal_error(format!("each {source} {} must have {needs}", row.kind)))
    }

    /// Refuses a write that would lose metadata on its way to the backend, such as finalizers or owners.
    fn check_kept(&self, object: &Value) -> Result<(), Status> {
        let Some(through_type) = self.calls.through_type.as_ref().filter(|_| self.can_read()) else { return Ok(()) };
        let (kept, members) = (through_type(object)?, object.get("metadata").and_then(Value::as_object));
        let is_lost =
            |name: &str, value: &Value| kept.at(&["metadata", name]).is_none() && !Value::Null.semantic_eq(value);
        match members.into_iter().flatten().find(|(name, value)| is_lost(name, value)) {
            Some((name, _)) => Err(Status::internal_error(format!(
                "the Rust type of {} drops metadata.{name}; give it a `metadata` field that is a `Metadata`, or \
                 k8s-openapi's `ObjectMeta`",
                self.row.kind
            ))),
            None => Ok(()),
        }
    }
}

/// A backend, for the length of one request.
struct Session {
    keeper: Arc<Keeper>,
    context: RequestContext,
    /// The object that a PUT or DELETE is taken to find, if the backend cannot read.
    assumed: OnceLock<Value>,
}

impl Session {
    fn context_of(&self, namespace: &str, name: &str) -> RequestContext {
        let namespace = (!namespace.is_empty()).then(|| namespace.to_owned());
        RequestContext { namespace, name: Some(name.to_owned()), ..self.context.clone() }
    }

    async fn page(&self, context: RequestContext, query: ListQuery) -> Result<Listed, Status> {
        let keeper = self.keeper.clone();
        let list = self.keeper.calls.list.as_ref().ok_or_else(|| keeper.unsupported(Verb::List))?;
        let Listed { items, version, next, .. } = list(context, query).await?;
        if keeper.calls.watch.is_some() && version == 0 && items.len() > 0 {
            return Err(Status::internal_error("a backend with a watch must set the version of each page"));
        }
        let is_unordered = keeper.calls.is_computed;
        Ok(Listed { items: Box::new(items.map(move |item| keeper.checked(item?))), version, next, is_unordered })
    }

    /// Looks for an object in the pages of a list.
    async fn find(&self, namespace: &str, name: &str) -> Result<Option<Value>, Status> {
        let mut query = ListQuery::default();
        loop {
            let Listed { mut items, next, .. } = self.page(self.context_of(namespace, name), query.clone()).await?;
            let size = items.len() * OBJECT_BYTES;
            let search = || items.find(|item| item.as_ref().map_or(true, |object| is_at(object, namespace, name)));
            let found = offload::sized(&self.context.user.name, size, search).await?;
            if found.is_some() || next.is_none() || next == query.cursor {
                return found.transpose();
            }
            query.cursor = next;
            tokio::task::yield_now().await;
        }
    }

    async fn put(&self, put: &Put, object: Value, version: u64) -> Result<Value, Status> {
        self.keeper.check_kept(&object)?;
        let context = self.context_of(Meta::of(&object).namespace(), Meta::of(&object).name());
        let metadata = object.get("metadata").filter(|_| !self.keeper.can_read()).cloned();
        let mut kept = put(context, object, version).await?;
        // A type that is never read back needs no metadata.
        if let Some(metadata) = metadata.filter(|_| Meta::of(&kept).name().is_empty()) {
            kept.set(&["metadata"], metadata);
        }
        self.keeper.checked(kept)
    }
}

fn is_at(object: &Value, namespace: &str, name: &str) -> bool {
    let meta = Meta::of(object);
    (meta.namespace(), meta.name()) == (namespace, name)
}

#[async_trait]
impl External for Session {
    async fn get(&self, namespace: &str, name: &str) -> Result<Option<Value>, Status> {
        let Some(get) = &self.keeper.calls.get else {
            return if self.keeper.can_read() {
                self.find(namespace, name).await
            } else {
                Ok(self.assumed.get().cloned())
            };
        };
        let found =
            get(self.context_of(namespace, name)).await?.map(|object| self.keeper.checked(object)).transpose()?;
        // Authorization covers only this object.
        Ok(found.filter(|object| is_at(object, namespace, name)))
    }

    async fn list(&self, query: ListQuery) -> Result<Listed, Status> {
        self.page(self.context.clone(), query).await
    }

    async fn watch(&self, after: u64) -> Result<Events, Status> {
        let keeper = self.keeper.clone();
        let watch = self.keeper.calls.watch.as_ref().ok_or_else(|| keeper.unsupported(Verb::Watch))?;
        let events = watch(self.context.clone(), after).await?;
        Ok(events.map(move |event| event?.try_map(|object| keeper.checked(object))).boxed())
    }

    async fn create(&self, object: Value) -> Result<Value, Status> {
        let Keeper { row, calls } = &*self.keeper;
        let create = calls.create.as_ref().ok_or_else(|| self.keeper.unsupported(Verb::Create))?;
        if calls.update.is_none() && calls.delete.is_some() && Meta::of(&object).finalizers().next().is_some() {
            let error =
                FieldError::forbidden("metadata.finalizers", "could never be removed: the resource has no update");
            let kind = GroupKind::new(row.group.clone(), row.kind.clone());
            return Err(Status::invalid(&kind, Meta::of(&object).name(), vec![error]));
        }
        let context = self.context_of("", Meta::of(&object).name());
        let exists =
            || Status::already_exists(&GroupResource::new(row.group.clone(), row.plural.clone()), context.key().1);
        self.put(create, object, 0).await.map_err(|status| if status == context.conflict() { exists() } else { status })
    }

    async fn update(&self, object: Value, version: u64) -> Result<Value, Status> {
        // Without the verb, only a delete comes here.
        let why =
            "the resource has no update, so a delete cannot wait for finalizers, or orphan or wait for dependents";
        self.put(self.keeper.calls.update.as_ref().ok_or_else(|| Status::bad_request(why))?, object, version).await
    }

    async fn delete(&self, namespace: &str, name: &str, version: u64) -> Result<(), Status> {
        let delete = self.keeper.calls.delete.as_ref().ok_or_else(|| self.keeper.unsupported(Verb::Delete))?;
        delete(self.context_of(namespace, name), version).await
    }

    fn assume(&self, sent: &Value) {
        let (row, (namespace, name)) = (&self.keeper.row, self.context.key());
        let mut metadata = object! { "name" => name };
        if row.namespaced {
            metadata.set(&["namespace"], namespace);
        }
        for member in ["uid", "resourceVersion", "creationTimestamp", "generation"] {
            if let Some(value) = sent.at(&["metadata", member]) {
                metadata.set(&[member], value.clone());
            }
        }
        self.assumed
            .get_or_init(|| object! { "apiVersion" => row.api_version(), "kind" => &row.kind, "metadata" => metadata });
    }
}

/// The objects of a resource, wherever they are kept.
#[derive(Clone)]
pub(super) struct Objects {
    /// The registry. With a backend, it asks as the server itself.
    pub(super) registry: Arc<Registry>,
    pub(super) keeper: Option<Arc<Keeper>>,
}

impl Objects {
    /// Returns the registry that serves a request.
    pub(super) fn registry_for(&self, context: &RequestContext) -> Arc<Registry> {
        let bound = |keeper: &Arc<Keeper>| Arc::new(self.registry.with_external(keeper.session(context.clone())));
        self.keeper.as_ref().map_or_else(|| self.registry.clone(), bound)
    }
}

/// Serves a backend's objects in one version, with their status and scale.
pub(super) struct BackendEndpoint {
    pub(super) entry: Arc<TableEntry>,
    pub(super) objects: Objects,
}

#[async_trait]
impl Endpoint for BackendEndpoint {
    async fn serve(&self, request: Request) -> Result<Response, Status> {
        let registry = self.objects.registry_for(&RequestContext::of(&request));
        if request.info.verb == Verb::Delete {
            registry.assume(&Value::Null);
        }
        serve_external(Target { request, entry: self.entry.clone(), registry }).await
    }
}
