//! Configuration of scheduled and continuous backups.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use apimachinery::meta::GoDuration;

use super::Findings;
use crate::flags::Parsed;

/// `--backup-dir` and its flags.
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

    /// Returns the public keys that the backups are encrypted to, as they were given. Without any, they are not encrypted.
    pub fn recipients(flags: &BTreeMap<&'static str, String>) -> Vec<String> {
        let keys = flags.get("backup-dir-recipient").into_iter().flat_map(|list| list.split(['[', ',', ']']));
        keys.filter(|key| !key.is_empty()).map(str::to_owned).collect()
    }
}

/// `--backup-url` and its flags.
#[non_exhaustive]
pub struct ContinuousBackup {
    /// The destination, as it was given.
    pub url: String,
    /// The public keys, as they were given.
    pub recipients: Vec<String>,
    /// The time between two uploads.
    pub interval: Duration,
    /// The time for which a moment can be restored.
    pub retention: Duration,
}

impl ContinuousBackup {
    /// Reads the settings from [`Config::flags`](super::Config::flags), or returns `None` if there is no destination.
    pub fn of(flags: &BTreeMap<&'static str, String>) -> Option<Self> {
        let duration = |flag: &str| Some(GoDuration::parse(flags.get(flag)?).ok()?.positive());
        let recipients = flags.get("backup-recipient")?.split(['[', ',', ']']).filter(|key| !key.is_empty());
        Some(ContinuousBackup {
            url: flags.get("backup-url").filter(|url| !url.is_empty())?.clone(),
            recipients: recipients.map(str::to_owned).collect(),
            interval: duration("backup-url-interval")?,
            retention: duration("backup-url-retention")?,
        })
    }
}

pub(super) fn validate(flags: &Parsed, findings: &mut Findings) {
    validate_schedule(flags, findings);
    let interval = flags.duration("backup-url-interval").positive();
    if !(Duration::from_millis(10)..=Duration::from_secs(60)).contains(&interval) {
        findings.error("--backup-url-interval must be between 10ms and 1m");
    }
    if flags.duration("backup-url-retention").positive() < Duration::from_secs(1) {
        findings.error("--backup-url-retention must be at least 1s");
    }
    // An empty `--backup-url=` at the end of a command line turns it off, as a drill needs.
    for flag in ["backup-recipient", "backup-url-interval", "backup-url-retention"] {
        if flags.is_given(flag) && !flags.is_given("backup-url") {
            findings.error(format!("--{flag} must be set with --backup-url"));
        }
    }
    if !flags.text("backup-url").is_empty() && !flags.list("etcd-servers").is_empty() {
        findings.error("--backup-url is for the embedded store; with --etcd-servers, use `etcdctl snapshot save`");
    }
}

fn validate_schedule(flags: &Parsed, findings: &mut Findings) {
    if flags.duration("backup-interval").positive() < Duration::from_secs(1) {
        findings.error("--backup-interval must be at least 1s");
    }
    if flags.int("backup-retention") < 1 {
        findings.error("--backup-retention must be at least 1");
    }
    let dir = PathBuf::from(flags.text("backup-dir"));
    if dir.as_os_str().is_empty() {
        for flag in ["backup-interval", "backup-retention", "backup-dir-recipient"]
            .into_iter()
            .filter(|flag| flags.is_given(flag))
        {
            findings.error(format!("--{flag} must be set with --backup-dir"));
        }
        return;
    }
    if !flags.list("etcd-servers").is_empty() {
        findings.error("--backup-dir is for the embedded store; with --etcd-servers, use `etcdctl snapshot save`");
    }
    // An unset variable must not turn encryption off.
    if flags.is_given("backup-dir-recipient") && flags.list("backup-dir-recipient").iter().all(String::is_empty) {
        findings.error("--backup-dir-recipient must not be empty");
    }
    if flags.is_given("backup-recipient") && !flags.is_given("backup-url") {
        findings.error("to encrypt the backups in --backup-dir, pass --backup-dir-recipient");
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
