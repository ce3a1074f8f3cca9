//! The request pipeline: the filters that every request passes, in order, before it reaches the server chain.
//!
//! resolve → panic → deadline → CORS → authenticate → trace → audit → impersonate → not ready → concurrency →
//! authorize → the chain

mod audit;
pub mod authenticate;
mod authentication_metrics;
mod authorize;
mod compress;
mod concurrency;
mod cors;
mod deadline;
mod impersonate;
mod internal;
mod not_ready;
mod panic;
mod trace;

use std::{
    pin::pin,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use ::audit::{Auditor, Layer, Recorder};
use apimachinery::{
    Str,
    codec::Media,
    meta::status::Status,
    request::{Query, strict_percent_decode},
};
use auth::{Authorizer, Decision, User, header_text};
pub use authenticate::{Anonymous, Authentication};
pub use authentication_metrics::AuthenticationMetrics;
use authn::TokenNotes;
pub use concurrency::{Concurrency, WatchSeat};
pub use cors::{Cors, OriginError};
use http::{HeaderName, HeaderValue, header::CONNECTION};
use hyper::body::Incoming;
pub use impersonate::Impersonation;
use tokio_util::sync::CancellationToken;
use traces::Tracer;
use tracing::Instrument;

use crate::{
    body::Body,
    delegation::GenericServer,
    metrics::{Laps, Metrics, PipelineStep, Turn, step_took},
    negotiate::ServesCbor,
    request::{Request, RequestBody, RequestParts, Rest, mend_headers, waits_to_send},
    response::{self, NO_CACHE, Response},
    transport::{Lasting, Lifecycle, LongTarget, Peer},
};

/// The entry point to the server chain.
pub struct Pipeline {
    /// The first server in the delegation chain.
    pub front: Arc<GenericServer>,
    /// The auditor, if auditing is enabled.
    pub auditor: Option<Arc<Auditor>>,
    /// The authentication step.
    pub authentication: Authentication,
    /// The tracer, which samples requests and exports spans.
    pub tracer: Option<Tracer>,
    /// The impersonation step.
    pub impersonation: Impersonation,
    /// The authorizer.
    pub authorizer: Arc<dyn Authorizer>,
    /// Whether authorizers receive the selectors of collection requests (the AuthorizeWithSelectors gate).
    pub authorizes_selectors: bool,
    /// Concurrency limits and queuing.
    pub concurrency: Concurrency,
    /// Canceled when the server first becomes ready. Set only if requests are rejected until then.
    pub ready: Option<CancellationToken>,
    /// The origins allowed to make browser requests.
    pub cors: Option<Cors>,
    /// The timeout for requests other than watches and streams.
    pub request_timeout: Duration,
    /// Whether large responses are compressed for clients that accept gzip.
    pub compress: bool,
    /// Whether CBOR bodies are supported.
    pub serves_cbor: bool,
    /// Whether unauthenticated HTTP/2 connections are closed after each response (the UnauthenticatedHTTP2DOSMitigation
    /// gate).
    pub parts_with_strangers: bool,
    /// Request metrics.
    pub metrics: Arc<Metrics>,
    /// The server's shutdown state.
    pub lifecycle: Lifecycle,
}

thread_safe::prove! {
    Pipeline {
        front, auditor, authentication, tracer, impersonation, authorizer, authorizes_selectors, concurrency, ready,
        cors, request_timeout, compress, serves_cbor, parts_with_strangers, metrics, lifecycle
    }
}

const AUDIT_ID: HeaderName = HeaderName::from_static("audit-id");

impl Pipeline {
    /// Handles one request.
    pub async fn handle(self: Arc<Self>, request: http::Request<Incoming>) -> http::Response<Body> {
        let (parts, body) = request.into_parts();
        let (body, rest) = RequestBody::new(body);
        self.accept(parts, body, rest).await
    }

    /// Handles a request with a body from any source. `rest` receives the unread part of a client's body.
    async fn accept(
        self: Arc<Self>,
        mut parts: http::request::Parts,
        body: RequestBody,
        rest: Option<Arc<Rest>>,
    ) -> http::Response<Body> {
        let received = Instant::now();
        mend_headers(&mut parts.headers);
        let long = parts.extensions.get::<LongTarget>();
        match long.map(|long| long.uri(&parts.uri)) {
            Some(Some(uri)) => parts.uri = uri,
            Some(None) => return response::text(http::StatusCode::URI_TOO_LONG, "414 URI Too Long"),
            None => {}
        }
        let Some(path) = strict_percent_decode(parts.uri.path()) else {
            return response::text(http::StatusCode::BAD_REQUEST, "400 Bad Request");
        };
        let path = String::from_utf8_lossy(&path);
        let query = Query::parse(long.map(LongTarget::query).or(parts.uri.query()).unwrap_or(""));
        let mut info = apimachinery::request::resolve(parts.method.as_str(), &path, &query);
        if !self.authorizes_selectors {
            info.forget_selectors();
        }
        let audit_id = audit_id(&parts.headers);
        // Over HTTP/1.1, reading the body would tell a waiting client to send it.
        let is_withheld = waits_to_send(&parts.headers);
        let rest = rest.filter(|_| !is_withheld || parts.version == http::Version::HTTP_2);
        let mut request = Request::from(RequestParts {
            method: parts.method,
            uri: parts.uri,
            headers: parts.headers,
            query,
            info,
            user: anonymous(),
            authorizer: self.authorizer.clone(),
            audit: audit::recorder(self.auditor.as_ref(), &audit_id, received),
            audit_id,
            deadline: None,
            body: Some(body),
            extensions: parts.extensions,
        });
        request.extensions.insert(self.lifecycle.clone());
        request.extensions.insert(self.metrics.clone());
        if self.serves_cbor {
            request.extensions.insert(ServesCbor);
        }
        let (audit_id, method, path) = (&*request.audit_id, request.method.as_str(), &*request.info.path);
        let span = tracing::info_span!("request", audit_id, method, path);
        self.answer(request, received, rest).instrument(span).await
    }

    async fn answer(
        self: Arc<Self>,
        mut request: Request,
        received: Instant,
        rest: Option<Arc<Rest>>,
    ) -> http::Response<Body> {
        let wanted = response::negotiated(&request);
        let is_cbor = wanted.is_some_and(|wanted| wanted.media == Media::Cbor);
        let wanted_early = if is_cbor { response::negotiated_early(&request) } else { wanted };
        let is_resource = request.info.is_resource;
        let label = self.metrics.start(&request);
        let (audit_id, audit) = (request.audit_id.clone(), request.audit.clone());
        let origin = request.header(http::header::ORIGIN).map(str::to_owned);
        let compress = self.compress && compress::allowed(&request);
        let extra_space = authenticate::has_extra_space(&request);
        let is_withheld = waits_to_send(&request.headers);
        // Pin here and pass by reference, as below: a future passed by value is stored twice in its caller, and these
        // futures hold all of a request's state.
        let seen = Seen { trace: trace::Trace::begin(self.tracer.as_ref(), &mut request, received), ..Seen::default() };
        let caught = panic::catch(pin!(seen.trace.within(pin!(self.clone().steps(request, received, &seen))))).await;
        let (outcome, panicked) = match caught {
            Ok(outcome) => (outcome, None),
            Err(panic) => (Err(panic::status()), Some(panic)),
        };
        if let Some(rest) = rest {
            rest.drain(is_withheld).await;
        }
        let made = audit.is_on().then(Instant::now);
        let mut response = match outcome {
            Ok(response) => response,
            Err(status) => {
                if seen.deadline.get().copied().flatten().is_some_and(|deadline| deadline <= Instant::now()) {
                    seen.ended.get_or_init(|| ());
                }
                let wanted = if is_resource && seen.turn().served { wanted } else { wanted_early };
                seen.trace.serialized(response::refusal(&status, response::or_indented(wanted)))
            }
        };
        if let Some(lasting) = seen.lasting() {
            response.extensions_mut().insert(lasting);
        }
        if extra_space {
            response = response::add_warnings(response, &[authenticate::EXTRA_SPACE.to_owned()]);
        }
        if let Some(notes) = seen.token_notes.get() {
            response = response::add_warnings(response, &notes.warnings);
        }
        if let Some(made) = made {
            let patience = self.patience();
            response =
                seen.answered((audit.clone(), made), wanted.is_some(), panicked, patience).record(response).await;
        }
        response = label.watch_over(response);
        if compress {
            response = compress::compress(response);
        }
        let headers = response.headers_mut();
        if let Ok(value) = HeaderValue::from_bytes(audit_id.as_bytes()) {
            headers.insert(AUDIT_ID, value);
        }
        if seen.is_stranger.get() == Some(&true) {
            headers.insert(CONNECTION, HeaderValue::from_static("close"));
        }
        headers.entry(http::header::CACHE_CONTROL).or_insert(NO_CACHE);
        if let Some(admitted) = seen.admitted.get() {
            admitted.mark(headers);
        }
        if let (Some(cors), Some(origin)) = (&self.cors, origin) {
            cors.mark(&origin, headers);
        }
        label.finish(&response, received.elapsed(), &Turn { waited: audit.waited(), ..seen.turn() });
        tracing::debug!(status = response.status().as_u16(), elapsed = ?received.elapsed(), "request completed");
        let response = seen.trace.answered(response);
        match seen.admitted.into_inner().and_then(concurrency::Admitted::lasting) {
            Some(place) => response.map(|body| body.holding(place)),
            None => response,
        }
    }

    /// Returns the audit backend deadline for a request that has no deadline of its own.
    fn patience(&self) -> Instant {
        Instant::now() + self.request_timeout
    }

    /// Runs the steps in order. Each either passes the request on or ends it.
    async fn steps(self: Arc<Self>, mut request: Request, received: Instant, seen: &Seen) -> Result<Response, Status> {
        if let Err(status) = deadline::set(&mut request, self.request_timeout) {
            seen.is_early.get_or_init(|| true);
            audit::refused_early(&request, received);
            return Err(status);
        }
        seen.lasts.get_or_init(|| request.deadline.is_none());
        seen.deadline.get_or_init(|| request.deadline);
        if let Some(preflight) = self.cors.as_ref().and_then(|cors| cors.preflight(&request)) {
            return Ok(preflight);
        }
        let audit = request.audit.clone();
        seen.trace.authenticating();
        let mut laps = Laps::begin();
        let deadline = request.deadline;
        let authenticated = deadline::within(deadline, self.authentication.authenticate(&mut request)).await;
        let authenticated = authenticated.and_then(|known| known);
        let took = laps.next();
        step_took(PipelineStep::Authentication, took);
        audit.took(Layer::Authentication, took);
        if let Some(notes) = request.extensions.remove::<Arc<TokenNotes>>() {
            seen.token_notes.get_or_init(|| notes);
        }
        // Unauthenticated HTTP/2 connections are costly, so close them after each response, as upstream does
        // (CVE-2023-44487).
        let is_stranger = authenticated.is_err() || request.user.is_anonymous();
        let peer = request.extensions.get::<Peer>().inspect(|peer| peer.note_known(!is_stranger));
        let parts = is_stranger && self.parts_with_strangers && peer.is_some_and(|peer| peer.http2);
        seen.is_stranger.get_or_init(|| parts);
        if let Err(status) = authenticated {
            seen.is_early.get_or_init(|| true);
            audit::refused_early(&request, received);
            return Err(status);
        }
        seen.trace.authenticated(&request);
        seen.trace.step("audit");
        if let Some(refused) = audit::received(&request, received, self.patience()).await {
            return Ok(refused);
        }
        step_took(PipelineStep::Audit, laps.next());
        seen.trace.step(self.impersonation.name());
        let impersonated = self.impersonation.impersonate(&*self.authorizer, &mut request);
        deadline::within(deadline, impersonated).await??;
        step_took(self.impersonation.step(), laps.next());
        if let Some(refused) = not_ready::refused(self.ready.as_ref(), &request) {
            return Ok(refused);
        }
        if let Concurrency::Fair { .. } = &self.concurrency {
            seen.trace.step("priorityandfairness");
        }
        let (found, refused) = self.concurrency.admit(&request, received, &self.metrics).await;
        let waited = laps.next();
        if let Some(mut found) = found {
            found.share_with(&mut request);
            seen.admitted.get_or_init(|| found);
        }
        if let Some(refused) = refused {
            seen.ended.get_or_init(|| ());
            return Ok(refused);
        }
        if let Concurrency::Fair { .. } = &self.concurrency {
            step_took(PipelineStep::PriorityAndFairness, waited);
        }
        seen.trace.step("authorization");
        let decision = authorize::decide(&*self.authorizer, &request).await?;
        let took = laps.next();
        self.metrics.access.authorized(&decision, took);
        let decision = seen.decision.get_or_init(|| decision);
        audit.took(Layer::Authorization, took);
        authorize::record(decision, &audit);
        if !decision.is_allowed() {
            return authorize::refuse(decision, &request);
        }
        step_took(PipelineStep::Authorization, took);
        let deadline = request.deadline;
        deadline::enforce(deadline, pin!(self.front.serve(request))).await
    }
}

/// State that the steps collect for the response, regardless of the outcome.
#[derive(Default)]
struct Seen {
    /// The spans of the request.
    trace: trace::Trace,
    /// The request's flow and its seat or permit.
    admitted: OnceLock<concurrency::Admitted>,
    /// Whether the request is unauthenticated and uses HTTP/2.
    is_stranger: OnceLock<bool>,
    /// Whether the request has no deadline.
    lasts: OnceLock<bool>,
    /// Set if the request was not admitted or timed out.
    ended: OnceLock<()>,
    /// The authorization decision and its reason.
    decision: OnceLock<Decision>,
    /// The response deadline.
    deadline: OnceLock<Option<Instant>>,
    /// Whether the request was rejected before a user was authenticated.
    is_early: OnceLock<bool>,
    /// Notes about the request's token.
    token_notes: OnceLock<Arc<TokenNotes>>,
}

impl Seen {
    fn turn(&self) -> Turn {
        Turn {
            ended: self.ended.get().is_some(),
            served: self.decision.get().is_some_and(Decision::is_allowed),
            ..Turn::default()
        }
    }

    fn lasting(&self) -> Option<Lasting> {
        self.lasts.get().filter(|lasts| **lasts).map(|_| Lasting)
    }

    fn answered(
        &self,
        (audit, made): (Recorder, Instant),
        is_negotiated: bool,
        panicked: Option<String>,
        patience: Instant,
    ) -> audit::Answered {
        let is = |flag: &OnceLock<bool>| flag.get() == Some(&true);
        let (lasts, is_early) = (is(&self.lasts), is(&self.is_early));
        let patience = self.deadline.get().copied().flatten().unwrap_or(patience);
        audit::Answered { audit, lasts, is_early, is_negotiated, panicked, made, patience }
    }
}

/// Returns the client's audit ID, or generates one.
fn audit_id(headers: &http::HeaderMap) -> Str {
    let own = headers.get(AUDIT_ID).map(header_text).filter(|id| !id.is_empty());
    let new = || Str::from(&*uuid::Uuid::new_v4().as_hyphenated().encode_lower(&mut uuid::Uuid::encode_buffer()));
    own.map_or_else(new, Str::from)
}

fn anonymous() -> Arc<User> {
    static ANONYMOUS: std::sync::LazyLock<Arc<User>> = std::sync::LazyLock::new(|| Arc::new(User::anonymous()));
    ANONYMOUS.clone()
}
