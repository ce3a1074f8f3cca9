//! Metrics for outbound requests, under the names of upstream's client.

use std::time::Duration;

use histograms::owned::{Owner, Owners, Removable};
use http::{Method, StatusCode};
use prometheus::{HistogramOpts, HistogramVec, IntCounterVec, Opts, Registry};
use server_local::ServerLocal;

use crate::{balancer, certificates, connector::expiry};

/// The metric families.
struct Families {
    requests: IntCounterVec,
    durations: HistogramVec,
    request_sizes: HistogramVec,
    response_sizes: HistogramVec,
    resends: IntCounterVec,
    /// The hosts that have a client.
    hosts: Owners,
}

/// Their series start at zero, so that `rate` sees the first resend.
const RESEND_REASONS: [&str; 5] =
    ["unreachable", "slow_connection", "connection_closed", "stream_refused", "stream_aborted"];
/// Bucket bounds, in seconds.
const SECONDS: [f64; 12] = [0.005, 0.025, 0.1, 0.25, 0.5, 1.0, 2.0, 4.0, 8.0, 15.0, 30.0, 60.0];
const BYTES: [f64; 11] =
    [64.0, 256.0, 512.0, 1024.0, 4096.0, 16384.0, 65536.0, 262_144.0, 1_048_576.0, 4_194_304.0, 16_777_216.0];

static FAMILIES: ServerLocal<Families> = ServerLocal::new(|| {
    let histogram = |name: &str, help: &str, buckets: &[f64]| {
        let opts = HistogramOpts::new(format!("rest_client_{name}"), help).buckets(buckets.to_vec());
        HistogramVec::new(opts, &["verb", "host"]).expect("constant names are valid")
    };
    let requests = Opts::new("rest_client_requests_total", "HTTP requests to other servers, by status code.");
    let resends = Opts::new("apiserver_outbound_resends_total", "Requests that were sent again, by reason.");
    Families {
        requests: IntCounterVec::new(requests, &["code", "method", "host"]).expect("constant names are valid"),
        durations: histogram("request_duration_seconds", "Time of requests to other servers, in seconds.", &SECONDS),
        request_sizes: histogram("request_size_bytes", "Size of requests to other servers, in bytes.", &BYTES),
        response_sizes: histogram("response_size_bytes", "Size of responses from other servers, in bytes.", &BYTES),
        resends: IntCounterVec::new(resends, &["reason"]).expect("constant names are valid"),
        hosts: Owners::default(),
    }
});

/// Registers the metrics for outbound requests and server certificates.
pub fn register_requests(registry: &Registry) {
    let families = FAMILIES.get();
    let Families { requests, durations, request_sizes, response_sizes, resends, hosts } = &*families;
    let all: Vec<Box<dyn Removable>> = vec![
        Box::new(requests.clone()),
        Box::new(durations.clone()),
        Box::new(request_sizes.clone()),
        Box::new(response_sizes.clone()),
    ];
    // Another server in the same process (in tests) may have registered its own.
    let _ = registry.register(Box::new(hosts.series(["host"], all)));
    for reason in RESEND_REASONS {
        resends.with_label_values(&[reason]);
    }
    let _ = registry.register(Box::new(resends.clone()));
    balancer::report::register(registry);
    certificates::register(registry);
    expiry::register(registry);
}

/// Returns the guard that keeps a host's series.
pub(crate) fn owner(host: &str) -> Owner {
    FAMILIES.get().hosts.add(&[host])
}

/// Records a request's body size and its response status, if any.
pub(crate) fn sent(method: &Method, host: &str, bytes: usize, answer: Option<StatusCode>) {
    let code = answer.as_ref().map_or("<error>", StatusCode::as_str);
    FAMILIES.get().requests.with_label_values(&[code, method.as_str(), host]).inc();
    if bytes > 0 {
        FAMILIES.get().request_sizes.with_label_values(&[method.as_str(), host]).observe(bytes as f64);
    }
}

/// Records that a request is sent again.
pub(crate) fn resent(reason: &str) {
    FAMILIES.get().resends.with_label_values(&[reason]).inc();
}

/// Records the duration of a call, including all its requests.
pub(crate) fn took(method: &Method, host: &str, time: Duration) {
    FAMILIES.get().durations.with_label_values(&[method.as_str(), host]).observe(time.as_secs_f64());
}

/// Records a response's size in bytes.
pub(crate) fn received(method: &Method, host: &str, bytes: usize) {
    FAMILIES.get().response_sizes.with_label_values(&[method.as_str(), host]).observe(bytes as f64);
}
