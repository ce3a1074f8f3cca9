//! Metrics, under upstream's names.

mod access;
mod clients;
mod filter;
mod protobuf;
mod resources;
mod series;
mod steps;
mod traffic;
mod watches;

use std::{sync::Arc, time::Duration};

pub(crate) use access::AccessMetrics;
use apimachinery::{Str, meta::status::Status, request::Verb};
use async_trait::async_trait;
pub use clients::{ClientTraffic, Counts};
pub use filter::MetricsFilter;
use histograms::{HistogramVec, LATENCY_BUCKETS, owned::Removable, register};
use http::{HeaderValue, Method, StatusCode, header::USER_AGENT};
use prometheus::{Encoder, HistogramOpts, IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry, TextEncoder};
use registry::resource::Resource;
pub(crate) use resources::ServedResources;
use series::{AllSeries, SeriesKey};
pub(crate) use steps::{PipelineStep, note as step_took};
pub use traffic::Traffic;
pub(crate) use traffic::TrafficGuard;
pub(crate) use watches::WatchMetrics;

use crate::{
    endpoint::Endpoint, negotiate::MetricsFormat, offload, request::Request, response, response::Response,
    transport::HANDSHAKE_ERRORS,
};

/// The server's metrics.
pub struct Metrics {
    registry: Registry,
    requests: IntCounterVec,
    durations: HistogramVec,
    sizes: HistogramVec,
    long_running: IntGaugeVec,
    inflight: [IntGauge; 2],
    inqueue: [IntGauge; 2],
    own: IntCounterVec,
    aborts: IntCounterVec,
    slis: HistogramVec,
    body_sizes: HistogramVec,
    deprecated: IntGaugeVec,
    terminations: IntCounterVec,
    series: AllSeries,
    served: resources::Source,
    pub(crate) access: AccessMetrics,
    pub(crate) watches: WatchMetrics,
    traffic: Traffic,
}

thread_safe::prove! {
    Metrics {
        registry, requests, durations, sizes, long_running, inflight, inqueue, own, aborts, slis, body_sizes,
        deprecated, terminations, series, served, access, watches, traffic
    }
}

/// The kinds by which in-progress requests are counted.
const KINDS: [&str; 2] = ["readOnly", "mutating"];

