//! Determines what to evaluate for a write: the matching policies with their bindings, parameters and objects.

mod encoding;
mod versions;

use std::sync::Arc;

use apimachinery::{
    Value,
    codec::json,
    meta::{Meta, refusal::RefusalCause, status::Status},
    object,
};
use auth::Authorizer;
use parking_lot::Mutex;
use registry::{
    Lister,
    admission::{Attributes, is_cleanup},
};

pub(crate) use self::versions::Documents;
use self::{
    encoding::Encodings,
    versions::{Converted, Source, is_scale},
};
use crate::{
    activation::{Activation, Scene},
    attributes::{Request, WriteAttributes},
    authz_cache::CachingAuthorizer,
    conditions::Verdict,
    matching::{Labelled, Matched, brings_namespace, is_review},
    mirror::ParamMirrors,
    params::ParamError,
    rest_mapper::RestMapper,
    source::{Binding, Hook, Policy},
};

/// The label that every namespace has.
const NAME_LABEL: &str = "kubernetes.io/metadata.name";

/// The server dependencies of both policy kinds.
#[derive(Clone)]
pub(crate) struct Engine {
    pub(crate) tables: RestMapper,
    /// The parameters that the tables lack, if the server is an aggregated one.
    pub(crate) cluster: Option<Arc<ParamMirrors>>,
    pub(crate) namespaces: Arc<Lister>,
    pub(crate) authorizer: Arc<dyn Authorizer>,
    /// See [`crate::Policies::offline`].
    pub(crate) is_offline: bool,
}

/// One step in the ordered evaluation of a write.
pub(crate) enum EvaluationStep<'h, W> {
    /// An evaluation of a policy for a binding and one of its parameters.
    Evaluate(Invocation<'h, W>),
    /// A policy or binding that cannot be evaluated, with the reason.
    Misconfigured(&'h Policy<W>, Option<&'h Binding>, String, RefusalCause),
}

impl<'h, W> EvaluationStep<'h, W> {
    /// Returns the step for a policy or binding that cannot be evaluated, unless the write has to be retried.
    fn failed(policy: &'h Policy<W>, binding: Option<&'h Binding>, error: ParamError) -> Result<Self, Status> {
        if let ParamError::Missing(why) = &error {
            generic_server::logging::recurring_error(&format!("policy {} lacks its parameters: {why}", policy.name));
        }
        let (why, cause) = match error {
            ParamError::Unavailable(status) => return Err(status),
            ParamError::Misconfigured(why) => (why, RefusalCause::Misconfigured),
            ParamError::Missing(why) => (why, RefusalCause::MissingParameter(policy.name.as_str().into())),
        };
        Ok(EvaluationStep::Misconfigured(policy, binding, why, cause))
    }
}

/// A policy, for a binding and one of its parameters.
pub(crate) struct Invocation<'h, W> {
    pub(crate) policy: &'h Policy<W>,
    pub(crate) binding: &'h Binding,
    pub(crate) matched: Matched,
    /// Null if there is none.
    pub(crate) param: Value,
}

/// The values visible to the expressions of one invocation.
pub(crate) struct BoundContext<'a> {
    pub(crate) documents: &'a Documents,
    pub(crate) namespace: &'a Value,
    pub(crate) asker: &'a Arc<CachingAuthorizer>,
}

impl<'a> BoundContext<'a> {
    /// Builds the evaluation context.
    pub(crate) fn scene<W>(&self, request: &'a Request<'a>, invocation: &'a Invocation<'_, W>) -> Scene<'a> {
        Scene {
            object: &self.documents.object,
            old: &self.documents.old,
            namespace: self.namespace,
            params: &invocation.param,
            asker: Some(self.asker),
            request,
        }
    }

    /// Evaluates the policy's conditions. They see no namespace, and the resource as requested.
    pub(crate) fn judge<W>(&self, found: &MatchedWrite<'_>, invocation: &Invocation<'_, W>) -> Verdict {
        let policy = invocation.policy;
        if policy.conditions.is_empty() {
            return Verdict::Matches;
        }
        let request = Request::new(&found.subject, &invocation.matched.kind, &found.subject.resource);
        let scene = Scene { namespace: &Value::Null, ..self.scene(&request, invocation) };
        policy.conditions.judge(&Activation::new(scene, &policy.variables), policy.fail)
    }
}

