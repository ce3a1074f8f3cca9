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
mod custom_resources;
mod early_log;
mod egress;
mod features;
mod identity_providers;
pub(crate) mod idle;
mod logging;
mod manifests;
mod metrics;
mod network;
mod other_versions;
mod peers;
mod pki;
mod plugin_files;
mod pod_subresources;
mod read_only;
mod recording;
mod requests;
mod serving;
mod simulation;
mod storage;
mod store_version;
mod unsupported;
mod watch_cache;

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

pub use admission::Admission;
use apimachinery::compatibility::{AssumedRelease, OLDEST_EXACT};
pub use authentication::{Authentication, ServiceAccounts, TokenWebhook};
pub use authorization::{Authorization, or_authorization_mode};
pub use backup::{BackupSettings, Backups, ContinuousBackup};
pub use cidr::Cidr;
pub use controllers::Controllers;
pub use custom_resources::CustomResources;
pub use early_log::collect as collect_warnings;
pub(crate) use egress::Selections as EgressSelections;
use flags::Parsed;
use generic_server::{
    logging::Logging,
    metrics::MetricsFilter,
    options::{Audit, Findings, values},
    pages::Flagz,
    tracer::Tracing,
};
pub use identity_providers::IdentityProviders;
use kube_core::LeadershipTimers;
pub use network::{Kubelet, Proxying, Services};
pub use peers::Peers;
pub use recording::Recording;
use registry::features::{FeatureGate, GateState, Versions};
pub use requests::Requests;
pub use serving::Serving;
pub use simulation::Simulation;
pub use storage::{Etcd, Override, Storage, storage_prefix};
pub use store_version::StoreVersion;
pub use watch_cache::WatchCache;

pub use crate::data_dir::of as data_dir;
use crate::record::Record;

/// The server configuration.
#[derive(Clone, Debug)]
pub struct Config {
    /// `--data-dir`: the embedded store, certificates, keys, the admin's kubeconfig.
    pub data_dir: PathBuf,
    /// Whether `--data-dir` was given, as opposed to its default.
    pub is_data_dir_given: bool,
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
    /// What the store says about the version, or `None` if `--emulated-version` names it.
    pub store_version: Option<StoreVersion>,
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
    /// `--disable-pod-subresources`.
    pub disabled_pod_subresources: Vec<String>,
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
    /// Scheduled and continuous backups.
    pub backups: BackupSettings,
    /// What the server does about changes of CRDs.
    pub custom_resources: CustomResources,
    /// Simulated nodes.
    pub simulation: Simulation,
    /// What the server records of its clients.
    pub recording: Recording,
    /// `--read-only`. Set it with [`Config::into_read_only`].
    pub is_read_only: bool,
    /// `--manifests-dir`.
    pub manifests_dir: Option<PathBuf>,
    /// `--manifests-prune`.
    pub prunes_manifests: bool,
    /// `--idle-exit`, unless it is off.
    pub idle_exit: Option<Duration>,
    /// The command line, which a start saves for the subcommands.
    pub record: Record,
    /// All flags with their values, for display only.
    pub(crate) shown_flags: BTreeMap<&'static str, String>,
    /// Flags that were set but have no effect. Each causes one warning at startup.
    pub without_effect: Vec<&'static str>,
    /// Other warnings for the operator, logged once at startup.
    pub warnings: Vec<String>,
}

/// All flag validation errors, formatted as upstream prints them.
#[derive(Debug, thiserror::Error)]
#[error("{}", if self.0.len() == 1 { self.0[0].clone() } else { format!("[{}]", self.0.join(", ")) })]
pub struct ConfigError(pub Vec<String>);

/// Returns the path in a flag, unless it is empty.
pub(crate) fn path(flags: &Parsed, flag: &str) -> Option<PathBuf> {
    Some(flags.text(flag)).filter(|text| !text.is_empty()).map(PathBuf::from)
}

/// Returns all flags with their values, as operators see them.
fn shown(flags: &Parsed, recording: &Recording) -> BTreeMap<&'static str, String> {
    let mut all = flags.all();
    all.insert("record-refusals", recording.refusals.to_string());
    all
}

