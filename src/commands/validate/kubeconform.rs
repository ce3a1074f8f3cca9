//! The `kubeconform` subcommand: `validate` with that tool's flags, defaults, reports and exit statuses.

use std::{
    ffi::OsString,
    fs,
    io::{self, Write as _},
    os::unix::fs::FileTypeExt as _,
    path::Path,
    process::ExitCode,
    time::Instant,
};

use anyhow::{Result, anyhow, bail, ensure};
use apimachinery::compatibility::NEWEST;
use configuration::VERSION;
use flags::{
    Flag, FlagError, Parsed, Parser,
    ValueKind::{Bool, Int, String as Text, StringArray, Strings},
};
use generic_server::logging::escaped;
use registry::features::{Minor, OLDEST};
use validate::{Totals, input::Reader, output::KubeconformReport};

use super::{Invalid, json_thread, judge, settings};
use crate::commands::{Command, help, print};

pub(in crate::commands) const COMMAND: Command = Command {
    name: "kubeconform",
    summary: "Run validate with kubeconform's flags and reports",
    description: "Checks manifests as validate does, with the flags, defaults, output formats and exit statuses of \
        kubeconform. The program does the same if it is started by a link of that name.",
    operands: &["[PATH...]"],
    flags: FLAGS,
    run,
};

#[rustfmt::skip]
const FLAGS: &[Flag] = &[
    Flag::new("allow-read", StringArray, "", "A file or directory outside the repository that its links and paths may lead to. Repeat the flag for several."),
    Flag::new("cache", Text, "", "An existing directory that keeps downloaded schemas."),
    Flag::new("debug", Bool, "", "Write notes about the run to standard error."),
    Flag::new("exit-on-error", Bool, "", "Skip the documents after the first invalid one."),
    Flag::new("ignore-filename-pattern", StringArray, "", "A regular expression for paths that are not read. Repeat the flag for several."),
    Flag::new("ignore-missing-schemas", Bool, "", "Skip the documents of kinds that have no schema."),
    Flag::new("insecure-skip-tls-verify", Bool, "", "Accept any certificate from the servers of schemas."),
    Flag::new("kubernetes-version", Text, "master", "The cluster's version, such as 1.34.0. The nearest from 1.33 to 1.38 is used."),
    Flag::new("n", Int, "4", "In kubeconform, the number of workers. It is accepted here, and has no effect."),
    Flag::new("output", Text, "text", "The format of the report: json, junit, pretty, tap or text."),
    Flag::new("reject", Strings, "", "Kinds that are errors, such as Secret or apps/v1/Deployment."),
    Flag::new("schema-location", StringArray, "", "A path or URL template for the schemas of custom resources. Repeat the flag for several."),
    Flag::new("skip", Strings, "", "Kinds that are not judged."),
    Flag::new("strict", Bool, "", "Treat unknown and duplicate fields as errors."),
    Flag::new("summary", Bool, "", "End the report with the totals."),
    Flag::new("verbose", Bool, "", "Also list valid and skipped documents."),
];

const ABOUT: &[Flag] = &[Flag::new("help", Bool, "", "Show this text."), Flag::new("v", Bool, "", "Show the version.")];

/// Runs the command. Every failure has the status 1.
pub(in crate::commands) fn main(arguments: impl Iterator<Item = OsString>, length: help::Length) -> ExitCode {
    // The parser would lose the sign after a single letter.
    let arguments = arguments.map(|word| {
        word.to_str().filter(|word| word.starts_with("-n=")).map_or(word.clone(), |word| format!("-{word}").into())
    });
    let flags = Parser::new(COMMAND.name, ABOUT).with(FLAGS).operands(usize::MAX).single_dash().parse(arguments);
    let mistake = match flags.errors.first() {
        Some(FlagError::Unknown(name, _)) => Some(format!("flag provided but not defined: -{name}")),
        Some(other) => Some(other.to_string()),
        None => minor(&flags).err().map(|error| error.to_string()),
    };
    let answer = || {
        if flags.bool("help") && length == help::Length::Short {
            return print(&help::summary_of_command(&COMMAND, &synopsis()));
        }
        run(&flags)
    };
    let said = match mistake.map_or_else(|| Ok(answer()), Err) {
        Ok(Ok(())) => return ExitCode::SUCCESS,
        Ok(Err(error)) if error.is::<Invalid>() => String::new(),
        Ok(Err(error)) => escaped(&format!("{error:#}")) + "\n",
        Err(mistake) => format!("{}\n{}", escaped(&mistake), usage()),
    };
    let _ = io::stderr().write_all(said.as_bytes());
    ExitCode::FAILURE
}

