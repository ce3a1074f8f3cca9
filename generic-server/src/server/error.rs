//! Why a server does not start, or does not end well.

use std::{io, net::SocketAddr, path::PathBuf};

use crate::{delegated::DelegationError, resource::DefinitionError, tasks::TasksError, transport::TlsError};

/// An error starting or running a server.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServerError {
    /// A resource's definition has a mistake.
    #[error(transparent)]
    Definition(#[from] DefinitionError),
    /// A delegate has a setting of the whole chain, which would have no effect there.
    #[error("{setting}() was called for the delegate {server:?}; call it for the front of the chain")]
    NotFront {
        /// The delegate's name.
        server: &'static str,
        /// The builder method.
        setting: &'static str,
    },
    /// A server that delegates to a cluster has a writable resource, and was not told whether the cluster's admission
    /// applies to it.
    #[error(
        "choose whether the cluster's admission policies and webhooks apply to {resource}: call the builder's \
         admission_plugins() with admission::FromCluster, or else with generic_server::server::NoClusterPolicies"
    )]
    PoliciesNotChosen {
        /// The first such resource.
        resource: String,
    },
    /// The options name an admission plugin that the server does not have.
    #[error("--disable-admission-plugins: unknown plugin {0:?}")]
    UnknownPlugin(String),
    /// The options enable an admission plugin that cannot run.
    #[error("--enable-admission-plugins: cannot enable {name:?}: {reason}")]
    CannotEnablePlugin {
        /// The plugin.
        name: String,
        /// Why.
        reason: &'static str,
    },
    /// Authentication, authorization or admission cannot be delegated to a cluster.
    #[error(transparent)]
    Delegation(#[from] DelegationError),
    /// The self-signed certificate cannot be created.
    #[error("cannot create a certificate in {}; set --cert-dir or --tls-cert-file", directory.display())]
    Certificate {
        /// The directory.
        directory: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The serving certificate is unusable.
    #[error("cannot load the TLS configuration")]
    Tls(#[from] TlsError),
    /// The port cannot be bound.
    #[error("cannot listen on {address}")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The cause.
        source: io::Error,
    },
    /// Tracing cannot be set up.
    #[cfg(feature = "tracing")]
    #[error(transparent)]
    Tracing(#[from] crate::tracer::TracingError),
    /// The store cannot be opened.
    #[error("cannot open {store}")]
    OpenStore {
        /// Which store.
        store: String,
        /// The cause.
        source: storage::Error,
    },
    /// Auditing cannot be set up.
    #[error(transparent)]
    Audit(#[from] super::AuditError),
    /// The encryption configuration is unreadable or invalid.
    #[error("cannot load --encryption-provider-config")]
    Encryption(#[from] storage::encrypt::EncryptionError),
    /// A flag is set that this server cannot honor.
    #[error("--{flag} has no effect, because {reason}")]
    UnusedFlag {
        /// The flag.
        flag: &'static str,
        /// Why.
        reason: &'static str,
    },
    /// The tasks' names or dependencies are wrong.
    #[error("cannot start background tasks")]
    Tasks(#[from] TasksError),
    /// The signal handlers cannot be installed.
    #[error("cannot listen for signals")]
    Signals(#[source] io::Error),
    /// The server was stopped before it became ready.
    #[error("the server stopped before it was ready")]
    Stopped,
    /// The store failed for good, so the server stopped.
    #[error("fatal storage error")]
    Store(#[source] storage::Error),
    /// One of the server's own tasks panicked.
    #[error("the HTTPS listener failed")]
    Panicked(#[from] tokio::task::JoinError),
}
