//! The command line: a subcommand, or a bare list of flags that starts the server.

mod backup;
mod certificate;
mod check;
mod completion;
mod health;
mod help;
mod interrupt;
mod kubeconfig;
#[cfg(feature = "etcd")]
mod migrate;
mod progress;
#[cfg(feature = "continuous-backup")]
mod prune;
mod question;
mod reference;
mod repair;
mod restore;
mod revoke;
mod run_as;
mod status;
mod undelete;
mod validate;
mod version;

use std::{
    ffi::OsString,
    io::{self, Write as _},
    process::ExitCode,
};

use ::flags::{Flag, FlagError, Parsed};
use anyhow::{Context as _, Result, anyhow, ensure};
use apimachinery::compatibility::NEWEST;
use assembly::build_info;
use configuration::{
    VERSION, config,
    flags::{self, AddedFlags, VARIABLE},
    owner::Handover,
};
use registry::features::Versions;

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
pub(crate) static COMMANDS: &[Command] = &[
    validate::COMMAND,
    validate::kubeconform::COMMAND,
    run_as::COMMAND,
    status::COMMAND,
    check::COMMAND,
    kubeconfig::COMMAND,
    certificate::COMMAND,
    revoke::COMMAND,
    backup::COMMAND,
    restore::COMMAND,
    undelete::COMMAND,
    #[cfg(feature = "continuous-backup")]
    prune::COMMAND,
    repair::COMMAND,
    #[cfg(feature = "etcd")]
    migrate::COMMAND,
    health::COMMAND,
    version::COMMAND,
    completion::COMMAND,
    reference::COMMAND,
];

/// Runs a subcommand, or the server until a signal ends it.
pub fn main(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    let arguments: Vec<OsString> = arguments.into_iter().collect();
    let length = help::Length::asked_by(&arguments);
    let mut arguments = arguments.into_iter().peekable();
    let command = arguments.peek().and_then(|first| COMMANDS.iter().find(|command| first == command.name));
    let ended = match command {
        Some(command) if command.name == validate::kubeconform::COMMAND.name => {
            return validate::kubeconform::main(arguments.skip(1), length);
        }
        Some(command) => subcommand(command, arguments.skip(1), length),
        None => server(arguments, length),
    };
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) if error.is::<validate::Invalid>() || error.is::<status::Unhealthy>() => ExitCode::FAILURE,
        Err(ref error) if let Some(run_as::Exited(code)) = error.downcast_ref() => ExitCode::from(*code),
        Err(error) => {
            // One line: what was attempted, then why it failed.
            let _ = writeln!(io::stderr(), "Error: {}", generic_server::logging::escaped(&format!("{error:#}")));
            if command.is_some_and(is_validate) { ExitCode::from(2) } else { ExitCode::FAILURE }
        }
    }
}

/// Writes to standard output. It is no error if the reader has gone, as `head` does.
pub(crate) fn print(text: &str) -> Result<()> {
    let mut out = io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        written => written.context("cannot write to standard output"),
    }
}

/// Returns whether a command is `validate`, which has no data directory, and whose status 1 is its verdict.
fn is_validate(command: &Command) -> bool {
    command.name == validate::COMMAND.name
}

fn has_data_dir(command: &Command) -> bool {
    let without = [
        validate::COMMAND,
        validate::kubeconform::COMMAND,
        run_as::COMMAND,
        status::COMMAND,
        undelete::COMMAND,
        health::COMMAND,
        version::COMMAND,
    ];
    without.iter().all(|other| other.name != command.name)
}

fn subcommand(command: &Command, arguments: impl Iterator<Item = OsString>, length: help::Length) -> Result<()> {
    let flags = match is_validate(command) {
        true => validate::parse(arguments),
        false if command.name == run_as::COMMAND.name => run_as::parse(arguments),
        false if [status::COMMAND.name, check::COMMAND.name, version::COMMAND.name].contains(&command.name) => {
            parse_with_output(command, arguments)
        }
        false => flags::parse_all(arguments, command.flags, command.operands.len()),
    };
    if flags.bool("help") {
        return print(&match length {
            help::Length::Short => help::summary_of_command(command, &command.usage()),
            help::Length::Full => help::of_command(command),
        });
    }
    // `check` lists mistaken arguments with its other findings.
    let flags = if command.name == check::COMMAND.name { Ok(flags) } else { flags.valid() };
    let flags = flags.map_err(|error| match error {
        FlagError::Leftover { argument, .. } => anyhow!("unexpected argument {argument:?}; usage: {}", command.usage()),
        error => error.into(),
    })?;
    let missing = command.operands.get(flags.operands.len()..).unwrap_or_default();
    ensure!(
        missing.is_empty() || is_validate(command),
        "missing {}; see kube-apiserver {} --help",
        missing.join(" "),
        command.name
    );
    ensure!(
        !has_data_dir(command) || command.name == check::COMMAND.name || !flags.bool("read-only"),
        "--read-only does not apply to {}",
        command.name
    );
    let _handover = has_data_dir(command).then(|| Handover::begin(&config::data_dir(&flags), None));
    (command.run)(&flags)
}

/// Parses the flags of a command that has no operands, and takes `-o` for `--output`.
fn parse_with_output(command: &Command, arguments: impl Iterator<Item = OsString>) -> Parsed {
    let spelled_out = |argument: OsString| match argument.to_str().and_then(|text| text.strip_prefix("-o")) {
        Some("") => "--output".into(),
        Some(value) => format!("--output={}", value.trim_start_matches('=')).into(),
        None => argument,
    };
    flags::parse_all(arguments.map(spelled_out), command.flags, 0)
}

fn server(arguments: impl Iterator<Item = OsString>, length: help::Length) -> Result<()> {
    let flags = flags::parse(arguments).map_err(|error| anyhow!("{error}{}", suggestion(&error)))?;
    if flags.bool("help") {
        return print(&match length {
            help::Length::Short => help::summary_of_server(),
            help::Length::Full => help::of_server(),
        });
    }
    match flags.text("version").as_str() {
        "raw" => print(&format!("{}\n", build_info::build(VERSION, Versions::emulating(NEWEST)).raw())),
        // Either unset or the version to report.
        text if text.is_empty() || text.starts_with('v') => serve(&flags),
        _ => print(&format!("Kubernetes {VERSION}\n")),
    }
}

/// Runs the server, with the flags that the environment adds. An error then names them, since no command line does.
fn serve(given: &Parsed) -> Result<()> {
    let run = |flags: &Parsed, added: Option<&AddedFlags>| {
        let _handover = Handover::for_server(flags);
        crate::run::server(flags, added)
    };
    let Some(added) = AddedFlags::from_environment()? else { return run(given, None) };
    let flags = added.after(given);
    run(&flags, Some(&added)).with_context(|| format!("with {added} from {VARIABLE}"))
}

/// Returns the end of the message for an argument that looks like a mistyped or misplaced subcommand.
fn suggestion(error: &FlagError) -> String {
    let FlagError::Leftover { argument, .. } = error else { return String::new() };
    let names = COMMANDS.iter().map(|command| command.name).chain(["help"]);
    match apimachinery::config::nearest(argument, names) {
        Some("help") => "; did you mean --help?".to_owned(),
        Some(name) if name == argument => format!("; the command {name:?} must be the first argument"),
        Some(name) => format!("; did you mean {name:?}?"),
        None => String::new(),
    }
}