impl Metrics {
    /// Creates empty metrics.
    pub fn new() -> Arc<Self> {
        let registry = Registry::new();
        register(&registry, Ok(HANDSHAKE_ERRORS.get().clone()));
        registry::register_timestamp_comparisons(&registry);
        registry.register(Box::new(steps::StepTimes::new())).expect("each name is registered once");
        registry.register(platform::process_collector()).expect("each name is registered once");
        let labels = ["verb", "group", "version", "resource", "subresource", "scope", "component"];
        let with = |more: &[&'static str]| labels.iter().chain(more).copied().collect::<Vec<_>>();
        let mut families = Vec::new();
        let metrics = Metrics {
            requests: per_resource(
&mut families,
                IntCounterVec::new(
                    Opts::new("apiserver_request_total", "Requests by verb, resource, scope and HTTP status code."),
                    &with(&["code", "dry_run"]),
                ),
            ),
            durations: per_resource(
&mut families,
                HistogramVec::new(
                    HistogramOpts::new("apiserver_request_duration_seconds", "Time to the answer, in seconds.")
                        .buckets(LATENCY_BUCKETS.to_vec()),
                    &with(&["dry_run"]),
                ),
            ),
            sizes: per_resource(
&mut families,
                HistogramVec::new(
                    HistogramOpts::new("apiserver_response_sizes", "Bytes of answers whose size is known.")
                        .buckets(prometheus::exponential_buckets(1000.0, 10.0, 7).expect("constant arguments")),
                    &labels,
                ),
            ),
            long_running: per_resource(
&mut families,
                IntGaugeVec::new(
                    Opts::new("apiserver_longrunning_requests", "Watches and other requests that last."),
                    &labels,
                ),
            ),
            inflight: by_kind(&registry, "apiserver_current_inflight_requests", "Requests being answered now."),
            inqueue: by_kind(&registry, "apiserver_current_inqueue_requests", "Requests that wait for their turn now."),
            own: per_resource(
&mut families,
                IntCounterVec::new(
                    Opts::new("apiserver_selfrequest_total", "Requests that this server's own parts have made."),
                    &["verb", "group", "resource", "subresource"],
                ),
            ),
            aborts: per_resource(
&mut families,
                IntCounterVec::new(
                    Opts::new(
                        "apiserver_request_aborts_total",
                        "Answers that were cut short: their time was over, or what they were made of has failed.",
                    ),
                    &labels[..6],
                ),
            ),
            slis: per_resource(
&mut families,
                HistogramVec::new(
                    HistogramOpts::new(
                        "apiserver_request_sli_duration_seconds",
                        "Time to the answer in seconds, without what a request has waited for its turn and for webhooks.",
                    )
                    .buckets(LATENCY_BUCKETS[2..].to_vec()),
                    &labels,
                ),
            ),
            body_sizes: per_resource(
&mut families,
                HistogramVec::new(
                    HistogramOpts::new(
                        "apiserver_request_body_size_bytes",
                        "Bytes of request bodies whose size is known.",
                    )
                    .buckets(prometheus::linear_buckets(50_000.0, 100_000.0, 31).expect("constant arguments")),
                    &["group", "resource", "verb"],
                ),
            ),
            deprecated: per_resource(
&mut families,
                IntGaugeVec::new(
                    Opts::new("apiserver_requested_deprecated_apis", "Deprecated APIs that have been requested."),
                    &["group", "version", "resource", "subresource", "removed_release"],
                ),
            ),
            terminations: per_resource(
&mut families,
                IntCounterVec::new(
                    Opts::new(
                        "apiserver_request_terminations_total",
                        "Requests that the server has ended to protect itself: too many at once, or too long.",
                    ),
                    &with(&["code"]),
                ),
            ),
            series: AllSeries::default(),
            served: Arc::default(),
            access: AccessMetrics::new(&registry),
            watches: WatchMetrics::new(&mut families),
            traffic: Traffic::default(),
            registry,
        };
        resources::collector(families, metrics.served.clone(), metrics.series.clone()).register(&metrics.registry);
        Arc::new(metrics)
    }

    /// Returns the registry for the rest of the server's metrics.
    pub fn registry(&self) -> &Registry {
        &self.registry
    }

    /// Returns the requests of the last minutes.
    #[doc(hidden)]
    pub fn traffic(&self) -> &Traffic {
        &self.traffic
    }

    /// Records the start of a request.
    pub(crate) fn start(self: &Arc<Self>, request: &Request) -> Label {
        let info = &request.info;
        let dry_run = if request.query.has("dryRun") { "All" } else { "" };
        let running = Counted::begin(&self.inflight, request);
        let size = request.body.as_ref().and_then(|body| http_body::Body::size_hint(body).exact());
        let writes = info.is_resource && matches!(info.verb, Verb::Create | Verb::Update | Verb::Patch);
        let body = size.filter(|_| writes).map(|size| (info.verb, size));
        let is_own = request.headers.get(USER_AGENT).is_some_and(is_own_agent);
        let lasts_on = info.is_resource && info.verb == Verb::Watch;
        Label { metrics: self.clone(), labels: Labels::of(request), dry_run, body, is_own, lasts_on, _running: running }
    }

    /// Counts a queued request until the guard is dropped.
    pub(crate) fn waiting(&self, request: &Request) -> Counted {
        Counted::begin(&self.inqueue, request)
    }

    /// Records a request for a deprecated resource, and the Kubernetes version that removes it.
    pub(crate) fn deprecated(&self, row: &Resource, subresource: &str, removed_in: &str) {
        self.deprecated.with_label_values(&[&*row.group, &*row.version, &*row.plural, subresource, removed_in]).set(1);
    }

    /// Counts a watch or other long-running request until the guard is dropped.
    pub(crate) fn long_running(&self, request: &Request) -> Counted {
        Counted::on(self.long_running.with_label_values(&Labels::of(request).values()))
    }
}

/// A guard that counts a request until dropped.
pub(crate) struct Counted(IntGauge);

impl Counted {
    fn on(gauge: IntGauge) -> Self {
        gauge.inc();
        Counted(gauge)
    }

