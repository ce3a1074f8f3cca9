//! Calls webhooks with JSON requests and responses.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use apimachinery::{
    Str, Value,
    meta::{duration::GoDuration, go_text},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, Response, Uri, header, uri::Scheme};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::Incoming;
use tokio::time::Instant;
use traces::Dial;

use super::{
    Asker, CallError, HttpsClient, Identity, OutboundBody, Resolver, ServerCertificates, ServiceRef, Trust,
    WebhookUsers,
    client::{full, webhook_client},
    client_span::ClientSpan,
    egress::Network,
    failure, metrics, redirect,
    tls::ClientError,
};

/// The maximum retries when a webhook asks to retry later (same as client-go).
const MAX_RETRIES: usize = 10;

/// The address of a webhook.
#[derive(Clone, Debug, PartialEq)]
pub enum WebhookTarget {
    /// A URL: `https://host:port/path`.
    Url(Str),
    /// A service in this cluster.
    Service {
        /// The service.
        service: ServiceRef,
        /// The URL path; empty for the root.
        path: Str,
    },
}

impl WebhookTarget {
    /// Reads the target from a `clientConfig`.
    fn of(config: &Value) -> Self {
        let Some(service) = config.get("service").filter(|s| s.as_object().is_some()) else {
            return WebhookTarget::Url(config.str_at(&["url"]).unwrap_or_default().into());
        };
        let text = |key: &str| Str::from(service.str_at(&[key]).unwrap_or_default());
        let port = service.get("port").and_then(Value::as_i64).and_then(|p| u16::try_from(p).ok()).unwrap_or(443);
        let service_ref = ServiceRef { namespace: text("namespace"), name: text("name"), port };
        WebhookTarget::Service { service: service_ref, path: text("path") }
    }

    /// Returns the host and port, if any.
    fn host(&self) -> Option<(String, u16)> {
        match self {
            WebhookTarget::Service { service, .. } => Some((service.server_name(), service.port)),
            WebhookTarget::Url(url) => {
                let url: Uri = url.parse().ok()?;
                Some((url.host()?.to_owned(), url.port_u16().unwrap_or(443)))
            }
        }
    }

    /// Returns the host and port for metrics: the configured ones, ignoring redirects.
    fn shown_host(&self) -> String {
        match self {
            WebhookTarget::Service { service, .. } => format!("{}:{}", service.server_name(), service.port),
            WebhookTarget::Url(url) => {
                let url = url.parse::<Uri>().ok();
                url.and_then(|url| url.authority().map(ToString::to_string)).unwrap_or_else(|| "none".to_owned())
            }
        }
    }
}

/// A webhook. Its client is created on the first call.
pub struct Webhook {
    target: WebhookTarget,
    shown_host: String,
    access: Access,
    services: Option<Arc<Resolver>>,
    /// Whether calls propagate the trace context.
    is_traced: bool,
    client: OnceLock<Result<HttpsClient, ClientError>>,
    certificates: ServerCertificates,
}

