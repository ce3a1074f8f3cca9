//! The `restore` subcommand.

use super::Command;

pub(super) const COMMAND: Command = Command {
    name: "restore",
    summary: "",
    description: "",
    operands: &[],
    flags: &[],
    run: |_| anyhow::bail!("not implemented"),
};
