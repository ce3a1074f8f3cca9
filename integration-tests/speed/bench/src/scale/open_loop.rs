//! An open loop: requests start on schedule, whether or not earlier ones have been answered.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow};
use futures_util::{StreamExt as _, stream};
use serde_json::json;
use tokio::time::sleep_until;

use super::{MAX_PENDING, percentiles};
use crate::{
    churn,
    client::Request,
    cluster::{Cluster, PODS},
    objects::pod::{Pod, Template},
    watch::{self, Failures, Start, Watches},
};

/// How often a kubelet reports a status that has not changed.
const NODE_STATUS_PERIOD: f64 = 300.0;

pub(super) struct Load<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) start: Instant,
    pub(super) end: Instant,
    /// Milliseconds from each request's intended start to its response, and whether it failed, by the kind of request.
    pub(super) outcomes: RefCell<BTreeMap<&'static str, Vec<(f64, bool)>>>,
    /// The milliseconds for all kinds, since the last progress line.
    recent: RefCell<Vec<f64>>,
    pub(super) errors: Failures,
    /// When each node last renewed its lease, and the longest time between two renewals.
    renewed: Vec<Cell<Instant>>,
    longest_gap: Cell<Duration>,
}

impl<'a> Load<'a> {
    /// Starts the clock of a load of this length.
    pub(super) fn new(cluster: &'a Cluster, length: Duration) -> Self {
        let (start, (outcomes, recent, errors, longest_gap)) = (Instant::now(), Default::default());
        let renewed = vec![Cell::new(start); cluster.kubelets.len()];
        Load { cluster, start, end: start + length, outcomes, recent, errors, renewed, longest_gap }
    }

    /// Returns the longest time for which a node did not renew its lease, once the load has ended.
    pub(super) fn longest_lease_gap(&self) -> Duration {
        self.renewed.iter().map(|last| self.end - last.get()).fold(self.longest_gap.get(), Duration::max)
    }

    /// Starts `action` `rate` times a second, with its number and intended start.
    pub(super) async fn schedule<F: Future<Output = Option<()>>>(
        &self,
        rate: f64,
        action: impl Fn(usize, Instant) -> F,
    ) {
        let times = (0..).map(|i: usize| (i, self.start + Duration::from_secs_f64(i as f64 / rate)));
        let times = times.take_while(|(_, at)| *at < self.end);
        let due = stream::iter(times.clone()).then(|(i, at)| async move {
            sleep_until(at.into()).await;
            (i, at)
        });
        // A server that is far behind does not get to work off its backlog.
        let due = due.take_until(sleep_until((self.end + Duration::from_secs(5)).into()));
        let started = due.map(|(i, at)| action(i, at)).buffer_unordered(MAX_PENDING).count().await;
        times.skip(started).for_each(|_| self.errors.record("backlog", &anyhow!("a request was never sent")));
    }

    /// Makes a request no earlier than `at`, and records its latency from then.
    pub(super) async fn timed<T>(
        &self,
        kind: &'static str,
        at: Instant,
        request: impl Future<Output = Result<T>>,
    ) -> Option<T> {
        if at > Instant::now() {
            sleep_until(at.into()).await;
        }
        let result = request.await;
        let millis = at.elapsed().as_secs_f64() * 1e3;
        self.outcomes.borrow_mut().entry(kind).or_default().push((millis, result.is_err()));
        self.recent.borrow_mut().push(millis);
        result.inspect_err(|error| self.errors.record(kind, error)).ok()
    }

    /// Renews the nodes' leases, this many a second, and reports their statuses.
    pub(super) async fn heartbeats(&self, lease_rate: u32) {
        let (cluster, nodes) = (self.cluster, self.cluster.kubelets.len());
        let renew = |i: usize, at| async move {
            self.timed("Lease renewal", at, cluster.renew_lease(i % nodes)).await?;
            let gap = self.renewed[i % nodes].replace(Instant::now()).elapsed();
            self.longest_gap.set(self.longest_gap.get().max(gap));
            Some(())
        };
        let report = |i, at| self.timed("Node status patch", at, cluster.report_node_status(i % nodes));
        tokio::join!(self.schedule(lease_rate.into(), renew), self.schedule(nodes as f64 / NODE_STATUS_PERIOD, report));
    }

