//! The `migrate` subcommand.

use super::Command;

pub(super) const COMMAND: Command = Command {
    name: "migrate",
    summary: "",
    description: "",
    operands: &[],
    flags: &[],
    run: |_| anyhow::bail!("not implemented"),
};
