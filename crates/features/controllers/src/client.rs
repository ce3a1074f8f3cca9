//! The controllers' API client, which sends requests through this server's own pipeline. Each controller uses the same
//! service account as in kube-controller-manager, so the bootstrap roles apply and audit logs distinguish the
//! controllers.

mod watch;

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use apimachinery::{
    Str, Value,
    codec::json,
    meta::{GroupResource, Meta, status::Status},
    object,
};
use auth::User;
use bytes::Bytes;
use generic_server::pipeline::{
    Pipeline,
    client::{LocalClient, LocalResponse, segment},
};
use http::{
    HeaderValue, Method, Request, StatusCode,
    header::{ACCEPT, CONTENT_TYPE, USER_AGENT},
};
use tokio::sync;
pub(crate) use watch::Watch;

use crate::term::Term;

/// The user agent. Fields are managed under kube-controller-manager's name, so that either can take over without
/// conflicts.
const AGENT: &str = concat!("kube-controller-manager/v", env!("CARGO_PKG_VERSION"), " (in kube-apiserver)");
const JSON: &str = "application/json";
/// An Accept header for aggregated servers, which may not support metadata-only responses. Full objects include the
/// metadata too.
const METADATA_OR_ALL: &str = "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1,application/json";
const METADATA_LIST_OR_ALL: &str = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1,application/json";
/// Page size for lists from aggregated servers.
const PAGE: usize = 500;
/// Maximum attempts for a read that the server asks to retry later (same as client-go).
const MAX_ATTEMPTS: usize = 10;
/// Maximum delay between attempts, whatever the server asks for.
const MAX_BACKOFF: Duration = Duration::from_secs(30);

/// A slot that receives the pipeline once the server is built. Clones share the slot.
#[derive(Clone)]
pub struct PipelineSlot(sync::watch::Sender<Option<Weak<Pipeline>>>);

impl Default for PipelineSlot {
    fn default() -> Self {
        PipelineSlot(sync::watch::Sender::new(None))
    }
}

impl PipelineSlot {
    /// Makes the pipeline available to requests.
    pub fn open(&self, pipeline: &Arc<Pipeline>) {
        self.0.send_replace(Some(Arc::downgrade(pipeline)));
    }

    async fn pipeline(&self) -> Result<Arc<Pipeline>, Status> {
        let mut known = self.0.subscribe();
        let found = known.wait_for(Option::is_some).await.ok().and_then(|found| found.as_ref()?.upgrade());
        found.ok_or_else(|| Status::service_unavailable("the server is shutting down"))
    }
}

/// A client that sends requests as one user.
#[derive(Clone)]
pub struct Client {
    pipeline_slot: PipelineSlot,
    user: Arc<User>,
    /// The user agent, whose first word is the field manager.
    agent: &'static str,
    /// The term in which it may write, or `None` for the election's own client.
    term: Option<Weak<Term>>,
}

/// Options for a delete request, which always has a precondition.
#[derive(Clone, Copy, Debug)]
pub struct Deletion<'a> {
    /// Background, Foreground or Orphan, or empty for the kind's default.
    propagation: &'a str,
    uid: &'a str,
    /// The resourceVersion precondition, or empty for none.
    version: &'a str,
    /// Whether the grace period is zero.
    is_immediate: bool,
}

