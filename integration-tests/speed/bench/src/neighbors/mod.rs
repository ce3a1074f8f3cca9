//! `bench neighbors`: what a greedy or slow party costs the others, and whether the server recovers from it.

mod bystanders;
mod floods;
mod paused;
mod peer;
mod webhooks;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use tokio::time::sleep;

use self::floods::Flood;
use crate::{
    client::{Client, Request},
    options::Options,
    process,
    report::{Report, figure, table},
    server::{Server, Target},
};

/// The namespace of the party that disturbs.
const NAMESPACE: &str = "/api/v1/namespaces/default";
const TARGETS: [&str; 3] = ["embedded", "etcd", "go"];

#[derive(Clone, Copy)]
enum Party {
    Flood(Flood),
    PausedWatches,
    PausedLogs,
    WebhookStall,
    SlowHandshake,
    SilentDns,
    QueuedUploads,
}

const ROWS: [(&str, Party); 13] = [
    ("gets", Party::Flood(Flood::Gets)),
    ("cel", Party::Flood(Flood::Cel)),
    ("lists", Party::Flood(Flood::Lists)),
    ("gzip", Party::Flood(Flood::Gzip)),
    ("tables", Party::Flood(Flood::Tables)),
    ("yaml", Party::Flood(Flood::Yaml)),
    ("watches", Party::Flood(Flood::Watches)),
    ("paused-watches", Party::PausedWatches),
    ("paused-logs", Party::PausedLogs),
    ("webhook-stall", Party::WebhookStall),
    ("slow-handshake", Party::SlowHandshake),
    ("silent-dns", Party::SilentDns),
    ("queued-uploads", Party::QueuedUploads),
];

/// What a party itself has seen.
struct Outcome {
    summary: String,
    is_good: bool,
}

pub(crate) async fn run(options: &Options, report: &Report) -> Result<()> {
    options.check_parts(&[&ROWS.map(|(name, _)| name)[..], &["floods", "slow"], &TARGETS].concat())?;
    options.print_versions()?;
    let (mut targets, parts): (Vec<&str>, Vec<&str>) =
        options.operands.iter().map(String::as_str).partition(|operand| TARGETS.contains(operand));
    if targets.is_empty() {
        targets.extend(TARGETS.into_iter().filter(|name| *name != "go" || options.go.is_some()));
    }
    let mut rows = Vec::new();
    for (name, party) in ROWS {
        let group = if matches!(party, Party::Flood(_)) { "floods" } else { "slow" };
        if !(parts.is_empty() || parts.contains(&name) || parts.contains(&group)) {
            continue;
        }
        for target in &targets {
            let (is_go, target) = (*target == "go", options.named(target)?);
            let label = format!("{name} | {}", target.title);
            let Some((cells, verdict)) = report.check(&label, measure(party, target, is_go, options).await) else {
                continue;
            };
            eprintln!("{label} | {}", cells.join(" | "));
            if !is_go {
                report.check(&label, verdict);
            }
            rows.push([vec![label], cells].concat());
        }
    }
    println!("A bystander's cell has its median and its longest wait in ms.\n");
    let others = ["Party", "Server", "Leader", "Tenant", "Probe", "Failures"];
    table(&[&others[..], &["Peak MiB", "Recovery, s", "The party itself"]].concat(), rows);
    Ok(())
}

/// Lets a party disturb a new server. Returns the cells of its row, and whether the server has passed.
async fn measure(party: Party, target: Target, is_go: bool, options: &Options) -> Result<(Vec<String>, Result<()>)> {
    let scene = &Scene::start(party, target, is_go).await?;
    if let Party::Flood(flood) = party {
        flood.prepare(scene, options.count.unwrap_or(1000)).await?;
    }
    // The threads of the start have ended by then.
    let normal = Condition::observe(scene, Duration::from_secs(2)).await?;
    ensure!(normal.failures == 0, "a bystander failed before the party began");
    let disturbance = async {
        match party {
            Party::Flood(flood) => flood.run(scene, options.in_flight, options.time).await,
            Party::PausedWatches => paused::watches(scene, options.count.unwrap_or(100)).await,
            Party::PausedLogs => paused::logs(scene, options.count.unwrap_or(4)).await,
            Party::WebhookStall => webhooks::stall(scene).await,
            Party::SlowHandshake => webhooks::slow_handshake(scene).await,
            Party::SilentDns => webhooks::silent_dns(scene, options.time).await,
            Party::QueuedUploads => webhooks::queued_uploads(scene).await,
        }
    };
    let ((outcome, ended), waits) = bystanders::beside(scene, async { (disturbance.await, Instant::now()) }).await?;
    let outcome = outcome?;
    let mut failures: usize = waits.iter().map(|waits| waits.failures).sum();
    let (recovery, last) = loop {
        let after = ended.elapsed();
        let now = Condition::observe(scene, Duration::from_secs(1)).await?;
        failures += now.failures;
        if now.is_like(&normal) {
            break (Some(after.as_secs_f64()), now);
        }
        if ended.elapsed() > options.recovery {
            break (None, now);
        }
    };
    let peak = process::memory(scene.server.process.id(), "VmHWM")?;
    let verdict = || {
        ensure!(outcome.is_good, "{}", outcome.summary);
        ensure!(failures == 0, "{failures} requests of bystanders failed");
        ensure!(peak <= unit_memory()?, "{peak:.0} MiB exceed the unit's limit");
        ensure!(recovery.is_some(), "no recovery: {last:.1?}, and before {normal:.1?}");
        Ok(())
    };
    let mut cells = waits.map(|waits| format!("{} / {}", figure(waits.median()), figure(waits.longest()))).to_vec();
    let recovered = recovery.map_or(format!("over {}", options.recovery.as_secs()), |after| format!("{after:.0}"));
    cells.extend([failures.to_string(), figure(peak), recovered, outcome.summary.clone()]);
    Ok((cells, verdict()))
}

