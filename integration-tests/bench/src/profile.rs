//! `bench run`: operations on one server, with a profiler if one is given.

use std::{process::Command, time::Duration};

use anyhow::{Context as _, Result, ensure};
use rustix::process::Signal;

use crate::{cluster::Cluster, operation::Operation, options::Options, process::Process};

pub(crate) async fn run(options: &Options) -> Result<()> {
    for name in &options.operands {
        ensure!(Operation::ALL.iter().any(|known| known.name() == name), "unknown operation {name:?}; see --help");
    }
    let mut cluster = Cluster::with_noise(&options.target()?, options.nodes, options.pods, options.pod_noise).await?;
    cluster.start_controller().await?;
    println!("{}", cluster.sizes().await?);
    for operation in Operation::ALL.into_iter().filter(|operation| options.selects(operation.name())) {
        measure(&cluster, operation, options).await.context(operation.name())?;
    }
    println!("RSS {:.0} MiB", cluster.server.process.rss()?);
    if !options.wrap.is_empty() {
        // A wrapper writes its results when the server exits.
        cluster.disconnect().await;
        cluster.server.process.stop(Signal::TERM).await?;
    }
    Ok(())
}

async fn measure(cluster: &Cluster, operation: Operation, options: &Options) -> Result<()> {
    let shell = |script: &str| {
        let mut command = Command::new("sh");
        command.args(["-c", script]).env("PID", cluster.server.process.id().to_string());
        command.env("OPERATION", operation.name());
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
    println!("{:12} {cost}", operation.name());
    Ok(())
}
