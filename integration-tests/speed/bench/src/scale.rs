//! `bench scale`: a full-size cluster under a steady load, with relists, a backup and a restart.

mod concurrency;
mod informers;
mod lag;
mod open_loop;
mod production;
mod replicas;
mod turnover;
mod watch_gate;

use std::{
    sync::atomic::Ordering::Relaxed,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, anyhow, ensure};
use tokio::time::sleep_until;

use self::open_loop::Load;
use crate::{
    chart::{Chart, Scale},
    client::Request,
    cluster::{Cluster, PODS},
    guards::with_webhook,
    objects::pod::Template,
    operation::Operation,
    options::Options,
    report::{Report, count, figure, median, table},
    server::Server,
    watch::{self, Watches},
};

/// The writes that replace one pod, and the time between them.
const WRITES_PER_POD: u32 = 5;
const STEP: Duration = Duration::from_millis(500);
/// Bounds the generator's memory if the server falls behind. Later requests still count from their intended start.
pub(crate) const MAX_PENDING: usize = 20_000;

/// The rows of the final table, each printed as soon as it is known.
#[derive(Default)]
struct Results(Vec<Vec<String>>);

impl Results {
    fn add(&mut self, what: &str, value: String) {
        eprintln!("{what}: {value}");
        self.0.push(vec![what.to_owned(), value]);
    }
}

pub(crate) async fn run(options: &Options, report: &Report) -> Result<()> {
    if options.operands.is_empty() {
        return on_one_server(options, report).await;
    }
    options.check_parts(&["replicas", "concurrency"])?;
    ensure!(options.turnovers.is_none(), "--turnovers is for one server");
    with_webhook(async |webhook| {
        if options.selects("replicas") {
            report.check("replicas", replicas::run(options, report, webhook).await);
        }
        if options.selects("concurrency") {
            report.check("concurrency", concurrency::run(options, report, webhook).await);
        }
        Ok(())
    })
    .await
}

/// Gives a server its nodes, pods and services.
async fn fill(server: Server, options: &Options, results: &mut Results) -> Result<Cluster> {
    let (title, start) = (server.target.title, Instant::now());
    let [nodes, pods, services] = [options.nodes, options.pods, options.services].map(count);
    let length = options.turnovers.map_or(format!("{:?}", options.time), |turnovers| format!("{turnovers} turnovers"));
    println!("{title}: {nodes} nodes, {pods} pods and {services} services, for {length}.\n");
    let mut cluster = Cluster::on(server, options.nodes, options.nodes, options.variety).await?;
    for tenth in 1..=10 {
        cluster.grow(options.nodes, options.nodes.max(options.pods * tenth / 10)).await?;
        eprintln!("{} pods after {:.0?}, RSS {:.0} MiB", cluster.pods.len(), start.elapsed(), cluster.server.rss()?);
    }
    cluster.add_services(options.services).await?;
    cluster.renew_leases(options.renewals).await?;
    println!("{}\n", cluster.sizes().await?);
    results.add("Filling the cluster", format!("{:.0?}", start.elapsed()));
    Ok(cluster)
}

async fn on_one_server(options: &Options, report: &Report) -> Result<()> {
    let (target, mut results) = (options.target()?, Results::default());
    if target.etcd.is_some() {
        options.print_versions()?;
    }
    let mut cluster = fill(Server::start(&target).await?, options, &mut results).await?;
    report.check("lists", list_costs(&cluster, &mut results).await);
    cluster.disconnect().await;
    let kubelets = connect(&cluster, "All nodes connecting at once", options, report, &mut results).await;
    report.check("controller", cluster.start_controller().await);
    if let Some(turnovers) = options.turnovers {
        turnover::run(cluster, kubelets, turnovers, options, report, &mut results).await?;
        table(&["Measurement", "Result"], results.0);
        return Ok(());
    }
    steady_load(&cluster, &kubelets, options, report, &mut results).await?;

    drop(kubelets);
    cluster.disconnect().await;
    if let Some(took) = report.check("restart", cluster.server.restart_replica(0).await) {
        results.add("Restart to ready", format!("{took:.1?}"));
        let _kubelets = connect(&cluster, "All nodes connecting after it", options, report, &mut results).await;
        let rss = report.check("RSS", cluster.server.process.rss());
        results.add("RSS then", format!("{} MiB", figure(rss)));
    }
    table(&["Measurement", "Result"], results.0);
    Ok(())
}

