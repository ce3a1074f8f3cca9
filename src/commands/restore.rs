//! The `restore` subcommand.

#[cfg(feature = "continuous-backup")]
pub(super) mod remote;

use std::{
    collections::BTreeSet,
    fs::File,
    io::{self, IsTerminal as _, Write as _},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail, ensure};
use backup::{Existing, KeptKey, Keys, LaterBackups, ReplacedKeys, Restored, ScratchFile, TrustedKeys};
use configuration::record::{Record, command_line, shell_word};
use flags::{Flag, Parsed, ValueKind};
use generic_server::logging::escaped;

use super::{
    Command,
    backup::{list_files, say, summary, warn},
    interrupt, progress,
};

const REVIVE_KEYS: &str = "revive-keys";

pub(super) const COMMAND: Command = Command {
    name: "restore",
    summary: "Recreate a data directory from a backup or snapshot",
    description: "Verifies FILE, then restores it into --data-dir, which must be empty or missing. The server must be \
        stopped. After a restore from a backup, old kubeconfigs and service account tokens still work; a snapshot has \
        no keys. Clients list again. If FILE is -, standard input is copied to $TMPDIR and restored from there.\n\n\
        FILE may also be a server's --backup-url. The command then restores its newest state, or the one --at a time, \
        with the private key in --identity. It only reads from the URL, and needs space in $TMPDIR.\n\n\
        A failed restore changes nothing. If it is interrupted, run it again. When root runs it, the files go to the \
        owner of the data directory.",
    operands: &["FILE"],
    flags: &[
        Flag::new(
            "force",
            ValueKind::Bool,
            "",
            "Restore into a directory that is not empty. The existing installation moves to replaced-TIME inside it.",
        ),
        Flag::new(
            REVIVE_KEYS,
            ValueKind::Bool,
            "",
            "With --force or a URL: take the backup's keys even if they have been replaced since.",
        ),
        Flag::new("verify-only", ValueKind::Bool, "", "Verify and describe FILE without restoring it."),
        Flag::new("identity", ValueKind::StringArray, "", "File with the age private key of a backup. Repeatable."),
        Flag::new("at", ValueKind::String, "", "With a URL: the time to restore, such as 2026-01-02T15:04:05Z."),
        Flag::new("revision", ValueKind::String, "", "With a URL: the resourceVersion to restore, in place of --at."),
        Flag::new(
            "generation",
            ValueKind::String,
            "",
            "With a URL that has branches: a generation from --list. Later runs of its server are included.",
        ),
        Flag::new(
            "list",
            ValueKind::Bool,
            "",
            "With a URL: list its generations, their sizes and the times that can be restored. Needs no --identity.",
        ),
    ],
    run,
};

fn run(flags: &Parsed) -> Result<()> {
    let (file, data_dir) = (Path::new(&flags.operands[0]), PathBuf::from(flags.text("data-dir")));
    ensure!(!data_dir.as_os_str().is_empty(), "--data-dir must not be empty");
    ensure!(
        flags.list("etcd-servers").is_empty(),
        "restore is for the embedded store. Restore without --etcd-servers and then run `kube-apiserver migrate`, or \
         use `etcdctl snapshot restore` for a snapshot of etcd"
    );
    let name = file.to_string_lossy();
    if name.contains("://") && !file.exists() {
        #[cfg(feature = "continuous-backup")]
        return remote::run(flags, &name, &data_dir);
        #[cfg(not(feature = "continuous-backup"))]
        bail!("a URL needs a build with the feature continuous-backup");
    }
    for flag in ["at", "revision", "generation", "list"] {
        ensure!(!flags.is_given(flag), "--{flag} needs a URL, such as s3://BUCKET/PREFIX or file:///PATH");
    }
    ensure!(flags.bool("force") || !flags.bool(REVIVE_KEYS), "--{REVIVE_KEYS} needs --force or a URL");
    let input = if name == "-" && !file.exists() { Some(copy_of_input()?) } else { None };
    let (file, name) = input.as_ref().map_or((file, name), |copy| (copy.path(), "standard input".into()));
    #[cfg(feature = "continuous-backup")]
    if continuous_backup::is_encrypted(file) {
        let plain = continuous_backup::decrypt_named(&flags.list("identity"), file, &name)?;
        return restore_file(flags, plain.path(), &name, &data_dir, None);
    }
    ensure!(!flags.is_given("identity") || !file.exists(), "--identity needs a URL, or a readable age file");
    restore_file(flags, file, &name, &data_dir, None)
}

/// A backup is verified before anything is restored, so it is read more than once.
fn copy_of_input() -> Result<ScratchFile> {
    ensure!(!io::stdin().is_terminal(), "standard input is a terminal; redirect a backup to it, or name a file");
    let copy = ScratchFile::new()?;
    let size = io::copy(&mut io::stdin(), &mut File::create(copy.path())?);
    ensure!(size.context("cannot copy standard input to $TMPDIR")? > 0, "standard input is empty");
    Ok(copy)
}

/// What is known of the time after a backup.
#[derive(Default)]
struct Later {
    backups: LaterBackups,
    /// The keys that were in use, each with the place where they were found.
    trusted_keys: Vec<(String, TrustedKeys)>,
}

