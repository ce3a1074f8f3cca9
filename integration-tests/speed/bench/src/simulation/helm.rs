//! From nothing to `helm install --wait` of Helm's starter chart.

use std::{path::Path, time::Instant};

use anyhow::{Context as _, Result, ensure};
use tokio::process::Command;

use super::{TestCluster, medians, print_comparison};
use crate::{options::Options, server::Target};

const FIGURES: [&str; 5] = [
    "CPU of the cluster, in seconds",
    "Peak memory of the cluster, in MiB",
    "Seconds from nothing until Helm is done",
    "Helm's own seconds",
    "Seconds that the cluster adds",
];

pub(super) async fn compare(options: &Options) -> Result<()> {
    let directory = tempfile::tempdir()?;
    let chart = directory.path().join("starter").to_string_lossy().into_owned();
    helm(Path::new("/dev/null"), &["create", &chart]).await?;
    let targets = options.targets(&["embedded", "go"])?;
    let figures = medians(&targets, options.rounds, async |target: &Target| install(target, &chart).await).await?;
    print_comparison("Helm's starter chart", FIGURES, &figures);
    Ok(())
}

async fn install(target: &Target, chart: &str) -> Result<[f64; 5]> {
    let begun = Instant::now();
    let cluster = TestCluster::start(target, 1).await?;
    helm(&cluster.kubeconfig(), &["install", "first", chart, "--wait", "--timeout=2m"]).await?;
    let (total, cpu, memory) = (begun.elapsed().as_secs_f64(), cluster.cpu()?, cluster.peak_memory()?);

    // Helm's own time is that of an installation on a running cluster, with no waiting.
    let begun = Instant::now();
    helm(&cluster.kubeconfig(), &["install", "second", chart]).await?;
    let own = begun.elapsed().as_secs_f64();
    Ok([cpu.as_secs_f64(), memory, total, own, total - own])
}

/// Runs Helm with empty caches.
async fn helm(kubeconfig: &Path, arguments: &[&str]) -> Result<()> {
    let home = tempfile::tempdir()?;
    let mut command = Command::new(integration_tests::client_path("helm"));
    command.args(arguments).env("KUBECONFIG", kubeconfig).env("HOME", home.path()).kill_on_drop(true);
    let output = command.output().await.context("cannot run helm")?;
    ensure!(output.status.success(), "helm {}: {}", arguments.join(" "), String::from_utf8_lossy(&output.stderr));
    Ok(())
}
