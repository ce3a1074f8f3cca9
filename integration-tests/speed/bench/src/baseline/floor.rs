//! The floor of each operation: its requests are recorded on the real server, and repeated on the baseline.

use std::{collections::HashMap, sync::Arc, time::Instant};

use anyhow::{Context as _, Result};
use bytes::Bytes;
use rustix::process::Signal;

use super::Baseline;
use crate::{
    client::{Client, Exchange, Request, record},
    cluster::{Cluster, PODS},
    load::Limit,
    operation::{Cost, Operation},
    options::Options,
    watch::{self, Start, Watches},
};

/// The recorded traffic of all operations, and the stopped cluster that has its certificates.
pub(crate) struct Floor {
    cluster: Cluster,
    recordings: Vec<(Operation, Recording)>,
}

struct Recording {
    exchanges: Vec<Exchange>,
    /// The watch event that a write causes, if the controller watches its resource.
    event: Option<Bytes>,
}

impl Floor {
    /// Records each operation on the embedded store, with one request for each node.
    pub(crate) async fn record(options: &Options) -> Result<Self> {
        let cluster = Cluster::start(&options.named("embedded")?, options.nodes, options.pods).await?;
        let mut recordings = Vec::new();
        for operation in Operation::ALL {
            let recording = Recording::of(operation, &cluster, Limit::count(options.nodes)).await;
            recordings.push((operation, recording.with_context(|| format!("cannot record {}", operation.name()))?));
        }
        cluster.server.process.stop(Signal::TERM).await?;
        Ok(Floor { cluster, recordings })
    }

    /// Measures an operation on a new baseline.
    pub(crate) async fn measure(&self, operation: Operation, limit: Limit) -> Result<Cost> {
        let (_, recording) = self.recordings.iter().find(|(of, _)| *of == operation).context("no recording")?;
        let Recording { exchanges, event } = recording;
        let response = &exchanges.last().context("no request was recorded")?.response;
        let baseline = Baseline::start(&self.cluster.server, response, event.as_ref().unwrap_or(response)).await?;
        let mut connections: HashMap<usize, Arc<Client>> = HashMap::new();
        for exchange in exchanges {
            connections.entry(exchange.connection).or_insert_with(|| exchange.client.at(baseline.port));
        }
        let mut watches = Watches::default();
        if event.is_some() {
            watches.add(&self.cluster.controller_manager.at(baseline.port), PODS, Start::Now);
            watches.established().await?;
        }
        let (limit, units) =
            if operation.is_list() { (limit.in_flight(1), self.cluster.pods.len()) } else { (limit, 1) };
        let connections = &connections;
        let send = |i: usize| async move {
            let Exchange { connection, request, .. } = &exchanges[i % exchanges.len()];
            connections[connection].open(request).await?.drain().await.map(drop)
        };
        // Every connection is opened before the measurement.
        let warm = Limit::count(exchanges.len()).drive(send).await? + limit.warm_up().drive(send).await?;
        let (before, start) = (baseline.process.cpu()?, Instant::now());
        let requests = limit.drive(send).await?;
        watches.received(watches.len() * (warm + requests)).await?;
        let units = (requests * units) as f64;
        Ok(Cost {
            per_second: units / start.elapsed().as_secs_f64(),
            cpu_micros: (baseline.process.cpu()? - before).as_secs_f64() * 1e6 / units,
            etcd_cpu_micros: 0.0,
            etcd_requests: 0.0,
        })
    }
}

impl Recording {
    async fn of(operation: Operation, cluster: &Cluster, limit: Limit) -> Result<Self> {
        if operation == Operation::GzipList {
            let exchanges = record(watch::gzip_list(&cluster.controller_manager, PODS)).await?;
            return Ok(Recording { exchanges, event: None });
        }
        if operation.is_list() {
            // A watch-list has the same pods to send as a list.
            let exchanges = record(cluster.controller_manager.call(&Request::get(PODS))).await?;
            return Ok(Recording { exchanges, event: None });
        }
        let prepared = operation.prepare(cluster, limit).await?;
        let run = record(prepared.run(limit));
        let Some(collection) = operation.watched() else { return Ok(Recording { exchanges: run.await?, event: None }) };
        let (exchanges, event) = watch::first_change(&cluster.controller_manager, collection, run).await?;
        Ok(Recording { exchanges, event: Some(event) })
    }
}
