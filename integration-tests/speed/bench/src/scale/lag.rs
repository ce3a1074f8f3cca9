//! The last step of `bench scale replicas`: the nodes of one replica reconnect, while its watches of etcd lag.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use futures_util::future::try_join_all;
use http::StatusCode;
use tokio::time::{sleep, sleep_until};

use super::{
    Load, Results, STEP, WRITES_PER_POD,
    informers::Informers,
    replicas::{add_node, take},
    watch_gate::WatchGate,
};
use crate::{
    client::{Client, Refused, Request, TIMEOUT},
    cluster::Cluster,
    objects::pod::Template,
    options::Options,
    report::count,
};

const LAG: Duration = Duration::from_secs(5);
/// How long after the first writes the nodes connect, so that a lagging replica lacks some.
const HEAD_START: Duration = Duration::from_millis(100);
/// No pod needs this Secret, so a node may not read it.
const REFUSED: &str = "/api/v1/namespaces/team-0/secrets/of-a-deleted-pod";
const SENT_BYTES: &str = "etcd_network_client_grpc_sent_bytes_total";

/// Measures the same reconnection under the same writes, without and with the lag.
pub(super) async fn run(cluster: &Cluster, options: &Options, results: &mut Results) -> Result<()> {
    let server = &cluster.server;
    let etcd = server.etcd().context("no etcd")?;
    eprintln!("Restarting replica 0 behind a proxy that can hold back its watches");
    let gate = WatchGate::start(&etcd.client_ports(), server.directory()).await?;
    server.restart_replica_behind(0, &gate.ports).await?;

    let before = etcd.sum(SENT_BYTES).await?;
    results.add("One replica's nodes reconnecting", reconnect(cluster, options).await?);
    let between = etcd.sum(SENT_BYTES).await?;
    gate.close();
    let (lagging, ()) = tokio::join!(reconnect(cluster, options), async {
        sleep(LAG).await;
        gate.open();
    });
    results.add(&format!("The same in {LAG:?} of lag"), lagging?);
    let after = etcd.sum(SENT_BYTES).await?;

    let [calm, lagged] = [between - before, after - between].map(|bytes| bytes / f64::from(1 << 20));
    results.add("What etcd sent meanwhile", format!("{calm:.1} MiB, and {:+.1} MiB with the lag", lagged - calm));
    Ok(())
}

/// Connects the first replica's share of the nodes, beside writes that last for [`LAG`]. Describes when they were served.
async fn reconnect(cluster: &Cluster, options: &Options) -> Result<String> {
    let (server, templates) = (&cluster.server, &Template::resident(false, cluster.variety)?);
    let load = Load::new(cluster, LAG);
    let nodes = async {
        sleep_until((load.start + HEAD_START).into()).await;
        let (mut informers, mut clients) = (Informers::default(), Vec::new());
        for (node, kubelet) in cluster.kubelets.iter().enumerate().step_by(server.replicas().count()) {
            let client = kubelet.client.at(server.port_of(0));
            add_node(&mut informers, cluster, node, &client, options);
            clients.push(client);
        }
        let watches = &informers.watches;
        let (watching, refused) =
            tokio::try_join!(async { watches.established().await.map(|()| load.start.elapsed()) }, async {
                try_join_all(clients.iter().map(be_refused)).await.map(|_| load.start.elapsed())
            },)?;
        let (all, attempts) = (count(watches.len()), take(&watches.counts));
        anyhow::Ok(format!("{all} watches after {watching:.1?}, refusals after {refused:.1?}; {attempts}"))
    };
    let pod_rate = f64::from(options.pod_rate) / f64::from(WRITES_PER_POD);
    let (served, ..) = tokio::join!(
        nodes,
        load.heartbeats(options.lease_rate),
        load.schedule(pod_rate, |i, at| load.replace_pod(templates, i, at, STEP)),
    );
    Ok(format!("{}; {} writes failed", served?, count(load.errors.count())))
}

/// Repeats a forbidden read until it gets its 403, with the pause that `Retry-After` asks for.
async fn be_refused(client: &Arc<Client>) -> Result<()> {
    let (request, deadline) = (Request::get(REFUSED).expect(StatusCode::FORBIDDEN), Instant::now() + TIMEOUT);
    loop {
        match client.call(&request).await {
            Err(error) if error.is::<Refused>() && Instant::now() < deadline => sleep(Duration::from_secs(1)).await,
            answered => return answered.map(drop),
        }
    }
}
