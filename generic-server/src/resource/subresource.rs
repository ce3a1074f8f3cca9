//! Serves the subresources that a resource's own code implements.

use std::sync::Arc;

use apimachinery::{
    Value,
    meta::{GroupKind, GroupVersionKind, status::Status},
    request::{Verb, Verbs},
    schema,
    value::Path,
};
use async_trait::async_trait;
use futures_util::{FutureExt as _, future::BoxFuture};
use http::StatusCode;
use registry::{
    Change, Write,
    admission::{Admission, Attributes, Operation, OperationOptions},
    options::{WriteKind, WriteOptions},
    resource::Resource,
};

use super::{
    codec::{Codecs, Object, TypeInfo},
    context::RequestContext,
    error::DefinitionFault,
    session::Objects,
};
use crate::{
    endpoint::Endpoint,
    handlers::{check_namespace_segment, read_object, warned},
    negotiate::Offer,
    proxy::refuse_dry_run,
    request::Request,
    response::{self, Response},
};

/// A subresource as it is defined.
pub(super) struct Subresource<T> {
    pub(super) name: String,
    /// Describes the type of its documents.
    pub(super) describe: fn() -> Result<TypeInfo, DefinitionFault>,
    pub(super) handler: Handler<T>,
}

type Answer = BoxFuture<'static, Result<Value, Status>>;
type Edit<T> = Box<dyn Fn(&RequestContext, &mut T) -> Result<(), Status> + Send + Sync>;
type Respond<T> = Box<dyn Fn(Arc<Document>, RequestContext, T, Value) -> Answer + Send + Sync>;
type Compute = Box<dyn Fn(Arc<Document>, RequestContext) -> Answer + Send + Sync>;
type PrepareEdit<T> = Box<dyn Fn(&Document, &Value) -> Result<Edit<T>, Status> + Send + Sync>;

/// The user's function, behind the conversions of its document type.
pub(super) enum Handler<T> {
    Get(Respond<T>),
    Post(Respond<T>),
    Update(PrepareEdit<T>),
    /// A GET that needs no object.
    Computed(Compute),
}

/// The type and kind of a subresource's documents.
pub(super) struct Document {
    pub(super) info: Arc<TypeInfo>,
    pub(super) kind: GroupVersionKind,
}

impl Document {
    /// Validates and deserializes a request body.
    fn decode<B: Object>(&self, body: &Value) -> Result<B, Status> {
        let kind = GroupKind::new(self.kind.group.clone(), self.kind.kind.clone());
        let invalid = |errors| Status::invalid(&kind, body.str_at(&["metadata", "name"]).unwrap_or_default(), errors);
        let errors = schema::validate(&self.info.schema, body, &Path::ROOT);
        if !errors.is_empty() {
            return Err(invalid(errors));
        }
        self.info.decode(body).map_err(|misfit| invalid(vec![misfit]))
    }
}

