//! Upstream's metrics of value transformations and of envelope encryption.

use std::{
    collections::VecDeque,
    time::{Duration, Instant, SystemTime},
};

use histograms::{HistogramVec, register};
use parking_lot::Mutex;
use prometheus::{Gauge, GaugeVec, HistogramOpts, IntCounterVec, IntGaugeVec, Opts, Registry, exponential_buckets};
use reload::hash;

/// The `transformation_type` of a decryption.
pub(super) const FROM_STORAGE: &str = "from_storage";
/// The `transformation_type` of an encryption.
pub(super) const TO_STORAGE: &str = "to_storage";
/// The status of a transformation or call that succeeded.
pub(super) const OK: &str = "OK";
/// The status of a failure that has no gRPC code.
pub(super) const NOT_GRPC: &str = "unknown-non-grpc";
/// How many recently used keys have series.
const MAX_KEY_IDS: usize = 10;

/// The metrics of one server's encryption at rest.
pub struct EncryptionMetrics {
    transformations: IntCounterVec,
    transformation_seconds: HistogramVec,
    call_seconds: HistogramVec,
    key_uses: IntCounterVec,
    key_last_used: GaugeVec,
    key_last_reported: GaugeVec,
    invalid_key_ids: IntCounterVec,
    cached_seeds: IntGaugeVec,
    cache_fill: Gauge,
    arrival_seconds: HistogramVec,
    /// The provider and hash of the keys that have series, least recently used first.
    key_ids: Mutex<VecDeque<[String; 2]>>,
    /// When a KMS v1 value was last decrypted, and encrypted.
    arrivals: Mutex<[Option<Instant>; 2]>,
}

impl EncryptionMetrics {
    /// Registers the families. `server` is the API server's identity.
    pub fn new(registry: &Registry, server: &str) -> Self {
        const TYPE: &str = "transformation_type";
        let storage = |name: &str, help: &str| Opts::new(format!("apiserver_storage_transformation_{name}"), help);
        let envelope = |name: &str, help: &str| Opts::new(format!("apiserver_envelope_encryption_{name}"), help);
        let by_server = |name, help| envelope(name, help).const_label("apiserver_id_hash", hash(server.as_bytes()));
        let histogram = |opts: Opts, start, count, labels: &[&str]| {
            let buckets = exponential_buckets(start, 2.0, count).expect("valid buckets");
            register(registry, HistogramVec::new(HistogramOpts::from(opts).buckets(buckets), labels))
        };
        let counter = |opts, labels: &[&str]| register(registry, IntCounterVec::new(opts, labels));
        let gauge = |opts, labels: &[&str]| register(registry, GaugeVec::new(opts, labels));
        let key_labels = [TYPE, "provider_name", "key_id_hash"];
        let seeds = envelope("dek_source_cache_size", "Cached KMS v2 key seeds.");
        let fill = envelope("dek_cache_fill_percent", "How full the KMS v1 key cache is.");
        EncryptionMetrics {
            transformations: counter(
                storage("operations_total", "Values encrypted and decrypted, by status."),
                &["resource", TYPE, "transformer_prefix", "status"],
            ),
            transformation_seconds: histogram(
                storage("duration_seconds", "Time to encrypt or decrypt a value."),
                5e-6,
                25,
                &[TYPE, "transformer_prefix"],
            ),
            call_seconds: histogram(
                envelope("kms_operations_latency_seconds", "Duration of calls to KMS plugins."),
                1e-4,
                20,
                &["provider_name", "method_name", "grpc_status_code"],
            ),
            key_uses: counter(by_server("key_id_hash_total", "Uses of a KMS key."), &key_labels),
            key_last_used: gauge(
                by_server("key_id_hash_last_timestamp_seconds", "When a KMS key was last used."),
                &key_labels,
            ),
            key_last_reported: gauge(
                by_server("key_id_hash_status_last_timestamp_seconds", "When a plugin last named a key as current."),
                &key_labels[1..],
            ),
            invalid_key_ids: counter(
                envelope("invalid_key_id_from_status_total", "Plugin statuses with an invalid key ID."),
                &["provider_name", "error"],
            ),
            cached_seeds: register(registry, IntGaugeVec::new(seeds, &["provider_name"])),
            cache_fill: register(registry, Gauge::with_opts(fill)),
            arrival_seconds: histogram(
                envelope("dek_cache_inter_arrival_time_seconds", "Time between KMS v1 transformations."),
                60.0,
                10,
                &[TYPE],
            ),
            key_ids: Mutex::default(),
            arrivals: Mutex::default(),
        }
    }

