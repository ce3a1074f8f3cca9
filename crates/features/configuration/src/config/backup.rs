//! Configuration of scheduled and continuous backups.

use std::{
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use flags::Parsed;

use super::{Findings, path};

/// The backups that a server takes by itself.
#[derive(Clone, Debug)]
pub struct BackupSettings {
    /// The schedule, if there is one.
    pub schedule: Option<Backups>,
    /// The public keys that scheduled backups are encrypted to, as they were given. Without any, they are not encrypted.
    pub schedule_recipients: Vec<String>,
    /// The continuous backup, if it has a destination.
    pub continuous: Option<ContinuousBackup>,
}

/// `--backup-dir` and its flags.
#[derive(Clone, Debug)]
pub struct Backups {
    /// The directory of the archives.
    pub dir: PathBuf,
    /// The time between two backups.
    pub interval: Duration,
    /// The number of backups to keep, at least one.
    pub retention: usize,
}

/// `--backup-url` and its flags.
#[derive(Clone, Debug)]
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

impl BackupSettings {
    pub(crate) fn from_flags(flags: &Parsed) -> Self {
        let keys = |flag| flags.list(flag).into_iter().filter(|key| !key.is_empty()).collect();
        let schedule = path(flags, "backup-dir").map(|dir| Backups {
            dir,
            interval: flags.duration("backup-interval").positive(),
            retention: usize::try_from(flags.int("backup-retention")).unwrap_or(0).max(1),
        });
        let continuous = Some(flags.text("backup-url")).filter(|url| !url.is_empty()).map(|url| ContinuousBackup {
            url,
            recipients: keys("backup-recipient"),
            interval: flags.duration("backup-url-interval").positive(),
            retention: flags.duration("backup-url-retention").positive(),
        });
        Self { schedule, schedule_recipients: keys("backup-dir-recipient"), continuous }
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
    // An empty `--backup-url=` at the end of a command line turns it off.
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
