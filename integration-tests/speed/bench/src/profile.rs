//! `bench run`: operations on one server, with a profiler if one is given.

use std::{process::Command, time::Duration};

use anyhow::{Context as _, Result, ensure};
use integration_tests::Webhook;
use rustix::process::Signal;

use crate::{cluster::Cluster, guards, operation::Operation, options::Options, process::Process};

/// Pod creates with webhooks, and the kind of webhooks that each adds to those before it.
const WITH_WEBHOOKS: [(&str, &str); 2] = [("pod-validated", "validating"), ("pod-mutated", "mutating")];

pub(crate) async fn run(options: &Options) -> Result<()> {
    let operations = || Operation::OF_TOOLS.into_iter().chain(Operation::ALL);
    for name in &options.operands {
        let mut names = operations().map(Operation::name).chain(WITH_WEBHOOKS.map(|(name, _)| name));
        ensure!(names.any(|known| known == name), "unknown operation {name:?}; see --help");
    }
    let mut cluster = Cluster::with_variety(&options.target()?, options.nodes, options.pods, options.variety).await?;
    cluster.start_controller().await?;
    println!("{}", cluster.sizes().await?);
    for operation in operations().filter(|operation| options.selects(operation.name())) {
        measure(&cluster, operation.name(), operation, options).await.context(operation.name())?;
    }
    if let Some(last) = WITH_WEBHOOKS.iter().rposition(|(name, _)| options.selects(name)) {
        let measure_all = async |webhook: &Webhook| {
            for (name, kind) in &WITH_WEBHOOKS[..=last] {
                guards::add_webhooks(&cluster.admin, kind, webhook).await?;
                if options.selects(name) {
                    measure(&cluster, name, Operation::PodCreate, options).await.context(*name)?;
                }
            }
            Ok(())
        };
        guards::with_webhook(measure_all).await?;
    }
    println!("RSS {:.0} MiB", cluster.server.process.rss()?);
    if !options.wrap.is_empty() {
        // A wrapper writes its results when the server exits.
        cluster.disconnect().await;
        cluster.server.process.stop(Signal::TERM).await?;
    }
    Ok(())
}

async fn measure(cluster: &Cluster, name: &str, operation: Operation, options: &Options) -> Result<()> {
    let shell = |script: &str| {
        let mut command = Command::new("sh");
        command.args(["-c", script]).env("PID", cluster.server.process.id().to_string());
        command.env("OPERATION", name);
        command
    };
    let hook = async |script: &Option<String>| {
        let Some(script) = script else { return Ok(()) };
        let status = tokio::process::Command::from(shell(script)).status().await?;
        ensure!(status.success(), "`{script}` ended with {status}");
        Ok(())
    };
    let prepared = operation.prepare(cluster, options.limit()).await?;
    hook(&options.before).await?;
    let mut attached = None;
    if let Some(script) = &options.attach {
        let process = attached.insert(Process::spawn(&mut shell(&format!("exec {script}")), None)?);
        // A profiler does not tell when it has attached.
        tokio::time::sleep(Duration::from_secs(1)).await;
        process.ensure_running().context("--attach")?;
    }
    let cost = prepared.measure(options.limit()).await?;
    if let Some(process) = &mut attached {
        process.stop(Signal::INT).await?;
    }
    hook(&options.after).await?;
    println!("{name:14} {cost}");
    Ok(())
}