    /// Records that a value was transformed by the provider with this prefix.
    pub(super) fn transformed(&self, resource: &str, direction: &str, prefix: &str, status: &str, took: Duration) {
        self.transformations.with_label_values(&[resource, direction, prefix, status]).inc();
        if status == OK {
            self.transformation_seconds.with_label_values(&[direction, prefix]).observe(took.as_secs_f64());
        }
    }

    pub(super) fn called(&self, provider: &str, method: &str, status: &str, took: Duration) {
        self.call_seconds.with_label_values(&[provider, method, status]).observe(took.as_secs_f64());
    }

    pub(super) fn key_used(&self, direction: &str, provider: &str, key_id: &str) {
        self.with_key(provider, key_id, |hash| {
            self.key_uses.with_label_values(&[direction, provider, hash]).inc();
            self.key_last_used.with_label_values(&[direction, provider, hash]).set(now());
        });
    }

    pub(super) fn key_reported(&self, provider: &str, key_id: &str) {
        self.with_key(provider, key_id, |hash| self.key_last_reported.with_label_values(&[provider, hash]).set(now()));
    }

    pub(super) fn invalid_key_reported(&self, provider: &str, key_id: &str) {
        let error = if key_id.is_empty() { "empty" } else { "too_long" };
        self.invalid_key_ids.with_label_values(&[provider, error]).inc();
    }

    pub(super) fn seeds_cached(&self, provider: &str, count: usize) {
        self.cached_seeds.with_label_values(&[provider]).set(i64::try_from(count).unwrap_or(i64::MAX));
    }

    /// Records a KMS v1 transformation, and the share of its key cache that is in use.
    pub(super) fn arrived(&self, direction: &str, fill: f64) {
        let now = Instant::now();
        let mut arrivals = self.arrivals.lock();
        let last = arrivals[usize::from(direction == TO_STORAGE)].replace(now).unwrap_or(now);
        self.arrival_seconds.with_label_values(&[direction]).observe(now.duration_since(last).as_secs_f64());
        self.cache_fill.set(fill);
    }

    /// Calls `record` with the key's hash, after dropping the series of the key that it displaces.
    fn with_key(&self, provider: &str, key_id: &str, record: impl FnOnce(&str)) {
        let key = [provider.to_owned(), hash(key_id.as_bytes())];
        let mut known = self.key_ids.lock();
        known.retain(|other| *other != key);
        if let Some([provider, hash]) = (known.len() == MAX_KEY_IDS).then(|| known.pop_front()).flatten() {
            // A key need not have every series.
            let _ = self.key_last_reported.remove_label_values(&[&provider, &hash]);
            for direction in [FROM_STORAGE, TO_STORAGE] {
                let _ = self.key_uses.remove_label_values(&[direction, &provider, &hash]);
                let _ = self.key_last_used.remove_label_values(&[direction, &provider, &hash]);
            }
        }
        record(&key[1]);
        known.push_back(key);
    }
}

fn now() -> f64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_recent_keys_have_series() {
        let registry = Registry::new();
        let metrics = EncryptionMetrics::new(&registry, "server");
        for key in 0..30 {
            metrics.key_used(FROM_STORAGE, "vault", &key.to_string());
            metrics.key_used(FROM_STORAGE, "vault", "current");
        }
        let families = registry.gather();
        let uses = families.iter().find(|family| family.name().ends_with("key_id_hash_total")).expect("a family");
        assert_eq!(uses.get_metric().len(), MAX_KEY_IDS);
        assert_eq!(metrics.key_uses.with_label_values(&[FROM_STORAGE, "vault", &hash(b"current")]).get(), 30);
    }
}