    /// Counts a request on the gauge for its kind.
    fn begin(gauges: &[IntGauge; 2], request: &Request) -> Self {
        let info = &request.info;
        Self::on(gauges[usize::from(info.is_resource && !info.verb.is_read_only())].clone())
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.dec();
    }
}

/// Adds a family to those whose series end with their resource, and returns it.
fn per_resource<F: Removable + Clone + 'static>(
    families: &mut Vec<Box<dyn Removable>>,
    family: prometheus::Result<F>,
) -> F {
    let family = family.expect("constant names and labels are valid");
    families.push(Box::new(family.clone()));
    family
}

/// Registers gauges by request kind, in [`KINDS`] order.
fn by_kind(registry: &Registry, name: &str, help: &str) -> [IntGauge; 2] {
    let family = register(registry, IntGaugeVec::new(Opts::new(name, help), &["request_kind"]));
    KINDS.map(|kind| family.with_label_values(&[kind]))
}

/// Returns whether the user agent is a cluster's API server or a controller inside one.
fn is_own_agent(agent: &HeaderValue) -> bool {
    agent.as_bytes().starts_with(b"kube-apiserver/") || agent.as_bytes().ends_with(b" (in kube-apiserver)")
}

/// The non-resource pages that have their own series.
const PAGES: [&str; 5] = ["/healthz", "/livez", "/readyz", "/statusz", "/flagz"];

/// The request labels of most metric families. Building them does not allocate, since the strings are short.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Labels {
    verb: &'static str,
    group: Str,
    version: Str,
    resource: Str,
    subresource: Str,
    scope: &'static str,
    component: &'static str,
}

impl Labels {
    fn of(request: &Request) -> Self {
        let info = &request.info;
        if !info.is_resource {
            let page = PAGES.into_iter().find(|page| info.path == *page).unwrap_or_default();
            return Labels::bare(method(&request.method), "", page);
        }
        let scope = match (info.name.is_empty() && info.verb != Verb::Create, info.namespace.is_empty()) {
            (false, _) => "resource",
            (true, false) => "namespace",
            (true, true) => "cluster",
        };
        Labels {
            verb: Some(verb_of(request)).filter(|verb| !verb.is_empty()).unwrap_or(OTHER),
            group: info.group.clone(),
            version: info.version.clone(),
            resource: info.resource.clone(),
            subresource: info.subresource.clone(),
            scope,
            component: "apiserver",
        }
    }

    /// Returns the labels for a non-resource request or a nonexistent resource.
    fn bare(verb: &'static str, scope: &'static str, page: &'static str) -> Self {
        let none = Str::default;
        let subresource = Str::new_static(page);
        Labels { verb, group: none(), version: none(), resource: none(), subresource, scope, component: "" }
    }

    fn values(&self) -> [&str; 7] {
        let Labels { verb, group, version, resource, subresource, scope, component } = self;
        [verb, group, version, resource, subresource, scope, component]
    }
}

/// Returns a resource request's verb as named in upstream's metrics, logs and traces, which distinguish apply from
/// patch.
pub(crate) fn verb_of(request: &Request) -> &'static str {
    let info = &request.info;
    match info.verb {
        Verb::Patch if request.header(http::header::CONTENT_TYPE) == Some("application/apply-patch+yaml") => "APPLY",
        Verb::DeleteCollection => "DELETE",
        _ if matches!(info.subresource.as_str(), "log" | "exec" | "attach" | "portforward" | "proxy") => "CONNECT",
        known => verb(known),
    }
}

/// The label for unknown methods.
const OTHER: &str = "other";

/// Returns a method's metric label. Unknown methods share one.
fn method(method: &Method) -> &'static str {
    const KNOWN: [&str; 5] = ["GET", "POST", "PUT", "PATCH", "DELETE"];
    match method.as_str() {
        "HEAD" => "GET",
        name => KNOWN.into_iter().find(|known| name == *known).unwrap_or(OTHER),
    }
}

/// Returns a verb's metric label, which for some is the HTTP method.
const fn verb(verb: Verb) -> &'static str {
    match verb {
        Verb::Create => "POST",
        Verb::Delete => "DELETE",
        Verb::DeleteCollection => "DELETECOLLECTION",
        Verb::Get => "GET",
        Verb::List => "LIST",
        Verb::Patch => "PATCH",
        Verb::Update => "PUT",
        Verb::Watch => "WATCH",
        Verb::Connect => "CONNECT",
        Verb::Other => "",
    }
}

