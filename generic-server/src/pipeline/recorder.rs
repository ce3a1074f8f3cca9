//! Records a request's way through the pipeline: its metrics, spans, audit events and log line.

use std::time::{Duration, Instant};

use ::audit::{Layer, Party};
use apimachinery::{Str, meta::status::Status};
use auth::Decision;
use histograms::recent::UNANSWERED_AFTER;

use super::{Pipeline, Stop, audit, trace::Trace};
use crate::{
    flow_control::is_mutating,
    metrics::{Handler, PipelineStep, RequestGuard, TrafficGuard, step_took},
    recorded::Exposure,
    request::Request,
    response::{Response, is_of_router},
};

/// What the steps report about one request. It outlives them, so it also records a panic or a timeout. A canceled
/// request drops it, and is then counted, but not audited or logged here.
pub(super) struct StepRecorder<'a> {
    pipeline: &'a Pipeline,
    trace: &'a Trace,
    counted: RequestGuard,
    client: TrafficGuard<'a>,
    /// The query as it was sent, if requests are logged.
    query: Option<Box<str>>,
    received: Instant,
    /// When the previous step ended.
    lap: Instant,
    /// The step that is being timed.
    step: Option<PipelineStep>,
    deadline: Option<Instant>,
    /// Whether the request was rejected before its user was known.
    is_early: bool,
    is_authorized: bool,
    /// What its errors may quote once it is authorized.
    exposure: Exposure,
}

impl<'a> StepRecorder<'a> {
    /// Starts to record a request.
    pub(super) fn begin(pipeline: &'a Pipeline, trace: &'a Trace, request: &Request, received: Instant) -> Self {
        StepRecorder {
            pipeline,
            trace,
            counted: RequestGuard::new(pipeline.metrics.clone(), request, received),
            client: pipeline.metrics.traffic().start(request, received),
            query: if tracing::enabled!(tracing::Level::DEBUG) { request.uri.query().map(Box::from) } else { None },
            received,
            lap: received,
            step: None,
            deadline: None,
            is_early: false,
            is_authorized: false,
            exposure: Exposure::of(&request.info),
        }
    }

    /// Returns when the request arrived.
    pub(super) fn received(&self) -> Instant {
        self.received
    }

    /// Returns whether the request was passed on to the server chain.
    pub(super) fn is_authorized(&self) -> bool {
        self.is_authorized
    }

    /// Returns how long to wait for the audit backends.
    pub(super) fn audit_deadline(&self) -> Instant {
        self.deadline.unwrap_or_else(|| Instant::now() + self.pipeline.request_timeout)
    }

    /// Starts a step's span, and times the step.
    pub(super) fn enter(&mut self, step: PipelineStep) {
        self.trace.step(step.name());
        self.step = Some(step);
    }

    /// Records the duration of the step that was entered, if any. A step that ends the request has none, as upstream.
    pub(super) fn passed(&mut self) {
        let took = self.next_lap();
        if let Some(step) = self.step.take() {
            step_took(step, took);
        }
    }

    /// Records the request's deadline, or that it is long-running.
    pub(super) fn set_deadline(&mut self, deadline: Option<Instant>) {
        (self.deadline, self.counted.lasts) = (deadline, deadline.is_none());
    }

    /// Records a rejection before the user is known.
    pub(super) fn refused_early(&mut self, request: &Request) {
        self.is_early = true;
        audit::refused_early(request, self.received);
    }

    /// Starts the span and the clock of authentication, the first step that has them.
    pub(super) fn authenticating(&mut self) {
        self.trace.authenticating();
        self.lap = Instant::now();
    }

    /// Records the outcome of authentication.
    pub(super) fn authenticated(&mut self, request: &Request, outcome: &Result<(), Status>) {
        let took = self.next_lap();
        step_took(PipelineStep::Authentication, took);
        self.counted.audit.took(Layer::Authentication, took);
        match outcome {
            Ok(()) => {
                self.client.user = Some(request.user.clone());
                self.trace.authenticated(request);
            }
            Err(_) => self.refused_early(request),
        }
    }

    /// Records that the request may run.
    pub(super) fn admitted(&mut self, request: &Request) {
        self.counted.admitted(is_mutating(&request.info));
        self.passed();
    }

    /// Records which handler gets the request.
    pub(super) fn routed(&mut self, request: &Request, handler: Handler) {
        self.counted.routed(request, handler);
        self.client.routed(&self.counted, handler);
    }

    /// Records that the request got no seat or permit.
    pub(super) fn not_admitted(&mut self, request: &Request) {
        self.counted.throttled(self.pipeline.front.handler(request));
        self.client.is_throttled = true;
    }

    /// Records the authorizer's decision.
    pub(super) fn decided(&mut self, decision: &Decision) {
        const DECISION: &str = "authorization.k8s.io/decision";
        const REASON: &str = "authorization.k8s.io/reason";
        let took = self.next_lap();
        self.is_authorized = decision.is_allowed();
        self.pipeline.metrics.access.authorized(decision, took);
        self.counted.audit.took(Layer::Authorization, took);
        if !self.is_authorized && decision.error.is_some() {
            self.counted.audit.annotate(REASON, "internal error");
        } else {
            self.counted.audit.annotate(DECISION, Str::new_static(if self.is_authorized { "allow" } else { "forbid" }));
            self.counted.audit.annotate(REASON, decision.reason.clone());
        }
        if self.is_authorized {
            step_took(PipelineStep::Authorization, took);
        }
    }

    /// Records how the steps ended. Returns the audit events that the response is to emit, if it is audited.
    pub(super) fn ended(
        &mut self,
        outcome: &Result<Response, Stop>,
        panicked: Option<String>,
        is_negotiated: bool,
    ) -> Option<audit::Answered> {
        let is_late = || self.deadline.is_some_and(|deadline| deadline <= Instant::now());
        if self.deadline.is_some_and(|deadline| deadline < self.received + UNANSWERED_AFTER) && is_late() {
            self.counted.audit.blame(Party::Client);
        }
        match outcome {
            Err(Stop::Status(_)) if is_late() => self.counted.terminated(),
            Err(Stop::Status(status)) if is_of_router(status) => self.counted.unrouted(),
            _ => {}
        }
        self.counted.audit.clock().map(|made| audit::Answered {
            audit: self.counted.audit.clone(),
            lasts: self.counted.lasts,
            is_early: self.is_early,
            is_negotiated,
            exposure: self.exposure(),
            panicked,
            made,
            patience: self.audit_deadline(),
        })
    }

    /// Counts and logs the response.
    pub(super) fn finish(mut self, response: Response) -> Response {
        let now = Instant::now();
        let elapsed = now.saturating_duration_since(self.received);
        let exposure = self.exposure();
        self.client.answered(&response, elapsed, exposure);
        tracing::debug!(
            status = response.status().as_u16(),
            ?elapsed,
            query = self.query.as_deref(),
            user = self.client.user.as_ref().map(|user| user.name.as_str()),
            user_agent = &*String::from_utf8_lossy(self.client.agent()),
            address = self.client.address.map(tracing::field::display),
            "request completed"
        );
        self.counted.answered(response, now)
    }

    fn exposure(&self) -> Exposure {
        if self.is_authorized { self.exposure } else { Exposure::Unhandled }
    }

    fn next_lap(&mut self) -> Duration {
        let now = Instant::now();
        now.saturating_duration_since(std::mem::replace(&mut self.lap, now))
    }
}
