//! `bench patches`: label patches of large pods under ten watchers, in the shape of upstream's write-throughput test.

use std::{
    cell::RefCell,
    fs::File,
    os::unix::fs::FileExt as _,
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::json;
use tokio::task::spawn_blocking;

use crate::{
    client::Request,
    cluster::{Cluster, namespace_of, service_account},
    load::Limit,
    objects::pod::Template,
    options::Options,
    report::{Report, count, figure, table},
    scale::{MAX_PENDING, percentiles},
    server::{Target, Usage},
    watch::{self, Start, Watches},
};

const WATCHERS: usize = 10;
/// A prime step through the pods, so that they are not patched in the order of their keys.
const STRIDE: usize = 7_368_787;

pub(crate) async fn run(options: &Options, report: &Report) -> Result<()> {
    let named: Vec<&str> = options.operands.iter().map(String::as_str).collect();
    let targets = match named.is_empty() {
        true => options.targets(&["embedded", "etcd", "go"])?,
        false => named.iter().map(|name| options.named(name)).collect::<Result<_>>()?,
    };
    options.print_versions()?;
    let mut rows = Vec::new();
    for target in &targets {
        rows.extend(report.check(target.title, measure(target, options).await));
    }
    let (pods, rate) = (count(options.pods), options.pod_rate);
    println!("{pods} pods, {WATCHERS} watchers, and {rate} patches a second; then as many as the server takes.\n");
    let paced =
        ["Server", "CPU µs per patch", "p50 ms", "p99 ms", "Longest ms", "The disk's longest sync, ms", "RSS MiB"];
    table(&[&paced[..], &["At full speed, CPU µs", "Per second"]].concat(), rows);
    Ok(())
}

/// Runs the workload on a new server, and returns its row of the table.
async fn measure(target: &Target, options: &Options) -> Result<Vec<String>> {
    let cluster = &Cluster::start(target, 1, 0).await?;
    let (server, namespace) = (&cluster.server, namespace_of(0));
    let collection = format!("/api/v1/namespaces/{namespace}/pods");
    grant_access(cluster, &namespace).await?;
    let writer = &service_account(server, "writer", &namespace, "default").await?;
    writer.eventually(&Request::get(&collection)).await?;
    let pods = &create_pods(cluster, options.pods).await?;
    eprintln!("{}: a pod is {} bytes of protobuf", target.title, writer.call(&Request::get(&pods[0])).await?.len());

    let version = watch::latest_version(writer, &collection).await?;
    let mut watches = Watches::default();
    for _ in 0..WATCHERS {
        let watcher = service_account(server, "watcher", &namespace, "default").await?;
        watches.add(&watcher, &collection, Start::At(version.clone()));
    }
    watches.established().await?;
    let patch = || async move {
        let tick = cluster.tick();
        let labels = json!({"metadata": {"labels": {"updated": tick.to_string()}}});
        writer.call(&Request::patch(&pods[tick * STRIDE % pods.len()], &labels)).await.map(drop)
    };

    // Otherwise the kernel writes back what a build has left, and the first server's syncs wait behind that.
    ensure!(Command::new("sync").arg("-f").arg(server.directory()).status()?.success(), "sync failed");
    let (file, time) = (server.directory().join("probe"), options.time);
    let disk = spawn_blocking(move || longest_sync(&file, time));
    let before = server.usage().await?;
    let latencies = at_rate(options.pod_rate, options.time, patch).await?;
    let paced = latencies.len();
    watches.received(WATCHERS * paced).await?;
    let (between, rss, start) = (server.usage().await?, server.process.rss()?, Instant::now());
    let unpaced = options.limit().drive(|_| patch()).await?;
    watches.received(WATCHERS * (paced + unpaced)).await?;
    let (per_second, after) = (unpaced as f64 / start.elapsed().as_secs_f64(), server.usage().await?);
    ensure!(watches.counts.ended.count() == 0, "the server ended a watch");

    let cpu = |from: Usage, to: Usage, patches: usize| {
        let [own, etcd] = [to.cpu - from.cpu, to.etcd_cpu - from.etcd_cpu]
            .map(|all| figure(all.as_secs_f64() * 1e6 / patches as f64));
        if target.etcd.is_some() { format!("{own} + {etcd}") } else { own }
    };
    let [_, p50, p99, longest] = percentiles(latencies);
    let (paced, unpaced) = (cpu(before, between, paced), cpu(between, after, unpaced));
    let disk = figure(disk.await??.as_secs_f64() * 1e3);
    Ok(vec![target.title.to_owned(), paced, p50, p99, longest, disk, figure(rss), unpaced, figure(per_second)])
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
        "rules": [{"apiGroups": [""], "resources": ["pods"], "verbs": ["get", "list", "watch", "patch"]}]});
    let binding = json!({"metadata": {"name": "pods"},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "pods"},
        "subjects": [{"kind": "ServiceAccount", "namespace": namespace, "name": "default"}]});
    for (resource, object) in [("roles", role), ("rolebindings", binding)] {
        let path = format!("/apis/rbac.authorization.k8s.io/v1/namespaces/{namespace}/{resource}");
        cluster.admin.call(&Request::create_json(path, &object)).await?;
    }
    Ok(())
}

/// Creates pods that stay pending, and returns their paths.
async fn create_pods(cluster: &Cluster, count: usize) -> Result<Vec<String>> {
    let (template, paths) = (&Template::with_sidecars()?, &RefCell::new(Vec::new()));
    let create =
        |_| async move { cluster.create_pod(template, 0).await.map(|pod| paths.borrow_mut().push(pod.path())) };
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
