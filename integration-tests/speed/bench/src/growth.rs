//! Growth curves: the cost of one unit of work against the size of the cluster. A level line is linear growth.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use http::StatusCode;
use serde_json::{Value, json};

use crate::{
    chart::{Chart, Scale},
    client::{Refused, Request, TIMEOUT},
    cluster::Cluster,
    load::Limit,
    objects::custom::{self, DEFINITIONS},
    operation::Operation,
    options::Options,
    report::{Report, count, figure, table},
    server::Target,
};

/// What varies, and what is measured at each size.
struct Curve {
    part: &'static str,
    x_label: &'static str,
    sizes: &'static [usize],
    targets: &'static [&'static str],
    /// The file name, title and unit of each value that [`measure`] returns.
    charts: &'static [(&'static str, &'static str, &'static str)],
}

const CURVES: [Curve; 4] = [
    Curve {
        part: "pods",
        x_label: "Pods",
        sizes: &[1000, 2000, 5000, 10_000, 20_000, 40_000, 80_000, 150_000],
        targets: &["embedded", "go"],
        charts: &[("list", "Protobuf list", "CPU µs per pod"), ("watch-list", "Watch-list", "CPU µs per pod")],
    },
    Curve {
        part: "nodes",
        x_label: "Nodes, each with its watches and one pod",
        sizes: &[100, 500, 1500, 5000],
        targets: &["embedded", "go"],
        charts: &[
            ("nodes-lease", "Lease renewal", "CPU µs"),
            ("nodes-pod-status", "Pod status patch", "CPU µs"),
            ("nodes-memory", "Resident memory", "MiB"),
        ],
    },
    Curve {
        part: "crds",
        x_label: "CRDs",
        sizes: &[100, 300, 1000, 3000],
        targets: &["embedded", "go"],
        charts: &[
            ("crds-create", "Creating CRDs", "CPU ms per CRD"),
            ("crds-delete", "Deleting CRDs", "CPU ms per CRD"),
        ],
    },
    // The Go server has no garbage collector of its own.
    Curve {
        part: "owners",
        x_label: "Objects in the chain",
        sizes: &[300, 1000, 3000, 10_000],
        targets: &["embedded"],
        charts: &[("owner-chain", "Foreground deletion of an owner chain", "CPU µs per object")],
    },
];

/// A server's values at each size that it reached.
type Points = Vec<(usize, Vec<f64>)>;

pub(crate) async fn run(part: &str, options: &Options, report: &Report) -> Result<()> {
    let curve = CURVES.iter().find(|curve| curve.part == part).context("no such curve")?;
    let mut results = Vec::new();
    for target in options.targets(curve.targets)? {
        let mut points = Points::new();
        let traced =
            tokio::time::timeout(2 * options.curve_time + TIMEOUT, trace(curve, &target, options, &mut points));
        report.check(&format!("{part}, {}", target.title), traced.await.context("out of time").flatten());
        results.push((target.title, points));
    }
    for (i, (file, title, unit)) in curve.charts.iter().enumerate() {
        println!("{title}, {unit}:\n");
        let reached = results.iter().map(|(_, points)| points.len()).max().unwrap_or(0);
        let rows = curve.sizes[..reached].iter().enumerate().map(|(row, size)| {
            let values = results.iter().map(|(_, points)| figure(points.get(row).map(|(_, values)| values[i])));
            [count(*size)].into_iter().chain(values).collect()
        });
        // The figures are of the server alone.
        let names = results.iter().map(|(title, _)| title.trim_end_matches(" + etcd"));
        table(&[curve.x_label].into_iter().chain(names.clone()).collect::<Vec<_>>(), rows);
        let line = |points: &Points| points.iter().map(|(size, values)| (*size as f64, values[i])).collect();
        let lines = names.zip(results.iter().map(|(_, points)| line(points))).collect();
        let (title, scale) = ((*title).to_owned(), Scale::Logarithmic);
        report.draw(file, &Chart { title, x_label: curve.x_label, y_label: unit, scale, lines });
    }
    Ok(())
}

/// Measures one server at ascending sizes, as far as the time allows.
async fn trace(curve: &Curve, target: &Target, options: &Options, points: &mut Points) -> Result<()> {
    let mut target = target.clone();
    if curve.part == "owners" {
        target.flags.push("--controllers=*".into());
    }
    let nodes = if curve.part == "pods" { options.nodes } else { 1 };
    let mut cluster = Cluster::start(&target, nodes, nodes).await?;
    let (start, mut last) = (Instant::now(), None::<(usize, Duration)>);
    for &size in curve.sizes {
        let estimate = last.map(|(last, took)| took.mul_f64(size as f64 / last as f64));
        if estimate.is_some_and(|estimate| start.elapsed() + estimate > options.curve_time) {
            break;
        }
        let began = Instant::now();
        let (values, fixed) = measure(curve.part, &mut cluster, size, options).await?;
        last = Some((size, began.elapsed().saturating_sub(fixed)));
        eprintln!("{}, {}, {size}: {values:.2?} after {:.0?}", curve.part, target.title, start.elapsed());
        points.push((size, values));
    }
    Ok(())
}

