//! The `--help` output of the server and of each subcommand.

use configuration::flags::{self, width, wrap};

use super::{COMMANDS, Command, has_data_dir};

/// One line about the program.
pub(super) const SUMMARY: &str = "Kubernetes API server";

/// The paragraph that introduces the program.
pub(super) const DESCRIPTION: &str = "The Kubernetes API server. Without a command, it runs the server. By default it \
    stores all data in ./data, generates its certificates and an admin kubeconfig there, and listens on port 6443.";

/// The paragraph about the environment.
pub(super) const ENVIRONMENT: &str = "KUBE_APISERVER_TEST_FLAGS adds flags to a server that a test framework starts. \
    They are split and quoted as in a shell, and follow the command line, so they replace its single values and extend \
    its lists. An empty value discards a list, and --authorization-mode is always replaced. Of the commands, only \
    check reads the variable.";

/// A part of a description.
pub(super) enum Block {
    /// Running text, which may be broken anywhere.
    Paragraph(String),
    /// Indented lines, such as example commands, which are shown as they are.
    Literal(Vec<&'static str>),
}

/// Splits a description at empty lines and where indentation starts or ends.
pub(super) fn blocks(description: &'static str) -> Vec<Block> {
    let lines: Vec<&str> = description.lines().collect();
    let runs = lines.chunk_by(|a, b| a.starts_with(' ') == b.starts_with(' ') && a.is_empty() == b.is_empty());
    let block = |run: &[&'static str]| match run[0].starts_with(' ') {
        true => Block::Literal(run.to_vec()),
        false => Block::Paragraph(run.join(" ")),
    };
    runs.filter(|run| !run[0].is_empty()).map(block).collect()
}

impl Command {
    /// Returns the command line with its operands, such as `kube-apiserver restore FILE [flags]`.
    pub(super) fn usage(&self) -> String {
        if let [workload, program @ "PROGRAM..."] = self.operands {
            return format!("kube-apiserver {} {workload} [flags] -- {program}", self.name);
        }
        let flags = self.uses_server_flags().then_some("[flags]");
        let words = ["kube-apiserver", self.name].into_iter().chain(self.operands.iter().copied()).chain(flags);
        words.collect::<Vec<_>>().join(" ")
    }

    /// Returns whether the server's flags matter to it. Those that only describe the program ignore them.
    pub(super) fn uses_server_flags(&self) -> bool {
        !["completion", "reference"].contains(&self.name)
    }
}

/// Returns the output of `kube-apiserver --help`.
pub(super) fn of_server() -> String {
    let width = width();
    let command = |command: &Command| wrap(&format!("  {:<12}", command.name), command.summary, width);
    format!(
        "{}\nUsage:\n  kube-apiserver [flags]\n  kube-apiserver COMMAND [flags]\n\nCommands:\n{}\n{}\nEnvironment:\n{}{}",
        wrap("", DESCRIPTION, width),
        COMMANDS.iter().map(command).collect::<String>(),
        wrap("", "Run \"kube-apiserver COMMAND --help\" for the help of a command.", width),
        wrap("  ", ENVIRONMENT, width),
        flags::help(),
    )
}

/// Returns the output of `kube-apiserver COMMAND --help`.
pub(super) fn of_command(command: &Command) -> String {
    let width = width();
    let mut parts = vec![wrap("", command.summary, width), format!("Usage:\n  {}\n", command.usage())];
    parts.extend(blocks(command.description).into_iter().map(|block| match block {
        Block::Paragraph(text) => wrap("", &text, width),
        Block::Literal(lines) => lines.join("\n") + "\n",
    }));
    if !command.flags.is_empty() {
        parts.push(format!("Flags:\n\n{}", command.flags.iter().map(flags::entry).collect::<String>()));
    }
    if command.uses_server_flags() && has_data_dir(command) {
        parts.push(wrap("", "The command also takes the server's flags; see \"kube-apiserver --help\".", width));
    }
    parts.join("\n")
}
