//! The cost of a workload until all its pods are ready.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::{TestCluster, medians, print_comparison};
use crate::{
    client::{Request, TIMEOUT},
    options::Options,
    report::{count, figure, table},
    server::Target,
    watch::Changes,
};

const GROWTH: usize = 10;

/// A workload, and the number of its pods.
#[derive(Clone, Copy)]
enum Workload {
    Deployment(usize),
    DaemonSet(usize),
}

pub(super) async fn compare(options: &Options) -> Result<()> {
    let workload = Workload::Deployment(options.pods);
    let measure = async |target: &Target| workload.measure(target, options.nodes).await;
    let figures = medians(&options.targets(&["embedded", "go"])?, options.rounds, measure).await?;
    let title = format!("A Deployment of {} replicas on {} nodes", count(options.pods), count(options.nodes));
    let names = ["CPU until all are ready, in seconds", "Seconds", "Peak memory, in MiB", "CPU with the start"];
    print_comparison(&title, names, &figures);
    Ok(())
}

/// Prints our CPU time at two sizes.
pub(super) async fn growth(options: &Options) -> Result<()> {
    let (target, pods, nodes) = (options.named("embedded")?, options.pods, options.nodes);
    let cases = [
        (Workload::Deployment(pods), nodes),
        (Workload::Deployment(GROWTH * pods), nodes),
        (Workload::Deployment(pods), GROWTH * nodes),
        (Workload::DaemonSet(nodes), nodes),
        (Workload::DaemonSet(GROWTH * nodes), GROWTH * nodes),
    ];
    let measure = async |case: &(Workload, usize)| case.0.measure(&target, case.1).await;
    let figures = medians(&cases, options.rounds, measure).await?;
    let (pods, nodes) = (count(pods), count(nodes));
    let row = |name: String, small: usize, large: usize, column: usize| {
        let (small, large) = (figures[small][column], figures[large][column]);
        vec![name, figure(small), figure(large), figure(large / small)]
    };
    let rows = [
        row(format!("The {pods} pods of a Deployment"), 0, 1, 0),
        row(format!("The {nodes} nodes under that Deployment"), 0, 2, 0),
        row(format!("The {nodes} nodes under a DaemonSet"), 3, 4, 0),
        row("The same, with the start of the cluster".to_owned(), 3, 4, 3),
    ];
    table(&["What grows", "CPU seconds", "With ten times as many", "Ratio"], rows);
    Ok(())
}

impl Workload {
    /// Runs the workload on a new cluster. Returns its CPU seconds, its seconds, the peak memory, and the CPU seconds
    /// since the start.
    async fn measure(self, target: &Target, nodes: usize) -> Result<[f64; 4]> {
        let cluster = TestCluster::start(target, nodes).await?;
        // The controllers and the scheduler have started once a pod is ready.
        Workload::Deployment(1).run(&cluster, "first").await?;
        let (before, begun) = (when_idle(&cluster).await?, Instant::now());
        self.run(&cluster, "web").await?;
        let (time, cpu) = (begun.elapsed(), cluster.cpu()?);
        Ok([cpu.saturating_sub(before).as_secs_f64(), time.as_secs_f64(), cluster.peak_memory()?, cpu.as_secs_f64()])
    }

    /// Creates the workload, and watches it until its status counts all pods as ready.
    async fn run(self, cluster: &TestCluster, name: &str) -> Result<()> {
        let mut object = json!({"metadata": {"name": name}, "spec": spec(name)});
        let (resource, field, pods) = match self {
            Workload::Deployment(pods) => {
                object["spec"]["replicas"] = pods.into();
                ("deployments", "readyReplicas", pods)
            }
            Workload::DaemonSet(pods) => ("daemonsets", "numberReady", pods),
        };
        let path = format!("/apis/apps/v1/namespaces/default/{resource}");
        let mut changes = Changes::open(cluster.admin(), &path, &format!("metadata.name%3D{name}")).await?;
        cluster.admin().call(&Request::create_json(path, &object)).await?;
        let ready = async {
            while changes.next().await?["status"][field] != pods {}
            anyhow::Ok(())
        };
        tokio::time::timeout(2 * TIMEOUT, ready).await.with_context(|| format!("{resource}/{name} is not ready"))?
    }
}

fn spec(name: &str) -> Value {
    let container = json!({"name": "web", "image": "registry.example.com/web:v1.2.3",
        "resources": {"requests": {"cpu": "10m", "memory": "16Mi"}}});
    json!({"selector": {"matchLabels": {"app": name}},
        "template": {"metadata": {"labels": {"app": name}}, "spec": {"containers": [container]}}})
}

/// Waits until the cluster uses less than a tenth of a core, and returns its CPU time.
async fn when_idle(cluster: &TestCluster) -> Result<Duration> {
    const INTERVAL: Duration = Duration::from_millis(300);
    let begun = Instant::now();
    loop {
        let before = cluster.cpu()?;
        tokio::time::sleep(INTERVAL).await;
        let after = cluster.cpu()?;
        if after.saturating_sub(before) < INTERVAL / 10 {
            return Ok(after);
        }
        ensure!(begun.elapsed() < TIMEOUT, "the cluster stays busy");
    }
}
