//! Those who must not suffer: a leader that renews its Lease, a tenant that writes a ConfigMap, and a liveness probe.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use anyhow::Result;
use serde_json::json;
use tokio::{runtime::Builder, task::spawn_blocking, time::sleep};

use super::Scene;
use crate::{
    client::{Client, Request},
    objects::{encode, node},
    report::median,
};

const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases";
const MAPS: &str = "/api/v1/namespaces/bystander/configmaps";
const PAUSE: Duration = Duration::from_millis(50);
/// A later answer counts as a failure. The scheduler gives up its leadership after this long.
const DEADLINE: Duration = Duration::from_secs(10);

/// One bystander's requests, of which there is at least one.
#[derive(Default)]
pub(super) struct Waits {
    millis: Vec<f64>,
    pub(super) failures: usize,
}

impl Waits {
    pub(super) fn median(&self) -> f64 {
        median(self.millis.iter().copied()).unwrap_or(f64::NAN)
    }

    pub(super) fn longest(&self) -> f64 {
        self.millis.iter().copied().fold(f64::NAN, f64::max)
    }
}

pub(super) async fn prepare(scene: &Scene) -> Result<()> {
    scene.create("/api/v1/namespaces", &json!({"metadata": {"name": "bystander"}})).await?;
    scene.create(MAPS, &json!({"metadata": {"name": "state"}})).await?;
    let lease = json!({"metadata": {"name": "kube-scheduler"}, "spec": {"holderIdentity": "leader"}});
    scene.admin.eventually(&Request::create_json(LEASES, &lease)).await.map(drop)
}

/// Runs `work`, and returns how long the leader, the tenant and the probe have waited meanwhile.
pub(super) async fn beside<T>(scene: &Scene, work: impl Future<Output = T>) -> Result<(T, [Waits; 3])> {
    let leader = scene.server.client("kube-scheduler", "system:kube-scheduler", &[])?;
    let tenant = scene.tenant("bystander")?;
    let is_over = Arc::new(AtomicBool::new(false));
    let flag = is_over.clone();
    // On a thread of their own, they do not wait for the party's share of the load generator.
    let thread = spawn_blocking(move || {
        anyhow::Ok(Builder::new_current_thread().enable_all().build()?.block_on(run(&leader, &tenant, &flag)))
    });
    // They connect first.
    sleep(2 * PAUSE).await;
    let result = work.await;
    is_over.store(true, Relaxed);
    Ok((result, thread.await??))
}

async fn run(leader: &Client, tenant: &Client, is_over: &AtomicBool) -> [Waits; 3] {
    let path = format!("{LEASES}/kube-scheduler");
    let mut lease = None;
    let renew = async || {
        let current = match lease.take() {
            Some(current) => current,
            None => leader.call(&Request::get(&path)).await?,
        };
        lease = Some(leader.call(&Request::update(&path, node::renewed(&current)?)).await?);
        Ok(())
    };
    let write = async || {
        let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "state"},
            "data": {"at": jiff::Timestamp::now().to_string()}});
        tenant.call(&Request::update(format!("{MAPS}/state"), encode(&map)?)).await.map(drop)
    };
    let probe = async || {
        let answer = async { tenant.open_with_http1("/livez").await?.drain().await };
        tokio::time::timeout(DEADLINE, answer).await?.map(drop)
    };
    tokio::join!(repeat(renew, is_over), repeat(write, is_over), repeat(probe, is_over)).into()
}

async fn repeat(mut request: impl AsyncFnMut() -> Result<()>, is_over: &AtomicBool) -> Waits {
    let mut waits = Waits::default();
    while waits.millis.is_empty() || !is_over.load(Relaxed) {
        let start = Instant::now();
        let result = request().await;
        let waited = start.elapsed();
        waits.millis.push(waited.as_secs_f64() * 1e3);
        if let (Err(error), 0) = (&result, waits.failures) {
            eprintln!("a bystander's request failed: {error:#}");
        }
        waits.failures += usize::from(result.is_err() || waited > DEADLINE);
        sleep(PAUSE).await;
    }
    waits
}
