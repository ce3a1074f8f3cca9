//! The `backup` subcommand.

use std::{io::Write as _, path::Path};

use anyhow::{Context as _, Result, anyhow, ensure};
use generic_server::logging::escaped;

use super::{Command, progress};
use crate::{
    backup::{self, Verified},
    config::Config,
    flags::Parsed,
};

pub(super) const COMMAND: Command = Command {
    name: "backup",
    summary: "Save the store, certificates and keys in one verified file",
    description: "Writes FILE, a tar archive from which `kube-apiserver restore` brings back a lost machine. It holds \
        a snapshot of the embedded store, the generated certificates and keys, and the files that the server's flags \
        name, such as the encryption configuration. Whoever can read it controls the cluster.\n\n\
        Run it on the server's machine, as the server's user or as root, with the server's --data-dir. The server may \
        be running or stopped. An existing FILE is replaced only if it is a backup.",
    operands: &["FILE"],
    flags: &[],
    run,
};

fn run(flags: &Parsed) -> Result<()> {
    ensure!(
        flags.list("etcd-servers").is_empty(),
        "backup is for the embedded store. With --etcd-servers, run `etcdctl snapshot save`, and keep copies of the \
         pki directory in --data-dir and of the files that the server's flags name"
    );
    let config = Config::from_flags(flags).map_err(|error| anyhow!("{error}"))?;
    let file = Path::new(&flags.operands[0]);
    let verified = backup::backup(&config, file, &mut progress::phases());
    let verified = verified.with_context(|| format!("cannot back up to {}", file.display()))?;
    say(&format!("Wrote and verified {}: {}", file.display(), summary(&verified)));
    list_files(&verified);
    warn_of_left_out(&verified);
    say("The backup contains private keys. Keep it secret, and copy it to another machine.");
    Ok(())
}

/// Prints a line that may hold text from a file. A closed standard output is not fatal.
pub(super) fn say(line: &str) {
    let _ = writeln!(std::io::stdout(), "{}", escaped(line));
}

pub(super) fn summary(Verified { manifest, size, revision, objects, .. }: &Verified) -> String {
    let origin = match manifest {
        Some(manifest) => format!("backup of {} ({}) at {}", manifest.host, manifest.version, manifest.created),
        None => "snapshot".to_owned(),
    };
    format!("{origin}, {objects} objects, resourceVersion {revision}, {:.1} MiB", *size as f64 / f64::from(1 << 20))
}

pub(super) fn list_files(verified: &Verified) {
    for file in verified.manifest.iter().flat_map(|manifest| &manifest.files) {
        say(&format!("Included: --{} {}", file.flag, file.path.display()));
    }
}

pub(super) fn warn_of_left_out(verified: &Verified) {
    for what in &verified.left_out {
        let _ = writeln!(std::io::stderr(), "Warning: not included: {}", escaped(what));
    }
}
