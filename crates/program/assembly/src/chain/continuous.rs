//! `--backup-url` and `--backup-dir-recipient`, which a build without the feature `continuous-backup` refuses.

use anyhow::Result;
use configuration::config::Config;

use super::Environment;

/// Checks the destination's URL, its credentials and the recipients. A dry run also tries the destination.
#[cfg(feature = "continuous-backup")]
pub(crate) fn validate(config: &Config, environment: &Environment) -> Result<()> {
    use anyhow::Context as _;
    let Some(settings) = config.backups.continuous.clone() else { return Ok(()) };
    let Some(backup) = environment.step(continuous_backup::Backup::open(settings, config))? else { return Ok(()) };
    environment.probe(|| match backup.directory() {
        Some(dir) => super::environment::writable_with_space(dir, true).context("--backup-url"),
        None => backup.probe().context("--backup-url"),
    })
}

/// Refuses the flag.
#[cfg(not(feature = "continuous-backup"))]
pub(crate) fn validate(config: &Config, environment: &Environment) -> Result<()> {
    let refusal = |_| Err(anyhow::anyhow!("--backup-url needs a build with the feature continuous-backup"));
    environment.step(config.backups.continuous.as_ref().map_or(Ok(()), refusal)).map(drop)
}

/// Returns the encryptor of scheduled backups, if they have recipients.
pub(crate) fn schedule_encryptor(config: &Config) -> Result<Option<backup::Encryptor>> {
    match config.backups.schedule_recipients.as_slice() {
        [] => Ok(None),
        #[cfg(feature = "continuous-backup")]
        recipients => continuous_backup::encryptor("backup-dir-recipient", recipients).map(Some),
        #[cfg(not(feature = "continuous-backup"))]
        _ => anyhow::bail!("--backup-dir-recipient needs a build with the feature continuous-backup"),
    }
}
