//! The `prune` subcommand.

use std::time::Duration;

use anyhow::{Result, ensure};
use continuous_backup::Outdated;
use flags::{Flag, Parsed, ValueKind};

use super::{Command, backup::say};

const RETENTION: &str = "backup-url-retention";

pub(super) const COMMAND: Command = Command {
    name: "prune",
    summary: "Delete old chains or a branch from a continuous backup",
    description: "URL is a server's --backup-url. With --backup-url-retention, the command deletes the data that is \
        needed only to restore earlier times. That duration is counted back from the last upload of each branch, not \
        from now. With --generation, it deletes a branch, or a store \
        that a restored one has replaced. It never deletes the last backup that can be restored.\n\n\
        It deletes at once, and needs no free space and no private key. The server may be running.\n\n  \
        kube-apiserver prune s3://BUCKET/PREFIX --backup-url-retention=24h --dry-run",
    operands: &["URL"],
    flags: &[
        Flag::new("dry-run", ValueKind::Bool, "", "Print what would be deleted, and delete nothing."),
        Flag::new(
            "generation",
            ValueKind::String,
            "",
            "The last generation of the branch to delete, from restore --list.",
        ),
    ],
    run,
};

fn run(flags: &Parsed) -> Result<()> {
    // The default retention may be shorter than the server's.
    ensure!(flags.is_given(RETENTION) != flags.is_given("generation"), "pass either --{RETENTION} or --generation");
    let (retention, generation) = (flags.duration(RETENTION).positive(), flags.text("generation"));
    ensure!(retention >= Duration::from_secs(1), "--{RETENTION} must be at least 1s");
    let outdated =
        if flags.is_given(RETENTION) { Outdated::Beyond(retention) } else { Outdated::Generation(&generation) };
    continuous_backup::prune(&flags.operands[0].to_string_lossy(), outdated, flags.bool("dry-run"), &say)
}