impl Config {
    /// Validates the flags and builds a configuration, checking that named files can be opened.
    ///
    /// Without `--emulated-version`, the version is a stand-in. What depends on it begins with [`Config::before_store`].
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
        Self::for_store(flags, StoreVersion::Unread(OLDEST_EXACT))
    }

    /// Like [`Config::with_errors`], for a store's version. `--emulated-version` overrides that.
    pub fn for_store(flags: &Parsed, stored: StoreVersion) -> (Self, Vec<String>) {
        let ((mut config, mut errors), logged) = collect_warnings(|| Self::read(flags, stored));
        config.warnings.extend(logged);
        other_versions::name_accepting_version(flags, config.versions.emulated, &mut errors);
        (config, errors)
    }

    /// Returns the page that shows the flags.
    pub fn flagz(&self) -> Flagz {
        Flagz(self.shown_flags.clone())
    }

    fn read(flags: &Parsed, stored: StoreVersion) -> (Self, Vec<String>) {
        // Differs: upstream's default is AlwaysAllow. Ours is recorded like a given flag, because an earlier release may
        // print the command for a restored server from that record.
        let flags = &or_authorization_mode(flags, "Node,RBAC");
        let mut findings = Findings::checking_files();
        let data_dir = data_dir(flags);
        values::check_data_dir(&data_dir, &mut findings);
        let requests = Requests::from_flags(flags, &mut findings);
        let serving = Serving::from_flags(flags, &requests, &mut findings);
        idle::validate(flags, &mut findings);
        read_only::validate(flags, &mut findings);
        unsupported::validate(flags, &mut findings);
        let versions = compatibility::versions(flags, stored.minor(), &mut findings);
        // The expressions and resource names in files depend on the release.
        let _release = AssumedRelease::new(versions.binary());
        let features = features::gates(flags, versions, &mut findings);
        let authorization = Authorization::from_flags(flags, &features, &mut findings);
        let authentication = Authentication::from_flags(flags, &authorization, &features, &mut findings);
        let admission = Admission::from_flags(flags, &authorization, &features, &mut findings);
        let logging = logging::settings(flags, &features, &mut findings);
        let peers = Peers::from_flags(flags, &features, &mut findings);
        let simulation = Simulation::from_flags(flags);
        let recording = Recording::from_flags(flags, &simulation);
        let config = Self {
            data_dir,
            is_data_dir_given: flags.is_given("data-dir"),
            serving,
            requests,
            authentication,
            authorization,
            audit: Audit::from_flags(flags, &mut findings),
            storage: Storage::from_flags(flags, &mut findings),
            admission,
            apis: features::apis(flags, versions, &features, &mut findings),
            versions,
            store_version: flags.list("emulated-version").is_empty().then_some(stored),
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
            disabled_pod_subresources: pod_subresources::disabled(flags, &mut findings),
            shown_metrics: metrics::shown(flags, versions.binary(), &mut findings),
            version: compatibility::reported(flags, versions, &mut findings),
            egress: egress::selections(flags, &mut findings),
            tracing: features
                .enabled(FeatureGate::APIServerTracing)
                .then(|| values::tracing(flags, &mut findings))
                .flatten(),
            features,
            logging,
            profiling: flags.bool("profiling"),
            debug_socket: path(flags, "debug-socket-path"),
            shows_logs: flags.bool("enable-logs-handler"),
            backups: BackupSettings::from_flags(flags),
            custom_resources: CustomResources::from_flags(flags),
            simulation,
            shown_flags: shown(flags, &recording),
            recording,
            is_read_only: false,
            manifests_dir: path(flags, "manifests-dir"),
            prunes_manifests: flags.bool("manifests-prune"),
            idle_exit: idle::timeout(flags),
            record: Record::of(flags),
            without_effect: flags.without_effect().collect(),
            warnings: std::mem::take(&mut findings.warnings),
        };
        let config = if flags.bool("read-only") { config.into_read_only() } else { config };
        (config, findings.into_messages())
    }
}

#[cfg(test)]
mod default_tests;
#[cfg(test)]
mod tests;
