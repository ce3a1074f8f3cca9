//! Counts each request once, in the families of whatever handled it.
//!
//! Error budget rules read all of `apiserver_request_total`, so it has only the requests that upstream counts there.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use apimachinery::request::Verb;
use audit::{Party, Recorder};
use histograms::recent::SLOW_REQUEST;
use http::{HeaderValue, StatusCode, header::USER_AGENT};
use prometheus::IntGauge;

use super::{
    Metrics, Terminated,
    labels::{self, Labels},
    series::SeriesKey,
};
use crate::{body::Observer, recorded::OfTunnel, request::Request, response::Response};

/// What a request is routed to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Handler {
    /// A built-in resource or one of its subresources.
    BuiltIn,
    /// A custom resource or one of its subresources.
    Custom,
    /// An endpoint that takes every resource name, and answers 404 for those that it does not know.
    Wildcard,
    /// A non-resource path.
    Page,
    /// An aggregated server.
    Aggregated,
    /// Nothing that has labels of its own.
    None,
}

/// Counts a request when it is dropped: after its response has ended, or when its client gives up.
pub(crate) struct RequestGuard {
    metrics: Arc<Metrics>,
    /// Until there is a response, the code is the 504 with which upstream counts a canceled request.
    key: SeriesKey,
    handler: Handler,
    received: Instant,
    /// The end of a response that is not streamed.
    ended: Option<Instant>,
    /// Knows the time spent queued and waiting for webhooks, also if the request is canceled.
    pub(crate) audit: Recorder,
    /// The verb and the size of a write's body.
    body: Option<(&'static str, u64)>,
    sent: u64,
    /// While the request is in flight, whether it is mutating.
    in_flight: Option<bool>,
    long_running: Option<IntGauge>,
    /// The component that ended the request to protect the server.
    terminated_by: Option<&'static str>,
    /// The scope of the path, if a field selector narrows it to one object.
    path_scope: Option<&'static str>,
    /// Whether the request is long-running.
    pub(crate) lasts: bool,
    /// Whether the client is part of one of this cluster's API servers.
    is_own: bool,
    is_throttled: bool,
    is_answered: bool,
}

impl RequestGuard {
    pub(crate) fn new(metrics: Arc<Metrics>, request: &Request, received: Instant) -> Self {
        let size = request.body.as_ref().and_then(|body| http_body::Body::size_hint(body).exact());
        let write = match request.info.verb {
            _ if !request.info.is_resource => None,
            Verb::DeleteCollection => Some("delete_collection"),
            verb @ (Verb::Create | Verb::Update | Verb::Patch | Verb::Delete) => Some(verb.name()),
            _ => None,
        };
        let (code, dry_run) = (StatusCode::GATEWAY_TIMEOUT, labels::dry_run(request));
        RequestGuard {
            metrics,
            key: SeriesKey { labels: Labels::of(request), code, dry_run },
            handler: Handler::None,
            received,
            ended: None,
            audit: request.audit.clone(),
            body: write.zip(size),
            sent: 0,
            in_flight: None,
            long_running: None,
            terminated_by: None,
            path_scope: labels::path_scope(&request.info),
            lasts: false,
            is_own: request.headers.get(USER_AGENT).is_some_and(is_own_agent),
            is_throttled: false,
            is_answered: false,
        }
    }

    pub(super) fn labels(&self) -> &Labels {
        &self.key.labels
    }

    /// Counts the request as in flight. Of long-running requests only a watch is, until it responds.
    pub(crate) fn admitted(&mut self, is_mutating: bool) {
        if !self.lasts || self.key.labels.verb == "WATCH" {
            self.metrics.inflight.of(is_mutating).enter();
            self.in_flight = Some(is_mutating);
        }
    }

    /// Records that a request for this handler got no seat or permit.
    pub(crate) fn throttled(&mut self, handler: Handler) {
        if !matches!(handler, Handler::BuiltIn | Handler::Custom) {
            self.key.labels.forget_names();
        }
        self.key.labels.component = labels::COMPONENT;
        self.is_throttled = true;
        self.terminated();
    }

    /// Records that this server ended the request to protect itself.
    pub(crate) fn terminated(&mut self) {
        self.terminated_by = Some(labels::COMPONENT);
    }

    pub(crate) fn routed(&mut self, request: &Request, handler: Handler) {
        let labels = &mut self.key.labels;
        if handler == Handler::Aggregated && !request.info.is_resource {
            let mut segments = request.info.path.split('/').filter(|segment| !segment.is_empty()).skip(1);
            labels.group = segments.next().unwrap_or_default().into();
            labels.version = segments.next().unwrap_or_default().into();
        }
        if handler != Handler::Page || !labels.subresource.is_empty() {
            self.handler = handler;
        }
    }

    /// Records that the resource has no route for the request's method, path or media type.
    pub(crate) fn unrouted(&mut self) {
        self.handler = Handler::None;
    }

