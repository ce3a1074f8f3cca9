//! What exists only for programs that were written against a release.
#![allow(deprecated, reason = "these items use each other")]

mod shown_flags;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use admission::PluginConfig;
use generic_server::{metrics::MetricsFilter, pipeline::Anonymous};
use kube_core::{LeadershipTimers, admission::PluginSettings};
use registry::features::{GateState, Versions};

use crate::{
    config::{
        AdmissionSettings, Audit, AuthenticationSettings, Authorization, ConfigError, Controllers, CustomResources,
        EgressSelections, IdentityProviders, Kubelet, Logging, Peers, Proxying, Recording, RequestHeader, Requests,
        ServerConfig, ServiceAccounts, Services, Serving, Simulation, Storage, TokenWebhook, Tracing, WatchCache, idle,
        path, pki, serving,
    },
    flags::Parsed,
    record::{Record, shown},
};

/// The server configuration, in a form that callers can build. A setting without a field here is read from `flags`.
#[derive(Clone, Debug)]
#[deprecated(note = "use `ServerConfig`")]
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

/// Authentication settings.
#[derive(Clone, Debug)]
#[deprecated(note = "use `AuthenticationSettings`")]
pub struct Authentication {
    /// `--anonymous-auth` (off if authorization allows everything), or the configuration file's setting.
    pub anonymous: Anonymous,
    /// `--oidc-*`, or `--authentication-config`.
    pub identity_providers: IdentityProviders,
    /// `--enable-bootstrap-token-auth`.
    pub bootstrap_tokens: bool,
    /// `--authentication-token-webhook-*`.
    pub token_webhook: Option<TokenWebhook>,
    /// `--client-ca-file`; `None` uses the server's own CA.
    pub client_ca: Option<PathBuf>,
    /// `--token-auth-file`.
    pub token_file: Option<PathBuf>,
    /// The `--requestheader-*` flags.
    pub request_header: RequestHeader,
    /// Service account tokens.
    pub service_accounts: ServiceAccounts,
}

/// The enabled admission plugins and their settings.
#[derive(Clone, Debug)]
#[deprecated(note = "use `AdmissionSettings`")]
pub struct Admission {
    /// The plugin names, in execution order.
    pub plugins: Vec<&'static str>,
    /// The plugin settings.
    pub settings: PluginSettings,
    /// Configurations of policy and webhook plugins, by name.
    pub configs: Vec<(&'static str, PluginConfig)>,
}

impl Config {
    /// Like [`ServerConfig::from_flags`].
    ///
    /// # Errors
    /// Returns all errors found.
    pub fn from_flags(flags: &Parsed) -> Result<Self, ConfigError> {
        ServerConfig::from_flags(flags).map(Self::from)
    }

    /// Like [`ServerConfig::with_errors`].
    pub fn with_errors(flags: &Parsed) -> (Self, Vec<String>) {
        let (config, errors) = ServerConfig::with_errors(flags);
        (config.into(), errors)
    }

    /// Returns the options for the crate `pki`.
    pub fn pki(&self) -> settings::pki::Options {
        ServerConfig::from(self).pki()
    }

    /// Returns `--idle-exit`, unless it is off.
    pub fn idle_exit(&self) -> Option<Duration> {
        idle::timeout(&shown_flags::parse(&self.flags))
    }

