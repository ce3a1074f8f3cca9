//! `bench patches`: status patches of large pods under ten watchers, in the shape of upstream's write-throughput test.

use std::{
    cell::{Cell, RefCell},
    fs::File,
    os::unix::fs::FileExt as _,
    path::Path,
    process::Command,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::json;
use tokio::task::spawn_blocking;

use crate::{
    client::{Client, Request},
    cluster::{Cluster, namespace_of, service_account},
    etcd::Topology,
    load::Limit,
    objects::{
        pod::{Template, Variety},
        version_of,
    },
    options::Options,
    process::{self, Process},
    report::{Report, count, figure, table},
    scale::{MAX_PENDING, percentiles},
    server::{Server, Target},
    watch::{self, Start, Watches},
};

const WATCHERS: usize = 10;
/// The number of nodes that the pods name. They all belong to one namespace.
const NODES: usize = 100;
/// A prime step through the pods, so that they are not patched in the order of their keys.
const STRIDE: usize = 7_368_787;

pub(crate) async fn run(options: &Options, report: &Report) -> Result<()> {
    let mut names: Vec<&str> = options.operands.iter().map(String::as_str).collect();
    if names.is_empty() {
        names = vec!["embedded", "etcd", "protobuf", "go"];
    }
    options.print_versions()?;
    let (mut patches, mut starts) = (Vec::new(), Vec::new());
    for target in options.targets(&names)? {
        for (title, target) in options.with_previous(target)? {
            if let Some([patch, start]) = report.check(&title, measure(&target, options).await) {
                patches.push([vec![title.clone()], patch].concat());
                starts.push([vec![title], start].concat());
            }
        }
    }
    let (pods, workloads, rate) = (count(options.pods), count(options.variety.workloads), options.pod_rate);
    println!("{pods} pods of {workloads} workloads, {WATCHERS} watchers, and {rate} patches a second; then as many as");
    println!("the server takes. Each CPU time is the server's own, then that of each other replica, then etcd's.\n");
    let paced =
        ["Server", "CPU µs per patch", "p50 ms", "p99 ms", "Longest ms", "The disk's longest sync, ms", "RSS MiB"];
    table(&[&paced[..], &["At full speed, CPU µs", "Per second"]].concat(), patches);
    let header =
        ["Server", "A pod's protobuf, kB", "CPU µs for its create and status", "Start, s", "CPU s", "Peak MiB"];
    table(&header, starts);
    Ok(())
}

/// A server with the pods. The writer and the watchers use its first replica, and the others only follow.
pub(crate) struct Load {
    pub(crate) cluster: Cluster,
    pods: Vec<String>,
    writer: Arc<Client>,
    watches: Watches,
    sent: Cell<usize>,
    /// The figures of filling the store and of starting on it.
    start: Vec<String>,
}

impl Load {
    /// Fills a new store, restarts the replicas on it, and opens the watches. On etcd there are `replicas`.
    pub(crate) async fn start(target: &Target, pods: usize, replicas: usize, variety: Variety) -> Result<Self> {
        let replicas = if target.etcd.is_some() { replicas } else { 1 };
        let topology = Topology { replicas, members: 1, delay: Duration::ZERO, etcd_tls: false };
        let cluster = Cluster::on(Server::start_as(target, topology).await?, 1, 0, variety).await?;
        let (server, namespace) = (&cluster.server, namespace_of(0));
        grant_access(&cluster, &namespace).await?;
        let empty = server.usage().await?.cpu;
        let pods = create_pods(&cluster, pods).await?;
        let fill = (server.usage().await?.cpu - empty).as_secs_f64() * 1e6 / pods.len() as f64;

        let writer = service_account(server, "writer", &namespace, "default").await?.at(server.port_of(0));
        let collection = format!("/api/v1/namespaces/{namespace}/pods");
        // The Go server is ready before its caches are.
        let cached = Request::get(format!("{collection}?resourceVersion=0&fieldSelector=metadata.name%3Dnone"));
        let mut start = Vec::new();
        for (replica, process) in server.replicas().enumerate() {
            let before = process.cpu()?;
            let ready = server.restart_replica(replica).await?;
            let loading = Instant::now();
            writer.at(server.port_of(replica)).eventually(&cached).await?;
            let (time, cpu) = (ready + loading.elapsed(), process.cpu()? - before);
            start = vec![time.as_secs_f64(), cpu.as_secs_f64(), process::memory(process.id(), "VmHWM")?];
        }
        let size = writer.call(&Request::get(&pods[0])).await?.len() as f64 / 1000.0;
        let start = [size, fill].into_iter().chain(start).map(figure).collect();

        let version = watch::latest_version(&writer, &collection).await?;
        let mut watches = Watches::default();
        for _ in 0..WATCHERS {
            watches.add(&writer.reconnected(), &collection, Start::At(version.clone()));
        }
        watches.established().await?;
        Ok(Load { cluster, pods, writer, watches, sent: Cell::new(0), start })
    }

    async fn patch(&self) -> Result<()> {
        let number = self.sent.replace(self.sent.get() + 1);
        let condition = json!({"type": "Ready", "status": "True", "message": format!("probe {number}")});
        let path = format!("{}/status?fieldManager=kubelet", self.pods[number * STRIDE % self.pods.len()]);
        self.writer.call(&Request::patch(path, &json!({"status": {"conditions": [condition]}}))).await.map(drop)
    }

    /// Patches at full speed, and waits for the events. Returns the number of patches.
    pub(crate) async fn run(&self, limit: Limit) -> Result<usize> {
        let patches = limit.drive(|_| self.patch()).await?;
        self.wait_for_events().await.map(|()| patches)
    }

    /// Waits until the watchers have all patches, and so have the other replicas.
    async fn wait_for_events(&self) -> Result<()> {
        self.watches.received(WATCHERS * self.sent.get()).await?;
        ensure!(self.watches.counts.ended.count() == 0, "the server ended a watch");
        let server = &self.cluster.server;
        let last = &self.pods[self.sent.get().saturating_sub(1) * STRIDE % self.pods.len()];
        let version = version_of(&self.writer.call(&Request::get(last)).await?)?;
        for replica in 1..server.replicas().count() {
            let request = Request::get(format!("{last}?resourceVersion={version}"));
            self.writer.at(server.port_of(replica)).eventually(&request).await?;
        }
        Ok(())
    }

    /// Returns the CPU time of the first replica, the mean of the others if there are any, and that of etcd if it is used.
    async fn cpu(&self) -> Result<Vec<Duration>> {
        let server = &self.cluster.server;
        let mut times = server.replicas().map(Process::cpu).collect::<Result<Vec<_>>>()?;
        let followers = times.split_off(1);
        times.extend(followers.iter().sum::<Duration>().checked_div(u32::try_from(followers.len())?));
        if server.etcd().is_some() {
            times.push(server.usage().await?.etcd_cpu);
        }
        Ok(times)
    }
}

/// Runs the workload on a new server, and returns its rows of the two tables.
async fn measure(target: &Target, options: &Options) -> Result<[Vec<String>; 2]> {
    let load = Load::start(target, options.pods, options.replicas, options.variety).await?;
    let server = &load.cluster.server;
    // Otherwise the kernel writes back what a build has left, and the first server's syncs wait behind that.
    ensure!(Command::new("sync").arg("-f").arg(server.directory()).status()?.success(), "sync failed");
    let (file, time) = (server.directory().join("probe"), options.time);
    let disk = spawn_blocking(move || longest_sync(&file, time));
    let before = load.cpu().await?;
    let latencies = at_rate(options.pod_rate, options.time, || load.patch()).await?;
    load.wait_for_events().await?;
    let (between, rss, start) = (load.cpu().await?, server.process.rss()?, Instant::now());
    let unpaced = load.run(options.limit()).await?;
    let (per_second, after) = (unpaced as f64 / start.elapsed().as_secs_f64(), load.cpu().await?);

    let cpu = |from: &[Duration], to: &[Duration], patches: usize| {
        let each = from.iter().zip(to).map(|(from, to)| figure((*to - *from).as_secs_f64() * 1e6 / patches as f64));
        each.collect::<Vec<_>>().join(" + ")
    };
    let (paced, unpaced) = (cpu(&before, &between, latencies.len()), cpu(&between, &after, unpaced));
    let [_, p50, p99, longest] = percentiles(latencies);
    let disk = figure(disk.await??.as_secs_f64() * 1e3);
    Ok([vec![paced, p50, p99, longest, disk, figure(rss), unpaced, figure(per_second)], load.start.clone()])
}

/// Syncs a small file twenty times a second, to tell a pause of the disk from one of the server.
fn longest_sync(path: &Path, time: Duration) -> Result<Duration> {
    let file = File::create(path)?;
    let end = Instant::now() + time;
    let mut longest = Duration::ZERO;
    while Instant::now() < end {
        let start = Instant::now();
        file.write_all_at(&[1; 4096], 0)?;
        file.sync_data()?;
        longest = longest.max(start.elapsed());
        std::thread::sleep(Duration::from_millis(50));
    }
    Ok(longest)
}

/// Lets the namespace's default service account read and patch its pods.
async fn grant_access(cluster: &Cluster, namespace: &str) -> Result<()> {
    let role = json!({"metadata": {"name": "pods"},
        "rules": [{"apiGroups": [""], "resources": ["pods", "pods/status"], "verbs": ["get", "list", "watch", "patch"]}]});
    let binding = json!({"metadata": {"name": "pods"},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "pods"},
        "subjects": [{"kind": "ServiceAccount", "namespace": namespace, "name": "default"}]});
    for (resource, object) in [("roles", role), ("rolebindings", binding)] {
        let path = format!("/apis/rbac.authorization.k8s.io/v1/namespaces/{namespace}/{resource}");
        cluster.admin.call(&Request::create_json(path, &object)).await?;
    }
    Ok(())
}