    /// Records a response that is ready at `now`. A streamed body or a tunnel keeps the guard until it ends.
    pub(crate) fn answered(mut self, mut response: Response, now: Instant) -> Response {
        let code = response.status();
        (self.key.code, self.is_answered) = (code, true);
        if self.handler == Handler::Wildcard && matches!(code, StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED) {
            self.unrouted();
        }
        if code.is_server_error()
            && let Some(Terminated(component)) = response.extensions().get()
        {
            self.terminated_by = Some(component);
        }
        if code == StatusCode::SWITCHING_PROTOCOLS
            && let Some(OfTunnel(tunnel)) = response.extensions_mut().remove()
        {
            self.streaming(now);
            tunnel.hold(Box::new(self));
            return response;
        }
        if response.body().is_in_memory()
            && let Some(size) = http_body::Body::size_hint(response.body()).exact()
        {
            (self.sent, self.ended) = (size, Some(now));
            return response;
        }
        self.streaming(now);
        response.map(|body| body.observed_by(Box::new(self)))
    }

    fn streaming(&mut self, now: Instant) {
        if !self.lasts {
            return;
        }
        self.leave_flight(now);
        self.audit = Recorder::default(); // a stream need not keep its memory
        if matches!(self.handler, Handler::BuiltIn | Handler::Custom | Handler::Wildcard) {
            self.long_running.insert(self.metrics.long_running.with_label_values(&self.key.labels.values())).inc();
        }
    }

    fn leave_flight(&mut self, now: Instant) {
        if let Some(is_mutating) = self.in_flight.take() {
            self.metrics.inflight.of(is_mutating).leave(now);
        }
    }

    fn count_served(&mut self, elapsed: Duration) {
        // Upstream labels a built-in resource's requests by their route, and all others by what they select.
        if let (Handler::BuiltIn, Some(scope)) = (self.handler, self.path_scope) {
            self.key.labels.scope = scope;
            if self.key.labels.verb == "GET" {
                self.key.labels.verb = "LIST";
            }
        }
        let (metrics, key) = (&self.metrics, &self.key);
        let [verb, group, _, resource, subresource, ..] = key.labels.values();
        metrics.count(key, |series| {
            series.requests.inc();
            series.durations.observe(elapsed.as_secs_f64());
            if key.dry_run.is_empty() && !self.lasts {
                let waited = self.audit.waited().min(elapsed);
                let own = elapsed.saturating_sub(waited);
                series.slis(metrics, key).observe(own.as_secs_f64());
                if key.labels.scope == "resource" && verb != "CONNECT" && self.audit.blamed() != Party::Client {
                    let text = || format!("{verb} {resource}");
                    let upload = self.audit.upload_time();
                    let began = self.received + waited + upload;
                    metrics.traffic.latencies().timed(began, own.saturating_sub(upload), SLOW_REQUEST, text);
                }
            }
            let is_built_in_stream = self.handler == Handler::BuiltIn && (verb == "WATCH" || subresource == "log");
            if matches!(verb, "GET" | "LIST") || is_built_in_stream {
                series.sizes(metrics, key).observe(self.sent as f64);
            }
        });
        if let Some((verb, size)) = self.body
            && !self.lasts
            && key.code != StatusCode::UNSUPPORTED_MEDIA_TYPE
        {
            metrics.body_sizes.with_label_values(&[group, resource, verb]).observe(size as f64);
        }
        if self.is_own {
            metrics.own.with_label_values(&[verb, group, resource, subresource]).inc();
        }
    }

    fn count_aggregated(&self, elapsed: Duration) {
        let [verb, group, version, ..] = self.key.labels.values();
        self.metrics.aggregated.with_label_values(&[verb, group, version, self.key.code.as_str()]).inc();
        if !self.lasts {
            self.metrics.aggregated_durations.with_label_values(&[verb, group, version]).observe(elapsed.as_secs_f64());
        }
    }
}

impl Observer for RequestGuard {
    fn sent(&mut self, bytes: usize) {
        self.sent += bytes as u64;
    }

    fn aborted(self: Box<Self>) {
        self.metrics.aborts.with_label_values(&self.key.labels.values()[..6]).inc();
    }
}

impl Drop for RequestGuard {
    fn drop(&mut self) {
        let now = self.ended.unwrap_or_else(Instant::now);
        self.leave_flight(now);
        if let Some(gauge) = &self.long_running {
            gauge.dec();
        }
        if !self.is_answered {
            if self.lasts {
                return; // it has no deadline to miss
            }
            self.terminated();
        }
        if let Some(component) = self.terminated_by {
            if self.handler == Handler::None && !self.is_throttled {
                self.key.labels.forget_names();
            }
            let [verb, group, version, resource, subresource, scope, _, code, _] = self.key.values();
            let labels = [verb, group, version, resource, subresource, scope, component, code];
            self.metrics.terminations.with_label_values(&labels).inc();
        }
        let elapsed = now.saturating_duration_since(self.received);
        match self.handler {
            // A quick refusal must not improve the latencies.
            _ if self.is_throttled => self.metrics.requests.with_label_values(&self.key.values()).inc(),
            Handler::BuiltIn | Handler::Custom | Handler::Wildcard | Handler::Page => self.count_served(elapsed),
            Handler::Aggregated => self.count_aggregated(elapsed),
            Handler::None if self.is_answered => {
                self.metrics.others.with_label_values(&[self.key.labels.verb, self.key.code.as_str()]).inc();
            }
            Handler::None => {}
        }
    }
}

/// Returns whether the user agent is a cluster's API server or a controller inside one.
fn is_own_agent(agent: &HeaderValue) -> bool {
    agent.as_bytes().starts_with(b"kube-apiserver/") || agent.as_bytes().ends_with(b" (in kube-apiserver)")
}
