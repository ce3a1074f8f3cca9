//! Turns flags into a validated configuration. All errors are detected before any port is bound and are reported
//! together.

mod admission;
mod admission_file;
mod authentication;
mod authorization;
mod backup;
mod cidr;
mod compatibility;
mod controllers;
mod early_log;
mod egress;
mod features;
mod identity_providers;
mod idle;
mod logging;
mod manifests;
mod metrics;
mod network;
mod peers;
mod pki;
mod plugin_files;
mod requests;
mod serving;
mod storage;

use std::{collections::BTreeMap, path::PathBuf};

pub use admission::Admission;
pub use authentication::{Authentication, ServiceAccounts, TokenWebhook};
pub use authorization::Authorization;
pub use backup::{Backups, ContinuousBackup};
pub use cidr::Cidr;
pub use controllers::Controllers;
pub use early_log::collect as collect_warnings;
pub use egress::{Selections as EgressSelections, ca_files as egress_ca_files};
pub use generic_server::{
    logging::{LogFormat, Logging},
    options::{Audit, AuditLog, AuditWebhook, Encryption},
    tracer::Tracing,
};
use generic_server::{
    metrics::MetricsFilter,
    options::{Findings, values},
};
pub use identity_providers::IdentityProviders;
use kube_core::LeadershipTimers;
pub use network::{Kubelet, Proxying, Services};
pub use peers::Peers;
use registry::features::{FeatureGate, GateState, Versions};
pub use requests::Requests;
pub use serving::Serving;
pub use settings::pki::RequestHeader;
pub use storage::{Etcd, Override, Storage};

use crate::{flags::Parsed, version};

/// The server configuration.
#[derive(Clone, Debug)]
pub struct Config {
    /// `--data-dir`: the embedded store, certificates, keys, the admin's kubeconfig.
    pub data_dir: PathBuf,
    /// Port, TLS, connection and shutdown settings.
    pub serving: Serving,
    /// Request limits and headers.
    pub requests: Requests,
    /// Authentication settings.
    pub authentication: Authentication,
    /// Authorization settings.
    pub authorization: Authorization,
    /// Audit policy and backends.
    pub audit: Audit,
    /// Storage settings.
    pub storage: Storage,
    /// Enabled admission plugins.
    pub admission: Admission,
    /// Served API versions.
    pub apis: registry::resource::Enablement,
    /// Feature gates that were set.
    pub features: GateState,
    /// The emulated and minimum compatibility versions of Kubernetes.
    pub versions: Versions,
    /// Service addresses and ports.
    pub services: Services,
    /// Kubelet connection settings.
    pub kubelet: Kubelet,
    /// Connection settings for aggregated servers and webhooks.
    pub proxying: Proxying,
    /// The other API servers of the cluster.
    pub peers: Peers,
    /// The filter for exposed metrics.
    pub shown_metrics: MetricsFilter,
    /// `--enable-garbage-collector`.
    pub collects_garbage: bool,
    /// In-process controllers.
    pub controllers: Controllers,
    /// `--coordinated-leadership-…`: lease timings for coordinated leader election.
    pub leadership: LeadershipTimers,
    /// `--allow-privileged`.
    pub allow_privileged: bool,
    /// `--version=v…`: the version that is reported.
    pub version: String,
    /// `--egress-selector-config-file`: proxies for outbound connections.
    pub egress: Option<EgressSelections>,
    /// `--tracing-config-file`: trace sampling and destination.
    pub tracing: Option<Tracing>,
    /// Logging settings.
    pub logging: Logging,
    /// `--profiling`: whether profiles and log verbosity are served under `/debug`.
    pub profiling: bool,
    /// `--debug-socket-path`: a Unix socket that serves the debug pages to anyone who can open it.
    pub debug_socket: Option<PathBuf>,
    /// `--enable-logs-handler`: whether the host's logs are served under `/logs`.
    pub shows_logs: bool,
    /// All flags with their values, as operators see them.
    pub flags: BTreeMap<&'static str, String>,
    /// Flags that were set but have no effect. Each causes one warning at startup.
    pub without_effect: Vec<&'static str>,
    /// Other warnings for the operator, logged once at startup.
    pub warnings: Vec<String>,
}

/// All flag validation errors, formatted as upstream prints them.
#[derive(Debug, thiserror::Error)]
#[error("{}", if self.0.len() == 1 { self.0[0].clone() } else { format!("[{}]", self.0.join(", ")) })]
pub struct ConfigError(pub Vec<String>);

