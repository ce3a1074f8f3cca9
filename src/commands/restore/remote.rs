//! `restore URL`: from a continuous backup.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use backup::{LaterKeys, TrustedKeys};
use continuous_backup::{BranchOrder, Fetched, OtherBranch, Remote};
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
    let later = (!flags.bool("verify-only")).then(|| later_states(flags, &remote, &fetched)).transpose()?;
    restore_file(flags, fetched.file(), &fetched.describe(), data_dir, later)?;
    if !flags.bool("verify-only")
        && let Err(error) = fetched.note_origin(data_dir)
    {
        warning(&format!("{error:#}; this server's backups will be a branch"));
    }
    Ok(())
}

/// Returns the revocations and keys in the newest state of each branch. Damage there must not prevent an earlier restore.
fn later_states(flags: &Parsed, remote: &Remote, fetched: &Fetched) -> Result<Later> {
    let mut later = Later::default();
    let branches = remote.branches_beyond(fetched);
    if branches.is_empty() {
        return Ok(later);
    }

    let restored_keys = TrustedKeys::in_backup(fetched.file())?;
    let mut newer_branches: Vec<(&OtherBranch, TrustedKeys)> = Vec::new();
    for branch in &branches {
        let generation = branch.generation();
        let mut add = |file: &Path, name: String| {
            let mut keys = LaterKeys::in_backup(file, name.clone())?;
            later.trusted_keys.push((name, keys.trusted()));
            if branch.order == BranchOrder::Descends {
                keys.follow(&restored_keys);
            }
            // The cluster may have left this branch, and gone on with the old keys by --revive-keys.
            for (_, successor) in newer_branches.iter().filter(|(newer, _)| remote.began_after(newer, branch)) {
                keys.forget_revived(&restored_keys, successor);
            }
            newer_branches.push((branch, keys.trusted()));
            // A key that was still in use after such a branch had ended was revived, or the branch was only a drill.
            if branch.order != BranchOrder::EndedEarlier {
                later.backups.keys.push(keys);
            }
            later.backups.revocations.merge(&backup::revocations_in(file)?);
            anyhow::Ok(())
        };

        let name = format!("the newest state of generation {generation}");
        let newest = remote.fetch(&flags.list("identity"), Some(&generation), None, &mut progress::phases());
        if newest.and_then(|newest| add(newest.file(), name)).is_ok() {
            continue;
        }
        warning(&format!(
            "the newest state of generation {generation} cannot be read, so its later revocations are not kept; \
             repeat those that `kube-apiserver revoke --list` lacks, and any later replacement of a key"
        ));
        if let Some(base) = remote.newest_base(branch, fetched) {
            // The warning covers a failure here too.
            let _ = add(base.path(), format!("the last readable base of generation {generation}"));
        }
    }
    Ok(later)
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
