//! Calls webhooks with JSON requests and responses.

mod health;
mod registered;
mod target;

use std::{
    fmt::Display,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use apimachinery::{
    Value,
    meta::{duration::GoDuration, go_text},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use histograms::owned::Owner;
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri, header};
use net::Dial;
use parking_lot::Mutex;
use reload::Watched;
use server_local::ServerLocal;
use tokio::time::Instant;

pub use self::{health::WebhookHealth, target::WebhookTarget};
use crate::{
    authenticator::Authenticator,
    balancer::Balancer,
    body::{self, OutboundBody, ReadError},
    certificates::{Asker, ServerCertificates},
    client::{self, Direct, HttpsClient, Kind},
    client_span::ClientSpan,
    connector::expiry::ExpiryTracker,
    environment::Environment,
    failure::{self, CallError},
    forward_proxy::{Proxies, ProxyUrl},
    metrics, redirect,
    service::Services,
    tcp::host_and_port,
    tls::{ClientError, Identity, Trust},
    unanswered::UnansweredGuard,
};

/// The maximum retries when a webhook asks to retry later (same as client-go).
const MAX_RETRIES: usize = 10;

static RESOLVES_FIRST: ServerLocal<AtomicBool> = ServerLocal::new(AtomicBool::default);

/// A webhook. Its client is created on the first call.
pub struct Webhook {
    target: WebhookTarget,
    /// The scheme and host of its URL.
    origin: String,
    path: String,
    shown_host: String,
    _series: Owner,
    access: Access,
    authenticator: Authenticator,
    services: Option<Arc<dyn Services>>,
    /// The endpoints of its Service, if it has one.
    balancer: Option<Balancer>,
    /// Whether calls propagate the trace context.
    is_traced: bool,
    client: Mutex<Option<Built>>,
    certificates: ServerCertificates,
    /// That of its earlier configuration, until it has a client. An edit would otherwise end the warning of an idle webhook.
    inherited_expiry: Mutex<Option<Arc<ExpiryTracker>>>,
    last_call: health::LastCall,
    /// What was passed to [`Webhook::record`] lately.
    pub outcomes: histograms::recent::Outcomes,
    pub(crate) user_agent: &'static str,
}

/// A client, and the CAs and client certificate that it was built with.
struct Built {
    bundle: Arc<Vec<u8>>,
    identity: Option<Arc<Identity>>,
    client: Result<HttpsClient, ClientError>,
}

/// A callback that receives problems with a webhook's certificate as an audit annotation key and value.
type Annotate<'a> = &'a (dyn Fn(String, &'static str) + Sync);

/// The settings for reaching and verifying a webhook.
pub(crate) struct Access {
    /// The PEM CA bundle; empty for the system roots.
    pub(crate) bundle: Watched<Vec<u8>>,
    /// Whether any certificate is accepted.
    pub(crate) insecure: bool,
    /// The name required in its certificate; `None` uses the URL's host.
    pub(crate) server_name: Option<String>,
    /// The dialer; `None` uses TCP.
    pub(crate) dial: Option<Dial>,
    /// The forward proxy; `None` uses the environment's.
    pub(crate) proxy: Option<ProxyUrl>,
    pub(crate) allows_http2: bool,
    pub(crate) accepts_gzip: bool,
}

impl Access {
    fn trust<'a>(&self, bundle: &'a [u8]) -> Trust<'a> {
        match bundle {
            _ if self.insecure => Trust::Anybody,
            [] => Trust::System,
            _ => Trust::Bundle(bundle),
        }
    }
}

/// The time and size limits of one call.
#[derive(Clone, Copy, Debug)]
pub struct Call {
    /// The overall timeout.
    pub timeout: Duration,
    /// The maximum response size, in bytes.
    pub limit: usize,
}

impl Webhook {
    /// Makes this server resolve a webhook's service before it chooses a forward proxy (the feature gate
    /// WebhookRoundTripLoadBalancing). A call without a proxy always picks its own endpoint.
    pub fn resolve_before_proxying() {
        RESOLVES_FIRST.get().store(true, Relaxed);
    }

    pub(crate) fn with_access(target: WebhookTarget, access: Access) -> Self {
        let (origin, path) = target.origin_and_path();
        let shown_host = target.shown_host();
        let expiry =
            ExpiryTracker::find(&shown_host, access.server_name.as_deref(), access.trust(&access.bundle.current()));
        Webhook {
            inherited_expiry: Mutex::new(expiry),
            balancer: None,
            _series: metrics::owner(&shown_host),
            certificates: ServerCertificates::new(Asker::Webhooks).with_expiry(shown_host.clone()),
            shown_host,
            target,
            origin,
            path,
            access,
            authenticator: Authenticator::default(),
            services: None,
            is_traced: false,
            client: Mutex::default(),
            last_call: health::LastCall::default(),
            outcomes: Default::default(),
            user_agent: "kube-apiserver-admission",
        }
    }

    /// Sets the credentials. `cluster` describes the server to a credential plugin, and is given the CAs here.
    pub(crate) fn authenticated(self, authenticator: Authenticator, mut cluster: Value) -> Self {
        let bundle = self.access.bundle.current();
        if !bundle.is_empty() {
            cluster.set(&["certificate-authority-data"], STANDARD.encode(&*bundle));
        }
        Webhook { authenticator: authenticator.for_cluster(cluster), ..self }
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
        let guard = UnansweredGuard::new(|| self.record(Some("no response before the client gave up")));
        let answer = self.call_patiently(document, call, annotate).await;
        guard.disarm();
        metrics::took(&Method::POST, &self.shown_host, begun.elapsed());
        if let Ok(answer) = &answer {
            metrics::received(&Method::POST, &self.shown_host, answer.len());
        }
        answer
    }

    /// Records the outcome of a call for [`Webhook::health`]. Only the caller knows whether a response was usable.
    pub fn record(&self, error: Option<&str>) {
        self.last_call.set(error);
        self.outcomes.record(error);
    }

    /// Returns what is known of the webhook without calling it.
    pub fn health(&self) -> WebhookHealth {
        self.last_call.health(|| match (&self.target, &self.services) {
            _ if self.target.is_api_server() => None,
            (WebhookTarget::Service { service, .. }, Some(services)) => services.fault(service),
            _ => None,
        })
    }

    /// Sends a GET for a path below the webhook's URL, and returns the response before its body.
    pub(crate) async fn get(&self, path: &str, deadline: Instant) -> Result<Response<OutboundBody>, CallError> {
        self.request(Method::GET, path, &Bytes::new(), deadline).await
    }

    /// Like [`Webhook::get`], but also for a POST or a PATCH.
    pub(crate) async fn request(
        &self,
        method: Method,
        path: &str,
        document: &Bytes,
        deadline: Instant,
    ) -> Result<Response<OutboundBody>, CallError> {
        let url = format!("{}{}{path}", self.origin, self.path.trim_end_matches('/'));
        let verb = match method {
            Method::POST => "Post",
            Method::PATCH => "Patch",
            _ => "Get",
        };
        self.send(&Hop { url, method, with_body: true, verb }, document, deadline, &|_, _| ()).await
    }

    /// Returns its host, as the label `host` of client-go's metrics has it.
    pub fn host(&self) -> &str {
        &self.shown_host
    }

    /// Checks that the webhook's server completes a handshake, by the route and with the TLS settings of a call. It
    /// sends no request.
    ///
    /// # Errors
    /// The connection or the handshake fails.
    pub async fn probe(&self, timeout: Duration) -> Result<(), CallError> {
        let shaken = tokio::time::timeout(timeout, self.handshake()).await;
        shaken.unwrap_or_else(|_| Err(CallError::timeout("context deadline exceeded")))
    }

    #[boxed::future]
    async fn handshake(&self) -> Result<(), CallError> {
        let services = self.services.as_deref();
        if self.target.is_api_server() && services.is_some_and(|it| it.egress().loopback().is_some()) {
            return Ok(());
        }
        let presented = self.authenticator.present().await.map_err(CallError::of_answer)?;
        let client = self.client(presented.identity).map_err(CallError::of_answer)?;
        let mut request = Request::get(&self.origin).body(Bytes::new()).map_err(CallError::of_answer)?;
        self.route(&client, services, &mut request).await.map_err(CallError::of_answer)?;
        client.probe(&request).await.map_err(|error| {
            let (host, port) = host_and_port(request.uri());
            CallError::of_transport(failure::transport(&error, host, &format!("{host}:{port}")), &error)
        })
    }

    #[boxed::future]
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
        let timeout = GoDuration { nanoseconds: i64::try_from(call.timeout.as_nanos()).unwrap_or(i64::MAX) };
        let url = format!("{}{}?timeout={timeout}", self.origin, self.path);
        let mut hop = Hop { url, method: Method::POST, with_body: true, verb: "Post" };
        for requests in 1.. {
            let response = self.send(&hop, document, deadline, annotate).await?;
            let next = redirect::next(&response, &hop.url, &hop.method, requests);
            match next.map_err(|(url, why)| CallError::of_answer(failed(hop.verb, &url, why)))? {
                None => return read(response, call.limit, deadline).await,
                Some(next) => {
                    hop = Hop { url: next.url, method: next.method, with_body: next.with_body && hop.with_body, ..hop };
                }
            }
        }
        Err(CallError::of_answer("too many redirects"))
    }

    /// Sends one request, with its span and metrics.
    async fn send(
        &self,
        hop: &Hop,
        document: &Bytes,
        deadline: Instant,
        annotate: Annotate<'_>,
    ) -> Result<Response<OutboundBody>, CallError> {
        let body = if hop.with_body { document.clone() } else { Bytes::new() };
        let bytes = body.len();
        let mut request = request(hop, self.user_agent, body).map_err(|why| hop.failed(why))?;
        let host = request.uri().host().unwrap_or_default().to_owned();
        let span = match self.is_traced {
            true => ClientSpan::begin(&hop.method, request.headers_mut(), &hop.url),
            false => ClientSpan::default(),
        };
        let answer = tokio::time::timeout_at(deadline, self.exchange(hop, request, deadline)).await;
        let answer =
            answer.unwrap_or_else(|_| Err(CallError::timeout(failed(hop.verb, &hop.url, "context deadline exceeded"))));
        metrics::sent(&hop.method, &self.shown_host, bytes, answer.as_ref().ok().map(Response::status));
        match &answer {
            Ok(response) => {
                span.answered(response.status());
                self.certificates.answered(&host, annotate);
            }
            Err(error) => {
                let text = error.to_string();
                let why = text.strip_prefix(&failed(hop.verb, &hop.url, "")).unwrap_or(&text);
                span.failed(why);
                self.certificates.failed(&host, why, annotate);
            }
        }
        answer
    }

    /// Authenticates and routes a request, and waits for the response's head.
    async fn exchange(
        &self,
        hop: &Hop,
        mut request: Request<Bytes>,
        deadline: Instant,
    ) -> Result<Response<OutboundBody>, CallError> {
        // Headers that identify the caller do not follow a redirect to another server.
        let is_own = hop.url.strip_prefix(&self.origin).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        let services = self.services.as_deref().filter(|_| is_own);
        if let Some(loopback) = services.filter(|_| self.target.is_api_server()).and_then(|s| s.egress().loopback()) {
            return loopback.send(request).await.map_err(|why| hop.failed(why));
        }
        let presented = self.authenticator.present().await.map_err(|why| hop.failed(why))?;
        let client = self.client(presented.identity).map_err(|why| hop.failed(why))?;
        if is_own {
            request.headers_mut().extend(presented.headers);
        }
        if self.access.accepts_gzip {
            request.headers_mut().insert(header::ACCEPT_ENCODING, HeaderValue::from_static("gzip"));
        }
        let endpoints = self.route(&client, services, &mut request).await.map_err(|why| hop.failed(why))?;
        let response = client.send_buffered(request, endpoints, deadline - Instant::now()).await;
        let response = response.map_err(|error| CallError::of_transport(failed(hop.verb, &hop.url, &error), &error))?;
        if let Some(issued) = presented.issued.filter(|_| is_own && response.status() == StatusCode::UNAUTHORIZED) {
            issued.reject();
        }
        Ok(response.map(|answer| body::boxed(answer.checked())))
    }

    /// Points a request at an endpoint of the webhook's Service, and returns the balancer that chose it.
    async fn route(
        &self,
        client: &HttpsClient,
        services: Option<&dyn Services>,
        request: &mut Request<Bytes>,
    ) -> Result<Option<&Balancer>, String> {
        let (Some(balancer), Some(services)) = (&self.balancer, services) else { return Ok(None) };
        let (resolves_first, has_router) = (RESOLVES_FIRST.get().load(Relaxed), services.egress().router().is_some());
        if !resolves_first && !has_router && client.is_proxied(request.uri()) {
            // The forward proxy is chosen by the service's name, and resolves that name itself.
            return Ok(None);
        }
        services.loaded().await.map_err(|error| format!("cannot read services: {error}"))?;
        resolve(balancer, request)?;
        if !resolves_first || has_router {
            request.extensions_mut().insert(Direct);
        }
        Ok(Some(balancer))
    }

    /// Checks that the webhook's client can be built.
    pub(crate) fn check(&self) -> Result<(), ClientError> {
        self.client(self.authenticator.identity()).map(drop)
    }

    /// Returns the client for the current CAs and this certificate. Each change starts with new connections.
    fn client(&self, identity: Option<Arc<Identity>>) -> Result<HttpsClient, ClientError> {
        let bundle = self.access.bundle.current();
        let mut built = self.client.lock();
        match &*built {
            Some(built) if Arc::ptr_eq(&built.bundle, &bundle) && built.identity == identity => built.client.clone(),
            _ => {
                let client = self.build(&bundle, identity.as_deref());
                *self.inherited_expiry.lock() = None;
                *built = Some(Built { bundle, identity, client: client.clone() });
                client
            }
        }
    }

    fn build(&self, bundle: &[u8], identity: Option<&Identity>) -> Result<HttpsClient, ClientError> {
        let access = &self.access;
        let trust = access.trust(bundle);
        let mut environment = Environment::current();
        environment.allows_http2 &= access.allows_http2;
        if let Some(proxy) = &access.proxy {
            environment.proxies = Arc::new(Proxies::always(proxy.clone()));
        }
        // A webhook may redirect to a URL without TLS.
        let kind = Kind { plain: true, certificates: Some(&self.certificates), environment: Some(environment) };
        client::build(access.dial.as_ref(), trust, access.server_name.clone(), identity, kind)
    }
}