/// Returns `--data-dir`. If it is unset and etcd stores the objects (as in test environments), the remaining files go
/// in `--cert-dir`.
pub fn data_dir(flags: &Parsed) -> PathBuf {
    let beside_certificates =
        !flags.is_given("data-dir") && flags.is_given("cert-dir") && flags.is_given("etcd-servers");
    PathBuf::from(flags.text(if beside_certificates { "cert-dir" } else { "data-dir" }))
}

/// Returns all flags with their values. A server that simulates nodes is for tests, so it records refusals by default.
fn effective(flags: &Parsed) -> BTreeMap<&'static str, String> {
    let mut all = flags.all();
    if all.get("simulate-nodes").is_some_and(|count| count != "0") && !flags.is_given("record-refusals") {
        all.insert("record-refusals", "true".to_owned());
    }
    all
}

impl Config {
    /// Validates the flags and builds a configuration, checking that named files can be opened.
    ///
    /// # Errors
    /// Returns all errors found.
    pub fn from_flags(flags: &Parsed) -> Result<Self, ConfigError> {
        let (config, errors) = Self::with_errors(flags);
        if errors.is_empty() { Ok(config) } else { Err(ConfigError(errors)) }
    }

    /// Like [`Config::from_flags`], but also returns the configuration if there are errors. Its invalid parts then
    /// have defaults, so it is good only for finding further errors.
    pub fn with_errors(flags: &Parsed) -> (Self, Vec<String>) {
        let ((mut config, errors), logged) = collect_warnings(|| Self::read(flags));
        config.warnings.extend(logged);
        (config, errors)
    }

    fn read(flags: &Parsed) -> (Self, Vec<String>) {
        let mut findings = Findings::checking_files();
        let data_dir = data_dir(flags);
        values::check_data_dir(&data_dir, &mut findings);
        let requests = Requests::from_flags(flags, &mut findings);
        let serving = Serving::from_flags(flags, &requests, &mut findings);
        idle::validate(flags, &mut findings);
        let versions = compatibility::versions(flags, &mut findings);
        let features = features::gates(flags, versions, &mut findings);
        let authorization = Authorization::from_flags(flags, &features, &mut findings);
        let authentication = Authentication::from_flags(flags, &authorization, &features, &mut findings);
        let logging = logging::settings(flags, &features, &mut findings);
        let peers = Peers::from_flags(flags, &features, &mut findings);
        let config = Self {
            data_dir,
            serving,
            requests,
            authentication,
            authorization,
            audit: Audit::from_flags(flags, &mut findings),
            storage: Storage::from_flags(flags, &mut findings),
            admission: Admission::from_flags(flags, &features, &mut findings),
            apis: features::apis(flags, versions, &features, &mut findings),
            versions,
            services: Services::from_flags(flags, &features, &mut findings),
            kubelet: Kubelet::from_flags(flags, &mut findings),
            proxying: Proxying::from_flags(flags, &mut findings),
            peers,
            collects_garbage: flags.bool("enable-garbage-collector"),
            controllers: Controllers::from_flags(flags, &mut findings),
            leadership: LeadershipTimers {
                duration: findings.duration(flags, "coordinated-leadership-lease-duration"),
                deadline: findings.duration(flags, "coordinated-leadership-renew-deadline"),
                retry: findings.duration(flags, "coordinated-leadership-retry-period"),
            },
            allow_privileged: flags.bool("allow-privileged"),
            shown_metrics: metrics::shown(flags, versions.binary(), &mut findings),
            version: version::reported(&flags.text("version"), versions.binary()),
            egress: egress::selections(flags, &mut findings),
            tracing: features
                .enabled(FeatureGate::APIServerTracing)
                .then(|| values::tracing(flags, &mut findings))
                .flatten(),
            features,
            logging,
            profiling: flags.bool("profiling"),
            debug_socket: Some(PathBuf::from(flags.text("debug-socket-path")))
                .filter(|path| !path.as_os_str().is_empty()),
            shows_logs: flags.bool("enable-logs-handler"),
            flags: effective(flags),
            without_effect: flags.without_effect().collect(),
            warnings: std::mem::take(&mut findings.warnings),
        };
        (config, findings.into_messages())
    }
}

#[cfg(test)]
mod default_tests;
#[cfg(test)]
mod tests;
