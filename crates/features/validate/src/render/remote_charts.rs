//! The charts of repositories and registries, from `--cache` or by `helm pull`.
//!
//! An entry of the cache is named after all that was asked for, and holds only what that server has answered. So no
//! repository can choose what another one gets.

use std::{
    collections::HashMap,
    fs::{self, File},
    io::{self, Read as _},
    path::{Component, Path, PathBuf},
    process::Command,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use apimachinery::{
    Value,
    config::redact_urls,
    fields::{flag, text},
};
use flate2::read::MultiGzDecoder;
use parking_lot::Mutex;

use super::{
    chart_copy::{MAX_BYTES, MAX_FILES},
    renderer::Renderer,
    unit::Unrendered,
};
use crate::{
    catalogue::{Catalogue, keep, sha256},
    document::UNKNOWN,
};

/// The most bytes that the remote charts of a run unpack to.
const MAX_UNPACKED: u64 = 4 << 30;
/// What a file or a directory takes on a disk, even if it is empty.
const BLOCK: u64 = 4096;

/// A chart as a manifest names it.
#[derive(Clone, Debug)]
pub(super) struct RemoteChart {
    /// A URL without the chart's name.
    repository: String,
    name: String,
    /// A version, a range or a digest.
    version: String,
    /// Whether a registry is asked without TLS.
    is_plain_http: bool,
    /// Whether its deployer may get what `helm pull` cannot, as with credentials that only the cluster has.
    needs_deployer: bool,
}

/// Why a chart is not at hand.
#[derive(Clone, Debug, thiserror::Error)]
#[error("the chart {chart:?} {reason}")]
pub(super) struct Unavailable {
    chart: String,
    reason: String,
    /// Whether a pull has failed that should have worked. That is an error.
    pub(super) is_failure: bool,
}

impl From<Unavailable> for Unrendered {
    fn from(why: Unavailable) -> Self {
        Unrendered::new(why.is_failure, why.to_string())
    }
}

impl RemoteChart {
    pub(super) fn new(repository: &str, name: &str, version: &str) -> Self {
        RemoteChart {
            repository: repository.trim_end_matches('/').to_owned(),
            name: name.to_owned(),
            version: if version.is_empty() { "*" } else { version }.to_owned(),
            is_plain_http: false,
            needs_deployer: false,
        }
    }

    /// Takes the URL of the chart itself.
    pub(super) fn in_registry(url: &str, version: &str) -> Self {
        let (repository, name) = url.trim_end_matches('/').rsplit_once('/').unwrap_or_default();
        RemoteChart::new(repository, name, version)
    }

    /// Takes the options of a HelmRepository or an OCIRepository.
    pub(super) fn with_options(self, source: &Value) -> Self {
        let has = |field: &&str| source.at(&["spec", field]).is_some_and(|value| !value.is_null());
        // Helm takes only tags that are versions.
        let is_tag = text(source, &["kind"]) == "OCIRepository" && text(source, &["spec", "ref", "semver"]).is_empty();
        let needs_deployer = ["certSecretRef", "proxySecretRef", "secretRef", "serviceAccountName"].iter().any(has)
            || !["", "generic"].contains(&text(source, &["spec", "provider"]))
            || is_tag && !self.is_pinned();
        RemoteChart { is_plain_http: flag(source, &["spec", "insecure"]), needs_deployer, ..self }
    }

    /// Returns whether its server has a name that only the cluster resolves.
    fn is_in_cluster(&self) -> bool {
        let host = self.repository.split('/').nth(2).and_then(|authority| authority.split(':').next());
        host.is_some_and(|host| host.ends_with(".svc") || host.ends_with(".svc.cluster.local"))
    }

    /// Returns the chart of an Argo CD source, in which a registry may have no scheme.
    pub(super) fn of_source(source: &Value) -> Option<Self> {
        let [url, name, version, path] =
            ["repoURL", "chart", "targetRevision", "path"].map(|field| text(source, &[field]));
        if url.starts_with("oci://")
            && ["", "."].contains(&path)
            && (name.is_empty() || url.ends_with(&format!("/{name}")))
        {
            // The artifact may hold plain manifests.
            let needs_deployer = name.is_empty() && source.get("helm").is_none();
            return Some(RemoteChart { needs_deployer, ..RemoteChart::in_registry(url, version) });
        }
        let scheme = if url.contains("://") { "" } else { "oci://" };
        (!name.is_empty()).then(|| RemoteChart::new(&format!("{scheme}{url}"), name, version))
    }

    /// Returns whether Helm would take the address for what it is, and not for a plugin's or a local one.
    fn is_valid(&self) -> bool {
        let is_name = |part: &str| {
            part.starts_with(|first: char| first.is_ascii_alphanumeric())
                && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
        };
        ["https://", "http://", "oci://"].iter().any(|scheme| self.repository.starts_with(scheme))
            && self.name.split('/').all(is_name)
            && !self.repository.contains(char::is_whitespace)
            && !self.address().contains(UNKNOWN)
    }

    fn is_digest(&self) -> bool {
        self.version.starts_with("sha256:")
    }

    /// Returns whether the version always means the same chart.
    pub(super) fn is_pinned(&self) -> bool {
        let numbers = self.version.trim_start_matches('v').split(['-', '+']).next().unwrap_or_default();
        self.is_digest() || numbers.split('.').map(|number| number.parse::<u64>().is_ok()).eq([true; 3])
    }

    fn address(&self) -> String {
        format!("{} {} {}", self.repository, self.name, self.version)
    }

    fn key(&self) -> String {
        sha256(&format!("{}{}", if self.is_plain_http { "insecure " } else { "" }, self.address()))
    }

    /// Downloads the archive into an empty directory.
    fn pull(&self, renderer: Renderer<'_>, scratch: &Path) -> io::Result<PathBuf> {
        let RemoteChart { repository, name, version, is_plain_http, .. } = self;
        let (destination, mut command) = (scratch.join("pulled"), Command::new("helm"));
        fs::create_dir(&destination)?;
        command.args(["pull", "--destination"]).arg(&destination).args(is_plain_http.then_some("--plain-http"));
        if !repository.starts_with("oci://") {
            command.args([&format!("--version={version}"), &format!("--repo={repository}"), "--", name]);
        } else if self.is_digest() {
            command.args(["--", &format!("{repository}/{name}@{version}")]);
        } else {
            command.args([&format!("--version={version}"), "--", &format!("{repository}/{name}")]);
        }
        renderer.download(command, scratch)?;
        Ok(fs::read_dir(destination)?.next().ok_or_else(|| io::Error::other("helm wrote no archive"))??.path())
    }
}

type Unpacked = io::Result<PathBuf>;

/// The remote charts of a run. Each is fetched and unpacked once.
pub(crate) struct RemoteCharts {
    cache: Option<PathBuf>,
    is_cache_read_only: bool,
    may_pull: bool,
    scratch: tempfile::TempDir,
    charts: Mutex<HashMap<String, Arc<OnceLock<Unpacked>>>>,
    bytes: AtomicU64,
}

impl RemoteCharts {
    pub(crate) fn new(catalogue: &Catalogue, may_pull: bool) -> io::Result<Self> {
        Ok(RemoteCharts {
            cache: catalogue.cache.clone(),
            is_cache_read_only: catalogue.is_cache_read_only,
            may_pull,
            scratch: tempfile::tempdir_in(std::env::temp_dir().canonicalize()?)?,
            charts: Mutex::default(),
            bytes: AtomicU64::new(0),
        })
    }

    /// Returns the canonical directory that charts are unpacked in.
    pub(crate) fn directory(&self) -> &Path {
        self.scratch.path()
    }

    /// Returns a chart's directory.
    pub(super) fn get(&self, renderer: Renderer<'_>, chart: &RemoteChart) -> Result<PathBuf, Unavailable> {
        let slot = self.charts.lock().entry(chart.key()).or_default().clone();
        let unavailable = |error: &io::Error| Unavailable {
            chart: redact_urls(&chart.address()),
            reason: redact_urls(&error.to_string()),
            is_failure: self.may_pull && chart.is_valid() && !chart.needs_deployer && !chart.is_in_cluster(),
        };
        slot.get_or_init(|| self.fetch(renderer, chart)).as_ref().cloned().map_err(unavailable)
    }

    fn fetch(&self, renderer: Renderer<'_>, chart: &RemoteChart) -> io::Result<PathBuf> {
        let failed = |what: &str, error: io::Error| io::Error::other(format!("{what}: {error}"));
        if !chart.is_valid() {
            return Err(io::Error::other("has no known address in a chart repository or a registry"));
        }
        let key = chart.key();
        let (entry, name) = (format!("chart-{key}.tgz"), format!("{:.64}-{key:.8}", chart.name.replace('/', "-")));
        let cache = self.cache.as_ref().filter(|cache| !renderer.boundary.is_crossed(cache, &cache.join(&entry)));
        let cached = cache.map(|cache| cache.join(&entry)).filter(|file| file.is_file());
        if !self.may_pull {
            let cached = cached.ok_or_else(|| io::Error::other("is remote, and not in --cache; see --pull-charts"))?;
            return self.unpack(&cached, &name).map_err(|error| failed("cannot be read from --cache", error));
        }
        // A damaged entry is pulled again.
        if chart.is_pinned()
            && let Some(Ok(directory)) = cached.map(|cached| self.unpack(&cached, &name))
        {
            return Ok(directory);
        }
        let scratch = tempfile::tempdir()?;
        let archive = chart.pull(renderer, scratch.path()).map_err(|error| failed("cannot be pulled", error))?;
        let directory = self.unpack(&archive, &name).map_err(|error| failed("cannot be unpacked", error))?;
        if let Some(cache) = cache
            && !self.is_cache_read_only
        {
            keep(cache, &entry, &fs::read(archive)?).map_err(|error| failed("cannot be written to --cache", error))?;
        }
        Ok(directory)
    }

    /// Returns the directory of a chart that the repository has as an archive.
    pub(super) fn of_archive(&self, archive: &Path) -> io::Result<PathBuf> {
        let stem = archive.file_stem().unwrap_or_default().to_string_lossy();
        let name = format!("{stem:.64}-{:.12}", sha256(&archive.to_string_lossy()));
        let directory = self.directory().join(&name);
        if directory.exists() { Ok(directory) } else { self.unpack(archive, &name) }
    }

    /// Writes the regular files of an archive to a new directory of this name.
    fn unpack(&self, archive: &Path, name: &str) -> io::Result<PathBuf> {
        let too_large = || io::Error::other("it exceeds the limits for charts");
        if archive.metadata()?.len() > MAX_BYTES {
            return Err(too_large());
        }
        let partial = tempfile::tempdir_in(self.directory())?;
        let mut archive = tar::Archive::new(MultiGzDecoder::new(File::open(archive)?).take(MAX_BYTES));
        for (index, entry) in archive.entries()?.enumerate() {
            let mut entry = entry?;
            let path: PathBuf = entry.path()?.components().skip(1).collect();
            let size = entry.size().min(MAX_BYTES) + BLOCK * path.components().count() as u64;
            let is_cut = entry.raw_file_position().saturating_add(size) >= MAX_BYTES;
            if is_cut || index >= MAX_FILES || self.bytes.fetch_add(size, Relaxed) + size > MAX_UNPACKED {
                return Err(too_large());
            }
            if !path.components().all(|part| matches!(part, Component::Normal(_))) {
                return Err(io::Error::other("a path leads out of the archive"));
            }
            // Helm ignores nothing in an archive.
            if entry.header().entry_type().is_file()
                && path != Path::new(".helmignore")
                && let Some(parent) = path.parent()
            {
                fs::create_dir_all(partial.path().join(parent))?;
                io::copy(&mut entry, &mut File::create(partial.path().join(&path))?)?;
            }
        }
        // The checksum comes after the last entry.
        io::copy(&mut archive.into_inner(), &mut io::sink())?;
        if !super::helm::is_chart(partial.path()) {
            return Err(io::Error::other("it has no Chart.yaml"));
        }
        let directory = self.directory().join(name);
        fs::rename(partial.path(), &directory)?;
        Ok(directory)
    }
}
