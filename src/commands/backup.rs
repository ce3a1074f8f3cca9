//! The `backup` subcommand.

use std::{
    fs::File,
    io::{self, IsTerminal as _, Write as _},
    os::fd::AsFd as _,
    path::Path,
};

use anyhow::{Context as _, Result, ensure};
use backup::{Encryptor, Verified};
use configuration::{config, record};
use flags::Parsed;
use generic_server::logging::escaped;

use super::{Command, progress};

const RECIPIENT: &str = "backup-recipient";

pub(super) const COMMAND: Command = Command {
    name: "backup",
    summary: "Save the store, certificates and keys in one verified file",
    description: "Writes FILE, a tar archive from which `kube-apiserver restore` brings back a lost machine. It holds \
        a snapshot of the embedded store, the generated certificates and keys, and the files that the server's flags \
        name, such as the encryption configuration. Whoever can read it controls the cluster.\n\n\
        Run it on the server's machine, as the server's user or as root, with the server's --data-dir. The server may \
        be running or stopped. An existing FILE is replaced only if it is a backup, and has no intact copy of what has been damaged since. If FILE is -, the backup is \
        verified in $TMPDIR and then written to standard output.",
    operands: &["FILE"],
    flags: &[],
    run,
};

fn run(given: &Parsed) -> Result<()> {
    // Without a URL, the recipients are for this file alone, and not among the server's flags.
    let of_server = given.arguments().filter(|(flag, _)| *flag != RECIPIENT || given.is_given("backup-url"));
    let (flags, data_dir) = (record::complete(&given.with_arguments(of_server)), config::data_dir(given));
    ensure!(!data_dir.as_os_str().is_empty(), "--data-dir must not be empty");
    backup::refuse_outdated_store(&data_dir).context("cannot back up")?;
    ensure!(
        flags.list("etcd-servers").is_empty(),
        "backup is for the embedded store. With --etcd-servers, run `etcdctl snapshot save`, and keep copies of the \
         pki directory in --data-dir and of the files that the server's flags name"
    );
    backup::refuse_damaged_files(&flags, &|| super::check::start_errors(&flags)).context("cannot back up")?;
    let (file, encrypt) = (Path::new(&flags.operands[0]), encryptor(given)?);
    let is_stream = file.as_os_str() == "-";
    let name = if is_stream { "standard output".into() } else { file.to_string_lossy() };
    let verified = match &encrypt {
        _ if is_stream => stream(&flags, encrypt.as_ref()),
        Some(encrypt) => backup::backup_encrypted(&flags, file, encrypt, &mut progress::phases()),
        None => backup::backup(&flags, file, &mut progress::phases()),
    };
    let verified = verified.with_context(|| format!("cannot back up to {name}"))?;
    let say = if is_stream { say_on_stderr } else { say };
    // Only the receiver can tell whether a stream has arrived whole.
    let done = if is_stream {
        "Wrote to"
    } else if verified.is_whole() {
        "Wrote and verified"
    } else {
        "Wrote"
    };
    say(&format!("{done} {name}: {}", summary(&verified)));
    list_files(&verified, say);
    warn(&verified);
    if encrypt.is_some() {
        say("The backup is encrypted, so restore needs --identity. Copy it to another machine.");
    } else {
        say("The backup contains private keys. Keep it secret, and copy it to another machine.");
    }
    if is_stream {
        say("Check the file that you received with `kube-apiserver restore FILE --verify-only`.");
    }
    Ok(())
}

fn encryptor(given: &Parsed) -> Result<Option<Encryptor>> {
    #[cfg(feature = "continuous-backup")]
    if given.is_given(RECIPIENT) {
        return continuous_backup::encryptor(RECIPIENT, &given.list(RECIPIENT)).map(Some);
    }
    ensure!(!given.is_given(RECIPIENT), "--{RECIPIENT} needs a build with the feature continuous-backup");
    Ok(None)
}

/// Writes a backup to standard output, and nothing unless it has passed verification.
fn stream(flags: &Parsed, encrypt: Option<&Encryptor>) -> Result<Verified> {
    ensure!(!io::stdout().is_terminal(), "it is a terminal; redirect it to a file, and run `kubectl exec` without -t");
    let (scratch, verified) = backup::backup_to_scratch(flags, &mut progress::phases())?;
    let (mut plain, mut out) = (File::open(scratch.path())?, File::from(io::stdout().as_fd().try_clone_to_owned()?));
    if let Some(encrypt) = encrypt {
        encrypt(&mut plain, &mut out)?;
    } else {
        io::copy(&mut plain, &mut out)?;
    }
    if out.metadata()?.is_file() {
        out.sync_all()?;
    }
    Ok(verified)
}

fn say_on_stderr(line: &str) {
    let _ = writeln!(io::stderr(), "{}", escaped(line));
}

/// Prints a line that may hold text from a file. A closed standard output is not fatal.
pub(super) fn say(line: &str) {
    let _ = writeln!(io::stdout(), "{}", escaped(line));
}

pub(super) fn summary(Verified { manifest, size, revision, objects, findings, .. }: &Verified) -> String {
    let origin = match manifest {
        Some(manifest) => format!(
            "backup of {} (written by kube-apiserver {}) at {}",
            manifest.host, manifest.version, manifest.created
        ),
        None => "snapshot".to_owned(),
    };
    let lost = if findings.unreadable > 0 { format!(" ({} unreadable)", findings.unreadable) } else { String::new() };
    let size = *size as f64 / f64::from(1 << 20);
    format!("{origin}, {objects} objects{lost}, resourceVersion {revision}, {size:.1} MiB")
}

pub(super) fn list_files(verified: &Verified, say: fn(&str)) {
    for file in verified.manifest.iter().flat_map(|manifest| manifest.listing.all()) {
        say(&format!("Included: --{} {}", file.flag, file.path.display()));
    }
}

pub(super) fn warn(verified: &Verified) {
    for warning in verified.warnings() {
        say_on_stderr(&format!("Warning: {warning}"));
    }
}
