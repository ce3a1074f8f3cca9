//! `bench scale --turnovers`: whether memory stays level while all pods are replaced, and what it is used for.

use std::{
    cell::RefCell,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail, ensure};
use tokio::time::sleep;

use super::{Load, Results, WRITES_PER_POD, connect, draw_memory, list_costs};
use crate::{
    client::Request,
    cluster::Cluster,
    load::Limit,
    objects::pod::Template,
    options::Options,
    process::memory,
    report::{Report, count, figure, median, table},
    watch::Watches,
};

/// The pods that are being replaced at once, at most. A server that cannot keep the rate makes the run longer.
const IN_FLIGHT: usize = 64;
/// The time after which the turnovers count as failed.
const LONGEST: Duration = Duration::from_secs(24 * 3600);
/// The store keeps a revision for 300 seconds, and looks for older ones every 150. The caches keep less.
const HISTORY: Duration = Duration::from_secs(480);
/// The time that the allocator gets to return what is free.
const SETTLING: Duration = Duration::from_secs(10);
const SAMPLE_PERIOD: Duration = Duration::from_secs(2);

/// The columns after the RSS, and their series.
const PARTS: [(&str, &str); 7] = [
    ("Allocated", r#"jemalloc_memory_bytes{state="allocated"}"#),
    ("Watch history", r#"apiserver_storage_memory_bytes{part="watch_history"}"#),
    ("Store history", r#"apiserver_storage_memory_bytes{part="store_history"}"#),
    ("Encodings", r#"apiserver_storage_memory_bytes{part="encodings"}"#),
    ("Bases", r#"apiserver_storage_memory_bytes{part="bases"}"#),
    ("Fragmented", r#"jemalloc_memory_bytes{state="fragmented"}"#),
    ("Allocator's overhead", r#"jemalloc_memory_bytes{state="overhead"}"#),
];

/// The server's memory at one time, in MiB.
struct Sample {
    at: Instant,
    rss: f64,
    /// `None` for those that the server does not export.
    parts: [Option<f64>; PARTS.len()],
}

impl Sample {
    async fn take(cluster: &Cluster) -> Result<Self> {
        let rss = cluster.server.process.rss()?;
        let page = cluster.admin.call(&Request::get("/metrics")).await?;
        let page = String::from_utf8_lossy(&page);
        let bytes = |series| page.lines().find_map(|line| line.strip_prefix(series)?.trim().parse::<f64>().ok());
        Ok(Sample { at: Instant::now(), rss, parts: PARTS.map(|(_, series)| Some(bytes(series)? / 1024.0 / 1024.0)) })
    }
}

/// The table of the memory in each phase.
#[derive(Default)]
struct Phases(Vec<Vec<String>>);

impl Phases {
    /// Adds a row with the medians of the samples, and returns its RSS.
    fn add(&mut self, phase: &str, samples: &[Sample]) -> Option<f64> {
        let rss = median(samples.iter().map(|sample| sample.rss));
        let parts = (0..PARTS.len()).map(|part| median(samples.iter().filter_map(|sample| sample.parts[part])));
        let row: Vec<_> = [phase.to_owned(), figure(rss)].into_iter().chain(parts.map(figure)).collect();
        eprintln!("{}", row.join(" | "));
        self.0.push(row);
        rss
    }

    /// Lists all pods in each way, and adds a row for the idle server.
    async fn add_after_lists(&mut self, phase: &str, cluster: &Cluster) -> Result<Option<f64>> {
        list_costs(cluster, &mut Results::default()).await?;
        sleep(SETTLING).await;
        Ok(self.add(phase, &[Sample::take(cluster).await?]))
    }
}

pub(super) async fn run(
    mut cluster: Cluster,
    kubelets: Watches,
    turnovers: u32,
    options: &Options,
    report: &Report,
    results: &mut Results,
) -> Result<()> {
    let (mut phases, start) = (Phases::default(), Instant::now());
    let load = Load::new(&cluster, LONGEST);
    let (samples, mut medians) = (RefCell::new(Vec::new()), Vec::new());
    let replace = async {
        for turnover in 1..=turnovers {
            let first = samples.borrow().len();
            replace_all(&load, options.pod_rate).await?;
            medians.push(phases.add(&format!("Turnover {turnover}"), &samples.borrow()[first..]));
        }
        anyhow::Ok(())
    };
    let others = async {
        tokio::join!(
            load.heartbeats(options.lease_rate),
            load.churn(options.churn),
            load.relist(options.relist, &kubelets)
        )
    };
    tokio::select! {
        replaced = replace => replaced?,
        failed = observe(&cluster, &samples) => failed?,
        _ = others => bail!("the turnovers did not end within {LONGEST:?}"),
    }
    let (writes, took) = (cluster.pods.len() * (turnovers * WRITES_PER_POD) as usize, start.elapsed());
    results.add("Pod writes", format!("{} in {took:.0?}", count(writes)));
    report.check("load", check(&load, &kubelets));
    if let [.., Some(earlier), _, Some(last)] = medians[..] {
        results.add("Growth of RSS over the last two turnovers", format!("{:.1} %", 100.0 * (last / earlier - 1.0)));
    }

    if let Ok(failed) = tokio::time::timeout(HISTORY, observe(&cluster, &samples)).await {
        failed?;
    }
    let aged = phases.add_after_lists("History expired", &cluster).await?;
    results.add("Peak RSS", format!("{} MiB", figure(memory(cluster.server.process.id(), "VmHWM")?)));

    drop(kubelets);
    cluster.disconnect().await;
    results.add("Restart to ready", format!("{:.1?}", cluster.server.restart_replica(0).await?));
    let _kubelets = connect(&cluster, "All nodes connecting after it", options, report, results).await;
    cluster.start_controller().await?;
    if let Some((aged, restarted)) = aged.zip(phases.add_after_lists("Restarted", &cluster).await?) {
        results.add("RSS with the history expired, against the restarted server", format!("{:.2}", aged / restarted));
    }

    let points = samples.take().into_iter().map(|sample| ((sample.at - start).as_secs_f64() / 60.0, sample.rss));
    draw_memory("turnover-memory", points.collect(), options.target()?.title, report);
    table(&[&["MiB", "RSS"][..], &PARTS.map(|(title, _)| title)].concat(), phases.0);
    Ok(())
}

/// Replaces each pod once, with at most `rate` writes a second.
async fn replace_all(load: &Load<'_>, rate: u32) -> Result<()> {
    let (templates, start) = (&Template::resident(false, load.cluster.variety)?, Instant::now());
    let replace = |i: usize| async move {
        let at = start + Duration::from_secs_f64(i as f64 * f64::from(WRITES_PER_POD) / f64::from(rate));
        load.replace_pod(templates, i, at, Duration::ZERO).await.context("a pod was not replaced")
    };
    Limit::count(load.cluster.pods.len()).in_flight(IN_FLIGHT).drive(replace).await.map(drop)
}

/// Takes samples until that fails.
async fn observe(cluster: &Cluster, samples: &RefCell<Vec<Sample>>) -> Result<()> {
    loop {
        let sample = Sample::take(cluster).await?;
        samples.borrow_mut().push(sample);
        sleep(SAMPLE_PERIOD).await;
    }
}

/// Fails if a request has failed, or the server has ended a watch.
fn check(load: &Load<'_>, kubelets: &Watches) -> Result<()> {
    let watches = load.cluster.controller.iter().chain([kubelets]);
    let (errors, ended) = (load.errors.count(), watches.map(|watches| watches.counts.ended.count()).sum::<usize>());
    ensure!(errors + ended == 0, "{errors} errors, and {ended} watches ended");
    Ok(())
}
