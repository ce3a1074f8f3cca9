//! `restore URL`: from a continuous backup.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use configuration::flags::Parsed;
use continuous_backup::Remote;

use super::{progress, restore_file, say, warning};

pub(super) fn run(flags: &Parsed, url: &str, data_dir: &Path) -> Result<()> {
    let remote = Remote::open(url)?;
    if flags.bool("list") {
        for flag in ["at", "generation", "verify-only", "force"] {
            ensure!(!flags.is_given(flag), "--list cannot be combined with --{flag}");
        }
        remote.describe().iter().for_each(|line| say(line));
        return Ok(());
    }
    // An empty value, as from an unset variable, must not mean the newest.
    let [generation, at] = ["generation", "at"].map(|flag| flags.is_given(flag).then(|| flags.text(flag)));
    let fetched = remote.fetch(&flags.list("identity"), generation.as_deref(), at.as_deref(), &mut progress::phases());
    let fetched = fetched.with_context(|| format!("cannot restore {url}"))?;
    fetched.warnings().iter().for_each(|text| warning(text));
    restore_file(flags, fetched.file(), &fetched.describe(), data_dir)?;
    if !flags.bool("verify-only")
        && let Err(error) = fetched.note_origin(data_dir)
    {
        warning(&format!("{error:#}; this server's backups will be a fork"));
    }
    Ok(())
}
