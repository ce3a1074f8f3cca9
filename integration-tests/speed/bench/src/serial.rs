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
    load::Limit,
    operation::Operation,
    options::Options,
    patches::Load,
    pprof::Profile,
    process::Process,
    report::{count, figure, median, table},
    scale::percentiles,
    server::Target,
    watch,
};

const WRITES: [Operation; 4] = [Operation::Lease, Operation::PodStatus, Operation::Event, Operation::PodCreate];
/// The embedded store's threads: the writer, delivery and checkpoints.
const THREADS: [&str; 3] = ["storage-writer", "storage-deliver", "storage-settle"];
/// A function on the stack of each task of the etcd store. The first reads and writes a member's connection, the second
/// opens its streams, and the third decodes a resource's changes and updates its cache.
const TASKS: [&str; 3] = ["H2ClientFuture", "storage::etcd::dial::Dialer::open", "storage::etcd::watch::open"];
/// The most pods of the part `patches`.
const LARGE_PODS: usize = 10_000;
/// The pause between the gets whose latency is measured.
const GET_PAUSE: Duration = Duration::from_millis(5);

pub(crate) async fn run(options: &Options) -> Result<()> {
    options.check_parts(&["writes", "etcd", "gets", "patches"])?;
    let target = with_many_streams(options.named("embedded")?);
    if options.selects("writes") {
        writes(&target, options).await?;
    }
    if options.selects("etcd") {
        etcd_tasks(&with_many_streams(options.named("etcd")?), options).await?;
    }
    if options.selects("gets") {
        gets(&target, options).await?;
    }
    if options.selects("patches") {
        patches(options).await?;
    }
    Ok(())
}

/// Lets the one controller that creates pods have all writes in flight.
fn with_many_streams(mut target: Target) -> Target {
    target.flags.push("--http2-max-streams-per-connection=1000".into());
    target
}

async fn writes(target: &Target, options: &Options) -> Result<()> {
    let directory = tempfile::tempdir()?;
    let mut fast = Cluster::start(target, options.nodes, options.nodes).await?;
    let mut slow = Cluster::start(&with_slow_sync(target, directory.path())?, options.nodes, options.nodes).await?;
    fast.start_controller().await?;
    slow.start_controller().await?;
    let mut rows = Vec::new();
    for operation in WRITES {
        let mut rounds = [Vec::new(), Vec::new()];
        for _ in 0..options.rounds {
            for (rounds, cluster) in rounds.iter_mut().zip([&fast, &slow]) {
                rounds.push(measure_write(operation, cluster, options).await?);
            }
        }
        for (rounds, delay) in rounds.iter().zip(["None", "5 ms"]) {
            let medians = (0..rounds[0].len()).map(|column| figure(median(rounds.iter().map(|round| round[column]))));
            rows.push([operation.row().1, delay].map(String::from).into_iter().chain(medians).collect());
        }
    }
    table(&["Write", "Sync delay", "Per second", "CPU µs", "Writer %", "Delivery %", "Checkpoints %"], rows);
    Ok(())
}

/// Returns the figures of one row.
async fn measure_write(operation: Operation, cluster: &Cluster, options: &Options) -> Result<Vec<f64>> {
    let process = &cluster.server.process;
    let prepared = operation.prepare(cluster, options.limit()).await?;
    let (cpu_before, threads_before) = (process.cpu()?, THREADS.map(|name| process.thread_cpu(name)));
    let cost = prepared.measure(options.limit()).await?;
    let cpu = process.cpu()? - cpu_before;
    let mut figures = vec![cost.per_second, cost.cpu_micros];
    for (name, before) in THREADS.into_iter().zip(threads_before) {
        figures.push(100.0 * (process.thread_cpu(name)? - before?).div_duration_f64(cpu));
    }
    Ok(figures)
}

/// Finds the share of each task in the server's own CPU profile, since tasks have no thread whose time could be read.
async fn etcd_tasks(target: &Target, options: &Options) -> Result<()> {
    let mut cluster = Cluster::start(target, options.nodes, options.nodes).await?;
    cluster.start_controller().await?;
    let time = options.time * u32::try_from(options.rounds)?;
    let limit = Limit::time(time).in_flight(options.in_flight);
    let request = Request::get(format!("/debug/pprof/profile?seconds={}", time.as_secs()));
    let mut rows = Vec::new();
    for operation in WRITES {
        let prepared = operation.prepare(&cluster, options.limit()).await?;
        let (cost, profile) = tokio::try_join!(prepared.measure(limit), cluster.admin.call(&request))?;
        let profile = Profile::parse(&profile)?;
        let mut row = vec![operation.row().1.to_owned(), figure(cost.per_second)];
        for task in TASKS {
            row.push(figure(100.0 * profile.share(task)?));
        }
        rows.push(row);
    }
    table(&["Write on etcd", "Per second", "Connection %", "New streams %", "Decoder %"], rows);
    Ok(())
}

/// Measures each part's time for a patch of `bench patches`, in microseconds.
async fn patches(options: &Options) -> Result<()> {
    let time = options.time * u32::try_from(options.rounds)?;
    // With more patches in flight, the generator reads its ten watches too slowly, and the server ends them.
    let (limit, mut rows) = (Limit::time(time), Vec::new());
    let micros = |cpu: Duration, patches: usize| figure(cpu.as_secs_f64() * 1e6 / patches as f64);
    let pods = options.pods.min(LARGE_PODS);

    let load = Load::start(&options.named("embedded")?, pods, 1, options.variety).await?;
    let process = &load.cluster.server.process;
    let before = THREADS.map(|name| process.thread_cpu(name));
    let patches = load.run(limit).await?;
    for (name, before) in THREADS.into_iter().zip(before) {
        rows.push(vec!["Embedded".to_owned(), name.to_owned(), micros(process.thread_cpu(name)? - before?, patches)]);
    }
    drop(load);

    let load = Load::start(&options.named("protobuf")?, pods, 2, options.variety).await?;
    let (server, request) =
        (&load.cluster.server, Request::get(format!("/debug/pprof/profile?seconds={}", time.as_secs())));
    let profile = async |replica| Profile::parse(&server.admin()?.at(server.port_of(replica)).call(&request).await?);
    let before: Vec<_> = server.replicas().map(Process::cpu).collect();
    let (patches, of_writer, of_follower) = tokio::try_join!(load.run(limit), profile(0), profile(1))?;
    let replicas =
        [("etcd, the writer", of_writer, &TASKS[..]), ("etcd, a follower", of_follower, &[TASKS[0], TASKS[2]])];
    for ((process, before), (title, profile, tasks)) in server.replicas().zip(before).zip(replicas) {
        let cpu = process.cpu()? - before?;
        for task in tasks {
            rows.push(vec![title.to_owned(), (*task).to_owned(), micros(cpu.mul_f64(profile.share(task)?), patches)]);
        }
    }
    table(&["Store", "Thread or task", "µs for a patch of a large pod"], rows);
    Ok(())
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
