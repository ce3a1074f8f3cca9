//! Tracks request latency per layer and annotates slow requests with it.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use apimachinery::{Str, meta::duration::GoDuration};

/// The duration above which requests get per-layer latency annotations.
pub(crate) const THRESHOLD: Duration = Duration::from_millis(500);
/// The annotation key for total latency.
const TOTAL: &str = "apiserver.latency.k8s.io/total";

/// A layer whose share of a request's time is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layer {
    /// Transforming stored objects into the response.
    Transform,
    /// Storage access.
    Storage,
    /// Encoding the response.
    Serialize,
    /// Sending the response.
    Write,
    /// Mutating webhooks, run in sequence.
    MutatingWebhook,
    /// The slowest validating webhook.
    ValidatingWebhook,
    /// Decoding stored objects.
    Decode,
    /// Waiting in a flow control queue.
    QueueWait,
    /// Authentication.
    Authentication,
    /// Authorization.
    Authorization,
    /// Impersonation checks.
    Impersonation,
}

const KEYS: [&str; 11] = [
    "apiserver.latency.k8s.io/transform-response-object",
    "apiserver.latency.k8s.io/etcd",
    "apiserver.latency.k8s.io/serialize-response-object",
    "apiserver.latency.k8s.io/response-write",
    "apiserver.latency.k8s.io/mutating-webhook",
    "apiserver.latency.k8s.io/validating-webhook",
    "apiserver.latency.k8s.io/decode-response-object",
    "apiserver.latency.k8s.io/apf-queue-wait",
    "apiserver.latency.k8s.io/authentication",
    "apiserver.latency.k8s.io/authorization",
    "apiserver.latency.k8s.io/impersonation",
];

/// The time spent in each layer so far, in nanoseconds.
#[derive(Debug, Default)]
pub(crate) struct Latencies([AtomicU64; KEYS.len()]);

impl Latencies {
    /// Adds to a layer's latency.
    pub(crate) fn add(&self, layer: Layer, took: Duration) {
        self.0[layer as usize].fetch_add(nanoseconds(took), Relaxed);
    }

    /// Records the longest of concurrent operations.
    pub(crate) fn longest(&self, layer: Layer, took: Duration) {
        self.0[layer as usize].fetch_max(nanoseconds(took), Relaxed);
    }

    /// Returns the time spent waiting for webhooks and in the queue.
    pub(crate) fn waited(&self) -> Duration {
        let layers = [Layer::MutatingWebhook, Layer::ValidatingWebhook, Layer::QueueWait];
        layers.iter().map(|layer| Duration::from_nanos(self.0[*layer as usize].load(Relaxed))).sum()
    }

    /// Returns the annotations for a completed request.
    pub(crate) fn annotations(&self, total: Duration) -> Vec<(&'static str, Str)> {
        let text = |nanoseconds: u64| {
            let nanoseconds = i64::try_from(nanoseconds).unwrap_or(i64::MAX);
            Str::from(GoDuration { nanoseconds }.to_string())
        };
        let layers = self.0.iter().map(|layer| layer.load(Relaxed)).zip(KEYS);
        let mut found: Vec<_> = layers.filter(|(took, _)| *took > 0).map(|(took, key)| (key, text(took))).collect();
        if !found.is_empty() {
            found.push((TOTAL, text(nanoseconds(total))));
        }
        found
    }
}

fn nanoseconds(took: Duration) -> u64 {
    u64::try_from(took.as_nanos()).unwrap_or(u64::MAX)
}
