//! Records a request's way through the pipeline: its metrics, spans, audit events and log line.

use std::time::{Duration, Instant};

use ::audit::{Layer, Recorder};
use apimachinery::{Str, meta::status::Status};
use auth::Decision;

use super::{Pipeline, Stop, audit, trace::Trace};
use crate::{
    metrics::{Label, PipelineStep, TrafficGuard, Turn, step_took},
    request::Request,
    response::Response,
};

/// What the steps report about one request. It outlives them, so it also records a panic or a timeout. A canceled
/// request drops it, and then only counts for its client and leaves the count of requests in flight.
pub(super) struct StepRecorder<'a> {
    pipeline: &'a Pipeline,
    trace: &'a Trace,
    audit: Recorder,
    label: Label,
    client: TrafficGuard<'a>,
    /// The query as it was sent, if requests are logged.
    query: Option<Box<str>>,
    received: Instant,
    /// When the previous step ended.
    lap: Instant,
    /// The step that is being timed.
    step: Option<PipelineStep>,
    deadline: Option<Instant>,
    /// Whether the request is long-running.
    lasts: bool,
    /// Whether the request was rejected before its user was known.
    is_early: bool,
    /// Whether the request was not admitted, or timed out.
    is_terminated: bool,
    is_authorized: bool,
}

impl<'a> StepRecorder<'a> {
    /// Counts the request as in flight.
    pub(super) fn begin(pipeline: &'a Pipeline, trace: &'a Trace, request: &Request, received: Instant) -> Self {
        StepRecorder {
            pipeline,
            trace,
            audit: request.audit.clone(),
            label: pipeline.metrics.start(request),
            client: pipeline.metrics.traffic().start(request, received),
            query: if tracing::enabled!(tracing::Level::DEBUG) { request.uri.query().map(Box::from) } else { None },
            received,
            lap: received,
            step: None,
            deadline: None,
            lasts: false,
            is_early: false,
            is_terminated: false,
            is_authorized: false,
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
        (self.deadline, self.lasts) = (deadline, deadline.is_none());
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
        self.audit.took(Layer::Authentication, took);
        match outcome {
            Ok(()) => {
                self.client.user = Some(request.user.clone());
                self.trace.authenticated(request);
            }
            Err(_) => self.refused_early(request),
        }
    }

    /// Records that the request got no seat or permit.
    pub(super) fn not_admitted(&mut self) {
        self.is_terminated = true;
        self.client.is_throttled = true;
    }

    /// Records the authorizer's decision.
    pub(super) fn decided(&mut self, decision: &Decision) {
        const DECISION: &str = "authorization.k8s.io/decision";
        const REASON: &str = "authorization.k8s.io/reason";
        let took = self.next_lap();
        self.is_authorized = decision.is_allowed();
        self.pipeline.metrics.access.authorized(decision, took);
        self.audit.took(Layer::Authorization, took);
        if !self.is_authorized && decision.error.is_some() {
            self.audit.annotate(REASON, "internal error");
        } else {
            self.audit.annotate(DECISION, Str::new_static(if self.is_authorized { "allow" } else { "forbid" }));
            self.audit.annotate(REASON, decision.reason.clone());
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
        self.is_terminated |= matches!(outcome, Err(Stop::Status(_))) && is_late();
        self.audit.clock().map(|made| audit::Answered {
            audit: self.audit.clone(),
            lasts: self.lasts,
            is_early: self.is_early,
            is_negotiated,
            panicked,
            made,
            patience: self.audit_deadline(),
        })
    }

    /// Wraps a response, to count it if it is aborted.
    pub(super) fn count_abort(&self, response: Response) -> Response {
        self.label.watch_over(response)
    }

    /// Counts and logs the response.
    pub(super) fn finish(mut self, response: &Response) {
        let turn = Turn { waited: self.audit.waited(), ended: self.is_terminated, served: self.is_authorized };
        let elapsed = self.received.elapsed();
        self.label.finish(response, elapsed, &turn);
        self.client.answered(response, elapsed);
        tracing::debug!(
            status = response.status().as_u16(),
            ?elapsed,
            query = self.query.as_deref(),
            user = self.client.user.as_ref().map(|user| user.name.as_str()),
            user_agent = &*String::from_utf8_lossy(self.client.agent()),
            address = self.client.address.map(tracing::field::display),
            "request completed"
        );
    }

    fn next_lap(&mut self) -> Duration {
        let now = Instant::now();
        now.saturating_duration_since(std::mem::replace(&mut self.lap, now))
    }
}
