//! `bench scale replicas`: three replicas on etcd, under all kinds of request at once, and through maintenance.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, anyhow};
use futures_util::future::join_all;
use integration_tests::Webhook;
use serde_json::json;
use tokio::time::{sleep, sleep_until};

use super::{
    Load, Results, STEP, WRITES_PER_POD, fill,
    informers::Informers,
    lag, print_latencies,
    production::{self, AddOns, BUNDLE, KINDS},
};
use crate::{
    client::{Client, Request},
    cluster::{Cluster, LEASES, NODES, PODS, namespace_of},
    objects::pod::Template,
    operation::WIDGETS,
    options::Options,
    process::machine_cpu,
    report::{Report, count, figure, table},
    watch::{Counts, Start, Watches},
};

const DELAY: Duration = Duration::from_millis(2);
/// A node that has not renewed its lease for this long has lost it.
const LEASE_DURATION: Duration = Duration::from_secs(40);
const DRAINS_PER_SECOND: f64 = 0.1;
const BUNDLES_PER_SECOND: f64 = 1.0 / 60.0;
/// The disruption budgets of the namespace whose nodes are drained.
const BUDGETS: &str = "/apis/policy/v1/namespaces/team-0/poddisruptionbudgets";

pub(super) async fn run(options: &Options, report: &Report, webhook: &Webhook) -> Result<()> {
    let (server, _files) = production::start(options, DELAY).await?;
    let mut results = Results::default();
    let mut cluster = fill(server, options, &mut results).await?;
    cluster.disconnect().await;
    let add_ons = AddOns::install(&cluster, webhook).await?;
    let budget = json!({"metadata": {"name": "all"}, "spec": {"minAvailable": 1, "selector": {}}});
    cluster.admin.call(&Request::create_json(BUDGETS, &budget)).await?;

    let (start, informers) = (Instant::now(), connect(&cluster, &add_ons, options));
    report.check("connecting", informers.watches.established().await);
    let (all, counts) = (count(informers.watches.len()), &informers.watches.counts);
    results.add("All nodes connecting at once", format!("{all} watches in {:.1?}; {}", start.elapsed(), take(counts)));

    load(&cluster, &add_ons, &informers.watches, options, report, &mut results).await?;
    if let Some((wrong, all)) = report.check("watchers", informers.verify(&cluster.admin).await) {
        results.add("Watchers with a wrong state", format!("{} of {}", count(wrong), count(all)));
        report.check("watchers", if wrong == 0 { Ok(()) } else { Err(anyhow!("{wrong} have a wrong state")) });
    }
    results.add("Reopening watches", take(counts));
    drop(informers);
    cluster.disconnect().await;
    report.check("lag", lag::run(&cluster, options, &mut results).await);
    table(&["Measurement", "Result"], results.0);
    Ok(())
}

fn connect(cluster: &Cluster, add_ons: &AddOns<'_>, options: &Options) -> Informers {
    let mut informers = Informers::default();
    for (node, kubelet) in cluster.kubelets.iter().enumerate() {
        add_node(&mut informers, cluster, node, &kubelet.client, options);
    }
    for collection in [PODS, NODES, LEASES] {
        informers.add(&cluster.controller_manager, collection, Start::Objects);
    }
    for client in &add_ons.clients {
        informers.add(client, WIDGETS, Start::Objects);
    }
    informers
}

/// Opens the watches of one node.
pub(super) fn add_node(
    informers: &mut Informers,
    cluster: &Cluster,
    node: usize,
    client: &Arc<Client>,
    options: &Options,
) {
    for (collection, start) in cluster.watched_by(node).into_iter().take(options.node_watches) {
        informers.add(client, collection, start);
    }
    informers.add(client, BUNDLE, Start::Objects);
}

/// Describes the attempts to watch that did not succeed, and counts from zero again.
pub(super) fn take(counts: &Counts) -> String {
    let [failed, throttled, expired] =
        [counts.failed.take(), counts.throttled.swap(0, Relaxed), counts.expired.swap(0, Relaxed)].map(count);
    format!("{failed} attempts failed, {throttled} got 429, {expired} got 410")
}

