//! `bench scale`: a full-size cluster under a steady load, with relists, a backup and a restart.

mod turnover;

use std::{
    cell::RefCell,
    collections::BTreeMap,
    sync::atomic::Ordering::Relaxed,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, anyhow, ensure};
use futures_util::{StreamExt as _, stream};
use serde_json::json;
use tokio::time::sleep_until;

use crate::{
    chart::{Chart, Scale},
    churn,
    client::Request,
    cluster::{Cluster, PODS},
    objects::pod::Template,
    operation::Operation,
    options::Options,
    report::{Report, count, figure, median, table},
    watch::{self, Failures, Start, Watches},
};

/// The writes that replace one pod, and the time between them.
const WRITES_PER_POD: u32 = 5;
const STEP: Duration = Duration::from_millis(500);
/// How often a kubelet reports a status that has not changed.
const NODE_STATUS_PERIOD: f64 = 300.0;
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
    let (target, start) = (options.target()?, Instant::now());
    let [nodes, pods, services] = [options.nodes, options.pods, options.services].map(count);
    let length = options.turnovers.map_or(format!("{:?}", options.time), |turnovers| format!("{turnovers} turnovers"));
    println!("{}: {nodes} nodes, {pods} pods and {services} services, for {length}.\n", target.title);
    if target.etcd.is_some() {
        options.print_versions()?;
    }
    let mut cluster = Cluster::with_variety(&target, options.nodes, options.nodes, options.variety).await?;
    for tenth in 1..=10 {
        cluster.grow(options.nodes, options.nodes.max(options.pods * tenth / 10)).await?;
        eprintln!(
            "{} pods after {:.0?}, RSS {:.0} MiB",
            cluster.pods.len(),
            start.elapsed(),
            cluster.server.process.rss()?
        );
    }
    cluster.add_services(options.services).await?;
    cluster.renew_leases(options.renewals).await?;
    println!("{}\n", cluster.sizes().await?);
    let mut results = Results::default();
    results.add("Filling the cluster", format!("{:.0?}", start.elapsed()));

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
    if let Some(took) = report.check("restart", cluster.server.restart().await) {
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

/// An open loop: requests start on schedule, whether or not earlier ones have been answered.
struct Load<'a> {
    cluster: &'a Cluster,
    start: Instant,
    end: Instant,
    /// Milliseconds from each request's intended start to its response, by the kind of request.
    latencies: RefCell<BTreeMap<&'static str, Vec<f64>>>,
    /// The same for all kinds, since the last progress line.
    recent: RefCell<Vec<f64>>,
    errors: Failures,
}