impl Client {
    /// Creates a client for the controller with this service account in kube-system. Without one, it acts as
    /// kube-controller-manager.
    pub(crate) fn of_controller(pipeline_slot: PipelineSlot, account: &str, term: Weak<Term>) -> Self {
        let (name, groups): (Str, &[&'static str]) = match account {
            "" => (Str::new_static("system:kube-controller-manager"), &["system:authenticated"]),
            _ => (
                format!("system:serviceaccount:kube-system:{account}").into(),
                &["system:serviceaccounts", "system:serviceaccounts:kube-system", "system:authenticated"],
            ),
        };
        let user = User { name, groups: groups.iter().copied().map(Str::new_static).collect(), ..User::default() };
        Client { pipeline_slot, user: Arc::new(user), agent: AGENT, term: Some(term) }
    }

    /// Creates a client that acts as the server itself.
    pub(crate) fn of_server(pipeline_slot: PipelineSlot) -> Self {
        Client { pipeline_slot, user: Arc::new(User::loopback()), agent: AGENT, term: None }
    }

    /// Returns a client for the same term that acts as another component, with its user and user agent.
    pub fn acting_as(self, user: User, agent: &'static str) -> Self {
        Client { user: Arc::new(user), agent, ..self }
    }

    /// Returns the server's `--request-timeout`.
    pub(crate) async fn request_timeout(&self) -> Result<Duration, Status> {
        Ok(self.pipeline_slot.pipeline().await?.request_timeout)
    }

    /// Returns the term, which delays restores while it is held. Fails if the term is over.
    fn term(&self) -> Result<Option<Arc<Term>>, Status> {
        let over = || Status::service_unavailable("the controllers of this server no longer lead");
        self.term.as_ref().map(|term| term.upgrade().filter(|term| term.lasts()).ok_or_else(over)).transpose()
    }

    /// Sends a request, and returns once the response has begun.
    ///
    /// A read is retried a few times if the server asks for that. A write is not, because its reason may no longer hold
    /// after the delay: the work queue repeats the whole sync.
    async fn begin(
        &self,
        method: Method,
        path: &str,
        (accept, content_type): (&'static str, &'static str),
        body: Bytes,
    ) -> Result<LocalResponse, Status> {
        let uri: http::Uri = path.parse().map_err(|_| Status::internal_error(format!("not a path: {path}")))?;
        if has_impossible_name(uri.path()) {
            return Err(plain_error(StatusCode::NOT_FOUND, ""));
        }
        let (pipeline, is_read) = (self.pipeline_slot.pipeline().await?, method == Method::GET);
        let _term = if is_read { None } else { self.term()? };
        let (client, mut attempts) = (LocalClient::new(pipeline, self.user.clone(), plain_error), 0);
        loop {
            attempts += 1;
            let mut request = Request::builder()
                .method(method.clone())
                .uri(uri.clone())
                .header(USER_AGENT, HeaderValue::from_static(self.agent))
                .header(ACCEPT, HeaderValue::from_static(accept));
            if !body.is_empty() {
                request = request.header(CONTENT_TYPE, HeaderValue::from_static(content_type));
            }
            let response = client.send(request, body.clone()).await?;
            match response.retry_after().filter(|_| is_read && attempts < MAX_ATTEMPTS) {
                Some(delay) => tokio::time::sleep(delay.min(MAX_BACKOFF)).await,
                None => return Ok(response),
            }
        }
    }

    /// Sends a request and reads the response.
    #[boxed::future]
    pub async fn send(
        &self,
        method: Method,
        path: &str,
        media: (&'static str, &'static str),
        body: Bytes,
    ) -> Result<Bytes, Status> {
        self.begin(method, path, media, body).await?.read().await
    }

    async fn exchange(&self, method: Method, path: &str, document: Option<&Value>) -> Result<Value, Status> {
        let body = document.map(json::encode).unwrap_or_default().into();
        decoded(&self.send(method, path, (JSON, JSON), body).await?)
    }

    /// Gets a path. `accept` may select a special representation.
    pub(crate) async fn get(&self, path: &str, accept: &'static str) -> Result<Value, Status> {
        decoded(&self.send(Method::GET, path, (accept, JSON), Bytes::new()).await?)
    }

    /// Lists the objects in a collection on an aggregated server. They may have only metadata.
    pub(crate) async fn list_metadata(&self, path: &str) -> Result<Vec<Value>, Status> {
        let list = self.get(path, METADATA_LIST_OR_ALL).await?;
        Ok(list.get("items").and_then(Value::as_array).unwrap_or_default().to_vec())
    }

    /// Gets the metadata of an object that may be on an aggregated server.
    pub(crate) async fn get_remote(&self, path: &str) -> Result<Value, Status> {
        self.get(path, METADATA_OR_ALL).await
    }

    /// Lists one page of a collection on an aggregated server. An empty token selects the first page.
    pub(crate) async fn list_remote(&self, path: &str, token: &str) -> Result<Value, Status> {
        self.get(&format!("{path}?limit={PAGE}&continue={}", segment(token)), METADATA_LIST_OR_ALL).await
    }

    /// Watches a collection on an aggregated server from a resourceVersion.
    pub(crate) async fn watch_remote(&self, path: &str, version: &str, time: Duration) -> Result<Watch, Status> {
        let path = format!(
            "{path}?watch=true&allowWatchBookmarks=true&timeoutSeconds={}&resourceVersion={}",
            time.as_secs(),
            segment(version)
        );
        let response = self.begin(Method::GET, &path, (METADATA_OR_ALL, JSON), Bytes::new()).await?;
        Ok(Watch::new(response.stream().await?))
    }

    /// Creates an object in a collection.
    pub async fn create(&self, collection: &str, object: &Value) -> Result<Value, Status> {
        self.exchange(Method::POST, collection, Some(object)).await
    }

    /// Updates an object or one of its subresources.
    pub async fn update(&self, path: &str, object: &Value) -> Result<Value, Status> {
        self.exchange(Method::PUT, path, Some(object)).await
    }

    /// Runs a write that goes straight to the store. It is bound to the term and audited like an update.
    pub(crate) async fn update_in_store(
        &self,
        path: &str,
        object: &Value,
        write: impl Future<Output = Result<Bytes, Status>>,
    ) -> Result<(), Status> {
        let request = Request::put(path).header(USER_AGENT, self.agent).body(object).map_err(Status::internal_error)?;
        let pipeline = self.pipeline_slot.pipeline().await?;
        let _term = self.term()?;
        pipeline.audit_as(self.user.clone(), request, write).await
    }

    /// Applies a JSON merge patch to an object.
    pub async fn merge(&self, path: &str, patch: &Value) -> Result<Value, Status> {
        let body = json::encode(patch).into();
        decoded(&self.send(Method::PATCH, path, (JSON, "application/merge-patch+json"), body).await?)
    }

    /// Deletes an object.
    pub async fn delete(&self, path: &str, deletion: Deletion<'_>) -> Result<(), Status> {
        let body = json::encode(&deletion.options()).into();
        self.send(Method::DELETE, path, (JSON, JSON), body).await.map(|_| ())
    }

    /// Deletes all objects in a collection, in the background. This has no preconditions, so it is only for resources
    /// that cannot be listed.
    pub(crate) async fn delete_collection(&self, path: &str) -> Result<(), Status> {
        let body = json::encode(&Deletion { propagation: "Background", ..Deletion::at("", "") }.options()).into();
        self.send(Method::DELETE, path, (METADATA_LIST_OR_ALL, JSON), body).await.map(|_| ())
    }
}

impl<'a> Deletion<'a> {
    /// Deletes an object only if it is unchanged since it was read.
    pub fn unchanged(object: &'a Value) -> Self {
        Deletion::at(Meta::of(object).uid(), Meta::of(object).resource_version())
    }