/// A callback that receives problems with a webhook's certificate as an audit annotation key and value.
type Annotate<'a> = &'a (dyn Fn(String, &'static str) + Sync);

/// The settings for verifying a webhook and authenticating to it.
#[derive(Default)]
pub(crate) struct Access {
    /// The PEM CA bundle; empty for the system roots.
    pub(crate) bundle: Vec<u8>,
    /// Whether any certificate is accepted.
    pub(crate) insecure: bool,
    /// The name required in its certificate; `None` uses the service name or the URL's host.
    pub(crate) server_name: Option<String>,
    /// The client certificate.
    pub(crate) identity: Option<Identity>,
    /// The dialer; `None` uses the service resolver's, or connects directly.
    pub(crate) dial: Option<Dial>,
    /// Headers that identify the caller. Sent only to the webhook, not to redirect targets.
    pub(crate) headers: HeaderMap,
}

/// The time and size limits of one call.
#[derive(Clone, Copy, Debug)]
pub struct Call {
    /// The overall timeout.
    pub timeout: Duration,
    /// The maximum response size, in bytes.
    pub limit: usize,
}

/// The destination of a call.
struct Address {
    /// The URL including the timeout, as shown in upstream's errors.
    shown: String,
    /// The name required in the certificate.
    host: String,
    /// The dialed address.
    dialled: String,
    uri: Uri,
}

impl Webhook {
    /// Creates a webhook. `bundle` holds the CAs for its certificate.
    pub fn new(target: WebhookTarget, bundle: Vec<u8>, services: Arc<Resolver>) -> Self {
        let webhook = Webhook::with_access(target, Access { bundle, ..Access::default() }, Some(services));
        Webhook { is_traced: true, ..webhook }
    }

    pub(crate) fn with_access(target: WebhookTarget, access: Access, services: Option<Arc<Resolver>>) -> Self {
        let certificates = ServerCertificates::new(Asker::Webhooks);
        let shown_host = target.shown_host();
        Webhook { target, shown_host, access, services, is_traced: false, client: OnceLock::new(), certificates }
    }

    /// Creates a webhook from the `clientConfig` of a webhook configuration or custom resource definition.
    pub fn of_config(config: &Value, services: Arc<Resolver>) -> Self {
        let bundle = STANDARD.decode(config.str_at(&["caBundle"]).unwrap_or_default()).unwrap_or_default();
        Webhook::new(WebhookTarget::of(config), bundle, services)
    }

    /// Creates a webhook from its configuration, authenticating as the user that matches its host.
    pub fn of_config_as(config: &Value, services: Arc<Resolver>, users: Option<&WebhookUsers>) -> Self {
        let mut webhook = Webhook::of_config(config, services);
        let user = users.and_then(|users| {
            let (host, port) = webhook.target.host()?;
            users.of(&host, port)
        });
        if let Some(user) = user {
            webhook.access.identity = user.identity.clone();
            webhook.access.headers = user.headers.clone();
        }
        webhook
    }

    /// Sends a document and returns the response body, following redirects. Retries when the webhook asks to, as time
    /// allows.
    ///
    /// # Errors
    /// Returns the upstream client's message, and how the failure can be handled.
    pub async fn call(&self, document: impl Into<Bytes>, call: Call) -> Result<Bytes, CallError> {
        self.call_noting(document, call, &|_, _| ()).await
    }

    /// Like [`Webhook::call`], but reports problems with the webhook's certificate for the audit log.
    ///
    /// # Errors
    /// See [`Webhook::call`].
    pub async fn call_noting(
        &self,
        document: impl Into<Bytes>,
        call: Call,
        annotate: Annotate<'_>,
    ) -> Result<Bytes, CallError> {
        let (document, begun) = (document.into(), Instant::now());
        let answer = self.call_patiently(document, call, annotate).await;
        metrics::took(&Method::POST, &self.shown_host, begun.elapsed());
        if let Ok(answer) = &answer {
            metrics::received(&Method::POST, &self.shown_host, answer.len());
        }
        answer
    }

    async fn call_patiently(&self, document: Bytes, call: Call, annotate: Annotate<'_>) -> Result<Bytes, CallError> {
        let deadline = Instant::now() + call.timeout;
        for _ in 0..MAX_RETRIES {
            match self.follow(&document, call, deadline, annotate).await {
                Err(error) if let Some(pause) = error.pause() => {
                    let until = Instant::now() + pause;
                    if until >= deadline {
                        return Err(error);
                    }
                    tokio::time::sleep_until(until).await;
                }
                done => return done,
            }
        }
        self.follow(&document, call, deadline, annotate).await
    }

    async fn follow(
        &self,
        document: &Bytes,
        call: Call,
        deadline: Instant,
        annotate: Annotate<'_>,
    ) -> Result<Bytes, CallError> {
        let mut hop = Hop { url: self.shown(call.timeout), method: Method::POST, with_body: true };
        for requests in 1.. {
            let (response, address) = self.send(&hop, requests == 1, document, deadline, annotate).await?;
            let next = redirect::next(&response, &hop.url, &hop.method, requests);
            match next.map_err(|(url, why)| CallError::of_answer(failed(&url, why)))? {
                None => return read(response, &address, call.limit, deadline).await,
                Some(next) => {
                    hop = Hop { url: next.url, method: next.method, with_body: next.with_body && hop.with_body };
                }
            }
        }
        Err(CallError::of_answer("the webhook sends on without an end"))
    }

    async fn send(
        &self,
        hop: &Hop,
        is_first: bool,
        document: &Bytes,
        deadline: Instant,
        annotate: Annotate<'_>,
    ) -> Result<(Response<Incoming>, Address), CallError> {
        let failed = |why: String| CallError::of_answer(failed(&hop.url, why));
        if let (WebhookTarget::Service { .. }, Some(services)) = (&self.target, &self.services) {
            services.ready().await.map_err(|error| failed(format!("cannot read services: {error}")))?;
        }
        let address = self.address(&hop.url).map_err(failed)?;
        let client = self.client.get_or_init(|| self.connect()).as_ref().map_err(|why| failed(why.to_string()))?;
        let body = if hop.with_body { document.clone() } else { Bytes::new() };
        let mut request = request(&address, &hop.method, body).map_err(failed)?;
        if is_first {
            request.headers_mut().extend(self.access.headers.clone());
        }
        let span = match self.is_traced {
            true => ClientSpan::begin(&hop.method, request.headers_mut(), &hop.url),
            false => ClientSpan::default(),
        };
        let bytes = if hop.with_body { document.len() } else { 0 };
        let answer = tokio::time::timeout_at(deadline, client.request(request)).await;
        let code = answer.as_ref().ok().and_then(|answer| answer.as_ref().ok()).map(Response::status);
        metrics::sent(&hop.method, &self.shown_host, bytes, code);
        match answer {
            Ok(Ok(response)) => {
                span.answered(response.status());
                self.certificates.answered(&address.host, annotate);
                Ok((response, address))
            }
            Ok(Err(error)) => {
                let why = failure::transport(&error, &address.host, &address.dialled);
                span.failed(&why);
                self.certificates.failed(&address.host, &why, annotate);
                Err(CallError::of_transport(self::failed(&hop.url, why), &error))
            }
            Err(_) => {
                span.failed("context deadline exceeded");
                Err(CallError::timeout(self::failed(&hop.url, "context deadline exceeded".to_owned())))
            }
        }
    }

    /// Checks that the webhook's client can be built.
    pub(crate) fn check(&self) -> Result<(), ClientError> {
        self.client.get_or_init(|| self.connect()).as_ref().map(|_| ()).map_err(Clone::clone)
    }

    /// Returns the dialer. Services use the cluster network and URLs the control plane network.
    fn dial(&self) -> Option<&Dial> {
        let of_services = self.services.as_ref().and_then(|services| {
            let network = match &self.target {
                WebhookTarget::Service { .. } => Network::Cluster,
                WebhookTarget::Url(_) => Network::ControlPlane,
            };
            services.egress.to(network)
        });
        self.access.dial.as_ref().or(of_services)
    }

    fn connect(&self) -> Result<HttpsClient, ClientError> {
        let Access { bundle, insecure, server_name, identity, .. } = &self.access;
        let trust = match bundle.is_empty() {
            _ if *insecure => Trust::Anybody,
            true => Trust::System,
            false => Trust::Bundle(bundle),
        };
        let name = match &self.target {
            WebhookTarget::Service { service, .. } => Some(service.server_name()),
            WebhookTarget::Url(_) => server_name.clone(),
        };
        webhook_client(self.dial(), trust, name, identity.as_ref(), &self.certificates)
    }

    /// Returns the URL of a call.
    fn shown(&self, timeout: Duration) -> String {
        let base = match &self.target {
            WebhookTarget::Url(url) => url.to_string(),
            WebhookTarget::Service { service, path } => {
                let slash = if path.is_empty() || path.starts_with('/') { "" } else { "/" };
                format!("https://{}:{}{slash}{path}", service.server_name(), service.port)
            }
        };
        let timeout = GoDuration { nanoseconds: i64::try_from(timeout.as_nanos()).unwrap_or(i64::MAX) };
        format!("{base}?timeout={timeout}")
    }

    fn address(&self, shown: &str) -> Result<Address, String> {
        let uri: Uri = shown.parse().map_err(|e: http::uri::InvalidUri| e.to_string())?;
        let default = if uri.scheme() == Some(&Scheme::HTTP) { 80 } else { 443 };
        let (host, port) = (uri.host().unwrap_or("").to_owned(), uri.port_u16().unwrap_or(default));
        let own = |service: &ServiceRef| host == service.server_name() && port == service.port;
        let service = match &self.target {
            WebhookTarget::Service { service, .. } if own(service) => service,
            _ => return Ok(Address { shown: shown.to_owned(), dialled: format!("{host}:{port}"), host, uri }),
        };
        let services = self.services.as_ref().ok_or("services are not known here")?;
        let (to, port) = services.resolve(service).map_err(|why| why.to_string())?;
        let to = if to.contains(':') { format!("[{to}]") } else { to };
        let path = uri.path_and_query().map_or("/", |p| p.as_str());
        let uri = format!("https://{to}:{port}{path}").parse().map_err(|e: http::uri::InvalidUri| e.to_string())?;
        Ok(Address { shown: shown.to_owned(), dialled: format!("{to}:{port}"), host, uri })
    }
}

/// One request of a call.
struct Hop {
    url: String,
    method: Method,
    with_body: bool,
}

/// Formats a failure like Go's client, which always reports the method of the first request.
fn failed(url: &str, why: String) -> String {
    format!("Post {}: {why}", go_text::quote(url))
}

/// Reads the body of a successful response.
async fn read(
    response: Response<Incoming>,
    address: &Address,
    limit: usize,
    deadline: Instant,
) -> Result<Bytes, CallError> {
    let code = response.status();
    let pause = failure::retry_after(&response);
    let content_type = response.headers().get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let content_type = content_type.unwrap_or_default().to_owned();
    let unread =
        |why: &str| format!("unexpected error when reading response body. Please retry. Original error: {why}");
    let body = Limited::new(response.into_body(), limit).collect();
    let body = match tokio::time::timeout_at(deadline, body).await {
        Ok(Ok(body)) => body.to_bytes(),
        Ok(Err(error)) if error.is::<LengthLimitError>() => {
            return Err(CallError::of_answer(format!("the response is larger than {limit} bytes")));
        }
        Ok(Err(error)) => {
            let why = failure::transport(&*error, &address.host, &address.dialled);
            return Err(CallError::of_answer(unread(if why == "EOF" { "unexpected EOF" } else { &why })));
        }
        Err(_) => return Err(CallError::timeout(unread("context deadline exceeded"))),
    };
    match code.as_u16() {
        200..=206 if body.is_empty() => {
            let named = if content_type.is_empty() { "application/json" } else { &content_type };
            let why = format!("0-length response with status code: {} and content type: {named}", code.as_u16());
            Err(CallError::empty_response(why))
        }
        200..=206 => Ok(body),
        code => Err(CallError::of_status(code, &content_type, &body, pause)),
    }
}

fn request(address: &Address, method: &Method, document: Bytes) -> Result<Request<OutboundBody>, String> {
    let shown: Uri = address.shown.parse().map_err(|e: http::uri::InvalidUri| e.to_string())?;
    let host = shown.authority().and_then(|a| HeaderValue::from_str(a.as_str()).ok());
    let mut request = Request::builder()
        .method(method)
        .uri(address.uri.clone())
        .header(header::ACCEPT, "application/json, */*")
        .header(header::CONTENT_TYPE, "application/json")
        .header(header::USER_AGENT, "kube-apiserver-admission")
        .body(full(document))
        .map_err(|e| e.to_string())?;
    if let Some(host) = host {
        request.headers_mut().insert(header::HOST, host);
    }
    Ok(request)
}
