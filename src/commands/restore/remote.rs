//! `restore URL`: from a continuous backup.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use backup::TrustedKeys;
use continuous_backup::{Fetched, Remote};
use flags::Parsed;

use super::{Later, progress, restore_file, say, warning};

pub(super) fn run(flags: &Parsed, url: &str, data_dir: &Path) -> Result<()> {
    let remote = Remote::open(url)?;
    if flags.bool("list") {
        for flag in ["at", "revision", "generation", "verify-only", "force"] {
            ensure!(!flags.is_given(flag), "--list cannot be combined with --{flag}");
        }
        remote.describe().iter().for_each(|line| say(line));
        return Ok(());
    }
    let fetched = fetch(flags, &remote).with_context(|| format!("cannot restore {url}"))?;
    let later = (!flags.bool("verify-only")).then(|| later_states(flags, &remote, &fetched));
    restore_file(flags, fetched.file(), &fetched.describe(), data_dir, later.as_ref())?;
    if !flags.bool("verify-only")
        && let Err(error) = fetched.note_origin(data_dir)
    {
        warning(&format!("{error:#}; this server's backups will be a branch"));
    }
    Ok(())
}

/// Returns the revocations and keys in the newest state of each branch. Damage there must not prevent an earlier restore.
fn later_states(flags: &Parsed, remote: &Remote, fetched: &Fetched) -> Later {
    let mut later = Later::default();
    let read = |newest: Fetched| Ok((backup::revocations_in(newest.file())?, TrustedKeys::in_backup(newest.file())?));
    for generation in remote.generations_beyond(fetched) {
        let newest = remote.fetch(&flags.list("identity"), Some(&generation), None, &mut progress::phases());
        if let Ok((revocations, keys)) = newest.and_then(read) {
            later.revocations.merge(&revocations);
            later.keys.push((format!("the newest state of generation {generation}"), keys));
        } else {
            warning(&format!(
                "the newest state of generation {generation} cannot be read, so its later revocations are not kept; \
                 repeat those that `kube-apiserver revoke --list` lacks, and any later replacement of a key"
            ));
        }
    }
    later
}

/// Fetches the moment that `--generation`, and `--at` or `--revision`, select, and prints its warnings.
pub(in crate::commands) fn fetch(flags: &Parsed, remote: &Remote) -> Result<Fetched> {
    // An empty value, as from an unset variable, must not mean the newest.
    let [generation, at, revision] =
        ["generation", "at", "revision"].map(|flag| flags.is_given(flag).then(|| flags.text(flag)));
    let identities = flags.list("identity");
    let fetched = match revision {
        Some(text) => {
            ensure!(at.is_none(), "--revision cannot be combined with --at");
            let revision =
                text.parse().ok().with_context(|| format!("--revision: {text:?} is not a resourceVersion"))?;
            remote.fetch_revision(&identities, generation.as_deref(), revision, &mut progress::phases())?
        }
        None => remote.fetch(&identities, generation.as_deref(), at.as_deref(), &mut progress::phases())?,
    };
    fetched.warnings().iter().for_each(|text| warning(text));
    Ok(fetched)
}