    /// Deletes an object only if it has this UID and resourceVersion.
    pub fn at(uid: &'a str, version: &'a str) -> Self {
        Deletion { propagation: "", uid, version, is_immediate: false }
    }

    /// Lets the object change, for a reason that lies elsewhere. An object without a UID is only known by its version.
    pub fn in_any_version(self) -> Self {
        if self.uid.is_empty() { self } else { Deletion { version: "", ..self } }
    }

    /// Sets the propagation policy: Background, Foreground or Orphan.
    pub fn propagating(self, propagation: &'a str) -> Self {
        Deletion { propagation, ..self }
    }

    /// Sets the grace period to zero.
    pub fn immediately(self) -> Self {
        Deletion { is_immediate: true, ..self }
    }

    fn options(&self) -> Value {
        let mut options = object! { "kind" => "DeleteOptions", "apiVersion" => "v1" };
        if !self.propagation.is_empty() {
            options.set(&["propagationPolicy"], self.propagation);
        }
        if self.is_immediate {
            options.set(&["gracePeriodSeconds"], 0);
        }
        if !self.uid.is_empty() {
            options.set(&["preconditions", "uid"], self.uid);
        }
        if !self.version.is_empty() {
            options.set(&["preconditions", "resourceVersion"], self.version);
        }
        options
    }
}

/// Returns whether a name that [`segment`] escaped would lead to another path, because servers decode a path before they
/// split it. No object has such a name, but a user can write one into a reference.
fn has_impossible_name(path: &str) -> bool {
    path.split('/').any(|name| name.contains("%2F") || matches!(name, "." | ".."))
}

fn decoded(body: &Bytes) -> Result<Value, Status> {
    json::decode(body).map_err(|error| Status::internal_error(format!("an answer that is no JSON: {error}")))
}

/// Describes a failure whose body is not a Status, as client-go does.
fn plain_error(code: StatusCode, text: &str) -> Status {
    Status::generic(code.as_u16(), "", &GroupResource::default(), "", text, 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_that_is_not_served_is_not_found() {
        assert!(plain_error(StatusCode::NOT_FOUND, "404 page not found").is_not_found());
        assert!(!plain_error(StatusCode::SERVICE_UNAVAILABLE, "service unavailable").is_not_found());
    }

    #[test]
    fn deletions_say_what_must_hold() {
        let check = |deletion: Deletion<'_>, expect: &str| {
            let options = json::encode_text(&deletion.options());
            assert_eq!(options, format!(r#"{{"apiVersion":"v1","kind":"DeleteOptions"{expect}}}"#));
        };
        check(Deletion::at("u", "7").in_any_version(), r#","preconditions":{"uid":"u"}"#);
        check(Deletion::at("", "7").in_any_version(), r#","preconditions":{"resourceVersion":"7"}"#);
        check(
            Deletion::at("u", "7").propagating("Background"),
            r#","preconditions":{"resourceVersion":"7","uid":"u"},"propagationPolicy":"Background""#,
        );
    }

    #[test]
    fn names_are_parts_of_paths() {
        let check = |name: &str, expect: &str| assert_eq!(segment(name).to_string(), expect);
        check("system:controller:x-1.y", "system:controller:x-1.y");
        check("a b?#ü", "a%20b%3F%23%C3%BC");
    }

    #[test]
    fn a_refusal_that_is_no_status_keeps_its_code() {
        assert_eq!(plain_error(StatusCode::TOO_MANY_REQUESTS, "Too many requests").code, 429);
    }
}
