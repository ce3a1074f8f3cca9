//! Compares `--backup-url` with what the store has uploaded.

use configuration::config::Config;
use continuous_backup::{Backup, Finding};

use super::report::Report;

/// Blocks, and must not run on a runtime's thread.
pub(super) fn check(config: &Config, report: &mut Report) {
    let Some(settings) = config.backups.continuous.clone() else { return };
    // The dry run has reported invalid settings.
    let Ok(backup) = Backup::open(settings, config) else { return };
    let findings =
        backup.compare().unwrap_or_else(|error| vec![Finding { is_error: true, text: format!("{error:#}") }]);
    for Finding { is_error, text } in findings {
        if is_error {
            report.error(format!("--backup-url: {text}"));
        } else {
            report.warning(format!("--backup-url: {text}"));
        }
    }
}
