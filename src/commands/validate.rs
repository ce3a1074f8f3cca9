//! The `validate` subcommand: applies manifests to a control plane in memory, and reports what it says.

pub(super) mod kubeconform;
mod settings;
mod settings_file;

use std::io::{self, IsTerminal as _, Write as _};

use ::validate::{
    CheckError, Outcome, Plan, Totals,
    input::Reader,
    output::{self, Format, Report},
};
use anyhow::{Context as _, Result, anyhow, ensure};
use assembly::chain;
use flags::Parsed;

pub(super) use self::settings::parse;
use super::Command;

pub(super) const COMMAND: Command = Command {
    name: "validate",
    summary: "Check manifests as a cluster would, without running one",
    description: "Applies files, directories or standard input (-) to a control plane in memory, and reports all \
        that the server would refuse or warn of, also in the pods that workloads would create. It opens no port \
        and calls no webhook. The exit status is 0 if no document is invalid, 1 if one is, and 2 for \
        a wrong call.\n\n  \
        kube-apiserver validate --render . --schema-location CATALOGUE\n  \
        helm template shop ./chart | kube-apiserver validate -\n  \
        kube-apiserver validate manifests/ --with policy/ --against last-release/\n\n\
        Of the server's flags, it takes those for feature gates, API versions and admission, --authorization-mode, \
        --allow-privileged (true here), --service-cluster-ip-range, --service-node-port-range and --etcd-prefix.",
    operands: &["[PATH...]"],
    flags: settings::OWN,
    run,
};

/// Ends the command with status 1. The report has said why.
#[derive(Debug, thiserror::Error)]
#[error("a document is invalid")]
pub(super) struct Invalid;

fn run(flags: &Parsed) -> Result<()> {
    if flags.bool("export") {
        return json_thread(|| export(flags));
    }
    ensure!(!flags.is_given("context"), "--context applies only to --export");
    let settings_file::Merged { flags, plan, notes } = settings_file::merge(flags)?;
    let format: Format = flags.text("output").parse().map_err(|why| anyhow!("--output: {why}"))?;
    plan.catalogue.verify().context("--schema-location")?;
    ensure!(
        plan.renders || !flags.operands.is_empty() || !io::stdin().is_terminal(),
        "missing PATH...; see kube-apiserver validate --help"
    );
    json_thread(|| {
        let mut reader = Reader::new(&flags.list("ignore-filename-pattern"))?;
        notes.into_iter().for_each(|note| reader.note(note));
        let flags = settings::with_cluster_flags(&flags, &plan, &mut reader);
        let outcomes = judge(&flags, plan, &mut reader)?;
        let unchecked = if flags.bool("fail-on-unchecked") { output::count_unchecked(&reader, &outcomes) } else { 0 };
        if unchecked > 0 {
            reader.note(format!("--fail-on-unchecked fails the run; deployed but not fully checked: {unchecked}"));
        }
        let (reader, outcomes, verbose) = (&reader, &outcomes[..], flags.bool("verbose"));
        let report = |colored| Report { reader, outcomes, format, verbose, colored };
        if flags.bool("print") {
            output::print_stored(outcomes, &mut io::stdout().lock()).context("cannot write to standard output")?;
            report(output::is_colored(&io::stderr())).write(&mut io::stderr().lock())?;
        } else {
            let written = report(output::is_colored(&io::stdout())).write(&mut io::stdout().lock());
            written.context("cannot write to standard output")?;
        }
        if Totals::of(outcomes).invalid == 0 && unchecked == 0 { Ok(()) } else { Err(Invalid.into()) }
    })
}

/// Runs work on a thread that has the stack for the most deeply nested objects.
fn json_thread(work: impl FnOnce() -> Result<()> + Send) -> Result<()> {
    apimachinery::json::allow_upstream_depth();
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new()
            .stack_size(apimachinery::json::DEEP_STACK)
            .spawn_scoped(scope, work)
            .context("cannot start a thread")?;
        thread.join().map_err(|_| anyhow!("the check has failed; please report this bug"))?
    })
}

fn export(flags: &Parsed) -> Result<()> {
    ensure!(
        flags.operands.is_empty() && flags.arguments().all(|(flag, _)| matches!(flag, "export" | "context")),
        "--export takes no other argument than --context; it runs kubectl, and writes to standard output"
    );
    let (objects, omitted) = ::validate::export_context(&flags.text("context")).context("--export")?;
    for what in omitted {
        writeln!(io::stderr(), "Warning: left out {what}")?;
    }
    super::print(&String::from_utf8_lossy(&objects))
}

fn judge(flags: &Parsed, mut plan: Plan, reader: &mut Reader) -> Result<Vec<Outcome>> {
    let (config, options) = (settings::config(flags)?, settings::options(flags)?);
    for path in plan.with.extract_if(.., |path| backup::is_snapshot(path)) {
        let objects = backup::objects(&path, &config.storage.prefix);
        plan.snapshot.extend(objects.with_context(|| format!("--with: cannot use {}", path.display()))?);
    }
    let secrets = plan.snapshot.iter().filter(|object| object.str_at(&["kind"]) == Some("Secret"));
    secrets.for_each(|secret| reader.hide(secret));
    if options.namespace.parse::<u8>().is_ok() {
        let name = &options.namespace;
        writeln!(
            io::stderr(),
            "Warning: -n {name} is the namespace {name:?} here, not a number of workers; see kube-apiserver kubeconform"
        )?;
    }
    let config = &config;
    Ok(::validate::check(&plan, &options, reader, &|| {
        Box::pin(async move { chain::offline::cluster(config).await.map_err(CheckError::new) })
    })?)
}
