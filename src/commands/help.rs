//! The `-h` and `--help` output of the server and of each subcommand.

use std::ffi::OsString;

use ::flags::{Flag, width, wrap};
use configuration::flags;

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

/// The lines that `-h` may fill: those of a standard terminal, less one for the prompt.
const SCREEN_LINES: usize = 23;

/// How much help to print.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Length {
    /// `-h`, which fits a screen.
    Short,
    /// `--help`. It must name every flag, because controller-runtime's envtest searches it.
    Full,
}

impl Length {
    /// Tells `-h` from `--help`, which are one flag to the parser.
    pub(super) fn asked_by(arguments: &[OsString]) -> Self {
        let has = |flag: &str| arguments.iter().take_while(|word| *word != "--").any(|word| word == flag);
        if has("-h") && !has("--help") { Length::Short } else { Length::Full }
    }
}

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
    format!(
        "{}\nUsage:\n  kube-apiserver [flags]\n  kube-apiserver COMMAND [flags]\n\nCommands:\n{}\n{}\nEnvironment:\n{}{}",
        wrap("", DESCRIPTION, width),
        command_list(),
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

/// Returns the output of `kube-apiserver -h`.
pub(super) fn summary_of_server() -> String {
    let about = "Without a command, it runs the Kubernetes API server on port 6443 (--secure-port), with its data and \
        an admin kubeconfig in ./data (--data-dir).";
    format!(
        "Usage: kube-apiserver [COMMAND] [flags]\n{}\n{}{}",
        wrap("", about, width()),
        command_list(),
        wrap("", "Use --help for all of the server's flags, and COMMAND -h for a command's.", width()),
    )
}

/// Returns the output of `kube-apiserver COMMAND -h`. It describes the flags if that fits, and otherwise names them.
pub(super) fn summary_of_command(command: &Command, usage: &str) -> String {
    let width = width();
    let head = format!("Usage: {usage}\n{}", wrap("", command.summary, width));
    let mut foot = wrap("", "Use --help for the full description.", width);
    if command.uses_server_flags() && has_data_dir(command) {
        foot.insert_str(0, &wrap("", "The command also takes the server's flags, such as --data-dir.", width));
    }
    let Some(column) = command.flags.iter().map(|flag| flag.usage().len()).max() else {
        return format!("{head}\n{foot}");
    };
    let page = |list: String| format!("{head}\nFlags:\n{list}\n{foot}");
    let entry = |flag: &Flag| wrap(&format!("  {:<column$}  ", flag.usage()), &flag.description(), width);
    let described = page(command.flags.iter().map(entry).collect());
    if described.lines().count() <= SCREEN_LINES {
        return described;
    }
    let names: Vec<_> = command.flags.iter().map(|flag| format!("--{}", flag.name)).collect();
    page(wrap("  ", &names.join(", "), width))
}

fn command_list() -> String {
    COMMANDS.iter().map(|command| wrap(&format!("  {:<12}", command.name), command.summary, width())).collect()
}