/// Verifies and restores a file, which messages call by `name`. `later` is what a continuous backup has since.
fn restore_file(flags: &Parsed, file: &Path, name: &str, data_dir: &Path, later: Option<Later>) -> Result<()> {
    let mut progress = progress::phases();
    let verified = backup::verify(file, Some(flags), &mut progress);
    let verified = verified.with_context(|| format!("cannot use {name}"))?;
    let done = if verified.is_whole() { "Verified" } else { "Read" };
    say(&format!("{done} {name}: {}", summary(&verified)));
    if flags.bool("verify-only") {
        list_files(&verified, say);
        warn(&verified);
        let Keys::Wrong(why) = &verified.keys else { return Ok(()) };
        bail!("{name} does not restore the whole cluster: {why}");
    }
    let choice = if flags.bool(REVIVE_KEYS) { ReplacedKeys::Revive } else { ReplacedKeys::StayReplaced };
    let existing = if flags.bool("force") { Existing::MoveAside } else { Existing::Refuse };
    let is_continuous = later.is_some();
    let Later { backups, trusted_keys } = later.unwrap_or_default();
    let keys = [installed_keys(data_dir), trusted_keys].concat();
    let mut progress = interrupt::failing(progress)?;
    let restored = backup::restore(file, &verified, data_dir, existing, choice, &backups, &mut progress);
    drop(progress);
    let (Restored { replaced, owner, record, kept_keys }, notes) =
        restored.with_context(|| format!("cannot restore {name}"))?;
    say(&format!("Restored into {}. The files belong to user ID {owner}.", data_dir.display()));
    notes.iter().for_each(|note| say(note));
    if !is_continuous && notes.is_empty() {
        say("If you revoked certificates after this backup, repeat those that `kube-apiserver revoke --list` lacks.");
    }
    say_kept_keys(&kept_keys, flags);
    if let Some(replaced) = replaced {
        say(&format!("What it replaced is in {}; delete that when you no longer need it.", replaced.display()));
    }
    if let Some((manifest, record)) = verified.manifest.as_ref().zip(record) {
        let data_dir = std::path::absolute(data_dir)?;
        for file in manifest.listing.all() {
            say(&format!("{} is now {}", file.path.display(), data_dir.join(&file.name).display()));
        }
        say_how_to_start(&record, &data_dir, &kept_keys);
    }
    warn(&verified);
    if let Keys::Wrong(why) = &verified.keys {
        warning(&format!("{why}; start the server with the original file"));
    }
    // A bare snapshot has no keys.
    if verified.manifest.is_some() {
        warn_of_replaced_keys(data_dir, &keys, &kept_keys);
    }
    Ok(())
}

/// Names the keys that stay, and prints the command that takes the backup's.
fn say_kept_keys(kept: &[KeptKey], flags: &Parsed) {
    if kept.is_empty() {
        return;
    }
    for KeptKey { key, source } in kept {
        let source = source.as_ref().map(|name| format!(" of {name}")).unwrap_or_default();
        say(&format!("Kept {}{source}, because it has replaced the backup's key.", key.private));
    }
    say("Restored objects, such as token Secrets and caBundles, may depend on the old keys; renew them again.");
    let given = flags.arguments().filter(|(flag, _)| !["force", REVIVE_KEYS].contains(flag));
    let given: String = given.map(|(flag, value)| shell_word(format!("--{flag}={value}")) + " ").collect();
    let file = shell_word(&flags.operands[0]);
    say(&format!(
        "To take the backup's keys all the same, run `kube-apiserver restore {file} {given}--force --{REVIVE_KEYS}`."
    ));
}

/// Returns the keys that a restore into this directory replaces.
fn installed_keys(data_dir: &Path) -> Vec<(String, TrustedKeys)> {
    let dirs = [Some(data_dir.to_owned()), backup::moved_aside_keys(data_dir)];
    dirs.iter().flatten().map(|dir| (dir.display().to_string(), TrustedKeys::in_directory(dir))).collect()
}

/// Warns once of each restored key that is not the one that was in use.
fn warn_of_replaced_keys(data_dir: &Path, in_use: &[(String, TrustedKeys)], kept: &[KeptKey]) {
    let restored = TrustedKeys::in_directory(data_dir);
    let mut warned = BTreeSet::from_iter(kept.iter().map(|kept| kept.key.private));
    for (place, keys) in in_use {
        for name in restored.differing_from(keys) {
            if warned.insert(name) {
                warning(&format!(
                    "the restored {name} differs from what {place} had. What the restored key signed is valid \
                     again, and what the other signed may be refused. If it was exposed, replace it again before you \
                     start the server"
                ));
            }
        }
    }
}

/// Prints the old command line, and one for a copy that runs while the old server does.
fn say_how_to_start(record: &Record, data_dir: &Path, kept_keys: &[KeptKey]) {
    say("If the old server is gone for good, start this one with its old flags, after checking any addresses in them:");
    say(&format!("  kube-apiserver {}", command_line(record, data_dir)));
    // A later backup's CA comes with its certificates.
    if kept_keys.iter().any(|KeptKey { key, source }| source.is_none() && key.is_ca() && !key.is_optional()) {
        return say(
            "For a drill, restore into an empty directory, since a start must first issue new certificates here.",
        );
    }
    say("For a drill, start it read-only instead. It then changes nothing, here or anywhere else:");
    say(&format!("  kube-apiserver {}", command_line(&record.for_drill(), data_dir)));
}

pub(super) fn warning(text: &str) {
    let _ = writeln!(io::stderr(), "Warning: {}", escaped(text));
}