    /// Replaces a pod as a rollout does, so that the number of pods stays the same.
    pub(super) async fn replace_pod(
        &self,
        templates: &[Template],
        i: usize,
        at: Instant,
        step: Duration,
    ) -> Option<()> {
        let cluster = self.cluster;
        let slot = &cluster.pods[i % cluster.pods.len()];
        // The wait for a pod that is being drained is no latency of this create.
        let (mut pod, at) = match slot.try_lock() {
            Ok(pod) => (pod, at),
            Err(_) => (slot.lock().await, Instant::now()),
        };
        let old = pod.clone();
        *pod = self.start_pod(templates, &old, at, step).await?;
        let graceful = Request::delete(old.path(), &json!({}));
        self.timed("Pod delete", at + 3 * step, cluster.write(&cluster.replica_sets, &graceful)).await?;
        self.timed("Pod delete", at + 4 * step, cluster.remove_pod(&old)).await
    }

    /// Creates, binds and starts a pod like `old`.
    pub(super) async fn start_pod(
        &self,
        templates: &[Template],
        old: &Pod,
        at: Instant,
        step: Duration,
    ) -> Option<Pod> {
        let cluster = self.cluster;
        let pod = self.timed("Pod create", at, cluster.create_pod(&templates[old.workload], old.node)).await?;
        self.timed("Binding", at + step, cluster.bind(&pod)).await?;
        self.timed("Pod status patch", at + 2 * step, cluster.patch_pod(&pod, &pod.started())).await?;
        Some(pod)
    }

    /// Lets a client come and go in each period of this many seconds.
    pub(super) async fn churn(&self, seconds: Option<u32>) {
        let Some(period) = seconds.map(|seconds| Duration::from_secs(seconds.into())) else { return };
        let visit = |i, _| async move {
            churn::visit(self.cluster, i, period).await.inspect_err(|error| self.errors.record("churn", error)).ok()
        };
        self.schedule(period.as_secs_f64().recip(), visit).await;
    }

    /// Lists all pods and watches from there, once in each period. Returns the seconds that the lists took.
    pub(super) async fn relist(&self, period: Duration, counted_with: &Watches) -> Vec<f64> {
        let (client, mut seconds) = (&self.cluster.controller_manager, Vec::new());
        while Instant::now() < self.end {
            let (start, mut watch) = (Instant::now(), counted_with.sharing_counts());
            match watch::list(client, PODS).await {
                Ok((_, version)) => watch.add(client, PODS, Start::At(version)),
                Err(error) => self.errors.record("relist", &error),
            }
            seconds.push(start.elapsed().as_secs_f64());
            sleep_until(self.end.min(start + period).into()).await;
        }
        seconds
    }

    /// Samples the server's RSS, and prints progress. Returns minutes and MiB.
    pub(super) async fn observe(&self, ended: impl Fn() -> usize) -> Vec<(f64, f64)> {
        let mut samples = Vec::new();
        for i in 1..=300_u32 {
            sleep_until((self.start + (self.end - self.start) * i / 300).into()).await;
            let Ok(rss) = self.cluster.server.rss().inspect_err(|error| self.errors.record("RSS", error)) else {
                break;
            };
            samples.push((self.start.elapsed().as_secs_f64() / 60.0, rss));
            if i.is_multiple_of(10) {
                let [_, p50, p99, max] = percentiles(self.recent.take());
                let (time, errors, ended) = (self.start.elapsed(), self.errors.count(), ended());
                let latency = format!("p50 {p50} p99 {p99} max {max} ms");
                eprintln!("{time:.0?}: RSS {rss:.0} MiB, {latency}, {errors} errors, {ended} watches ended");
            }
        }
        samples
    }
}