/// How a request fared apart from the operation itself.
#[derive(Clone, Copy, Default)]
pub(crate) struct Turn {
    /// The time spent queued and waiting for webhooks.
    pub(crate) waited: Duration,
    /// Whether it was never dispatched, or timed out before completing.
    pub(crate) ended: bool,
    /// Whether it was authorized and reached its handler.
    pub(crate) served: bool,
}

/// A response extension for a server error with which this component ended a request rather than serve it.
#[derive(Clone, Copy, Debug)]
pub struct Terminated(pub &'static str);

/// One request's labels.
pub(crate) struct Label {
    metrics: Arc<Metrics>,
    labels: Labels,
    dry_run: &'static str,
    /// The request body size, for writes.
    body: Option<(Verb, u64)>,
    /// Whether the client is part of one of this cluster's API servers.
    is_own: bool,
    /// Whether the request is long-running.
    lasts_on: bool,
    _running: Counted,
}

impl Label {
    /// Wraps the response to count it if it is aborted. In-memory bodies never are.
    pub(crate) fn watch_over(&self, response: Response) -> Response {
        if response.body().is_in_memory() {
            return response;
        }
        let (metrics, labels) = (self.metrics.clone(), self.labels.clone());
        response
            .map(|body| body.cut_short(Box::new(move || metrics.aborts.with_label_values(&labels.values()[..6]).inc())))
    }

    /// Records the response and how the request was dispatched.
    pub(crate) fn finish(mut self, response: &Response, elapsed: Duration, turn: &Turn) {
        let exists = ![StatusCode::NOT_FOUND, StatusCode::METHOD_NOT_ALLOWED].contains(&response.status());
        if !turn.served || !exists {
            // Nonexistent targets and early rejections must not create a series for every name that an unauthenticated
            // client tries.
            self.body = None;
            self.labels = Labels::bare(self.labels.verb, self.labels.scope, "");
        }
        let Label { metrics, labels, dry_run, body, is_own, lasts_on, .. } = self;
        let key = SeriesKey { labels, code: response.status(), dry_run };
        let [verb, group, version, resource, subresource, scope, component] = key.labels.values();
        metrics.count(&key, |series| {
            series.requests.inc();
            series.durations.observe(elapsed.as_secs_f64());
            if dry_run.is_empty() && !lasts_on {
                series.slis(&metrics, &key).observe(elapsed.saturating_sub(turn.waited).as_secs_f64());
            }
            if matches!(verb, "GET" | "LIST")
                && let Some(size) = http_body::Body::size_hint(response.body()).exact()
            {
                series.sizes(&metrics, &key).observe(size as f64);
            }
        });
        if turn.ended {
            let with_code = [verb, group, version, resource, subresource, scope, component, key.code.as_str()];
            metrics.terminations.with_label_values(&with_code).inc();
        }
        if key.code.is_server_error()
            && let Some(Terminated(component)) = response.extensions().get()
        {
            let with_code = [verb, group, version, resource, subresource, scope, component, key.code.as_str()];
            metrics.terminations.with_label_values(&with_code).inc();
        }
        if let Some((verb, size)) = body {
            metrics.body_sizes.with_label_values(&[group, resource, verb.name()]).observe(size as f64);
        }
        if is_own {
            metrics.own.with_label_values(&[verb, group, resource, subresource]).inc();
        }
    }
}

/// `/metrics`
pub struct MetricsEndpoint(pub Arc<Metrics>, pub MetricsFilter);

#[async_trait]
impl Endpoint for MetricsEndpoint {
    async fn serve(&self, request: Request) -> Result<Response, Status> {
        let format = MetricsFormat::of(request.header(http::header::ACCEPT).unwrap_or_default());
        let scrape = || {
            let (families, natives) = self.1.apply(self.0.registry.gather());
            if format.protobuf {
                return Ok(protobuf::encode(&families, &natives));
            }
            let mut out = Vec::new();
            TextEncoder::new().encode(&families, &mut out).map(|()| out)
        };
        // Even the smallest server has thousands of series.
        let out = offload::sized(&request.user.name, usize::MAX, scrape).await?.map_err(Status::internal_error)?;
        Ok(response::bytes(StatusCode::OK, &format.name(), out.into()))
    }
}
