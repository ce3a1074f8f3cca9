//! OpenTelemetry tracing: `--tracing-config-file`, and the export of spans to a collector.

mod config;
mod export;

use std::{io, path::PathBuf};

pub use config::Tracing;
pub use export::Exporting;

/// An error setting up tracing.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TracingError {
    /// The configuration file is missing.
    #[error("tracing-config-file {} does not exist", .0.display())]
    Missing(PathBuf),
    /// The configuration file is unusable.
    #[error("--tracing-config-file: {}: {reason}", path.display())]
    Invalid {
        /// The file.
        path: PathBuf,
        /// Upstream's message.
        reason: String,
    },
    /// The environment asks for TLS to a Unix socket.
    #[error("cannot set up the trace exporter: TLS is not supported on a Unix socket")]
    TlsOnSocket,
    /// A certificate file that the environment names cannot be read.
    #[error("cannot set up the trace exporter: cannot read {}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// A certificate is unusable.
    #[error("cannot set up the trace exporter")]
    Client(#[from] outbound::ClientError),
}
