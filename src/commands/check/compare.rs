//! `check --compare`: asks the running Go server and a read-only server in this process the same questions.

mod access;
mod connections;
mod difference;
mod discovery;
mod dry_runs;
mod limits;
mod metrics;
mod objects;
mod report;
mod servers;
mod settings;
mod webhooks;

use std::num::NonZeroU32;

use anyhow::{Context as _, Result, bail, ensure};
use apimachinery::Value;
use assembly::chain::trial::TrialServer;
use configuration::config::Config;
use flags::{Flag, Parsed, ValueKind};
use outbound::{ClusterClient, KubeconfigFiles};

use self::{
    report::{Area, Report},
    servers::{Request, Servers},
};
use crate::commands::{print, status::kubeconfig};

#[rustfmt::skip]
pub(super) const FLAGS: &[Flag] = &[
    Flag::new("compare", ValueKind::Bool, "", "Compare this server with the running Go server whose flags are given: settings, discovery, every object, access reviews, and the connections to other servers."),
    Flag::new("kubeconfig", ValueKind::String, "", "With --compare: an administrator's kubeconfig for the Go server. Unset: the files in $KUBECONFIG, merged, or ~/.kube/config."),
    Flag::new("context", ValueKind::String, "", "With --compare: the context of the kubeconfig. Unset: its current context."),
    Flag::new("dry-runs", ValueKind::Bool, "", "With --compare: also send both servers dry runs of sampled objects, which the cluster's policies and webhooks see."),
    Flag::new("qps", ValueKind::Int, "50", "With --compare: the most requests that the Go server gets in a second."),
    Flag::new("output", ValueKind::String, "text", "With --compare: the format of the report, text or json. Also -o."),
];

/// The settings of a comparison.
pub(super) struct Options {
    kubeconfig: KubeconfigFiles,
    has_dry_runs: bool,
    qps: NonZeroU32,
    render: fn(&Report) -> String,
}

impl Options {
    /// Returns `None` without `--compare`.
    pub(super) fn from_flags(flags: &Parsed) -> Result<Option<Self>> {
        if !flags.bool("compare") {
            let given = FLAGS.iter().find(|flag| flag.name != "compare" && flags.is_given(flag.name));
            return given.map_or(Ok(None), |flag| bail!("--{} needs --compare", flag.name));
        }
        Ok(Some(Options {
            kubeconfig: kubeconfig(flags).context("--compare needs --kubeconfig or $KUBECONFIG")?,
            has_dry_runs: flags.bool("dry-runs"),
            qps: u32::try_from(flags.int("qps")).ok().and_then(NonZeroU32::new).context("--qps must be positive")?,
            render: match flags.text("output").as_str() {
                "text" => Report::to_text,
                "json" => Report::to_json,
                other => bail!("--output: {other:?} is not text or json"),
            },
        }))
    }
}

/// Compares the servers, and prints the result together with what the check itself has found.
pub(super) fn run(options: Options, config: Config, checked: &super::Report) -> Result<()> {
    ensure!(config.storage.etcd.is_some(), "--compare needs the flags of the Go server, with its --etcd-servers");
    let (mut report, render, has_objects) = (Report::default(), options.render, checked.objects > 0);
    let (errors, warnings) = checked.lines();
    report.warnings = warnings.to_vec();
    report.store = checked.coverage.clone();
    for error in errors {
        if checked.is_outage(error) {
            report.failed(Area::General, "etcd fails", error);
        } else {
            let next = "Run `check` without --compare, and correct each error.";
            report.differs(Area::General, "`check` fails", error, next);
        }
    }
    let runtime = crate::run::runtime()?;
    let handle = runtime.handle().clone();
    // Only the runtime's threads have the stack for the most deeply nested objects.
    let compared = runtime.spawn_blocking(move || {
        if !has_objects {
            report.failed(Area::General, "nothing was compared", "no objects were read from etcd");
        } else if let Err(error) = handle.block_on(compare(options, &config, &mut report)) {
            report.failed(Area::General, "the comparison stopped", format!("{error:#}"));
        }
        report
    });
    let report = runtime.block_on(compared)?;
    assembly::instance::end_runtime(runtime);
    print(&render(&report))?;
    ensure!(report.has_passed(), "the comparison failed");
    Ok(())
}

async fn compare(options: Options, config: &Config, report: &mut Report) -> Result<()> {
    let go = ClusterClient::from_kubeconfigs(options.kubeconfig)?.with_user_agent("kube-apiserver-compare");
    crate::commands::progress::announce("starting a read-only server");
    let ours = TrialServer::start(config).await.context("cannot start a read-only server")?;
    let servers = Servers::new(go, ours.pipeline.clone(), options.qps);

    let (theirs, own) = servers.both(&Request::get("/api/v1/namespaces/kube-system")).await;
    let (theirs, own) = (theirs.context("cannot ask the Go server")?, own.context("cannot read kube-system")?);
    if text(&theirs, &["metadata", "uid"]) != text(&own, &["metadata", "uid"]) {
        bail!("the kubeconfig leads to another cluster than --etcd-servers and --etcd-prefix do");
    }

    let metrics = settings::compare(&servers, config, report).await?;
    let resources = discovery::compare(&servers, config, report).await?;
    let samples = objects::compare(&servers, &resources, report).await;
    access::compare(&servers, &samples, config, report).await;
    if let Err(error) = webhooks::check(&servers, &ours, config, &metrics, report).await {
        report.failed(Area::Connections, "the webhooks", format!("{error:#}"));
    }
    connections::check(&servers, &ours, config, report).await;
    if options.has_dry_runs {
        dry_runs::compare(&servers, &samples, report).await?;
    } else {
        report.skipped(Area::DryRuns, "what policies and webhooks do to writes", "add --dry-runs");
    }
    report.skipped(
        Area::General,
        "beyond this command",
        "clients' credentials, real writes, watches, protobuf and load",
    );
    Ok(())
}

/// Returns the string at a path, or an empty one.
fn text<'a>(value: &'a Value, path: &[&str]) -> &'a str {
    value.str_at(path).unwrap_or_default()
}

/// Returns the array at a path, or an empty one.
fn items<'a>(value: &'a Value, path: &[&str]) -> &'a [Value] {
    value.at(path).and_then(Value::as_array).unwrap_or_default()
}
