//! The `kubeconfig` subcommand.

use super::Command;

pub(super) const COMMAND: Command = Command {
    name: "kubeconfig",
    summary: "",
    description: "",
    operands: &[],
    flags: &[],
    run: |_| anyhow::bail!("not implemented"),
};
