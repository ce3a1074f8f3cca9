//! The request pipeline: the steps that every request passes before it reaches the server chain.
//!
//! `Pipeline::steps` lists them in order. Each has a module, and reports to the one `StepRecorder`.
#![allow(clippy::result_large_err, reason = "a step ends a request with its response, which is not worth a box")]

mod audit;
pub mod authenticate;
mod authentication_metrics;
mod authorize;
pub mod client;
mod concurrency;
mod cors;
mod deadline;
mod impersonate;
mod internal;
mod not_ready;
mod panic;
mod recorder;
mod reply;
mod resolve;
mod trace;
mod tracked;
mod upload;

use std::{
    pin::pin,
    sync::Arc,
    time::{Duration, Instant},
};

use ::audit::Auditor;
use apimachinery::meta::status::Status;
use auth::Authorizer;
pub use authenticate::{Anonymous, Authentication};
pub use authentication_metrics::AuthenticationMetrics;
pub use concurrency::Concurrency;
pub use cors::{Cors, OriginError};
use hyper::body::Incoming;
pub use impersonate::Impersonation;
use tokio_util::sync::CancellationToken;
use traces::Tracer;
use tracing::Instrument;

use self::{recorder::StepRecorder, reply::Reply, trace::Trace, tracked::TrackedAuthorizer, upload::Upload};
pub use crate::watch_seat::WatchSeat;
use crate::{
    body::Body,
    delegation::GenericServer,
    metrics::Metrics,
    request::{Request, RequestBody, Rest, waits_to_send},
    response::Response,
    transport::Lifecycle,
};

/// The entry point to the server chain.
#[derive(boxed::ThreadSafe)]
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
    /// `--min-request-timeout`. A watch outlives its expired credential by less than twice this.
    pub min_watch_timeout: Duration,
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

/// How a step ends a request.
enum Stop {
    /// With an error, in the encoding that the client accepts.
    Status(Status),
    /// With this very response.
    Response(Response),
}

impl From<Status> for Stop {
    fn from(status: Status) -> Self {
        Stop::Status(status)
    }
}

impl Pipeline {
    /// Runs the steps in order. Each either passes the request on or ends it.
    async fn steps(
        &self,
        mut request: Request,
        recorder: &mut StepRecorder<'_>,
        reply: &mut Reply,
    ) -> Result<Response, Stop> {
        deadline::step(self, &mut request, recorder, reply)?;
        cors::step(self, &request)?;
        Upload::of(&request).during(pin!(authenticate::step(self, &mut request, recorder, reply))).await?;
        Upload::of(&request).during(pin!(audit::step(&request, recorder))).await?;
        let tracked = TrackedAuthorizer::of(self, &request, &reply.grants);
        let authorizer: &dyn Authorizer = match &tracked {
            Some(tracked) => &**tracked,
            None => &*self.authorizer,
        };
        Upload::of(&request).during(pin!(impersonate::step(self, authorizer, &mut request, recorder))).await?;
        not_ready::step(self, &request)?;
        Upload::of(&request).during(pin!(concurrency::step(self, &mut request, recorder, reply))).await?;
        {
            let decision = pin!(authorize::step(authorizer, &request, recorder));
            let decision =
                pin!(concurrency::free_during(storage::IdleWait::LaggingCache, &mut reply.admitted, decision));
            Upload::of(&request).during(decision).await?;
        }
        if reply.admitted.as_ref().is_some_and(concurrency::Admitted::has_left) {
            let upload = Upload::of(&request);
            let mut seat = Box::pin(concurrency::take_seat(self, &mut request, Instant::now(), recorder, reply));
            upload.during(seat.as_mut()).await?;
        }
        reply.grants.upload = upload::step(&mut request)?;
        if let Some(tracked) = &tracked {
            tracked.attach(&mut request, &mut reply.grants);
        }
        // A restore may take away its own user's access, and must finish all the same. Only its upload is cut off.
        let is_interruptible = tracked.is_some() && (request.info.is_resource || request.method == http::Method::GET);
        let deadline = request.deadline;
        let last_wait = concurrency::last_wait(&request);
        let mut routed = |request: &Request, handler| recorder.routed(request, handler);
        let handler = pin!(self.front.dispatch(request, &mut routed));
        let handler = pin!(upload::enforce(reply.grants.upload.clone(), handler));
        let handler = pin!(concurrency::free_during(last_wait, &mut reply.admitted, handler));
        let handler = pin!(deadline::enforce(deadline, handler));
        let served = if is_interruptible {
            reply.grants.unless_withdrawn(handler).await
        } else {
            reply.grants.unless_revoked(handler).await
        };
        if let Some(tracked) = tracked {
            reply.grants = tracked.grants();
        }
        served.unwrap_or_else(|| Err(reply.grants.refusal())).map_err(Stop::Status)
    }

    /// Handles one request.
    pub(crate) async fn handle(self: Arc<Self>, request: http::Request<Incoming>) -> http::Response<Body> {
        let (parts, body) = request.into_parts();
        let (body, rest) = RequestBody::new(body, parts.extensions.get());
        self.accept(parts, body, rest).await
    }

    /// Handles a request with a body from any source. `rest` receives the unread part of a client's body.
    async fn accept(&self, parts: http::request::Parts, body: RequestBody, rest: Option<Arc<Rest>>) -> Response {
        let (received, is_http2) = (Instant::now(), parts.version == http::Version::HTTP_2);
        let request = match resolve::request(self, parts, body, received) {
            Ok(request) => request,
            Err(refusal) => return refusal,
        };
        // Over HTTP/1.1, reading the body would tell a waiting client to send it.
        let rest = rest.filter(|_| is_http2 || !waits_to_send(&request.headers));
        let (audit_id, method, path) = (&*request.audit_id, request.method.as_str(), &*request.info.path);
        let span = tracing::info_span!("request", audit_id, method, path);
        self.answer(request, received, rest).instrument(span).await
    }

    /// Runs the steps, and makes a response of however they end.
    async fn answer(&self, mut request: Request, received: Instant, rest: Option<Arc<Rest>>) -> Response {
        let is_withheld = waits_to_send(&request.headers);
        let mut reply = Reply::to(&request, self);
        let trace = Trace::begin(self.tracer.as_ref(), &mut request, received);
        let mut recorder = StepRecorder::begin(self, &trace, &request, received);
        // Pin here and pass by reference: a future passed by value is stored twice in its caller, and these futures
        // hold all of a request's state.
        let caught = panic::catch(pin!(trace.within(pin!(self.steps(request, &mut recorder, &mut reply))))).await;
        if let Some(rest) = rest {
            rest.drain(is_withheld).await;
        }
        let (outcome, panicked) = match caught {
            Ok(outcome) => (outcome, None),
            Err(panic) => (Err(panic::status().into()), Some(panic)),
        };
        let events = recorder.ended(&outcome, panicked, reply.is_negotiated());
        let mut response = match outcome {
            Ok(response) | Err(Stop::Response(response)) => response,
            Err(Stop::Status(status)) => trace.serialized(reply.error(&status, recorder.is_authorized())),
        };
        if let Some(events) = events {
            response = events.record(response).await;
        }
        let response = recorder.finish(reply.complete(response, self.cors.as_ref()));
        reply.hold(trace.answered(response))
    }
}
