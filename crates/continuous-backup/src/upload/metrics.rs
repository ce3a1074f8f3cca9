//! The metrics of continuous backup.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Instant,
};

use anyhow::Result;
use prometheus::{IntCounter, PullingGauge, Registry};

pub(super) struct Metrics {
    /// The destination has every write before this. The lag is computed at a scrape, so it shows a stuck thread too.
    complete: Arc<Mutex<Instant>>,
    pub(super) failures: IntCounter,
    pub(super) bytes: IntCounter,
}

impl Metrics {
    pub(super) fn new(registry: &Registry) -> Result<Self> {
        let complete = Arc::new(Mutex::new(Instant::now()));
        let read = complete.clone();
        registry.register(Box::new(PullingGauge::new(
            "apiserver_backup_lag_seconds",
            "Time since --backup-url last had every write, or else since the start.",
            Box::new(move || read.lock().unwrap_or_else(PoisonError::into_inner).elapsed().as_secs_f64()),
        )?))?;
        let counter = |name: &str, help: &str| -> Result<IntCounter> {
            let counter = IntCounter::new(name, help)?;
            registry.register(Box::new(counter.clone()))?;
            Ok(counter)
        };
        Ok(Metrics {
            complete,
            failures: counter("apiserver_backup_upload_failures_total", "Number of failed steps of --backup-url.")?,
            bytes: counter("apiserver_backup_uploaded_bytes_total", "Size of the bases and segments uploaded.")?,
        })
    }

    pub(super) fn set_complete(&self, time: Instant) {
        let mut complete = self.complete.lock().unwrap_or_else(PoisonError::into_inner);
        *complete = time.max(*complete);
    }
}
