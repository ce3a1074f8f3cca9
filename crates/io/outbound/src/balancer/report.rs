//! Tells the operator which endpoints are avoided, in the log and in a gauge.

use std::{collections::HashMap, sync::Arc, time::Duration};

use histograms::owned::OwnedSeries;
use http::uri::Authority;
use parking_lot::Mutex;
use prometheus::{IntGaugeVec, Opts, Registry};
use server_local::ServerLocal;
use tokio::time::Instant;

/// The least time between warnings about an endpoint that keeps failing and returning.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// How long the gauge names an endpoint after its last failure. Without requests, nothing else would end that.
const SERIES_LIFETIME: Duration = Duration::from_secs(60);
const LABELS: [&str; 2] = ["service", "endpoint"];

/// The gauge, and each series' last failure. All balancers of a Service share its series.
struct Avoided {
    gauge: IntGaugeVec,
    failed_at: Mutex<HashMap<[String; 2], Instant>>,
}

static AVOIDED: ServerLocal<Arc<Avoided>> = ServerLocal::new(|| {
    let opts =
        Opts::new("apiserver_service_endpoint_avoided", "Endpoints that are avoided because they do not answer.");
    let gauge = IntGaugeVec::new(opts, &LABELS).expect("constant names are valid");
    Arc::new(Avoided { gauge, failed_at: Mutex::default() })
});

pub(crate) fn register(registry: &Registry) {
    let avoided = Arc::clone(&AVOIDED.get());
    let series = OwnedSeries::new(vec![Box::new(avoided.gauge.clone())], move |sweep| {
        let mut failed_at = avoided.failed_at.lock();
        failed_at.retain(|_, at| at.elapsed() < SERIES_LIFETIME);
        sweep.retain(LABELS, |values| failed_at.contains_key(&values.map(str::to_owned)));
    });
    // Another server in the same process (in tests) may have registered its own.
    let _ = registry.register(Box::new(series));
}

/// What has been said about one endpoint.
pub(super) struct Report {
    labels: [String; 2],
    has_series: bool,
    is_logged: bool,
    logged_at: Option<Instant>,
}

impl Report {
    pub(super) fn new(service: &str, address: &Authority) -> Self {
        let labels = [service.to_owned(), address.to_string()];
        Report { labels, has_series: false, is_logged: false, logged_at: None }
    }

    pub(super) fn avoided(&mut self, reason: &str) {
        let [service, endpoint] = &self.labels;
        if !self.is_logged && self.logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            tracing::warn!(service, endpoint, reason, "avoiding an endpoint of a Service");
            self.is_logged = true;
            self.logged_at = Some(Instant::now());
        }
        let avoided = AVOIDED.get();
        let mut failed_at = avoided.failed_at.lock();
        failed_at.insert(self.labels.clone(), Instant::now());
        avoided.gauge.with_label_values(&[service.as_str(), endpoint]).set(1);
        self.has_series = true;
    }

    pub(super) fn returned(&mut self) {
        if std::mem::take(&mut self.is_logged) {
            let [service, endpoint] = &self.labels;
            tracing::info!(service, endpoint, "an avoided endpoint of a Service answers again");
        }
        self.remove_series();
    }

    fn remove_series(&mut self) {
        if std::mem::take(&mut self.has_series) {
            let avoided = AVOIDED.get();
            let mut failed_at = avoided.failed_at.lock();
            failed_at.remove(&self.labels);
            // It may have expired.
            let _ = avoided.gauge.remove_label_values(&self.labels.each_ref().map(String::as_str));
        }
    }
}

impl Drop for Report {
    fn drop(&mut self) {
        self.remove_series();
    }
}