/// Creates running pods, and returns their paths.
async fn create_pods(cluster: &Cluster, count: usize) -> Result<Vec<String>> {
    let (templates, paths) = (&Template::large(cluster.variety)?, &RefCell::new(Vec::new()));
    let create = |i: usize| async move {
        let pod = cluster.create_pod(&templates[i % templates.len()], i % NODES).await?;
        let status = Request::patch(format!("{}/status?fieldManager=kubelet", pod.path()), &pod.large_started());
        cluster.admin.call(&status).await?;
        paths.borrow_mut().push(pod.path());
        Ok(())
    };
    Limit::count(count).drive(create).await?;
    Ok(paths.take())
}

/// Starts `rate` requests a second, whether or not earlier ones have been answered. Returns the milliseconds from each
/// one's intended start to its response.
async fn at_rate<F: Future<Output = Result<()>>>(
    rate: u32,
    time: Duration,
    request: impl Fn() -> F,
) -> Result<Vec<f64>> {
    let (start, request) = (Instant::now(), &request);
    let times = (0..).map(|i| Duration::from_secs(i) / rate).take_while(|after| *after < time);
    let timed = stream::iter(times).map(|after| async move {
        tokio::time::sleep_until((start + after).into()).await;
        request().await.map(|()| (start + after).elapsed().as_secs_f64() * 1e3)
    });
    timed.buffer_unordered(MAX_PENDING).try_collect().await
}
