//! The command line: a subcommand, or a bare list of flags that starts the server.

mod backup;
mod check;
mod kubeconfig;
mod migrate;
mod progress;
mod restore;

use std::{ffi::OsString, process::ExitCode};

use anyhow::{Result, ensure};
use registry::features::Versions;

use crate::{
    VERSION,
    flags::{self, Flag, Parsed},
    version,
};

/// A subcommand. Each also takes the server's flags, which tell it where the data, the store and the keys are.
pub(crate) struct Command {
    pub(crate) name: &'static str,
    /// One line for the list of commands.
    pub(crate) summary: &'static str,
    /// The paragraphs of its `--help`.
    pub(crate) description: &'static str,
    /// The names of its required positional arguments.
    pub(crate) operands: &'static [&'static str],
    pub(crate) flags: &'static [Flag],
    pub(crate) run: fn(&Parsed) -> Result<()>,
}

/// All subcommands, in help order.
pub(crate) static COMMANDS: &[Command] =
    &[check::COMMAND, kubeconfig::COMMAND, backup::COMMAND, restore::COMMAND, migrate::COMMAND];

/// Runs a subcommand, or the server until a signal ends it.
pub fn main(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    let mut arguments = arguments.into_iter().peekable();
    let command = arguments.peek().and_then(|first| COMMANDS.iter().find(|command| first == command.name));
    let ended = match command {
        Some(command) => subcommand(command, arguments.skip(1)),
        None => server(arguments),
    };
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // One line: what was attempted, then why it failed.
            eprintln!("Error: {}", crate::logging::escaped(&format!("{error:#}")));
            ExitCode::FAILURE
        }
    }
}

fn subcommand(command: &Command, arguments: impl Iterator<Item = OsString>) -> Result<()> {
    let flags = flags::parse_command(arguments, command.flags, command.operands.len())?;
    if flags.bool("help") {
        println!("{}\n\n{}", command.summary, command.description);
        return Ok(());
    }
    let missing = &command.operands[flags.operands.len()..];
    ensure!(missing.is_empty(), "missing {}; see kube-apiserver {} --help", missing.join(" "), command.name);
    (command.run)(&flags)
}

fn server(arguments: impl Iterator<Item = OsString>) -> Result<()> {
    let flags = flags::parse(arguments)?;
    if flags.bool("help") {
        print!("{}", flags::help());
        return Ok(());
    }
    match flags.text("version").as_str() {
        "raw" => println!("{}", version::build(VERSION, Versions::default()).raw()),
        // Either unset or the version to report.
        text if text.is_empty() || text.starts_with('v') => return crate::run::server(&flags),
        _ => println!("Kubernetes {VERSION}"),
    }
    Ok(())
}
