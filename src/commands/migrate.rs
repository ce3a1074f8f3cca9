//! The `migrate` subcommand: copies a stopped cluster from the embedded store to etcd, or back.
//!
//! Keys and values are copied as they are stored, so encrypted values need no key and stay valid. The source is only
//! read. The target is marked as unfinished until it has been compared with the source, and its revisions continue
//! above the source's, so that no client can mistake one for the other.

mod clusters;
mod to_embedded;
mod to_etcd;
mod verify;

use std::{io::Write as _, path::Path};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use configuration::{config::Config, record};
use flags::{Flag, Parsed, ValueKind};

use self::clusters::Clusters;
use super::Command;

pub(super) const COMMAND: Command = Command {
    name: "migrate",
    summary: "Copy a cluster from the embedded store to etcd, or back",
    description: "Stop every server first, and pass the server's flags with --data-dir and --etcd-servers. Objects \
        keep their UIDs, remaining TTLs and encryption, and get new resource versions, so clients list again. History \
        is not copied.\n\nThe target must be empty, and is verified against the source. The source is not changed. If \
        the command is interrupted, run it again: no server starts on an unfinished target.",
    operands: &[],
    flags: &[Flag::new("to", ValueKind::String, "", "The store to copy to: etcd or embedded. Required.")],
    run,
};

/// The server's flags that say where the stores are, and how to reach etcd.
const USED: [&str; 4] = ["cert-dir", "data-dir", "egress-selector-config-file", "etcd-*"];

fn run(flags: &Parsed) -> Result<()> {
    let flags = &record::only(&record::complete(flags), &USED);
    let is_to_etcd = match flags.text("to").as_str() {
        "etcd" => true,
        "embedded" => false,
        "" => bail!("--to is required: --to=etcd or --to=embedded"),
        other => bail!("--to must be etcd or embedded, not {other:?}"),
    };
    let config = Config::from_flags(flags).map_err(|error| anyhow!("{error}"))?;
    let remote = config.storage.etcd.as_ref().context("--etcd-servers is required, in both directions")?;
    ensure!(
        config.data_dir == Path::new(&flags.text("data-dir")),
        "--data-dir is required with --cert-dir, because its default differs between the two stores"
    );
    backup::refuse_interrupted_restore(&config.data_dir)?;
    let revocations = pki::Revocations::load(&config.data_dir)?;
    crate::run::runtime()?.block_on(async {
        let clusters = Clusters::connect(&config, remote).await?;
        let (count, next) = match is_to_etcd {
            true => (
                clusters.unless_replaced(to_etcd::run(&config.data_dir, &clusters)).await?,
                "to etcd. Start the server with --etcd-servers, without --history and the --backup flags, and with \
                 --controllers='*' unless kube-controller-manager runs.",
            ),
            false => (
                clusters.unless_replaced(to_embedded::run(&config.data_dir, &clusters)).await?,
                "to the embedded store. Start the server without --etcd-servers.",
            ),
        };
        if is_to_etcd && !revocations.is_empty() {
            // What was revoked since the server stopped is only in the file, which other replicas do not have.
            let stored = revocation::StoredList::new(clusters.all[0].etcd.clone(), &config.storage.prefix);
            let advice = "all is copied but the latest revocations; start the first server with this --data-dir";
            stored.save(&revocations).await.context(advice)?;
        }
        // The migration is complete even if nobody reads this.
        let _ = writeln!(std::io::stdout(), "Copied and verified {count} keys {next}");
        Ok(())
    })
}

/// Prints a remark on standard error.
fn note(text: &str) {
    let _ = writeln!(std::io::stderr(), "{text}");
}
