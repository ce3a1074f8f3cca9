//! The baseline: a server of only hyper and rustls that sends prepared bytes. It shows what HTTPS itself costs and, for
//! a write, what a group-committed append and a watch event add.

mod floor;
mod server;

use std::{
    fs,
    process::Command,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
pub(crate) use floor::Floor;
pub(crate) use server::serve;

use crate::{
    client::{Client, Request, TIMEOUT},
    cluster::Cluster,
    load::Limit,
    options::Options,
    process::Process,
    report::{count, figure, median, table},
    server::Server,
};

/// The paths that are compared in JSON.
const PAGES: [&str; 2] = ["/api/v1/namespaces/team-0/configmaps/kube-root-ca.crt", "/api/v1/pods"];
const CONNECTIONS: usize = 4;
const IN_FLIGHT: usize = 32;

/// A running baseline.
struct Baseline {
    process: Process,
    port: u16,
}

impl Baseline {
    /// Starts one with a server's certificate. It sends `response` for every request, and stores `record` for a write.
    async fn start(like: &Server, response: &[u8], record: &[u8]) -> Result<Self> {
        fs::write(like.directory().join(server::RESPONSE), response)?;
        fs::write(like.directory().join(server::RECORD), record)?;
        let port = platform::reserve_port()?;
        let mut command = Command::new(std::env::current_exe()?);
        let process = Process::spawn(command.arg("serve-baseline").arg(like.directory()).arg(port.to_string()), None)?;
        let (client, deadline) = (like.client_at(port), Instant::now() + TIMEOUT);
        while let Err(error) = client.call(&Request::get("/")).await {
            process.ensure_running()?;
            ensure!(Instant::now() < deadline, "the baseline does not answer: {error:#}");
            tokio::time::sleep(Duration::from_millis(25)).await;
        }
        Ok(Baseline { process, port })
    }
}

/// Compares JSON gets and lists on the embedded store with the baseline.
pub(crate) async fn compare(options: &Options) -> Result<()> {
    let cluster = Cluster::start(&options.named("embedded")?, options.nodes, options.pods).await?;
    let (server, requests) = (&cluster.server, PAGES.map(|path| Request::get(path).accept_json()));
    let pages = [cluster.admin.call(&requests[0]).await?, cluster.admin.call(&requests[1]).await?];
    let sizes = pages.each_ref().map(|page| page.len() as f64);
    let ours = (0..CONNECTIONS).map(|_| server.admin()).collect::<Result<Vec<_>>>()?;

    let titles = [
        format!("Get a ConfigMap ({:.1} kB)", sizes[0] / 1e3),
        format!("List {} pods ({:.1} MB)", count(options.pods), sizes[1] / 1e6),
    ];
    let (limit, mut rows) = (options.limit().in_flight(IN_FLIGHT), Vec::new());
    for ((title, request), page) in titles.into_iter().zip(&requests).zip(&pages) {
        let baseline = Baseline::start(server, page, &[]).await?;
        let bare: Vec<_> = (0..CONNECTIONS).map(|_| server.client_at(baseline.port)).collect();
        let mut rounds = Vec::new();
        for _ in 0..options.rounds {
            let (rate, cpu) = measure(&ours, &server.process, request, limit).await?;
            let (bare_rate, bare_cpu) = measure(&bare, &baseline.process, request, limit).await?;
            eprintln!("{title}: {rate:.0}/s at {cpu:.1} µs; baseline {bare_rate:.0}/s at {bare_cpu:.1} µs");
            rounds.push([rate, cpu, bare_rate, bare_cpu, 100.0 * rate / bare_rate]);
        }
        let column = |(i, unit): (usize, &str)| figure(median(rounds.iter().map(|round| round[i]))) + unit;
        rows.push(
            [title].into_iter().chain(["", " µs", "", " µs", " %"].into_iter().enumerate().map(column)).collect(),
        );
    }
    println!("JSON, with {IN_FLIGHT} requests in flight over {CONNECTIONS} connections:\n");
    let ratio = "Throughput against the baseline";
    table(&["Request", "Per second", "CPU each", "Baseline per second", "Baseline CPU each", ratio], rows);
    Ok(())
}

/// Returns requests per second, and the server's CPU µs for each.
async fn measure(clients: &[Arc<Client>], server: &Process, request: &Request, limit: Limit) -> Result<(f64, f64)> {
    let get = |i: usize| async move { clients[i % clients.len()].open(request).await?.drain().await.map(drop) };
    limit.warm_up().drive(get).await?;
    let (before, start) = (server.cpu()?, Instant::now());
    let requests = limit.drive(get).await? as f64;
    Ok((requests / start.elapsed().as_secs_f64(), (server.cpu()? - before).as_secs_f64() * 1e6 / requests))
}