    /// Returns the DNS names and IP addresses of `--tls-san`.
    pub fn tls_sans(&self) -> Vec<String> {
        serving::tls_sans(&shown_flags::parse(&self.flags))
    }
}

impl Record {
    /// Approximates the command line of a configuration that a program has built.
    #[deprecated(note = "use `ServerConfig::record`")]
    pub fn of_config(config: &Config) -> Self {
        let shown = shown::changed(&config.flags);
        Self::here(Self::of_shown(&shown, &BTreeMap::new()).arguments, &config.data_dir)
    }
}

impl From<ServerConfig> for Config {
    fn from(config: ServerConfig) -> Self {
        let (authentication, admission) = (config.authentication, config.admission);
        Self {
            authentication: Authentication {
                anonymous: authentication.anonymous,
                identity_providers: authentication.identity_providers,
                bootstrap_tokens: authentication.bootstrap_tokens,
                token_webhook: authentication.token_webhook,
                client_ca: authentication.client_ca,
                token_file: authentication.token_file,
                request_header: authentication.request_header,
                service_accounts: authentication.service_accounts,
            },
            admission: Admission {
                plugins: admission.plugins,
                settings: admission.settings.into(),
                configs: admission.configs,
            },
            flags: config.shown_flags,
            data_dir: config.data_dir,
            serving: config.serving,
            requests: config.requests,
            authorization: config.authorization,
            audit: config.audit,
            storage: config.storage,
            apis: config.apis,
            features: config.features,
            versions: config.versions,
            services: config.services,
            kubelet: config.kubelet,
            proxying: config.proxying,
            peers: config.peers,
            shown_metrics: config.shown_metrics,
            collects_garbage: config.collects_garbage,
            controllers: config.controllers,
            leadership: config.leadership,
            allow_privileged: config.allow_privileged,
            version: config.version,
            egress: config.egress,
            tracing: config.tracing,
            logging: config.logging,
            profiling: config.profiling,
            debug_socket: config.debug_socket,
            shows_logs: config.shows_logs,
            without_effect: config.without_effect,
            warnings: config.warnings,
        }
    }
}

/// A field of the released structs is taken as it is. Every later setting is read from [`Config::flags`], without a look at
/// any file.
impl From<&Config> for ServerConfig {
    fn from(config: &Config) -> Self {
        let (flags, record) = (&shown_flags::parse(&config.flags), Record::of_config(config));
        let simulation = Simulation::from_flags(flags);
        let config = config.clone();
        let config = Self {
            authentication: authentication(config.authentication, flags),
            admission: admission(config.admission),
            tls_sans: serving::tls_sans(flags),
            signer_bundles: pki::signer_bundles(flags),
            egress_file: path(flags, "egress-selector-config-file"),
            backups: shown_flags::backups(flags),
            watch_cache: WatchCache::from_flags(flags),
            custom_resources: CustomResources::from_flags(flags),
            recording: Recording::from_flags(flags, &simulation),
            simulation,
            is_read_only: false,
            manifests_dir: path(flags, "manifests-dir"),
            idle_exit: idle::timeout(flags),
            cache_check_interval: flags.duration("watch-cache-check-interval").positive(),
            record,
            shown_flags: config.flags,
            data_dir: config.data_dir,
            serving: config.serving,
            requests: config.requests,
            authorization: config.authorization,
            audit: config.audit,
            storage: config.storage,
            apis: config.apis,
            features: config.features,
            versions: config.versions,
            services: config.services,
            kubelet: config.kubelet,
            proxying: config.proxying,
            peers: config.peers,
            shown_metrics: config.shown_metrics,
            collects_garbage: config.collects_garbage,
            controllers: config.controllers,
            leadership: config.leadership,
            allow_privileged: config.allow_privileged,
            version: config.version,
            egress: config.egress,
            tracing: config.tracing,
            logging: config.logging,
            profiling: config.profiling,
            debug_socket: config.debug_socket,
            shows_logs: config.shows_logs,
            without_effect: config.without_effect,
            warnings: config.warnings,
        };
        if flags.bool("read-only") { config.into_read_only() } else { config }
    }
}

fn authentication(released: Authentication, flags: &Parsed) -> AuthenticationSettings {
    AuthenticationSettings {
        oidc_ca_file: path(flags, "oidc-ca-file"),
        anonymous: released.anonymous,
        identity_providers: released.identity_providers,
        bootstrap_tokens: released.bootstrap_tokens,
        token_webhook: released.token_webhook,
        client_ca: released.client_ca,
        token_file: released.token_file,
        request_header: released.request_header,
        service_accounts: released.service_accounts,
    }
}

fn admission(released: Admission) -> AdmissionSettings {
    AdmissionSettings { plugins: released.plugins, settings: released.settings.into(), configs: released.configs }
}
