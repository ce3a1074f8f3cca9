//! Projects etcd's size to when this server has rewritten every object, and compares it with etcd's quota.

use std::{fs, time::Duration};

use anyhow::{Context as _, Result, anyhow, ensure};
use apimachinery::codec::protobuf;
use bytes::Bytes;
use configuration::config::Etcd;
use futures_util::future::join_all;
use http_body_util::{BodyExt as _, Limited};
use outbound::{
    HttpsClient, Identity, Trust,
    egress::{Egress, Network},
};
use storage::{KeyValue, Store, compressed, limits::MAX_VALUE};

use super::report::Report;

/// The default of etcd's `--quota-backend-bytes`.
const DEFAULT_QUOTA: f64 = (2_u64 << 30) as f64;
/// The share of the quota above which there is a warning.
const NEARLY_FULL: f64 = 0.8;
const TIMEOUT: Duration = Duration::from_secs(5);
const MAX_METRICS_BYTES: usize = 8 << 20;

/// The bytes of some objects and their keys, as they are and in JSON.
#[derive(Clone, Copy, Default)]
pub(super) struct Sizes {
    stored: usize,
    as_json: usize,
}

impl Sizes {
    /// Adds an object, whose JSON is `served`.
    pub(super) fn count(&mut self, stored: &KeyValue, served: &[u8]) {
        // An object that is too large as JSON stays protobuf. None stays compressed.
        let is_compact = stored.value.starts_with(protobuf::MAGIC) || compressed::is_compressed(&stored.value);
        let is_converted = is_compact && served.len() <= MAX_VALUE;
        let rewritten_size = if is_converted { served.len() } else { compressed::unpacked_size(&stored.value) };
        self.stored += stored.key.len() + stored.value.len();
        self.as_json += stored.key.len() + rewritten_size;
    }

    /// Returns the factor by which all of these together grow in JSON.
    pub(super) fn growth(all: impl Iterator<Item = Sizes>) -> f64 {
        let (stored, as_json) = all.fold((0, 0), |sum, sizes| (sum.0 + sizes.stored, sum.1 + sizes.as_json));
        (as_json as f64 / stored.max(1) as f64).max(1.0)
    }
}

/// The space of one member, in bytes.
struct Space {
    /// The database file, to which the quota applies.
    file: f64,
    /// The file without its free pages, which etcd fills before the file grows.
    in_use: f64,
    /// `None` if the member does not tell it.
    quota: Option<f64>,
}

/// One etcd cluster.
pub(super) struct Cluster<'a> {
    /// Its name in the report.
    pub(super) name: String,
    pub(super) servers: &'a [String],
    pub(super) store: &'a dyn Store,
    /// The factor by which its objects will grow.
    pub(super) growth: f64,
}

impl Cluster<'_> {
    /// Reports on the member that will be the fullest, because one full member stops all writes.
    pub(super) async fn check(&self, tls: &Etcd, egress: &Egress, report: &mut Report) {
        let answers = self.servers.iter().map(|server| tokio::time::timeout(TIMEOUT, space_of(server, tls, egress)));
        let spaces = join_all(answers).await.into_iter().flatten().flatten();
        if let Some(fullest) = spaces.max_by(|a, b| self.share(a).total_cmp(&self.share(b))) {
            return self.describe(&fullest, report);
        }
        match self.store.size().await {
            Ok(size) => self.describe(&Space { file: size as f64, in_use: size as f64, quota: None }, report),
            Err(error) => report.warning(format!("the size of {} was not checked: {error}", self.name)),
        }
    }

    /// Assumes that the earlier revisions, which etcd keeps until a compaction, grow as the current ones do.
    fn projected(&self, space: &Space) -> f64 {
        space.file.max(space.in_use * self.growth)
    }

    fn share(&self, space: &Space) -> f64 {
        self.projected(space) / space.quota.unwrap_or(DEFAULT_QUOTA)
    }

    fn describe(&self, space: &Space, report: &mut Report) {
        let mib = |bytes: f64| format!("{:.1} MiB", bytes / f64::from(1 << 20));
        let (projected, share) = (self.projected(space), self.share(space));
        let (growth, remedy) = if projected > space.file {
            let growth = format!(", and would grow to about {} as objects are rewritten in JSON", mib(projected));
            (growth, "pass --storage-media-type=application/vnd.kubernetes.protobuf")
        } else {
            (String::new(), "compact and defragment etcd")
        };
        let quota = match space.quota {
            Some(quota) if quota.is_infinite() => "it has no quota".to_owned(),
            Some(quota) => format!("its quota is {}", mib(quota)),
            None => format!("its quota could not be read from /metrics, and is {} by default", mib(DEFAULT_QUOTA)),
        };
        let found = format!("{} takes {}{growth}; {quota}", self.name, mib(space.file));
        let problem = format!("{found}; a full etcd refuses writes, so {remedy}, or raise its --quota-backend-bytes");
        if share >= 1.0 && space.quota.is_some() {
            report.error(problem);
        } else if share > NEARLY_FULL {
            report.warning(problem);
        } else {
            report.note(format!("{found}."));
        }
    }
}

