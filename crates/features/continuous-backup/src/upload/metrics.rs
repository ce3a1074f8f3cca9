//! The metrics of continuous backup.

use std::{sync::Arc, time::Duration};

use anyhow::Result;
use parking_lot::Mutex;
use prometheus::{IntCounter, PullingGauge, Registry};

pub(super) struct Metrics {
    /// The lag, and the uptime at which it was that. A scrape adds the time since, so it shows a stuck thread too.
    lag: Arc<Mutex<(Duration, Duration)>>,
    pub(super) failures: IntCounter,
    pub(super) bytes: IntCounter,
}

impl Metrics {
    pub(super) fn new(registry: &Registry) -> Result<Self> {
        let lag = Arc::new(Mutex::new((Duration::ZERO, platform::uptime())));
        let read = lag.clone();
        registry.register(Box::new(PullingGauge::new(
            "apiserver_backup_lag_seconds",
            "Age of the newest state that --backup-url is known to restore, or else of the backup itself.",
            Box::new(move || {
                let (lag, then) = *read.lock();
                (lag + platform::uptime().saturating_sub(then)).as_secs_f64()
            }),
        )?))?;
        let counter = |name: &str, help: &str| -> Result<IntCounter> {
            let counter = IntCounter::new(name, help)?;
            registry.register(Box::new(counter.clone()))?;
            Ok(counter)
        };
        Ok(Metrics {
            lag,
            failures: counter("apiserver_backup_upload_failures_total", "Number of failed steps of --backup-url.")?,
            bytes: counter("apiserver_backup_uploaded_bytes_total", "Size of the bases and segments uploaded.")?,
        })
    }

    pub(super) fn set_lag(&self, lag: Duration, uptime: Duration) {
        *self.lag.lock() = (lag, uptime);
    }
}
