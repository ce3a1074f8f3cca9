//! The options of a server, which its flags set.
//!
//! ```
//! let mut options = generic_server::Options::parse(["--secure-port=8443", "--kubeconfig=cluster.yaml"]).unwrap();
//! assert_eq!(options.serving.bind.port, 8443);
//! options.authorization.always_allow_paths.push("/metrics".into());
//! ```

mod audit;
mod findings;
mod parse;
mod table;
#[doc(hidden)]
pub mod values;

use std::{path::PathBuf, time::Duration};

use authn::RequestHeaderOptions;
#[doc(hidden)]
pub use findings::Findings;
pub use parse::OptionsError;
#[doc(hidden)]
pub use table::declared;

pub use self::audit::{Audit, AuditLog, AuditWebhook};
#[cfg(feature = "tracing")]
pub use crate::tracer::Tracing;
pub use crate::{
    logging::{LogFormat, Logging},
    transport::{BindOptions, CertificateFiles, ConnectionOptions, ShutdownOptions},
};

/// The settings of a server. The default is that of an empty command line: a pod that delegates to its cluster.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// The port and TLS.
    pub serving: ServingOptions,
    /// The limits of requests.
    pub requests: RequestOptions,
    /// `--kubeconfig`: the cluster, or `None` for the pod's.
    pub kubeconfig: Option<PathBuf>,
    /// Delegated authentication.
    pub authentication: AuthenticationOptions,
    /// Delegated authorization.
    pub authorization: AuthorizationOptions,
    /// `--enable-admission-plugins`. A plugin that the server has is enabled anyway, so this only requires it.
    pub enabled_admission_plugins: Vec<String>,
    /// `--disable-admission-plugins`.
    pub disabled_admission_plugins: Vec<String>,
    /// The store, which is opened only if a resource is stored.
    pub storage: StorageOptions,
    /// The `--audit-*` flags.
    pub audit: Audit,
    /// The health checks.
    pub health: HealthOptions,
    /// `--profiling`.
    pub profiling: bool,
    /// `--tracing-config-file`.
    #[cfg(feature = "tracing")]
    pub tracing: Option<crate::tracer::Tracing>,
    /// `--v` and `--logging-format`, for [`Builder::run`](crate::server::Builder::run).
    pub logging: Logging,
    /// What is doubtful in the flags. It is logged at the start.
    pub(crate) warnings: Vec<String>,
}

/// The port, TLS and shutdown.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ServingOptions {
    /// `--bind-address` and `--secure-port`.
    pub bind: BindOptions,
    /// `--tls-cert-file` and `--tls-private-key-file`.
    pub certificate: Option<CertificateFiles>,
    /// `--cert-dir`: where the certificate is otherwise.
    pub cert_dir: PathBuf,
    /// `--tls-min-version=VersionTLS13`.
    pub only_tls13: bool,
    /// The settings of connections.
    pub connection: ConnectionOptions,
    /// The timing of a shutdown.
    pub shutdown: ShutdownOptions,
}

/// The limits of requests.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RequestOptions {
    /// `--request-timeout`; zero means a minute.
    pub timeout: Duration,
    /// `--max-requests-inflight`; zero means no limit.
    pub max_reads: u64,
    /// `--max-mutating-requests-inflight`; zero means no limit.
    pub max_writes: u64,
    /// Whether clients that ask for it get a 429 until the server is first ready.
    pub refused_until_ready: bool,
}

impl RequestOptions {
    pub(crate) fn timeout(&self) -> Duration {
        if self.timeout.is_zero() { Duration::from_secs(60) } else { self.timeout }
    }
}

/// How a server finds out who is calling.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct AuthenticationOptions {
    /// `--authentication-kubeconfig`.
    pub kubeconfig: Option<PathBuf>,
    /// `--authentication-skip-lookup`.
    pub skip_lookup: bool,
    /// `--authentication-tolerate-lookup-failure`.
    pub tolerate_lookup_failure: bool,
    /// `--authentication-token-webhook-cache-ttl`.
    pub token_cache_ttl: Duration,
    /// `--client-ca-file`.
    pub client_ca: Option<PathBuf>,
    /// `--requestheader-client-ca-file`.
    pub request_header_ca: Option<PathBuf>,
    /// The other `--requestheader-*` flags, which apply only with that file.
    pub request_header: RequestHeaderOptions,
}

/// How a server finds out what a caller may do.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct AuthorizationOptions {
    /// `--authorization-kubeconfig`.
    pub kubeconfig: Option<PathBuf>,
    /// `--authorization-always-allow-paths`.
    pub always_allow_paths: Vec<String>,
    /// `--authorization-webhook-cache-authorized-ttl`.
    pub authorized_ttl: Duration,
    /// `--authorization-webhook-cache-unauthorized-ttl`.
    pub unauthorized_ttl: Duration,
}

/// Where objects are stored.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct StorageOptions {
    /// `--data-dir`: the embedded store is in its `store` directory.
    pub data_dir: PathBuf,
    /// `--etcd-servers` and its TLS flags. The next two fields replace its own.
    #[cfg(feature = "etcd")]
    pub etcd: Option<storage::etcd::EtcdOptions>,
    /// `--etcd-prefix`.
    pub prefix: String,
    /// `--etcd-compaction-interval`.
    pub compaction_interval: Duration,
    /// `--encryption-provider-config`, and whether it is reloaded.
    pub encryption: Option<Encryption>,
}

/// Encryption at rest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Encryption {
    /// `--encryption-provider-config`.
    pub file: PathBuf,
    /// `--encryption-provider-config-automatic-reload`.
    pub reload: bool,
}

/// The timing of health checks, and of the metrics that poll the store.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct HealthOptions {
    /// How long the store may take to answer `/healthz` and `/livez`.
    pub store_timeout: Duration,
    /// How long it may take to answer `/readyz`.
    pub store_ready_timeout: Duration,
    /// How long `/livez` passes although tasks are still starting.
    pub livez_grace_period: Duration,
    /// How long tasks wait for the watch caches.
    pub cache_sync_timeout: Duration,
    /// How often objects are counted; zero means never.
    pub object_count_period: Duration,
    /// How often the store's size is read; zero means never.
    pub store_size_period: Duration,
}