/// Measures reads of all pods on the otherwise idle server.
async fn list_costs(cluster: &Cluster, results: &mut Results) -> Result<()> {
    let client = &cluster.controller_manager;
    let all = |pods: usize| {
        ensure!(pods == cluster.pods.len(), "got {pods} of {} pods", cluster.pods.len());
        Ok(())
    };
    read_cost(cluster, "a protobuf list", async || all(watch::list(client, PODS).await?.0), results).await?;
    if Operation::WatchList.works_on(&cluster.server.target) {
        read_cost(cluster, "a watch-list", async || all(watch::watch_list(client, PODS).await?), results).await?;
    }
    let json = async || client.open(&Request::get(PODS).accept_json()).await?.drain().await.map(drop);
    read_cost(cluster, "a JSON list", json, results).await
}

/// Measures a read three times. The first ones may have to encode what later ones find cached.
async fn read_cost(
    cluster: &Cluster,
    what: &str,
    read: impl AsyncFn() -> Result<()>,
    results: &mut Results,
) -> Result<()> {
    let (server, mut seconds) = (&cluster.server.process, Vec::new());
    for _ in 0..3 {
        let before = server.cpu()?;
        read().await.with_context(|| what.to_owned())?;
        seconds.push(format!("{:.2}", (server.cpu()? - before).as_secs_f64()));
    }
    results.add(&format!("CPU for {what} of all pods"), format!("{} s", seconds.join(" → ")));
    Ok(())
}

/// Connects all kubelets at once, and waits for their watches.
async fn connect(cluster: &Cluster, what: &str, options: &Options, report: &Report, results: &mut Results) -> Watches {
    let (start, watches) = (Instant::now(), cluster.watch_as_kubelets(options.node_watches));
    report.check(what, watches.established().await);
    let counts = &watches.counts;
    let [all, failed, throttled, ended] =
        [watches.len(), counts.failed.count(), counts.throttled.load(Relaxed), counts.ended.count()].map(count);
    let took = start.elapsed();
    results.add(
        what,
        format!("{all} watches in {took:.1?}; {failed} attempts failed, {throttled} got 429, {ended} ended"),
    );
    watches
}

/// Returns the count, median, 99th percentile and maximum.
pub(crate) fn percentiles(mut values: Vec<f64>) -> [String; 4] {
    values.sort_by(f64::total_cmp);
    let at = |percent: usize| figure(values.get((values.len() * percent).div_ceil(100).saturating_sub(1)).copied());
    [count(values.len()), at(50), at(99), at(100)]
}

