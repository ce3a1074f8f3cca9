//! The `check` subcommand.

use super::Command;

pub(super) const COMMAND: Command = Command {
    name: "check",
    summary: "",
    description: "",
    operands: &[],
    flags: &[],
    run: |_| anyhow::bail!("not implemented"),
};
