//! `--from-backup`: a file, an encrypted file or a continuous backup.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use backup::OlderBackup;
use flags::Parsed;

/// A backup or snapshot in the clear.
pub(super) struct Source<'a> {
    pub(super) file: &'a Path,
    /// What messages call it.
    pub(super) name: &'a str,
    /// The earlier chains of a continuous backup.
    pub(super) older: &'a [&'a dyn OlderBackup],
}

/// Passes the backup to `repair`, if the flags name one.
pub(super) fn with<T>(flags: &Parsed, repair: impl FnOnce(Option<Source<'_>>) -> Result<T>) -> Result<T> {
    let name = &flags.text("from-backup");
    let file = Path::new(name);
    if name.contains("://") && !file.exists() {
        #[cfg(feature = "continuous-backup")]
        {
            let remote = continuous_backup::Remote::open(name).context("--from-backup")?;
            let remote = remote.for_store(&configuration::config::data_dir(flags));
            let fetched = crate::commands::restore::remote::fetch(flags, &remote).context("--from-backup")?;
            let older = remote.older_than(&fetched);
            let older: Vec<&dyn OlderBackup> = older.iter().map(Box::as_ref).collect();
            return repair(Some(Source { file: fetched.file(), name: &fetched.describe(), older: &older }));
        }
        #[cfg(not(feature = "continuous-backup"))]
        return Err(anyhow::anyhow!("a URL needs a build with the feature continuous-backup")).context("--from-backup");
    }
    for flag in ["at", "revision", "generation"] {
        ensure!(!flags.is_given(flag), "--{flag} needs a URL in --from-backup, such as s3://BUCKET/PREFIX");
    }
    #[cfg(feature = "continuous-backup")]
    if continuous_backup::is_encrypted(file) {
        let plain = continuous_backup::decrypt(&flags.list("identity"), file).context("--from-backup")?;
        return repair(Some(Source { file: plain.path(), name, older: &[] }));
    }
    ensure!(!flags.is_given("identity"), "--identity needs a URL or a readable age file in --from-backup");
    repair(if name.is_empty() { None } else { Some(Source { file, name, older: &[] }) })
}
