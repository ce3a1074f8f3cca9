//! Metrics for requests proxied to peers and for peer discovery.

use http::StatusCode;
use prometheus::{IntCounterVec, Opts, Registry};

/// The counters, under upstream's names.
pub(super) struct PeerMetrics {
    rerouted: IntCounterVec,
    failed: IntCounterVec,
    unlearned: IntCounterVec,
}

impl PeerMetrics {
    pub(super) fn registered(registry: &Registry) -> Self {
        let counter = |name: &str, help: &str, labels: &[&str]| {
            let counter = IntCounterVec::new(Opts::new(name, help), labels).expect("constant names are valid");
            registry.register(Box::new(counter.clone())).expect("the name is registered once");
            counter
        };
        PeerMetrics {
            rerouted: counter(
                "apiserver_rerouted_request_total",
                "Requests proxied to a peer API server. Discovery requests have no group, version or resource.",
                &["code", "group", "version", "resource"],
            ),
            failed: counter(
                "apiserver_peer_proxy_errors_total",
                "Errors in proxying requests to a peer API server.",
                &["type", "group", "version", "resource"],
            ),
            unlearned: counter(
                "apiserver_peer_discovery_sync_errors_total",
                "Errors in fetching discovery from peer API servers.",
                &["type"],
            ),
        }
    }

    pub(super) fn rerouted(&self, code: StatusCode, [group, version, resource]: [&str; 3]) {
        self.rerouted.with_label_values(&[code.as_str(), group, version, resource]).inc();
    }

    pub(super) fn failed(&self, why: &str, [group, version, resource]: [&str; 3]) {
        self.failed.with_label_values(&[why, group, version, resource]).inc();
    }

    pub(super) fn unlearned(&self, why: &str) {
        self.unlearned.with_label_values(&[why]).inc();
    }
}
