//! `bench scale concurrency`: whether each kind of request gains from concurrency while etcd is far away.

use std::time::{Duration, Instant};

use anyhow::Result;
use integration_tests::Webhook;
use serde_json::json;

use super::production::{self, AddOns, KINDS, Kind};
use crate::{
    client::Request,
    cluster::Cluster,
    load::Limit,
    operation::Operation,
    options::Options,
    process::machine_cpu,
    report::{Report, figure, table},
};

const DELAY: Duration = Duration::from_millis(20);
/// The requests that each worker sends in a measurement.
const EACH: usize = 10;

pub(super) async fn run(options: &Options, report: &Report, webhook: &Webhook) -> Result<()> {
    let (server, _files) = production::start(options, DELAY).await?;
    // With a node for each worker and a pod for each request, no two requests conflict.
    let (many, requests) = (options.in_flight, (options.in_flight + 1) * EACH);
    let cluster = &Cluster::on(server, many, requests, options.variety).await?;
    let add_ons = AddOns::install(cluster, webhook).await?;
    let mut rows = Rows { many, report, rows: Vec::new() };
    let measurements = async {
        // A list of all pods of a namespace fills a CPU by itself.
        for (kind, title, _) in KINDS.into_iter().filter(|(kind, ..)| *kind != Kind::NamespaceList) {
            rows.add(title, async |i| add_ons.send(kind, i).await).await;
        }
        for operation in Operation::ALL.into_iter().filter(|each| !each.is_list() && *each != Operation::Apply) {
            let prepared = operation.prepare(cluster, Limit::count(requests).in_flight(many)).await?;
            rows.add(operation.row().1, async |i| prepared.request(i).await).await;
        }
        rows.add("Service create", async |i| cluster.add_service(i).await).await;
        rows.add("Eviction", async |i| add_ons.evict(&*cluster.pods[i].lock().await).await).await;
        rows.add("Pod delete", async |i| cluster.remove_pod(&*cluster.pods[i].lock().await).await).await;
        anyhow::Ok(())
    };
    // It keeps etcd's revision ahead of every cache.
    let writer = Limit::count(usize::MAX).in_flight(1).drive(|i| async move {
        let patch = json!({"data": {"count": i.to_string()}});
        let path = "/api/v1/namespaces/team-0/configmaps/kube-root-ca.crt";
        cluster.admin.call(&Request::patch(path, &patch)).await.map(drop)
    });
    tokio::select! {
        done = measurements => done?,
        failed = writer => failed.map(drop)?,
    }
    table(&["Request", "Alone, ms", &format!("{many} in flight, per second"), "Busy cores then"], rows.rows);
    Ok(())
}

struct Rows<'a> {
    many: usize,
    report: &'a Report,
    rows: Vec<Vec<String>>,
}

impl Rows<'_> {
    async fn add(&mut self, title: &str, send: impl AsyncFn(usize) -> Result<()>) {
        let measure = async |in_flight: usize, first: usize| {
            let (start, before) = (Instant::now(), machine_cpu()?);
            let sent = Limit::count(in_flight * EACH).in_flight(in_flight).drive(|i| send(first + i)).await?;
            let took = start.elapsed();
            anyhow::Ok((sent as f64 / took.as_secs_f64(), (machine_cpu()? - before).div_duration_f64(took)))
        };
        let alone = self.report.check(title, measure(1, 0).await).map(|(rate, _)| 1e3 / rate);
        let (rate, cores) = self.report.check(title, measure(self.many, EACH).await).unzip();
        self.rows.push(vec![title.to_owned(), figure(alone), figure(rate), figure(cores)]);
    }
}
