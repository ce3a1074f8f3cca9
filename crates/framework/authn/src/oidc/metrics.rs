//! Metrics of identity providers, under upstream's names.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use parking_lot::Mutex;
use prometheus::{GaugeVec, HistogramOpts, HistogramVec, IntGaugeVec, Opts, Registry};
use reload::hash;

const BUCKETS: [f64; 12] = [0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];

/// The metrics of all providers.
#[derive(Clone)]
pub struct OidcMetrics {
    latency: HistogramVec,
    fetched: GaugeVec,
    key_sets: IntGaugeVec,
    /// The hash of the most recently fetched keys, by issuer. It outlives the providers of one configuration.
    fetched_keys: Arc<Mutex<HashMap<String, String>>>,
    server: String,
}

impl OidcMetrics {
    /// Metrics of the server with this identity. Key set metrics are exported only if `jwks` is true.
    pub fn new(registry: &Registry, server: &str, jwks: bool) -> Self {
        let name = |name: &str| format!("apiserver_authentication_jwt_authenticator_{name}");
        let latency =
            HistogramOpts::new(name("latency_seconds"), "JWT authentication latency on a cache miss, in seconds.");
        let fetched = Opts::new(name("jwks_fetch_last_timestamp_seconds"), "Timestamp of the last JWKS fetch.");
        let key_sets = Opts::new(name("jwks_fetch_last_key_set_info"), "Hash of the last JWKS fetched.");
        let issuer = ["jwt_issuer_hash", "apiserver_id_hash"];
        let metrics = OidcMetrics {
            latency: HistogramVec::new(latency.buckets(BUCKETS.to_vec()), &["result", "jwt_issuer_hash"])
                .expect("valid names"),
            fetched: GaugeVec::new(fetched, &["result", issuer[0], issuer[1]]).expect("valid names"),
            key_sets: IntGaugeVec::new(key_sets, &[issuer[0], issuer[1], "hash"]).expect("valid names"),
            fetched_keys: Arc::default(),
            server: hash(server.as_bytes()),
        };
        let mut collectors: Vec<Box<dyn prometheus::core::Collector>> = vec![Box::new(metrics.latency.clone())];
        if jwks {
            collectors.push(Box::new(metrics.fetched.clone()));
            collectors.push(Box::new(metrics.key_sets.clone()));
        }
        for collector in collectors {
            registry.register(collector).expect("there is one set of identity providers");
        }
        metrics
    }

    /// Returns the metrics for one provider.
    pub(super) fn of(&self, issuer: &str) -> IssuerMetrics {
        IssuerMetrics { all: self.clone(), issuer: hash(issuer.as_bytes()) }
    }
}

/// The metrics of one provider.
#[derive(Clone)]
pub(super) struct IssuerMetrics {
    all: OidcMetrics,
    issuer: String,
}

impl IssuerMetrics {
    pub(super) fn judged(&self, good: bool, took: Duration) {
        let result = if good { "success" } else { "failure" };
        self.all.latency.with_label_values(&[result, &self.issuer]).observe(took.as_secs_f64());
    }

    pub(super) fn keys_fetched(&self, document: &[u8]) {
        let mut fetched_keys = self.all.fetched_keys.lock();
        let last = fetched_keys.entry(self.issuer.clone()).or_default();
        // There may be no series with these labels to remove.
        let _ = self.all.key_sets.remove_label_values(&[&self.issuer, &self.all.server, &*last]);
        *last = hash(document);
        self.all.key_sets.with_label_values(&[&self.issuer, &self.all.server, &*last]).set(1);
        self.fetch("success");
    }

    pub(super) fn keys_failed(&self) {
        self.fetch("failure");
    }

    fn fetch(&self, result: &str) {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0.0, |now| now.as_secs_f64());
        self.all.fetched.with_label_values(&[result, &self.issuer, &self.all.server]).set(now);
    }

    /// Removes the series of a provider that is no longer configured.
    pub(super) fn remove(&self) {
        let mut fetched_keys = self.all.fetched_keys.lock();
        let last = fetched_keys.remove(&self.issuer).unwrap_or_default();
        let _ = self.all.key_sets.remove_label_values(&[&self.issuer, &self.all.server, &last]);
        for result in ["success", "failure"] {
            let _ = self.all.fetched.remove_label_values(&[result, &self.issuer, &self.all.server]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_set_series_end_with_their_issuer() {
        let registry = Registry::new();
        let metrics = OidcMetrics::new(&registry, "server", true);
        let series = || registry.gather().iter().map(|family| family.get_metric().len()).sum::<usize>();
        metrics.of("issuer").keys_fetched(b"old");
        metrics.of("issuer").keys_fetched(b"new");
        assert_eq!(series(), 2, "one key set and one timestamp");
        metrics.of("issuer").remove();
        assert_eq!(series(), 0);
    }

    #[test]
    fn key_set_metrics_can_be_disabled() {
        for (jwks, families) in [(true, 3), (false, 1)] {
            let registry = Registry::new();
            let metrics = OidcMetrics::new(&registry, "server", jwks).of("issuer");
            metrics.judged(true, Duration::ZERO);
            metrics.keys_fetched(b"{}");
            assert_eq!(registry.gather().len(), families);
        }
    }
}