/// Reads a member's metrics. Before etcd 3.6, nothing else tells the quota.
async fn space_of(server: &str, tls: &Etcd, egress: &Egress) -> Result<Space> {
    let address: http::Uri = server.parse()?;
    let has_tls_files = tls.ca.is_some() || tls.certificate.is_some();
    let scheme = address.scheme_str().unwrap_or(if has_tls_files { "https" } else { "http" });
    let client = match scheme {
        "http" => outbound::plain_client(egress.to(Network::Etcd))?,
        "https" => tls_client(tls, egress)?,
        _ => return Err(anyhow!("not a TCP address")),
    };
    let host = address.authority().and_then(|authority| authority.as_str().rsplit('@').next()).context("no host")?;
    let port = if address.scheme().is_none() && address.port().is_none() { ":2379" } else { "" };
    let request = http::Request::get(format!("{scheme}://{host}{port}/metrics")).body(outbound::full(Bytes::new()))?;
    let response = client.request(request).await?;
    ensure!(response.status().is_success(), "no metrics");
    let body = Limited::new(response.into_body(), MAX_METRICS_BYTES).collect().await.map_err(|error| anyhow!(error))?;
    parse(std::str::from_utf8(&body.to_bytes())?).context("no metrics of a database")
}

fn tls_client(tls: &Etcd, egress: &Egress) -> Result<HttpsClient> {
    let bundle = tls.ca.as_ref().map(fs::read).transpose()?;
    let identity = match &tls.certificate {
        Some(files) => {
            Some(Identity { certificate: fs::read(&files.certificate)?, key: fs::read(&files.key)?, files: None })
        }
        None => None,
    };
    let trust = bundle.as_deref().map_or(Trust::System, Trust::Bundle);
    Ok(outbound::client_through(egress.to(Network::Etcd), trust, None, identity.as_ref())?)
}

fn parse(metrics: &str) -> Option<Space> {
    // etcd's gRPC proxy has these gauges too, and leaves them at zero.
    let gauge = |name: &str| {
        let value = metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))?;
        value.parse::<f64>().ok().filter(|value| value.is_normal())
    };
    let file = gauge("etcd_mvcc_db_total_size_in_bytes")?;
    Some(Space {
        file,
        in_use: gauge("etcd_mvcc_db_total_size_in_use_in_bytes").unwrap_or(file),
        quota: gauge("etcd_server_quota_backend_bytes").map(|quota| if quota < 0.0 { f64::INFINITY } else { quota }),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn severity_follows_projected_share() {
        let store = storage::Memory::new();
        let cluster = Cluster { name: "etcd".to_owned(), servers: &[], store: &*store, growth: 1.5 };
        for (file, in_use, quota, counts, text) in [
            (1e9, 1e9, 2e9, "0 errors, 0 warnings", "would grow to about 1430.5 MiB"),
            (1.2e9, 1.2e9, 2e9, "0 errors, 1 warning", "--storage-media-type"),
            (1.5e9, 1.5e9, 2e9, "1 error, 0 warnings", "--storage-media-type"),
            (1.5e9, 0.5e9, 2e9, "0 errors, 0 warnings", "takes 1430.5 MiB; its quota is 1907.3 MiB"),
            (2e9, 0.5e9, 2e9, "1 error, 0 warnings", "defragment"),
            (9e9, 9e9, -1.0, "0 errors, 0 warnings", "no quota"),
            (9e9, 9e9, 0.0, "0 errors, 1 warning", "could not be read"),
        ] {
            let metrics = format!(
                "etcd_mvcc_db_total_size_in_bytes {file:e}\netcd_mvcc_db_total_size_in_use_in_bytes {in_use:e}\n\
                 etcd_server_quota_backend_bytes {quota}\n"
            );
            let mut report = Report::default();
            cluster.describe(&parse(&metrics).expect("a size"), &mut report);
            let shown = report.to_string();
            assert!(shown.contains(counts) && shown.contains(text), "{metrics}{shown}");
        }
    }
}