async fn steady_load(
    cluster: &Cluster,
    kubelets: &Watches,
    options: &Options,
    report: &Report,
    results: &mut Results,
) -> Result<()> {
    let (templates, start) = (Template::resident(false, cluster.variety)?, Instant::now());
    let load = Load::new(cluster, options.time);
    let all_watches = || cluster.controller.iter().chain([kubelets]).map(|watches| &watches.counts);
    let ended = || all_watches().map(|counts| counts.ended.count()).sum::<usize>();
    let failed = || all_watches().map(|counts| counts.failed.count()).sum::<usize>();
    let (before, failed_before) = (cluster.server.usage().await?, failed());
    let backup = async {
        sleep_until((start + options.time / 2).into()).await;
        let began = Instant::now();
        anyhow::Ok((cluster.server.back_up().await?, began.elapsed()))
    };
    let pod_rate = f64::from(options.pod_rate) / f64::from(WRITES_PER_POD);
    let (.., lists, rss, backup) = tokio::join!(
        load.heartbeats(options.lease_rate),
        load.schedule(pod_rate, |i, at| load.replace_pod(&templates, i, at, STEP)),
        load.churn(options.churn),
        load.relist(options.relist, kubelets),
        load.observe(ended),
        backup,
    );

    let (errors, ended) = (load.errors.count() + failed() - failed_before, ended());
    results.add("Errors", count(errors));
    results.add("Watches ended by the server", count(ended));
    if errors + ended > 0 {
        report.check::<()>("load", Err(anyhow!("{errors} errors, and {ended} watches ended")));
    }
    results.add("Watch events delivered", count(all_watches().map(|counts| counts.events.load(Relaxed)).sum()));
    let longest = lists.iter().copied().reduce(f64::max);
    results.add(
        "Relists",
        format!("{}; median {} s, longest {} s", lists.len(), figure(median(lists.clone())), figure(longest)),
    );
    if let Some(after) = report.check("usage", cluster.server.usage().await) {
        let cores = |cpu: Duration| cpu.div_duration_f64(start.elapsed());
        results.add("Server CPU", format!("{:.2} cores", cores(after.cpu - before.cpu)));
        if let Some(etcd) = cluster.server.etcd().and_then(|etcd| etcd.processes().next()) {
            results.add(
                "etcd",
                format!("{:.2} cores, RSS {} MiB", cores(after.etcd_cpu - before.etcd_cpu), figure(etcd.rss().ok())),
            );
        }
    }
    if let Some((bytes, took)) = report.check("backup", backup) {
        results.add("Backup", format!("{} MiB in {took:.1?}", count((bytes >> 20) as usize)));
        if let Some(json) = report.check("JSON size", cluster.json_size().await) {
            let percent = 100.0 * bytes as f64 / json as f64;
            results.add("Backup against the objects' JSON", format!("{percent:.1} % of {} MiB", count(json >> 20)));
        }
    }
    print_memory(rss, options.target()?.title, report, results);
    print_latencies(&load, results);
    Ok(())
}

fn print_memory(samples: Vec<(f64, f64)>, server: &'static str, report: &Report, results: &mut Results) {
    let values: Vec<f64> = samples.iter().map(|(_, rss)| *rss).collect();
    let thirds: Vec<_> =
        values.chunks(values.len().div_ceil(3).max(1)).map(|third| figure(median(third.to_vec()))).collect();
    results.add("RSS, the median of each third of the run", format!("{} MiB", thirds.join(" → ")));
    results.add("RSS, the highest sample", format!("{} MiB", figure(values.into_iter().reduce(f64::max))));
    draw_memory("scale-memory", samples, server, report);
}

fn draw_memory(name: &str, samples: Vec<(f64, f64)>, server: &'static str, report: &Report) {
    let (title, lines) = ("Resident memory under load".to_owned(), vec![(server.trim_end_matches(" + etcd"), samples)]);
    report.draw(name, &Chart { title, x_label: "Minutes", y_label: "MiB", scale: Scale::Linear, lines });
}

fn print_latencies(load: &Load<'_>, results: &mut Results) {
    let mut outcomes = load.outcomes.take();
    let all: Vec<_> = outcomes.values().flatten().copied().collect();
    let millis = |outcomes: &[(f64, bool)]| {
        percentiles(outcomes.iter().filter(|(_, has_failed)| !has_failed).map(|(millis, _)| *millis).collect())
    };
    let [_, p50, p99, _] = millis(&all);
    results.add("All requests of the table above", format!("p50 {p50} ms, p99 {p99} ms"));
    outcomes.insert("All", all);
    let rows = outcomes.into_iter().map(|(kind, outcomes)| {
        let failed = count(outcomes.iter().filter(|(_, has_failed)| *has_failed).count());
        [kind.to_owned()].into_iter().chain(millis(&outcomes)).chain([failed]).collect()
    });
    table(&["Request", "Succeeded", "p50 ms", "p99 ms", "Maximum ms", "Failed"], rows);
}