fn synopsis() -> String {
    let link = std::env::args_os().next().filter(|program| Path::new(program).ends_with(COMMAND.name));
    let program = link.unwrap_or_else(|| "kube-apiserver kubeconform".into());
    format!("{} [OPTION]... [FILE OR FOLDER]...", program.display())
}

fn usage() -> String {
    let flags: String = FLAGS.iter().chain(ABOUT).map(configuration::flags::entry).collect();
    format!("Usage: {}\n{flags}", synopsis())
}

fn minor(flags: &Parsed) -> Result<u32> {
    let text = flags.text("kubernetes-version");
    match text.split('.').map(|number| number.parse::<u32>().ok()).collect::<Vec<_>>()[..] {
        [Some(_), Some(minor), Some(_)] => Ok(minor),
        _ if text == "master" => Ok(NEWEST),
        _ => bail!(
            "invalid value {text:?} for flag -kubernetes-version: {text} is not a valid version. Valid values are \
             \"master\" (default) or full version x.y.z (e.g. \"1.27.2\")"
        ),
    }
}

fn run(given: &Parsed) -> Result<()> {
    if given.bool("help") || given.bool("v") {
        return print(&if given.bool("help") { usage() } else { format!("{VERSION}\n") });
    }
    let (format, cache, minor, start) = (given.text("output"), given.text("cache"), minor(given)?, Instant::now());
    ensure!(
        KubeconformReport::FORMATS.contains(&&*format),
        "-output must be one of {}",
        KubeconformReport::FORMATS.join(", ")
    );
    ensure!(
        cache.is_empty() || Path::new(&cache).exists(),
        "failed opening cache folder {cache}: stat {cache}: no such file or directory"
    );
    let is_device = || fs::metadata("/dev/stdin").is_ok_and(|stdin| stdin.file_type().is_char_device());
    ensure!(given.operands.iter().any(|path| path != "-") || !is_device(), "failing to read data from stdin");

    let version = Minor(minor.clamp(OLDEST, NEWEST)).to_string();
    let shared = given
        .arguments()
        .filter(|(flag, _)| !["debug", "help", "kubernetes-version", "n", "output", "v"].contains(flag));
    let mut flags = settings::parse(std::iter::empty())
        .with_arguments([("strict", "false"), ("kubernetes-version", &*version)].into_iter().chain(shared));
    flags.operands.clone_from(&given.operands);
    let mut plan = settings::plan(&flags)?;
    (plan.kubeconform, plan.catalogue.version) = (Some(minor), given.text("kubernetes-version"));
    plan.catalogue.verify().map_err(|why| anyhow!("failed initialising schema location registry: {why}"))?;
    json_thread(|| {
        let mut reader = Reader::new(&flags.list("ignore-filename-pattern"))?;
        reader.note(format!("the documents are judged as by Kubernetes {version}"));
        let outcomes = judge(&flags, plan, &mut reader)?;
        for note in reader.notes().iter().filter(|_| given.bool("debug")) {
            writeln!(io::stderr(), "note: {}", escaped(note))?;
        }
        let (verbose, has_summary) = (given.bool("verbose"), given.bool("summary"));
        let report = KubeconformReport {
            reader: &reader,
            outcomes: &outcomes,
            format: &format,
            verbose,
            has_summary,
            elapsed: start.elapsed(),
        };
        report.write(&mut io::stdout().lock())?;
        if Totals::of(&outcomes).invalid == 0 { Ok(()) } else { Err(Invalid.into()) }
    })
}