/// Returns a curve's values at one size, and the part of the time taken that does not depend on the size.
async fn measure(part: &str, cluster: &mut Cluster, size: usize, options: &Options) -> Result<(Vec<f64>, Duration)> {
    Ok(match part {
        "pods" => {
            cluster.grow(cluster.kubelets.len(), size.max(cluster.pods.len())).await?;
            (
                vec![cpu(cluster, Operation::List, options).await?, cpu(cluster, Operation::WatchList, options).await?],
                2 * options.time,
            )
        }
        "nodes" => {
            cluster.controller = None;
            cluster.grow(size, size).await?;
            cluster.start_controller().await?;
            let watches = cluster.watch_as_kubelets(options.node_watches);
            watches.established().await?;
            let rss = cluster.server.process.rss()?;
            let costs = vec![
                cpu(cluster, Operation::Lease, options).await?,
                cpu(cluster, Operation::PodStatus, options).await?,
                rss,
            ];
            (costs, 2 * options.time)
        }
        "crds" => (definitions(cluster, size).await?, Duration::ZERO),
        "owners" => (vec![owner_chain(cluster, size).await?], Duration::ZERO),
        _ => bail!("no such curve"),
    })
}

/// Returns the CPU µs of an operation, or NaN if the server does not offer it.
async fn cpu(cluster: &Cluster, operation: Operation, options: &Options) -> Result<f64> {
    if !operation.works_on(&cluster.server.target) {
        return Ok(f64::NAN);
    }
    Ok(operation.measure(cluster, options.limit()).await?.cpu_micros)
}

/// Returns the server's CPU time once it has finished its background work, or after ten seconds.
async fn cpu_when_idle(cluster: &Cluster) -> Result<Duration> {
    let mut cpu = cluster.server.process.cpu()?;
    for _ in 0..40 {
        tokio::time::sleep(Duration::from_millis(250)).await;
        let before = std::mem::replace(&mut cpu, cluster.server.process.cpu()?);
        if cpu - before <= Duration::from_millis(10) {
            break;
        }
    }
    Ok(cpu)
}

async fn wait_until_gone(cluster: &Cluster, path: String) -> Result<()> {
    let request = Request::get(path);
    loop {
        match cluster.admin.call(&request).await {
            Ok(_) => tokio::time::sleep(Duration::from_millis(100)).await,
            Err(error) if Refused::with(&error, StatusCode::NOT_FOUND) => return Ok(()),
            Err(error) => return Err(error),
        }
    }
}

/// Returns the CPU ms to create a CRD until it is served, and to delete it until it is gone. A group has ten CRDs.
async fn definitions(cluster: &Cluster, size: usize) -> Result<Vec<f64>> {
    let (admin, all) = (&cluster.admin, Limit::count(size));
    let group = |i: usize| format!("group{}.size{size}.example.com", i / 10);
    let path = |i: usize| format!("{DEFINITIONS}/kind{i}s.{}", group(i));
    let start = cpu_when_idle(cluster).await?;
    let create = |i| Request::create_json(DEFINITIONS, &custom::definition(&group(i), &format!("Kind{i}")));
    all.drive(|i| async move { admin.call(&create(i)).await.map(drop) }).await?;
    let list = |i| Request::get(format!("/apis/{}/v1/kind{i}s", group(i))).accept_json();
    all.drive(|i| async move { admin.eventually(&list(i)).await.map(drop) }).await?;
    let created = cpu_when_idle(cluster).await?;
    all.drive(|i| async move { admin.call(&Request::delete(path(i), &json!({}))).await.map(drop) }).await?;
    all.drive(|i| wait_until_gone(cluster, path(i))).await?;
    let deleted = cpu_when_idle(cluster).await?;
    Ok([created - start, deleted - created].map(|cpu| cpu.as_secs_f64() * 1e3 / size as f64).to_vec())
}

/// Deletes the first of a chain of ConfigMaps in the foreground. Returns the CPU µs for each.
async fn owner_chain(cluster: &Cluster, size: usize) -> Result<f64> {
    const CONFIG_MAPS: &str = "/api/v1/namespaces/team-0/configmaps";
    let mut owners = json!([]);
    for i in 0..size {
        let name = format!("link-{i}");
        let object = json!({"metadata": {"name": name, "ownerReferences": owners}});
        let created = cluster.admin.call(&Request::create_json(CONFIG_MAPS, &object)).await?;
        let uid = serde_json::from_slice::<Value>(&created)?["metadata"]["uid"].take();
        owners =
            json!([{"apiVersion": "v1", "kind": "ConfigMap", "name": name, "uid": uid, "blockOwnerDeletion": true}]);
    }
    let (first, start) = (format!("{CONFIG_MAPS}/link-0"), cpu_when_idle(cluster).await?);
    cluster.admin.call(&Request::delete(&first, &json!({"propagationPolicy": "Foreground"}))).await?;
    wait_until_gone(cluster, first).await?;
    let cpu = cpu_when_idle(cluster).await? - start;
    cluster.admin.call(&Request::get(format!("{CONFIG_MAPS}/link-{}", size - 1)).expect(StatusCode::NOT_FOUND)).await?;
    Ok(cpu.as_secs_f64() * 1e6 / size as f64)
}
