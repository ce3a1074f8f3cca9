//! Builds the tracer and exports its spans to the collector.

use std::{path::Path, time::Duration};

use net::Dial;
use outbound::{Identity, Trust};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use traces::{Destination, ExportOptions, Losses, Tracer};

use super::{Tracing, TracingError};

/// Timeout for exporting the remaining spans at shutdown.
const LAST: Duration = Duration::from_secs(5);

/// A handle to the background task that exports spans.
pub struct Exporting {
    ended: CancellationToken,
    task: JoinHandle<()>,
}

impl Tracing {
    /// Builds the tracer, and starts exporting its spans as those of an `instance` of a `service`. `egress` replaces
    /// TCP.
    ///
    /// # Errors
    /// The certificates that the `OTEL_*` variables name are unusable.
    #[doc(hidden)]
    pub fn start(
        &self,
        service: &'static str,
        instance: &str,
        egress: Option<&Dial>,
        metrics: &prometheus::Registry,
    ) -> Result<(Tracer, Exporting), TracingError> {
        let losses = Losses::default();
        losses.register(metrics);
        let options = Tracing::environment();
        let dial = dialer(options, &self.destination, egress)?;
        let (tracer, exporter) = Tracer::new(self.per_million, losses, options.clone());
        let ended = CancellationToken::new();
        let (destination, instance, until) = (self.destination.clone(), instance.to_owned(), ended.clone());
        let task =
            tokio::spawn(async move { exporter.run(destination, Some(dial), (service, &instance), until).await });
        Ok((tracer, Exporting { ended, task }))
    }
}

/// Builds the dialer for the collector. Differs: upstream falls back to plaintext if a certificate is unusable, which
/// would expose the credentials in the exporter's headers.
fn dialer(options: &ExportOptions, destination: &Destination, egress: Option<&Dial>) -> Result<Dial, TracingError> {
    if !options.uses_tls() {
        return Ok(outbound::grpc_dialer(egress)?);
    }
    if !matches!(destination, Destination::Tcp(_)) {
        return Err(TracingError::TlsOnSocket);
    }
    let read = |path: &Path| std::fs::read(path).map_err(|source| TracingError::Read { path: path.to_owned(), source });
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
    /// Exports the remaining spans, with a short timeout.
    pub(crate) async fn finish(self) {
        self.ended.cancel();
        let _ = tokio::time::timeout(LAST, self.task).await;
    }
}
