//! `bench serial`: the parts of a write that more cores cannot share, and their effect on a slow disk and on reads.

use std::{
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};

use crate::{
    client::Request,
    cluster::{Cluster, PODS},
    operation::Operation,
    options::Options,
    report::{count, figure, median, table},
    scale::percentiles,
    server::Target,
    watch,
};

const WRITES: [Operation; 4] = [Operation::Lease, Operation::PodStatus, Operation::Event, Operation::PodCreate];
/// The embedded store's threads: the writer, delivery and checkpoints.
const THREADS: [&str; 3] = ["storage-writer", "storage-deliver", "storage-settle"];
/// The pause between the gets whose latency is measured.
const GET_PAUSE: Duration = Duration::from_millis(5);

pub(crate) async fn run(options: &Options) -> Result<()> {
    options.check_parts(&["writes", "gets"])?;
    let mut target = options.named("embedded")?;
    // One controller creates all pods.
    target.flags.push("--http2-max-streams-per-connection=1000".into());
    if options.selects("writes") {
        writes(&target, options).await?;
    }
    if options.selects("gets") {
        gets(&target, options).await?;
    }
    Ok(())
}

async fn writes(target: &Target, options: &Options) -> Result<()> {
    let directory = tempfile::tempdir()?;
    let mut fast = Cluster::start(target, options.nodes, options.nodes).await?;
    let mut slow = Cluster::start(&with_slow_sync(target, directory.path())?, options.nodes, options.nodes).await?;
    fast.start_controller().await?;
    slow.start_controller().await?;
    let mut rows = Vec::new();
    for operation in WRITES {
        let mut rounds = Vec::new();
        for _ in 0..options.rounds {
            rounds.push(measure_write(operation, &fast, &slow, options).await?);
        }
        let medians = (0..rounds[0].len()).map(|column| figure(median(rounds.iter().map(|round| round[column]))));
        rows.push([operation.row().1.to_owned()].into_iter().chain(medians).collect());
    }
    table(&["Write", "CPU µs", "Writer %", "Delivery %", "Checkpoints %", "Per second", "With slow syncs, %"], rows);
    Ok(())
}

/// Returns the figures of one row.
async fn measure_write(operation: Operation, fast: &Cluster, slow: &Cluster, options: &Options) -> Result<Vec<f64>> {
    let process = &fast.server.process;
    let prepared = operation.prepare(fast, options.limit()).await?;
    let (cpu_before, threads_before) = (process.cpu()?, THREADS.map(|name| process.thread_cpu(name)));
    let cost = prepared.measure(options.limit()).await?;
    let cpu = process.cpu()? - cpu_before;
    let mut figures = vec![cost.cpu_micros];
    for (name, before) in THREADS.into_iter().zip(threads_before) {
        figures.push(100.0 * (process.thread_cpu(name)? - before?).div_duration_f64(cpu));
    }
    let slowed = operation.measure(slow, options.limit()).await?;
    figures.extend([cost.per_second, 100.0 * slowed.per_second / cost.per_second]);
    Ok(figures)
}

/// Returns a server whose syncs are delayed, by a library that is compiled into `directory`.
fn with_slow_sync(target: &Target, directory: &Path) -> Result<Target> {
    let (source, library) = (directory.join("slow_sync.c"), directory.join("slow_sync.so"));
    std::fs::write(&source, include_str!("slow_sync.c"))?;
    let compiled = Command::new("cc").args(["-shared", "-fPIC", "-o"]).args([&library, &source]).status();
    ensure!(compiled.context("cannot run cc")?.success(), "cannot compile slow_sync.c");
    let preload = ["env".to_owned(), format!("LD_PRELOAD={}", library.display())];
    Ok(Target { command: [&preload[..], &target.command].concat(), ..target.clone() })
}

/// Measures gets of a pod, while pods are written at full speed and listed again and again.
async fn gets(target: &Target, options: &Options) -> Result<()> {
    let cluster = Cluster::start(target, options.nodes, options.pods).await?;
    let writes = Operation::PodStatus.prepare(&cluster, options.limit()).await?;
    let request = Request::get(cluster.pods[0].lock().await.path());
    let mut latencies = Vec::new();
    let get = async {
        loop {
            let start = Instant::now();
            cluster.admin.call(&request).await?;
            latencies.push(start.elapsed().as_secs_f64() * 1e3);
            tokio::time::sleep(GET_PAUSE).await;
        }
    };
    let list = async {
        loop {
            watch::list(&cluster.controller_manager, PODS).await?;
        }
    };
    let cost = tokio::select! {
        cost = writes.measure(options.limit()) => cost,
        failure = get => failure,
        failure = list => failure,
    }?;
    let row = [count(options.pods), figure(cost.per_second)].into_iter().chain(percentiles(latencies)).collect();
    table(&["Pods", "Writes per second", "Gets", "p50 ms", "p99 ms", "Slowest ms"], [row]);
    Ok(())
}
