//! Metrics, under upstream's names.

mod access;
mod apis;
mod census;
mod clients;
mod filter;
mod in_progress;
mod labels;
mod memory;
mod protobuf;
mod refused;
mod requests;
mod resources;
mod series;
mod steps;
mod traffic;
mod watches;

use std::sync::Arc;

pub(crate) use access::AccessMetrics;
use apimachinery::meta::status::Status;
#[doc(hidden)]
pub use apis::ApiOperation;
use async_trait::async_trait;
use census::Census;
pub use clients::{ClientTraffic, Counts};
pub use filter::MetricsFilter;
use histograms::{HistogramVec, LATENCY_BUCKETS, owned::Removable, register};
use http::StatusCode;
use in_progress::{InProgress, Waiting};
use labels::Labels;
pub(crate) use labels::verb_of;
#[cfg(all(feature = "profiling", feature = "jemalloc"))]
pub use memory::allocated_bytes;
use prometheus::{Encoder, HistogramOpts, IntCounterVec, IntGaugeVec, Opts, Registry, TextEncoder};
#[doc(hidden)]
pub use refused::RefusedRequests;
use registry::resource::Resource;
pub(crate) use requests::{Handler, RequestGuard};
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
#[derive(boxed::ThreadSafe)]
pub struct Metrics {
    registry: Registry,
    requests: IntCounterVec,
    durations: HistogramVec,
    sizes: HistogramVec,
    long_running: IntGaugeVec,
    inflight: InProgress,
    inqueue: InProgress,
    own: IntCounterVec,
    aborts: IntCounterVec,
    slis: HistogramVec,
    body_sizes: HistogramVec,
    deprecated: IntGaugeVec,
    terminations: IntCounterVec,
    aggregated: IntCounterVec,
    aggregated_durations: HistogramVec,
    others: IntCounterVec,
    census: Census,
    series: AllSeries,
    served: resources::Source,
    pub(crate) access: AccessMetrics,
    pub(crate) watches: WatchMetrics,
    traffic: Traffic,
}

impl Metrics {
    /// Creates empty metrics.
    pub fn new() -> Arc<Self> {
        let registry = Registry::new();
        register(&registry, Ok(HANDSHAKE_ERRORS.get().clone()));
        registry::register_timestamp_comparisons(&registry);
        registry.register(Box::new(steps::StepTimes::new())).expect("each name is registered once");
        registry.register(platform::process_collector()).expect("each name is registered once");
        registry.register(Box::new(memory::Memory::new())).expect("each name is registered once");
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
                    HistogramOpts::new("apiserver_response_sizes", "Bytes of the responses to reads.")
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
            inflight: by_kind(
                &registry,
                "apiserver_current_inflight_requests",
                "Most requests in flight in the last second.",
            ),
            inqueue: by_kind(
                &registry,
                "apiserver_current_inqueue_requests",
                "Most requests queued in the last second.",
            ),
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
                        "Response time in seconds, without the waits in a queue and for webhooks.",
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
            aggregated: per_resource(
                &mut families,
                IntCounterVec::new(
                    Opts::new("aggregator_request_total", "Requests for aggregated APIs, by HTTP status code."),
                    &["verb", "group", "version", "code"],
                ),
            ),
            aggregated_durations: per_resource(
                &mut families,
                HistogramVec::new(
                    HistogramOpts::new(
                        "aggregator_request_duration_seconds",
                        "Response time of aggregated APIs, in seconds.",
                    )
                    .buckets(LATENCY_BUCKETS.to_vec()),
                    &labels[..3],
                ),
            ),
            others: register(
                &registry,
                IntCounterVec::new(
                    Opts::new(
                        "apiserver_other_request_total",
                        "Requests in neither apiserver_request_total nor aggregator_request_total.",
                    ),
                    &["verb", "code"],
                ),
            ),
            census: Census::default(),
            series: AllSeries::default(),
            served: Arc::default(),
            access: AccessMetrics::new(&registry),
            watches: WatchMetrics::new(&mut families),
            traffic: Traffic::default(),
            registry,
        };
        register(&metrics.registry, Ok(metrics.traffic.failures.clone()));
        // Upstream has these families from its start, through its own requests.
        let ready = SeriesKey { labels: Labels::bare("GET", "", "/readyz"), code: StatusCode::OK, dry_run: "" };
        metrics.count(&ready, |series| {
            series.slis(&metrics, &ready);
            series.sizes(&metrics, &ready);
        });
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

    /// Counts a queued request until the guard is dropped.
    pub(crate) fn waiting(&self, is_mutating: bool) -> Waiting<'_> {
        Waiting::on(self.inqueue.of(is_mutating))
    }

    /// Records a request for a deprecated resource, and the Kubernetes version that removes it.
    pub(crate) fn deprecated(&self, row: &Resource, subresource: &str, removed_in: &str) {
        self.deprecated.with_label_values(&[&*row.group, &*row.version, &*row.plural, subresource, removed_in]).set(1);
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

/// Registers gauges by request kind.
fn by_kind(registry: &Registry, name: &str, help: &str) -> InProgress {
    register(registry, Ok(InProgress::new(name, help)))
}

/// A response extension for a server error with which this component ended a request rather than serve it.
#[derive(Clone, Copy, Debug)]
pub struct Terminated(pub &'static str);

/// `/metrics`
pub(crate) struct MetricsEndpoint(pub Arc<Metrics>, pub MetricsFilter);

#[async_trait]
impl Endpoint for MetricsEndpoint {
    async fn serve(&self, request: Request) -> Result<Response, Status> {
        let format = MetricsFormat::of(request.header(http::header::ACCEPT).unwrap_or_default());
        let scrape = || {
            let mut gathered = self.0.registry.gather();
            self.0.census.add_to(&mut gathered, &self.1);
            let (families, natives) = self.1.apply(gathered);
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
