//! `--record-activity` and `--activity-report`.

use std::{path::PathBuf, sync::Arc};

use ::activity::ActivityLog;
use anyhow::{Context as _, Result, ensure};
use configuration::config::Config;

use super::{Environment, assembly::Assembly, environment::writable};

impl Assembly<'_> {
    /// Returns the record, if the server keeps one.
    pub(super) fn activity(&self) -> Option<&Arc<ActivityLog>> {
        self.config.recording.activity.then_some(&self.environment.activity)
    }
}

/// Where the report goes when the server stops.
pub(crate) struct ReportFile {
    path: PathBuf,
    log: Arc<ActivityLog>,
}

impl ReportFile {
    /// Fails now if it could not be written then.
    pub(crate) fn new(config: &Config, environment: &Environment) -> Result<Option<Self>> {
        let Some(mut path) = config.recording.activity_report.as_ref().map(std::path::absolute).transpose()? else {
            return Ok(None);
        };
        // `go test ./...` starts a server for each package, all with the same flags.
        if path.is_dir() || path.as_os_str().as_encoded_bytes().ends_with(b"/") {
            let now = apimachinery::meta::Timestamp::now();
            path.push(format!("activity-{}.{:09}-{}.txt", now.seconds(), now.nanos(), std::process::id()));
        }
        let directory = path.parent().unwrap_or(&path);
        ensure!(directory.is_dir(), "--activity-report: there is no directory {}", directory.display());
        writable(&path, false).context("--activity-report")?;
        Ok(Some(ReportFile { path, log: environment.activity.clone() }))
    }

    pub(crate) fn write(&self) -> Result<()> {
        let (report, is_json) = (self.log.report(None), self.path.extension().is_some_and(|end| end == "json"));
        std::fs::write(&self.path, if is_json { report.to_json() } else { report.to_string() })
            .with_context(|| format!("--activity-report: cannot write {}", self.path.display()))
    }
}
