//! Configuration of scheduled backups.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use apimachinery::meta::GoDuration;

use super::Findings;
use crate::flags::Parsed;

/// The `--backup-…` flags.
pub struct Backups {
    /// The directory of the archives.
    pub dir: PathBuf,
    /// The time between two backups.
    pub interval: Duration,
    /// The number of backups to keep, at least one.
    pub retention: usize,
}

impl Backups {
    /// Reads the settings from [`Config::flags`](super::Config::flags), or returns `None` if there is no schedule.
    /// `Config` has no field for them, because its users may construct it.
    pub fn of(flags: &BTreeMap<&'static str, String>) -> Option<Self> {
        Some(Backups {
            dir: flags.get("backup-dir").filter(|dir| !dir.is_empty())?.into(),
            interval: GoDuration::parse(flags.get("backup-interval")?).ok()?.positive(),
            retention: flags.get("backup-retention")?.parse::<usize>().ok()?.max(1),
        })
    }
}

pub(super) fn validate(flags: &Parsed, findings: &mut Findings) {
    if flags.duration("backup-interval").positive() < Duration::from_secs(1) {
        findings.error("--backup-interval must be at least 1s");
    }
    if flags.int("backup-retention") < 1 {
        findings.error("--backup-retention must be at least 1");
    }
    let dir = PathBuf::from(flags.text("backup-dir"));
    if dir.as_os_str().is_empty() {
        for flag in ["backup-interval", "backup-retention"].into_iter().filter(|flag| flags.is_given(flag)) {
            findings.error(format!("--{flag} must be set with --backup-dir"));
        }
        return;
    }
    if !flags.list("etcd-servers").is_empty() {
        findings.error("--backup-dir is for the embedded store; with --etcd-servers, use `etcdctl snapshot save`");
    }
    if dir.metadata().map_or_else(|error| error.kind() == io::ErrorKind::NotADirectory, |found| !found.is_dir()) {
        findings.error(format!("--backup-dir: {}: Not a directory", dir.display()));
    }
    let absolute = |path: &Path| std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    for own in ["store", "pki"] {
        if absolute(&dir).starts_with(absolute(&super::data_dir(flags).join(own))) {
            findings.error(format!("--backup-dir must not be inside the {own} directory of --data-dir"));
        }
    }
}
