//! The `repair` subcommand.

mod files;
mod report;
mod source;
mod version;

use std::{
    fs::{self, DirBuilder},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, ensure};
use assembly::chain::stores::EMBEDDED;
use backup::{REPAIR_STAGING as STAGING, Repair};
use configuration::{config::storage_prefix, record};
use flags::{Flag, Parsed, ValueKind};
use pki::DataDirLock;
use platform::owner::Owner;
use storage::embedded::Repaired;

use self::source::Source;
use super::{
    Command,
    backup::{say, summary},
    interrupt, progress,
};

pub(super) const COMMAND: Command = Command {
    name: "repair",
    summary: "Salvage a damaged data directory into a new one",
    description: "Reads what is left of the store in --data-dir, and creates the data directory DIR from it, with the \
        same certificates and keys. DIR must be empty or missing. The server must be stopped, and --data-dir is never \
        changed.\n\n\
        It lists the damaged objects and files, and the writes that are lost. It also lists the objects whose owners \
        were lost, and protects them from the garbage collector. Other objects keep their resource \
        versions, history is dropped, and clients list again. When root runs it, the files go to the owner of the old \
        store.\n\n  \
        kube-apiserver repair /var/lib/repaired --data-dir /var/lib/kube-apiserver",
    operands: &["DIR"],
    flags: &[
        Flag::new(
            "from-backup",
            ValueKind::String,
            "",
            "A backup, snapshot or --backup-url of the same cluster. It supplies only the objects and files that are \
             damaged.",
        ),
        Flag::new("identity", ValueKind::StringArray, "", "File with the age private key of the backup. Repeatable."),
        Flag::new("at", ValueKind::String, "", "With a URL: the time to use instead of the newest."),
        Flag::new("revision", ValueKind::String, "", "With a URL: the resourceVersion to use, in place of --at."),
        Flag::new(
            "generation",
            ValueKind::String,
            "",
            "With a URL that has branches: the one to use instead of the store's own.",
        ),
    ],
    run,
};

/// The outcome of a repair.
struct Built {
    repaired: Repaired,
    /// The report's lines on files, dependents and the Kubernetes version.
    findings: Vec<String>,
    /// The entries of the old directory that the new one lacks.
    left_out: Vec<PathBuf>,
}

fn run(flags: &Parsed) -> Result<()> {
    ensure!(
        flags.list("etcd-servers").is_empty(),
        "repair is for the embedded store. With --etcd-servers, replace the damaged member or restore etcd"
    );
    let old = PathBuf::from(flags.text("data-dir"));
    ensure!(old.join(EMBEDDED).is_dir(), "there is no store in {}; check --data-dir", old.display());
    let old = old.canonicalize().context("--data-dir")?;
    let new = target(Path::new(&flags.operands[0]), &old)?;
    let _old_lock = DataDirLock::acquire(&old)?;
    let is_created = !new.exists();
    let _new_lock = DataDirLock::acquire(&new)?;

    let staging = new.join(STAGING);
    let built = source::with(flags, |source| build(flags, source, &old, &staging)).and_then(|built| {
        files::install(&staging.join("new"), &new, Owner::of(&old))?;
        Ok(built)
    });
    // The next repair removes what remains.
    let _ = fs::remove_dir_all(&staging);
    if built.is_err() && is_created {
        let _ = fs::remove_dir(&new);
    }
    let Built { repaired, findings, left_out } = built.with_context(|| format!("cannot repair {}", old.display()))?;

    report::lines(&repaired, findings).iter().for_each(|line| say(line));
    left_out.iter().for_each(|path| say(&format!("Not copied: {}", path.display())));
    let flag = format!("--data-dir={}", record::shell_word(&new));
    let (old, new) = (old.display(), new.display());
    say(&format!("Repaired into {new}: {} objects, resourceVersion {}.", repaired.keys, repaired.revision));
    say(&format!("{old} is unchanged. Move it aside and put {new} in its place, or start with {flag}."));
    Ok(())
}

/// Resolves the new directory, and fails unless it is unused and apart from the old one.
fn target(dir: &Path, old: &Path) -> Result<PathBuf> {
    let dir = std::path::absolute(dir).context("DIR")?;
    let resolved = dir.canonicalize().ok().or_else(|| Some(dir.parent()?.canonicalize().ok()?.join(dir.file_name()?)));
    let dir = resolved.with_context(|| format!("the parent directory of {} does not exist", dir.display()))?;
    let store = old.join(EMBEDDED).canonicalize().context("--data-dir")?;
    ensure!(
        !dir.starts_with(old) && !dir.starts_with(store),
        "{} is within --data-dir, which repair never changes; choose another directory",
        dir.display()
    );
    if dir.exists() {
        let mut entries = fs::read_dir(&dir).with_context(|| format!("cannot read {}", dir.display()))?.flatten();
        let is_used = entries.any(|entry| entry.file_name() != "lost+found" && entry.file_name() != STAGING);
        ensure!(!is_used, "{} is not empty; choose another directory", dir.display());
    }
    Ok(dir)
}

/// Builds the data directory `new` in `staging`.
fn build(flags: &Parsed, source: Option<Source<'_>>, old: &Path, staging: &Path) -> Result<Built> {
    let (new, mut progress) = (staging.join("new"), interrupt::failing(progress::phases())?);
    if staging.exists() {
        fs::remove_dir_all(staging).with_context(|| format!("cannot remove {}", staging.display()))?;
    }
    let created = DirBuilder::new().recursive(true).mode(0o700).create(&new);
    created.with_context(|| format!("cannot create {}", new.display()))?;
    let left_out = files::copy_installation(old, &new)?;

    let restored = staging.join("backup");
    if let Some(Source { file, name, .. }) = source {
        let unusable = || format!("--from-backup: cannot use {name}");
        let verified = backup::verify(file, Some(flags), &mut progress).with_context(unusable)?;
        backup::restore_store(file, &restored, &mut progress).with_context(unusable)?;
        say(&format!("Using {name}: {}", summary(&verified)));
    }
    progress("salvaging the store", 0)?;
    let (flags, runtime) = (&record::complete(flags), crate::run::runtime()?);
    let older = source.as_ref().map(|source| source.older).unwrap_or_default();
    let backup = source.map(|source| (source.file, &*restored));
    let start_errors = &|| super::check::start_errors(flags);
    let ended = Repair { flags, old, new: &new, backup, start_errors, runtime: &runtime }.run(older, &mut progress);
    let built = ended.and_then(|(repaired, mut findings)| {
        let guarded = runtime.block_on(version::guard(&new.join(EMBEDDED), &storage_prefix(flags), &repaired));
        findings.extend(guarded.context("cannot check the record of the Kubernetes version")?);
        Ok(Built { repaired, findings, left_out })
    });
    assembly::instance::end_runtime(runtime);
    progress("salvaging the store", 0)?; // a signal may have come since
    built
}
