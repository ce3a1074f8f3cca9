//! Configuration of storage: the embedded store, or etcd.

use std::{path::PathBuf, time::Duration};

use apimachinery::go_text::quote;
use flags::Parsed;
use generic_server::{options::Encryption, transport::CertificateFiles};

use super::{Findings, WatchCache, values};

/// Storage settings.
#[derive(Clone, Debug)]
pub struct Storage {
    /// The etcd servers; `None` uses the embedded store in the data directory.
    pub etcd: Option<Etcd>,
    /// `--etcd-prefix`: the prefix of all keys, without a trailing slash.
    pub prefix: String,
    /// `--etcd-compaction-interval`; zero: never.
    pub compaction_interval: Duration,
    /// `--event-ttl`; zero: events do not expire.
    pub event_ttl: Duration,
    /// `--lease-reuse-duration-seconds`.
    pub lease_reuse: Duration,
    /// `--etcd-healthcheck-timeout`.
    pub health_timeout: Duration,
    /// `--etcd-readycheck-timeout`.
    pub ready_timeout: Duration,
    /// `--storage-initialization-timeout`.
    pub initialization_timeout: Duration,
    /// `--etcd-count-metric-poll-period`; zero: never.
    pub count_period: Duration,
    /// `--etcd-db-metric-poll-interval`; zero: never.
    pub size_period: Duration,
    /// Settings for encryption at rest.
    pub encryption: Option<Encryption>,
    /// `--etcd-servers-overrides`: other etcd servers for some resources.
    pub overrides: Vec<Override>,
    /// `--storage-media-type`: whether objects are written to etcd as protobuf.
    pub protobuf: bool,
    /// `--history`: how long past revisions stay readable; zero leaves it to compaction.
    pub history: Duration,
    /// `--from-snapshot`: the snapshot that initializes the embedded store.
    pub from_snapshot: Option<PathBuf>,
    /// The watch caches' settings.
    pub watch_cache: WatchCache,
    /// `--watch-cache-check-interval`; zero: never.
    pub cache_check_interval: Duration,
}

/// An override of the etcd servers for one resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Override {
    /// The API group; empty for the core group.
    pub group: String,
    /// The plural name.
    pub resource: String,
    /// The servers, at least one.
    pub servers: Vec<String>,
}

/// Connection settings for etcd.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Etcd {
    /// `--etcd-servers`, at least one.
    pub servers: Vec<String>,
    /// `--etcd-cafile`.
    pub ca: Option<PathBuf>,
    /// `--etcd-certfile` and `--etcd-keyfile`.
    pub certificate: Option<CertificateFiles>,
}

impl Storage {
    pub(super) fn from_flags(flags: &Parsed, findings: &mut Findings) -> Self {
        let servers = values::etcd_servers(flags, findings);
        if !["", "etcd3"].contains(&flags.text("storage-backend").as_str()) {
            findings.error(
                "--storage-backend invalid, allowed values: etcd3. If not specified, it will default to 'etcd3'",
            );
        }
        let overrides = overrides(flags, findings);
        if !overrides.is_empty() && servers.is_empty() {
            findings.error("--etcd-servers-overrides must be set with --etcd-servers");
        }
        let encryption = values::encryption(flags, findings);
        let media_type = flags.text("storage-media-type");
        let known = ["application/json", "application/yaml", "application/vnd.kubernetes.protobuf", ""];
        if !known.contains(&media_type.as_str()) {
            findings.error(format!(
                "--storage-media-type {} invalid, allowed values: {}",
                quote(&media_type),
                known[..3].join(", ")
            ));
        }
        if media_type == known[1] {
            findings.error(format!("--storage-media-type: this server does not write {media_type}"));
        }
        // The default here is JSON, because objects stored in their wire format are read without conversion.
        let protobuf = media_type == known[2];
        // The snapshot only initializes the store, so a restart does not need the file.
        let is_initialized =
            servers.is_empty() && storage::embedded::holds_store(&super::data_dir(flags).join("store"));
        let from_snapshot = if is_initialized { None } else { findings.file(flags, "from-snapshot") };
        if from_snapshot.is_some() && !servers.is_empty() {
            findings.error("--from-snapshot is for the embedded store, and --etcd-servers chooses etcd");
        }
        let history = findings.duration(flags, "history");
        if !history.is_zero() && !servers.is_empty() {
            findings.error("--history is for the embedded store, and --etcd-servers chooses etcd");
        }
        // During a rollout, a replica with the old files would delete what another has created from the new ones.
        if flags.bool("manifests-prune") && !servers.is_empty() {
            findings.error("--manifests-prune is for the embedded store, and --etcd-servers chooses etcd");
        }
        if flags.bool("manifests-prune") && flags.text("manifests-dir").is_empty() {
            findings.error("--manifests-prune needs --manifests-dir");
        }
        super::backup::validate(flags, findings);
        let (ca, certificate) = values::etcd_tls(flags, findings);
        Self {
            etcd: (!servers.is_empty()).then_some(Etcd { servers, ca, certificate }),
            watch_cache: WatchCache::from_flags(flags, findings),
            cache_check_interval: findings.duration(flags, "watch-cache-check-interval"),
            prefix: storage_prefix(flags),
            compaction_interval: values::compaction_interval(flags, findings),
            event_ttl: findings.duration(flags, "event-ttl"),
            lease_reuse: Duration::from_secs(findings.count(flags, "lease-reuse-duration-seconds")),
            health_timeout: findings.duration(flags, "etcd-healthcheck-timeout"),
            ready_timeout: findings.duration(flags, "etcd-readycheck-timeout"),
            initialization_timeout: findings.duration(flags, "storage-initialization-timeout"),
            count_period: findings.duration(flags, "etcd-count-metric-poll-period"),
            size_period: findings.duration(flags, "etcd-db-metric-poll-interval"),
            encryption,
            overrides,
            protobuf,
            history,
            from_snapshot,
        }
    }
}

fn overrides(flags: &Parsed, findings: &mut Findings) -> Vec<Override> {
    let mut all = Vec::new();
    for given in flags.list("etcd-servers-overrides") {
        let Some(mut read) = read_override(&given) else {
            findings.error(
                "--etcd-servers-overrides invalid, must be of format: group/resource#servers, where servers are URLs, \
                 semicolon separated",
            );
            continue;
        };
        read.servers = values::etcd_addresses("etcd-servers-overrides", &read.servers, findings);
        all.push(read);
    }
    all
}

/// Parses `group/resource#server1;server2`.
fn read_override(text: &str) -> Option<Override> {
    let (resource, servers) = text.split_once('#')?;
    let (group, resource) = resource.split_once('/').filter(|(_, resource)| !resource.contains('/'))?;
    let servers: Vec<String> = servers.split(';').map(str::to_owned).collect();
    Some(Override { group: group.to_owned(), resource: resource.to_owned(), servers })
}

/// Returns [`Storage::prefix`] without reading the other flags.
pub fn storage_prefix(flags: &Parsed) -> String {
    format!("/{}", flags.text("etcd-prefix").trim_matches('/'))
}