async fn load(
    cluster: &Cluster,
    add_ons: &AddOns<'_>,
    watches: &Watches,
    options: &Options,
    report: &Report,
    results: &mut Results,
) -> Result<()> {
    let (server, templates) = (&cluster.server, &Template::resident(false, cluster.variety)?);
    let etcd = server.etcd().context("no etcd")?;
    let (before, machine_before) = (server.usage().await?, machine_cpu()?);
    let load = &Load::new(cluster, options.time);
    let after_eighths = |eighths| sleep_until((load.start + options.time * eighths / 8).into());
    let maintenance = async {
        after_eighths(1).await;
        eprintln!("Saving a snapshot of etcd");
        let bytes = server.back_up().await?;
        after_eighths(3).await;
        if options.members > 1 {
            eprintln!("Changing etcd's leader");
            etcd.move_leader().await?;
        }
        after_eighths(4).await;
        let mut restarts = Vec::new();
        for replica in 0..server.replicas().count() {
            sleep(options.time / 32).await;
            eprintln!("Restarting replica {replica}");
            restarts.push(figure(server.restart_replica(replica).await?.as_secs_f64()));
        }
        anyhow::Ok((bytes, restarts, load.end.elapsed()))
    };
    let requests = KINDS.map(|(kind, title, rate)| {
        // Multiples of the golden ratio spread evenly, so the kinds do not all start at the same instants.
        let offset = move |i: usize| ((i + kind as usize) as f64 * 0.618_034).fract() / rate;
        load.schedule(rate, move |i, at| {
            load.timed(title, at + Duration::from_secs_f64(offset(i)), add_ons.send(kind, i))
        })
    });
    let pod_rate = f64::from(options.pod_rate) / f64::from(WRITES_PER_POD);
    let usage = async {
        sleep_until(load.end.into()).await;
        anyhow::Ok((server.usage().await?, machine_cpu()?))
    };
    let (.., lists, rss, maintained, usage) = tokio::join!(
        load.heartbeats(options.lease_rate),
        load.schedule(pod_rate, |i, at| load.replace_pod(templates, i, at, STEP)),
        load.schedule(DRAINS_PER_SECOND, |i, _| drain(load, add_ons, templates, i)),
        load.schedule(BUNDLES_PER_SECOND, |i, at| load.timed("ConfigMap patch", at, add_ons.change_bundle(i))),
        join_all(requests),
        load.churn(options.churn),
        load.relist(options.relist, watches),
        load.observe(|| 0),
        maintenance,
        usage,
    );

    let ((after, machine_after), errors) = (usage?, load.errors.count());
    results.add("Errors", count(errors));
    report.check("load", if errors == 0 { Ok(()) } else { Err(anyhow!("{errors} errors")) });
    let gap = load.longest_lease_gap();
    results.add("Longest time without a node's lease renewal", format!("{gap:.1?}"));
    report.check("leases", if gap < LEASE_DURATION { Ok(()) } else { Err(anyhow!("a node has lost its lease")) });
    results.add("Longest list of all pods", format!("{} s", figure(lists.into_iter().reduce(f64::max))));
    if let Some((bytes, restarts, late)) = report.check("maintenance", maintained) {
        results.add("etcd's snapshot", format!("{} MiB", count((bytes >> 20) as usize)));
        let late = if late.is_zero() { String::new() } else { format!(", ending {late:.0?} after the load") };
        results.add("Restart to ready", format!("{} s{late}", restarts.join(", ")));
    }
    let [replicas, members, machine] =
        [after.cpu - before.cpu, after.etcd_cpu - before.etcd_cpu, machine_after - machine_before];
    results.add("CPU", format!("replicas {replicas:.1?}, etcd {members:.1?}, machine {machine:.1?}"));
    results.add("Requests to etcd", figure(after.etcd_requests - before.etcd_requests));
    results
        .add("Highest RSS of a replica", format!("{} MiB", figure(rss.iter().map(|(_, rss)| *rss).reduce(f64::max))));
    print_latencies(load, results);
    Ok(())
}

/// Evicts all pods of a node at once, as `kubectl drain` does, and replaces them. They share one disruption budget.
async fn drain(load: &Load<'_>, add_ons: &AddOns<'_>, templates: &[Template], i: usize) -> Option<()> {
    let cluster = load.cluster;
    let node = i % (0..cluster.kubelets.len()).take_while(|node| namespace_of(*node) == namespace_of(0)).count();
    let healthy = cluster.pods.len();
    // As the disruption controller would write it.
    let status = json!({"status": {"observedGeneration": 1, "disruptedPods": null, "disruptionsAllowed": healthy - 1,
        "currentHealthy": healthy, "desiredHealthy": 1, "expectedPods": healthy}});
    let renewed = cluster.admin.call(&Request::patch(format!("{BUDGETS}/all/status"), &status)).await;
    renewed.inspect_err(|error| load.errors.record("disruption budget", error)).ok()?;
    let pods = cluster.pods.iter().filter_map(|pod| pod.try_lock().ok()).filter(|pod| pod.node == node);
    join_all(pods.map(async |mut pod| {
        let old = pod.clone();
        load.timed("Eviction", Instant::now(), add_ons.evict(&old)).await?;
        *pod = load.start_pod(templates, &old, Instant::now(), STEP).await?;
        load.timed("Pod delete", Instant::now(), cluster.remove_pod(&old)).await
    }))
    .await;
    Some(())
}
