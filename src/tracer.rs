//! Builds the tracer and exports its spans to the collector.

use std::{path::Path, time::Duration};

use anyhow::{Context as _, Result};
use outbound::{Identity, Trust};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use traces::{Destination, Dial, ExportOptions, Exporter, Losses, Tracer};

use crate::config::{Config, Tracing};

/// Upstream's name for this service.
const SERVICE: &str = "apiserver";
/// Timeout for exporting the remaining spans at shutdown.
const LAST: Duration = Duration::from_secs(5);

/// A handle to the background task that exports spans.
pub struct Exporting {
    ended: CancellationToken,
    task: JoinHandle<()>,
}

/// Builds the configured tracer and its span exporter.
pub(crate) fn tracer(
    config: &Config,
    server: &str,
    dial: Option<Dial>,
    metrics: &prometheus::Registry,
) -> Result<(Option<Tracer>, Option<Exporting>)> {
    let Some(tracing) = &config.tracing else { return Ok((None, None)) };
    let losses = Losses::default();
    losses.register(metrics);
    let options = Tracing::environment();
    let dial = dialer(options, &tracing.destination, dial.as_ref()).context("cannot set up the trace exporter")?;
    let (tracer, exporter) = Tracer::with_options(tracing.per_million, losses, options.clone());
    Ok((Some(tracer), Some(Exporting::start(exporter, tracing, server.to_owned(), Some(dial)))))
}

/// Builds the dialer for the collector. Differs: upstream falls back to plaintext if a certificate is unusable, which
/// would expose the credentials in the exporter's headers.
fn dialer(options: &ExportOptions, destination: &Destination, egress: Option<&Dial>) -> Result<Dial> {
    if !options.uses_tls() {
        return Ok(outbound::grpc_dialer(egress)?);
    }
    anyhow::ensure!(matches!(destination, Destination::Tcp(_)), "TLS is not supported on a Unix socket");
    let read = |path: &Path| std::fs::read(path).with_context(|| format!("cannot read {}", path.display()));
    let bundle = options.authorities.as_deref().map(read).transpose()?;
    let identity = match &options.identity {
        Some((certificate, key)) => {
            Identity { certificate: read(certificate)?, key: read(key)?, files: options.identity.clone() }
        }
        None => Identity::default(),
    };
    let trust = bundle.as_deref().map_or(Trust::System, Trust::Bundle);
    Ok(outbound::grpc_tls_dialer(egress, (trust, options.authorities.as_deref()), &identity)?)
}

impl Exporting {
    fn start(exporter: Exporter, tracing: &Tracing, server: String, dial: Option<Dial>) -> Self {
        let ended = CancellationToken::new();
        let (destination, until) = (tracing.destination.clone(), ended.clone());
        let task = tokio::spawn(async move { exporter.run(destination, dial, (SERVICE, &server), until).await });
        Exporting { ended, task }
    }

    /// Exports the remaining spans, with a short timeout.
    pub(crate) async fn finish(self) {
        self.ended.cancel();
        let _ = tokio::time::timeout(LAST, self.task).await;
    }
}