impl<T: Object> Subresource<T> {
    pub(super) fn get<R: Object, F>(name: &str, get: impl Fn(RequestContext, T) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<R, Status>> + Send + 'static,
    {
        let respond: Respond<T> = Box::new(move |document, context, object, _| {
            get(context, object).map(move |response| document.info.encode(&response?, &document.kind)).boxed()
        });
        Subresource { name: name.to_owned(), describe: TypeInfo::of::<R>, handler: Handler::Get(respond) }
    }

    pub(super) fn computed<R: Object, F>(name: &str, get: impl Fn(RequestContext) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<R, Status>> + Send + 'static,
    {
        Subresource { name: name.to_owned(), describe: TypeInfo::of::<R>, handler: Handler::computed(get) }
    }

    pub(super) fn post<B: Object, F>(
        name: &str,
        post: impl Fn(RequestContext, T, B) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<B, Status>> + Send + 'static,
    {
        let respond: Respond<T> = Box::new(move |document, context, object, body| {
            let response = document.decode(&body).map(|body| post(context, object, body));
            async move { document.info.encode(&response?.await?, &document.kind) }.boxed()
        });
        Subresource { name: name.to_owned(), describe: TypeInfo::of::<B>, handler: Handler::Post(respond) }
    }

    pub(super) fn update<B: Object>(
        name: &str,
        update: impl Fn(&RequestContext, &mut T, &B) -> Result<(), Status> + Send + Sync + 'static,
    ) -> Self {
        let update = Arc::new(update);
        let prepare: PrepareEdit<T> = Box::new(move |document, body| {
            let (update, body) = (update.clone(), document.decode::<B>(body)?);
            Ok(Box::new(move |context, object| update(context, object, &body)))
        });
        Subresource { name: name.to_owned(), describe: TypeInfo::of::<B>, handler: Handler::Update(prepare) }
    }
}

impl<T> Handler<T> {
    pub(super) fn computed<R: Object, F>(get: impl Fn(RequestContext) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<R, Status>> + Send + 'static,
    {
        Handler::Computed(Box::new(move |document, context| {
            get(context).map(move |response| document.info.encode(&response?, &document.kind)).boxed()
        }))
    }

    pub(super) fn verbs(&self) -> Verbs {
        if let Handler::Get(_) | Handler::Computed(_) = self { Verbs::of(&[Verb::Get]) } else { Verbs::CREATE }
    }
}

/// A subresource in one version.
pub(super) struct SubresourceEndpoint<T> {
    pub(super) row: Resource,
    pub(super) document: Arc<Document>,
    pub(super) handler: Arc<Handler<T>>,
    pub(super) parent: Objects,
    pub(super) codecs: Arc<Codecs<T>>,
    pub(super) admission: Arc<dyn Admission>,
}

#[async_trait]
impl<T: Object> Endpoint for SubresourceEndpoint<T> {
    async fn serve(&self, mut request: Request) -> Result<Response, Status> {
        let mut warnings = Vec::new();
        let answer = self.answer(&mut request, &mut warnings).await;
        warned(&request, answer, &warnings)
    }
}

impl<T: Object> SubresourceEndpoint<T> {
    async fn answer(&self, request: &mut Request, warnings: &mut Vec<String>) -> Result<Response, Status> {
        let accepted = response::accepted(request, &Offer::CUSTOM)?.whole();
        let mut context = RequestContext::of(request);
        let (code, answer) = match &*self.handler {
            // No route has checked the verb or the namespace of a wildcard.
            Handler::Computed(_) if !matches!(request.info.verb, Verb::Get | Verb::List) => {
                return Err(Status::method_not_allowed());
            }
            Handler::Computed(compute) => {
                check_namespace_segment(&request.info.namespace)?;
                (StatusCode::OK, compute(self.document.clone(), context).await?)
            }
            Handler::Get(respond) => {
                let object = self.object(&context).await?;
                (StatusCode::OK, respond(self.document.clone(), context, object, Value::Null).await?)
            }
            Handler::Post(respond) => {
                // The function may write through a handle, in a task or to a database, and none of that can be undone.
                refuse_dry_run(request)?;
                let (_, body) = self.admitted_body(request, warnings).await?;
                let object = self.object(&context).await?;
                (StatusCode::CREATED, respond(self.document.clone(), context, object, body).await?)
            }
            Handler::Update(prepare) => {
                let registry = self.parent.registry_for(&context);
                let (options, body) = self.admitted_body(request, warnings).await?;
                context.dry_run = options.dry_run;
                let change = Update {
                    edit: prepare(&self.document, &body)?,
                    context,
                    codecs: &self.codecs,
                    version: &self.row.version,
                };
                let info = &request.info;
                // In the storage version, because another may not hold all of the object.
                let mut write = Write {
                    row: &registry.row,
                    namespace: &info.namespace,
                    subresource: &info.subresource,
                    user: &request.user,
                    audit: &request.audit,
                    options: &options,
                    warnings,
                };
                registry.update(&mut write, &info.name, &change).await?;
                (StatusCode::CREATED, Status { code: 201, ..Status::success(None) }.to_value())
            }
        };
        Ok(response::document(code, &answer, accepted))
    }

    async fn object(&self, context: &RequestContext) -> Result<T, Status> {
        let (namespace, name) = context.key();
        self.codecs.read(&self.parent.registry_for(context).get_value(namespace, name).await?)
    }

    /// Reads the body, and admits it as a create of the subresource.
    async fn admitted_body(
        &self,
        request: &mut Request,
        warnings: &mut Vec<String>,
    ) -> Result<(WriteOptions, Value), Status> {
        let options = request.write_options(WriteKind::Create)?;
        let Document { info, kind } = &*self.document;
        let row = Resource { kind: kind.kind.clone(), schema: info.schema.clone(), ..self.row.clone() };
        let mut body = read_object(request, &row, row.gvk(), options.field_validation, warnings).await?;
        let attributes = Attributes {
            operation: Operation::Create,
            row: &self.row,
            namespace: &request.info.namespace,
            name: &request.info.name,
            subresource: &request.info.subresource,
            user: &request.user,
            audit: &request.audit,
            dry_run: options.dry_run,
            options: OperationOptions::Write(&options),
            old: None,
            rounds: Default::default(),
        };
        self.admission.mutate(&attributes, &mut body, warnings).await?;
        self.admission.validate(&attributes, &body, warnings).await?;
        drop(attributes);
        Ok((options, body))
    }
}

/// The change that an update subresource makes.
struct Update<'a, T> {
    edit: Edit<T>,
    context: RequestContext,
    codecs: &'a Codecs<T>,
    version: &'a str,
}

#[async_trait]
impl<T: Object> Change for Update<'_, T> {
    fn requested_version(&self) -> Option<&str> {
        Some(self.version)
    }

    async fn apply(&self, current: Option<&Value>, _warnings: &mut Vec<String>) -> Result<Option<Value>, Status> {
        let Some(current) = current else { return Ok(None) };
        let mut value = self.codecs.read(current)?;
        (self.edit)(&self.context, &mut value)?;
        self.codecs.0[0].rewrite(value, current).map(Some)
    }
}