/// A write and the data resolved for it so far.
pub(crate) struct MatchedWrite<'a> {
    pub(crate) subject: WriteAttributes<'a>,
    /// The objects in the request's version.
    pub(crate) documents: Documents,
    /// A built-in kind's objects, if they came in the storage version instead, and have not been mutated since.
    /// Other versions are converted from these, since a detour through the request's may lose something.
    stored: Option<Documents>,
    /// The objects in the other version that was matched last.
    converted: Option<Converted>,
    /// Validating webhooks are called side by side, with a shared reference.
    pub(crate) encodings: Mutex<Encodings>,
    /// The namespace, once looked up; null for a cluster-scoped write.
    namespace: Option<Result<Value, Status>>,
    asker: Option<Arc<CachingAuthorizer>>,
}

impl MatchedWrite<'_> {
    /// Returns the error from looking up the write's namespace.
    pub(crate) fn no_namespace(&self) -> Status {
        let status = self.namespace.as_ref().and_then(|namespace| namespace.as_ref().err());
        status.cloned().unwrap_or_else(|| Status::internal_error("the namespace is not known"))
    }
}

impl Engine {
    /// Starts admission of a write; `None` if it is exempt from policies.
    ///
    /// # Errors
    /// A conversion webhook fails.
    pub(crate) async fn begin<'a>(
        &self,
        a: &'a Attributes<'a>,
        object: &Value,
    ) -> Result<Option<MatchedWrite<'a>>, Status> {
        let subject = WriteAttributes::of(a);
        match is_review(a.row) {
            true => Ok(None),
            false => self.look_at(subject, object).await.map(Some),
        }
    }

    /// Starts admission of a write, ignoring exemptions.
    ///
    /// # Errors
    /// A conversion webhook fails.
    pub(crate) async fn begin_any<'a>(
        &self,
        a: &'a Attributes<'a>,
        object: &Value,
    ) -> Result<MatchedWrite<'a>, Status> {
        self.look_at(WriteAttributes::of(a), object).await
    }

    async fn look_at<'a>(&self, subject: WriteAttributes<'a>, object: &Value) -> Result<MatchedWrite<'a>, Status> {
        let a = subject.a;
        let old = a.old.unwrap_or(&Value::Null);
        let documents = Documents {
            object: match a.rounds.scale() {
                Some(scale) => scale,
                None => self.document(a, a.row, object, Source::Registry).await?,
            },
            old: self.document(a, a.row, old, Source::Registry).await?,
        };
        let (given, shown) = if object.is_null() { (old, &documents.old) } else { (object, &documents.object) };
        let is_converted = given.get("apiVersion") != shown.get("apiVersion") && !is_scale(a.row, a.subresource);
        let stored = (a.row.built_in && is_converted).then(|| Documents { object: object.clone(), old: old.clone() });
        Ok(MatchedWrite {
            subject,
            documents,
            stored,
            converted: None,
            encodings: Default::default(),
            namespace: None,
            asker: None,
        })
    }

    /// Returns the evaluation steps for `hooks`, in order.
    ///
    /// # Errors
    /// 503 if the namespace or a parameter cannot be read yet. That is no fault of a policy, so no failure policy applies.
    pub(crate) async fn plan<'h, W>(
        &self,
        found: &mut MatchedWrite<'_>,
        hooks: &'h [Hook<W>],
    ) -> Result<Vec<EvaluationStep<'h, W>>, Status> {
        let mut steps = Vec::new();
        for Hook { policy, bindings } in hooks {
            if !policy.matches.may_match(&found.subject) {
                continue;
            }
            let matched = match self.matched(&policy.matches, found).await {
                Ok(Some(matched)) => matched,
                Ok(None) => continue,
                Err(why) => {
                    steps.push(EvaluationStep::Misconfigured(policy, None, why, RefusalCause::Misconfigured));
                    continue;
                }
            };
            let params = match &policy.param_kind {
                None => None,
                Some(kind) => match kind.find(&self.tables, self.cluster.as_deref()).await {
                    Ok(source) => Some(source),
                    Err(error) => {
                        steps.push(EvaluationStep::failed(policy, None, error)?);
                        continue;
                    }
                },
            };
            for binding in bindings {
                let is_bound = match &binding.matches {
                    None => Ok(true),
                    Some(matches) => self.matched(matches, found).await.map(|matched| matched.is_some()),
                };
                let found_params = match (is_bound, &params, &binding.param_ref) {
                    (Ok(false), ..) => continue,
                    (Err(why), ..) => Err(why.into()),
                    (Ok(true), Some(source), Some(param)) => param.collect(source, found.subject.namespace).await,
                    (Ok(true), ..) => Ok(vec![Value::Null]),
                };
                match found_params {
                    Err(error) => steps.push(EvaluationStep::failed(policy, Some(binding), error)?),
                    Ok(params) => steps.extend(params.into_iter().map(|param| {
                        EvaluationStep::Evaluate(Invocation { policy, binding, matched: matched.clone(), param })
                    })),
                }
            }
        }
        match &found.namespace {
            Some(Err(status)) if !steps.is_empty() && status.retry_after().is_some() => Err(status.clone()),
            _ => Ok(steps),
        }
    }

    /// Returns whether the rules and selectors match the write, and as which resource.
    ///
    /// # Errors
    /// Everything else matches, but the namespace lookup fails.
    pub(crate) async fn matched(
        &self,
        matches: &crate::matching::Matches,
        found: &mut MatchedWrite<'_>,
    ) -> Result<Option<Matched>, String> {
        if matches.asks_namespaces() && !brings_namespace(&found.subject) {
            self.look_up_namespace(found).await;
        }
        let (object, old) = (found.latest(), &found.documents.old);
        let namespace = match &found.namespace {
            _ if brings_namespace(&found.subject) => Ok(Meta::of(object).labels()),
            None => Ok(None),
            Some(Ok(namespace)) => Ok(Meta::of(namespace).labels()),
            Some(Err(status)) => Err(status.message.as_str()),
        };
        let matched = matches.matched(&found.subject, &Labelled { object, old, namespace }, &self.tables)?;
        // A conversion may drop the label that an object selector asks for.
        let storage = &found.subject.a.row.storage_version;
        if matched.is_none()
            && storage.version != found.subject.a.row.version
            && let Some(whole) = found.whole()
            && matches.may_match(&found.subject)
            && let Ok(Documents { object, old }) =
                &found.whole_in(&whole, &format!("{}/{}", storage.group, storage.version))
        {
            return matches.matched(&found.subject, &Labelled { object, old, namespace }, &self.tables);
        }
        Ok(matched)
    }

    async fn look_up_namespace(&self, found: &mut MatchedWrite<'_>) {
        if found.namespace.is_none() {
            let name = found.subject.namespace;
            let namespace = if name.is_empty() { Ok(Value::Null) } else { self.namespace(name).await };
            // Differs: upstream fails every write that needs a missing namespace, so its objects could never be removed.
            // The mirror of another cluster may merely lag, so only this server's own store can show that one is missing.
            let is_leftover = namespace.as_ref().is_err_and(Status::is_not_found) && self.cluster.is_none();
            found.namespace = Some(if is_leftover && is_cleanup(found.subject.a, found.latest()) {
                Ok(object! { "metadata" => object! { "name" => name, "labels" => object! { NAME_LABEL => name } } })
            } else {
                namespace
            });
        }
    }

    async fn namespace(&self, name: &str) -> Result<Value, Status> {
        let object = self.namespaces.find("", name).await?;
        let object = object.ok_or_else(|| Status::not_found(&self.namespaces.group_resource(), name))?;
        json::decode(&object.json()).map_err(Status::internal_error)
    }

    /// Returns the namespace as expressions see it, without owner references and managed fields; null for
    /// cluster-scoped objects and namespaces.
    ///
    /// # Errors
    /// 404 if the namespace does not exist.
    pub(crate) async fn namespace_object(&self, found: &mut MatchedWrite<'_>) -> Result<Value, Status> {
        if found.subject.is_of_namespaces() {
            return Ok(Value::Null);
        }
        self.look_up_namespace(found).await;
        let mut namespace = found.namespace.clone().expect("it was looked up")?;
        if let Some(object) = namespace.as_object_mut() {
            object.retain(|key, _| !matches!(key, "kind" | "apiVersion"));
            if let Some(metadata) = namespace.get_mut("metadata").and_then(Value::as_object_mut) {
                metadata.retain(|key, _| !matches!(key, "managedFields" | "ownerReferences"));
            }
        }
        Ok(namespace)
    }

    /// Returns the authorizer for a write's expressions.
    pub(crate) fn asker(&self, found: &mut MatchedWrite<'_>) -> Arc<CachingAuthorizer> {
        found.asker.get_or_insert_with(|| CachingAuthorizer::new(found.subject.a.user, &self.authorizer)).clone()
    }
}