impl Load<'_> {
    /// Starts `action` `rate` times a second, with its number and intended start.
    async fn schedule<F: Future<Output = Option<()>>>(&self, rate: f64, action: impl Fn(usize, Instant) -> F) {
        let times = (0..).map(|i: usize| (i, self.start + Duration::from_secs_f64(i as f64 / rate)));
        let due = stream::iter(times.take_while(|(_, at)| *at < self.end)).then(|(i, at)| async move {
            sleep_until(at.into()).await;
            (i, at)
        });
        // A server that is far behind does not get to work off its backlog.
        let due = due.take_until(sleep_until((self.end + Duration::from_secs(5)).into()));
        due.map(|(i, at)| action(i, at)).buffer_unordered(MAX_PENDING).count().await;
    }

    /// Makes a request no earlier than `at`, and records its latency from then.
    async fn timed<T>(&self, kind: &'static str, at: Instant, request: impl Future<Output = Result<T>>) -> Option<T> {
        if at > Instant::now() {
            sleep_until(at.into()).await;
        }
        let result = request.await;
        let millis = at.elapsed().as_secs_f64() * 1e3;
        self.latencies.borrow_mut().entry(kind).or_default().push(millis);
        self.recent.borrow_mut().push(millis);
        result.inspect_err(|error| self.errors.record(kind, error)).ok()
    }

    /// Renews the nodes' leases, this many a second, and reports their statuses.
    async fn heartbeats(&self, lease_rate: u32) {
        let (cluster, nodes) = (self.cluster, self.cluster.kubelets.len());
        let renew = |i, at| self.timed("Lease renewal", at, cluster.renew_lease(i % nodes));
        let report = |i, at| self.timed("Node status patch", at, cluster.report_node_status(i % nodes));
        tokio::join!(self.schedule(lease_rate.into(), renew), self.schedule(nodes as f64 / NODE_STATUS_PERIOD, report));
    }

    /// Replaces a pod as a rollout does, so that the number of pods stays the same.
    async fn replace_pod(&self, templates: &[Template], i: usize, at: Instant, step: Duration) -> Option<()> {
        let cluster = self.cluster;
        let mut pod = cluster.pods[i % cluster.pods.len()].lock().await;
        let old = pod.clone();
        *pod = self.timed("Pod create", at, cluster.create_pod(&templates[old.workload], old.node)).await?;
        self.timed("Binding", at + step, cluster.bind(&pod)).await?;
        self.timed("Pod status patch", at + 2 * step, cluster.patch_pod(&pod, &pod.started())).await?;
        let graceful = Request::delete(old.path(), &json!({}));
        self.timed("Pod delete", at + 3 * step, cluster.write(&cluster.replica_sets, &graceful)).await?;
        let last = Request::delete(old.path(), &json!({"gracePeriodSeconds": 0, "preconditions": {"uid": old.uid}}));
        self.timed("Pod delete", at + 4 * step, cluster.write(&cluster.kubelets[old.node].client, &last))
            .await
            .map(drop)
    }

    /// Lets a client come and go in each period of this many seconds.
    async fn churn(&self, seconds: Option<u32>) {
        let Some(period) = seconds.map(|seconds| Duration::from_secs(seconds.into())) else { return };
        let visit = |i, _| async move {
            churn::visit(self.cluster, i, period).await.inspect_err(|error| self.errors.record("churn", error)).ok()
        };
        self.schedule(period.as_secs_f64().recip(), visit).await;
    }

    /// Lists all pods and watches from there, once in each period. Returns the seconds that the lists took.
    async fn relist(&self, period: Duration, counted_with: &Watches) -> Vec<f64> {
        let (client, mut seconds) = (&self.cluster.controller_manager, Vec::new());
        while Instant::now() < self.end {
            let (start, mut watch) = (Instant::now(), counted_with.sharing_counts());
            match watch::list(client, PODS).await {
                Ok((_, version)) => watch.add(client, PODS, Start::At(version)),
                Err(error) => self.errors.record("relist", &error),
            }
            seconds.push(start.elapsed().as_secs_f64());
            sleep_until(self.end.min(start + period).into()).await;
        }
        seconds
    }

    /// Samples the server's RSS, and prints progress. Returns minutes and MiB.
    async fn observe(&self, ended: impl Fn() -> usize) -> Vec<(f64, f64)> {
        let mut samples = Vec::new();
        for i in 1..=300_u32 {
            sleep_until((self.start + (self.end - self.start) * i / 300).into()).await;
            let Ok(rss) = self.cluster.server.process.rss().inspect_err(|error| self.errors.record("RSS", error))
            else {
                break;
            };
            samples.push((self.start.elapsed().as_secs_f64() / 60.0, rss));
            if i.is_multiple_of(10) {
                let [_, p50, p99, max] = percentiles(self.recent.take());
                let (time, errors, ended) = (self.start.elapsed(), self.errors.count(), ended());
                let latency = format!("p50 {p50} p99 {p99} max {max} ms");
                eprintln!("{time:.0?}: RSS {rss:.0} MiB, {latency}, {errors} errors, {ended} watches ended");
            }
        }
        samples
    }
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
    let (latencies, recent, errors) = Default::default();
    let load = Load { cluster, start, end: start + options.time, latencies, recent, errors };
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
        if let Some(etcd) = cluster.server.etcd() {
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
    print_latencies(load.latencies.take(), results);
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

fn print_latencies(mut latencies: BTreeMap<&'static str, Vec<f64>>, results: &mut Results) {
    let all: Vec<f64> = latencies.values().flatten().copied().collect();
    let [_, p50, p99, _] = percentiles(all.clone());
    results.add("Single-object requests", format!("p50 {p50} ms, p99 {p99} ms"));
    latencies.insert("All", all);
    let rows =
        latencies.into_iter().map(|(kind, values)| [kind.to_owned()].into_iter().chain(percentiles(values)).collect());
    table(&["Request", "Count", "p50 ms", "p99 ms", "Maximum ms"], rows);
}
