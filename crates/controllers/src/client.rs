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
use generic_server::{Body, pipeline::Pipeline};
use http::{
    HeaderValue, Method, Request,
    header::{ACCEPT, CONTENT_TYPE, RETRY_AFTER, USER_AGENT},
};
use http_body_util::BodyExt;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::sync;
pub(crate) use watch::Watch;

use crate::term::Term;

/// The user agent. Fields are managed under kube-controller-manager's name, so that either can take over without
/// conflicts.
const AGENT: &str = concat!("kube-controller-manager/v", env!("CARGO_PKG_VERSION"), " (in kube-apiserver)");
const JSON: &str = "application/json";
const METADATA_LIST: &str = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1";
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

/// The percent-encoding set for path segments.
const SEGMENT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b':');

/// Escapes a name as a path segment.
pub fn segment(name: &str) -> impl std::fmt::Display + '_ {
    utf8_percent_encode(name, SEGMENT)
}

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

    /// Returns the term, which delays restores while it is held. Fails if the term is over.
    fn term(&self) -> Result<Option<Arc<Term>>, Status> {
        let over = || Status::service_unavailable("the controllers of this server no longer lead");
        self.term.as_ref().map(|term| term.upgrade().filter(|term| term.lasts()).ok_or_else(over)).transpose()
    }

    /// Sends a request. Returns a successful response whose body may still be streaming.
    ///
    /// A read is retried a few times if the server asks for that. A write is not, because its reason may no longer hold
    /// after the delay: the work queue repeats the whole sync.
    async fn begin(
        &self,
        method: Method,
        path: &str,
        (accept, content_type): (&'static str, &'static str),
        body: Bytes,
    ) -> Result<http::Response<Body>, Status> {
        let uri: http::Uri = path.parse().map_err(|_| Status::internal_error(format!("not a path: {path}")))?;
        let (pipeline, is_read) = (self.pipeline_slot.pipeline().await?, method == Method::GET);
        let _term = if is_read { None } else { self.term()? };
        let mut attempts = 0;
        loop {
            attempts += 1;
            let mut request = Request::new(body.clone());
            *request.method_mut() = method.clone();
            *request.uri_mut() = uri.clone();
            let headers = request.headers_mut();
            headers.insert(USER_AGENT, HeaderValue::from_static(self.agent));
            headers.insert(ACCEPT, HeaderValue::from_static(accept));
            if !body.is_empty() {
                headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
            }
            let response = pipeline.clone().handle_as(self.user.clone(), request).await;
            if response.status().is_success() {
                return Ok(response);
            }
            let later = response.headers().get(RETRY_AFTER).and_then(|after| after.to_str().ok()?.parse().ok());
            match later.filter(|_| is_read && attempts < MAX_ATTEMPTS) {
                Some(seconds) => tokio::time::sleep(Duration::from_secs(seconds).min(MAX_BACKOFF)).await,
                None => return Err(failure(&whole(response).await?)),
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
        Ok(whole(self.begin(method, path, media, body).await?).await?.into_body())
    }

    async fn exchange(&self, method: Method, path: &str, document: Option<&Value>) -> Result<Value, Status> {
        let body = document.map(json::encode).unwrap_or_default().into();
        decoded(&self.send(method, path, (JSON, JSON), body).await?)
    }

    /// Gets a path. `accept` may select a special representation.
    pub async fn get(&self, path: &str, accept: &'static str) -> Result<Value, Status> {
        decoded(&self.send(Method::GET, path, (accept, JSON), Bytes::new()).await?)
    }

    /// Lists the metadata of the objects in a collection.
    pub async fn list_metadata(&self, path: &str) -> Result<Vec<Value>, Status> {
        let list = self.get(path, METADATA_LIST).await?;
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
        Ok(Watch::new(response.into_body()))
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
        self.send(Method::DELETE, path, (METADATA_LIST, JSON), body).await.map(|_| ())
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

fn decoded(body: &Bytes) -> Result<Value, Status> {
    json::decode(body).map_err(|error| Status::internal_error(format!("an answer that is no JSON: {error}")))
}

/// Reads a response's entire body.
async fn whole(response: http::Response<Body>) -> Result<http::Response<Bytes>, Status> {
    let (parts, body) = response.into_parts();
    let body = body.collect().await.map_err(|error| Status::internal_error(error.to_string()))?;
    Ok(http::Response::from_parts(parts, body.to_bytes()))
}

/// Returns the Status of an error response, derived from its code if the body is not a Status.
fn failure(response: &http::Response<Bytes>) -> Status {
    let status = json::decode(response.body()).ok().and_then(|body| Status::from_value(&body));
    status.unwrap_or_else(|| {
        let text = String::from_utf8_lossy(response.body());
        Status::generic(response.status().as_u16(), "", &GroupResource::default(), "", text.trim(), 0)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_that_is_not_served_is_not_found() {
        let answer = |code: u16, body: &'static str| {
            failure(
                &http::Response::builder().status(code).body(Bytes::from_static(body.as_bytes())).expect("an answer"),
            )
        };
        assert!(answer(404, "404 page not found\n").is_not_found());
        assert!(!answer(503, "service unavailable\n").is_not_found());
        let conflict = answer(
            409,
            r#"{"kind":"Status","apiVersion":"v1","metadata":{},"status":"Failure","message":"m","reason":"Conflict","code":409}"#,
        );
        assert_eq!((conflict.code, &*conflict.message), (409, "m"));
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
        let response = |code: u16, body: &str| {
            let mut response = http::Response::new(Bytes::copy_from_slice(body.as_bytes()));
            *response.status_mut() = http::StatusCode::from_u16(code).expect("a code");
            response
        };
        assert_eq!(failure(&response(429, "Too many requests\n")).code, 429);
        let sent = json::encode(&Status::conflict(&Default::default(), "x", "why").to_value());
        let status = failure(&response(409, std::str::from_utf8(&sent).expect("text")));
        assert!(status.is_conflict(), "{status:?}");
    }
}