/// Returns the memory limit of the packaged systemd unit, in MiB.
fn unit_memory() -> Result<f64> {
    let unit = include_str!("../../../../../deploy/systemd/kube-apiserver@.service");
    let limit = unit.lines().find_map(|line| line.strip_prefix("MemoryMax=")?.strip_suffix('M'));
    Ok(limit.context("the unit has no MemoryMax in MiB")?.parse()?)
}

/// A server whose tenants may do anything, but are subject to flow control.
struct Scene {
    admin: Arc<Client>,
    server: Server,
    is_go: bool,
}

impl Scene {
    async fn start(party: Party, mut target: Target, is_go: bool) -> Result<Self> {
        target.flags.push("--enable-aggregator-routing=true".to_owned());
        if is_go {
            // By default, it takes up to two minutes to learn how many seats a list needs.
            target.flags.push("--etcd-count-metric-poll-period=2s".to_owned());
        } else {
            target.command.splice(..0, ["env".to_owned(), format!("GOMEMLIMIT={}MiB", unit_memory()?)]);
        }
        if let Party::SilentDns = party {
            target.command.splice(..0, webhooks::with_own_name_servers());
        }
        let server = Server::start(&target).await?;
        let scene = Scene { admin: server.admin()?, server, is_go };
        let binding = json!({"metadata": {"name": "tenants"}, "subjects": [{"kind": "Group", "name": "tenants"}],
            "roleRef": {"kind": "ClusterRole", "name": "cluster-admin"}});
        scene.create("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", &binding).await?;
        scene.tenant("party")?.eventually(&Request::get(NAMESPACE)).await?;
        bystanders::prepare(&scene).await?;
        Ok(scene)
    }

    /// Returns a client with a connection of its own.
    fn tenant(&self, name: &str) -> Result<Arc<Client>> {
        self.server.client("tenant", name, &["tenants"])
    }

    async fn create(&self, path: &str, object: &Value) -> Result<()> {
        self.admin.call(&Request::create_json(path, object)).await.map(drop)
    }
}

/// What must return to normal.
#[derive(Debug)]
struct Condition {
    median_ms: [f64; 3],
    failures: usize,
    /// `None` for Go, whose runtime never ends a thread.
    threads: Option<usize>,
    descriptors: usize,
}

impl Condition {
    async fn observe(scene: &Scene, time: Duration) -> Result<Self> {
        let ((), waits) = bystanders::beside(scene, sleep(time)).await?;
        let process = &scene.server.process;
        Ok(Condition {
            failures: waits.iter().map(|waits| waits.failures).sum(),
            median_ms: waits.map(|waits| waits.median()),
            threads: if scene.is_go { None } else { Some(process.count("task")?) },
            descriptors: process.count("fd")?,
        })
    }

    /// The margins allow for noise, for background work, and for the bystanders' own connections.
    fn is_like(&self, normal: &Condition) -> bool {
        self.failures == 0
            && self.median_ms.iter().zip(normal.median_ms).all(|(now, normal)| *now <= 2.0 * normal + 2.0)
            && self.threads <= normal.threads.map(|threads| threads + 3)
            && self.descriptors <= normal.descriptors + 3
    }
}

/// Returns about `length` characters of base64 that have nothing in common with those of another seed.
fn noise(seed: usize, length: usize) -> String {
    let mut state = (seed as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let mut bytes = Vec::new();
    for _ in 0..length * 3 / 32 {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        bytes.extend_from_slice(&state.to_le_bytes());
    }
    STANDARD.encode(bytes)
}