/// Points a request at an address of the service that it names.
fn resolve(balancer: &Balancer, request: &mut Request<Bytes>) -> Result<(), String> {
    let address = balancer.pick()?;
    let path = request.uri().path_and_query().map_or("/", |p| p.as_str());
    let uri = format!("https://{address}{path}").parse::<Uri>().map_err(|e| e.to_string())?;
    let named = std::mem::replace(request.uri_mut(), uri);
    if let Some(host) = named.authority().and_then(|a| HeaderValue::from_str(a.as_str()).ok()) {
        request.headers_mut().insert(header::HOST, host);
    }
    Ok(())
}

/// One request of a call.
struct Hop {
    url: String,
    method: Method,
    with_body: bool,
    /// The first request's method, as errors name it.
    verb: &'static str,
}

impl Hop {
    fn failed(&self, why: impl Display) -> CallError {
        CallError::of_answer(failed(self.verb, &self.url, why))
    }
}

/// Formats a failure like Go's client, which always reports the method of the first request.
fn failed(verb: &str, url: &str, why: impl Display) -> String {
    format!("{verb} {}: {why}", go_text::quote(url))
}

/// Reads the body of a successful response.
pub(crate) async fn read(
    response: Response<OutboundBody>,
    limit: usize,
    deadline: Instant,
) -> Result<Bytes, CallError> {
    let code = response.status();
    let pause = failure::retry_after(&response);
    let content_type = response.headers().get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let content_type = content_type.unwrap_or_default().to_owned();
    let body = read_body(response, limit, deadline).await?;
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

/// Reads the body of any response.
pub(crate) async fn read_body(
    response: Response<OutboundBody>,
    limit: usize,
    deadline: Instant,
) -> Result<Bytes, CallError> {
    let unread =
        |why: &str| format!("unexpected error when reading response body. Please retry. Original error: {why}");
    match tokio::time::timeout_at(deadline, body::read(response, limit)).await {
        Ok(Ok(body)) => Ok(body),
        Ok(Err(ReadError::TooLarge)) => Err(CallError::of_answer(format!("the response is larger than {limit} bytes"))),
        Ok(Err(ReadError::Failed(error))) => {
            let why = failure::transport(&*error, "", "");
            Err(CallError::of_answer(unread(if why == "EOF" { "unexpected EOF" } else { &why })))
        }
        Err(_) => Err(CallError::timeout(unread("context deadline exceeded"))),
    }
}

fn request(hop: &Hop, user_agent: &str, document: Bytes) -> Result<Request<Bytes>, http::Error> {
    let media_type = if hop.method == Method::PATCH { "application/merge-patch+json" } else { "application/json" };
    Request::builder()
        .method(&hop.method)
        .uri(hop.url.as_str())
        .header(header::ACCEPT, "application/json, */*")
        .header(header::CONTENT_TYPE, media_type)
        .header(header::USER_AGENT, user_agent)
        .body(document)
}
