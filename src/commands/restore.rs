//! The `restore` subcommand.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};

use super::{
    Command,
    backup::{list_files, say, summary, warn_of_left_out},
    progress,
};
use crate::{
    backup::{self, Existing, Manifest, Restored},
    flags::{Flag, Parsed, ValueKind},
};

pub(super) const COMMAND: Command = Command {
    name: "restore",
    summary: "Recreate a data directory from a backup or snapshot",
    description: "Verifies FILE, then restores it into --data-dir, which must be empty or missing. The server must be \
        stopped. After a restore from a backup, old kubeconfigs and service account tokens still work; a snapshot has \
        no keys. Clients list again.\n\n\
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
        Flag::new("verify-only", ValueKind::Bool, "", "Verify and describe FILE without restoring it."),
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
    let mut progress = progress::phases();
    let prefix = format!("{}/", format!("/{}", flags.text("etcd-prefix").trim_matches('/')).trim_end_matches('/'));
    let verified = backup::verify(file, &prefix, &mut progress);
    let verified = verified.with_context(|| format!("cannot use {}", file.display()))?;
    say(&format!("Verified {}: {}", file.display(), summary(&verified)));
    if flags.bool("verify-only") {
        list_files(&verified);
    } else {
        let existing = if flags.bool("force") { Existing::MoveAside } else { Existing::Refuse };
        let restored = backup::restore(file, &verified, &data_dir, existing, &mut progress);
        let Restored { replaced, owner } = restored.with_context(|| format!("cannot restore {}", file.display()))?;
        say(&format!("Restored into {}. The files belong to user ID {owner}.", data_dir.display()));
        if let Some(replaced) = replaced {
            say(&format!("What it replaced is in {}; delete that when you no longer need it.", replaced.display()));
        }
        if let Some(manifest) = &verified.manifest {
            explain_start(manifest, &std::path::absolute(&data_dir)?);
        }
    }
    warn_of_left_out(&verified);
    Ok(())
}

/// Prints the old server's command line, with the restored files in place of the lost ones.
fn explain_start(manifest: &Manifest, data_dir: &Path) {
    let mut flags = vec![("data-dir", data_dir.display().to_string())];
    for (flag, value) in &manifest.flags {
        let files = manifest.files.iter().filter(|file| file.flag == *flag);
        let paths: Vec<_> = files.map(|file| data_dir.join(&file.name).display().to_string()).collect();
        flags.extend(values(flag, value, paths).into_iter().map(|value| (flag.as_str(), value)));
    }
    for file in &manifest.files {
        say(&format!("{} is now {}", file.path.display(), data_dir.join(&file.name).display()));
    }
    say("Start the server with its old flags, after checking any addresses in them:");
    let words: Vec<_> = flags.iter().map(|(flag, value)| quoted(&format!("--{flag}={value}"))).collect();
    say(&format!("  kube-apiserver {}", words.join(" ")));
}

/// Returns the values to pass for a flag, given how `/flagz` showed it and where its files are now.
fn values(flag: &str, shown: &str, paths: Vec<String>) -> Vec<String> {
    let items = shown.strip_prefix('[').and_then(|list| list.strip_suffix(']'));
    match (flag, paths.first(), items) {
        ("cert-dir", Some(file), _) => file.rsplit_once('/').map(|(dir, _)| dir.to_owned()).into_iter().collect(),
        ("tls-sni-cert-key", Some(_), _) => {
            let names = shown.split(';').map(|pair| pair.rsplit(':').next().unwrap_or_default());
            let pairs = paths.chunks(2).zip(names).map(|(files, names)| format!("{}:{names}", files.join(",")));
            pairs.map(|pair| pair.trim_end_matches(':').to_owned()).collect()
        }
        ("oidc-required-claim", ..) => shown.split(',').map(str::to_owned).collect(),
        (_, Some(_), _) => paths,
        // These take one value for each occurrence.
        ("service-account-issuer" | "service-account-key-file", _, Some(items)) => {
            items.split(',').map(str::to_owned).collect()
        }
        _ => vec![items.unwrap_or(shown).to_owned()],
    }
}

/// Quotes a word for a POSIX shell, if it needs that.
fn quoted(word: &str) -> String {
    let is_plain = word.chars().all(|c| c.is_ascii_alphanumeric() || "-_=.,:/@+".contains(c));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}
