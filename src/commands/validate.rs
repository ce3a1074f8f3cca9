//! The `validate` subcommand: applies manifests to a control plane in memory, and reports what it says.

mod settings;

use std::{
    io,
    path::{Path, PathBuf},
};

use ::validate::{
    Outcome, Totals,
    engine::{self, Inputs, Options},
    input::Reader,
    output::{self, Format, Progress, Report},
};
use anyhow::{Context as _, Result, anyhow};
use assembly::{chain, instance};
use configuration::{config::Config, flags::Parsed};

pub(super) use self::settings::parse;
use super::Command;

pub(super) const COMMAND: Command = Command {
    name: "validate",
    summary: "Find what a cluster would say to manifests, with no cluster",
    description: "Applies files, directories or standard input (-) to a control plane in memory, and reports all \
        that the server would refuse or warn of, also in the pods that workloads would create. It opens no port, \
        writes no file and calls no webhook. The exit status is 0 if no document is invalid, 1 if one is, and 2 for \
        a wrong call.\n\n  \
        helm template shop ./chart | kube-apiserver validate -\n  \
        kube-apiserver validate manifests/ --with policy/ --against last-release/\n\n\
        Of the server's flags, it takes those for feature gates, API versions and admission, --authorization-mode, \
        --allow-privileged (true here), --service-cluster-ip-range, --service-node-port-range and --etcd-prefix.",
    operands: &["PATH..."],
    flags: settings::OWN,
    run,
};

/// Ends the command with status 1. The report has said why.
#[derive(Debug, thiserror::Error)]
#[error("a document is invalid")]
pub(super) struct Invalid;

fn run(flags: &Parsed) -> Result<()> {
    let format: Format = flags.text("output").parse().map_err(|why| anyhow!("--output: {why}"))?;
    let (config, options) = (settings::config(flags)?, settings::options(flags)?);
    json_thread(|| {
        let mut reader = Reader::new(&flags.list("ignore-filename-pattern"))?;
        let (inputs, mut outcomes) = read(flags, &config, &mut reader)?;
        outcomes.extend(judge(&config, inputs, &options)?);
        let (reader, outcomes, verbose) = (&reader, &outcomes[..], flags.bool("verbose"));
        let report = |colored| Report { reader, outcomes, format, verbose, colored };
        if options.keeps_objects {
            output::print_stored(outcomes, &mut io::stdout().lock()).context("cannot write to standard output")?;
            report(output::is_colored(&io::stderr())).write(&mut io::stderr().lock())?;
        } else {
            let written = report(output::is_colored(&io::stdout())).write(&mut io::stdout().lock());
            written.context("cannot write to standard output")?;
        }
        if Totals::of(outcomes).invalid == 0 { Ok(()) } else { Err(Invalid.into()) }
    })
}

/// Runs work on a thread that has the stack for the most deeply nested objects.
fn json_thread(work: impl FnOnce() -> Result<()> + Send) -> Result<()> {
    apimachinery::json::allow_upstream_depth();
    std::thread::scope(|scope| {
        let thread =
            std::thread::Builder::new().stack_size(apimachinery::json::DEEP_STACK).spawn_scoped(scope, work)?;
        thread.join().map_err(|_| anyhow!("the check has failed; please report this bug"))?
    })
}

/// Returns the documents, and the outcomes of what could not be read as one.
fn read(flags: &Parsed, config: &Config, reader: &mut Reader) -> Result<(Inputs, Vec<Outcome>)> {
    let paths = |flag| flags.list(flag).into_iter().map(PathBuf::from).collect::<Vec<_>>();
    let (snapshots, with): (Vec<_>, Vec<_>) = paths("with").into_iter().partition(|path| backup::is_snapshot(path));
    let documents = reader.read_some(&Vec::from_iter(flags.operands.iter().map(PathBuf::from)))?;
    let (with, against) = (reader.read(&with).context("--with")?, reader.read(&paths("against")).context("--against")?);
    let mut inputs = Inputs::default();
    (inputs.documents, inputs.with, inputs.against) = (documents.documents, with.documents, against.documents);
    for path in snapshots.iter().map(Path::new) {
        let objects = backup::objects(path, &config.storage.prefix);
        inputs.snapshot.extend(objects.with_context(|| format!("--with: cannot use {}", path.display()))?);
    }
    let secrets = inputs.snapshot.iter().filter(|object| object.str_at(&["kind"]) == Some("Secret"));
    secrets.for_each(|secret| reader.hide(secret));
    Ok((inputs, [documents.refused, with.refused, against.refused].concat()))
}

fn judge(config: &Config, inputs: Inputs, options: &Options) -> Result<Vec<Outcome>> {
    // One request follows another, so further threads would only cost their wakeups.
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_time().thread_stack_size(apimachinery::json::DEEP_STACK).build()?;
    let progress = Progress::new();
    let outcomes = runtime.block_on(async {
        let cluster = chain::offline::start(config).await?;
        Ok(engine::run(cluster, inputs, options, |done, total| progress.show(done, total)).await?)
    });
    instance::end_runtime(runtime);
    outcomes
}
