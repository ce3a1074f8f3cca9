//! The `backup` subcommand.

use super::Command;

pub(super) const COMMAND: Command = Command {
    name: "backup",
    summary: "",
    description: "",
    operands: &[],
    flags: &[],
    run: |_| anyhow::bail!("not implemented"),
};
