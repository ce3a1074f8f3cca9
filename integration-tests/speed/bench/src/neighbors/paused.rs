//! Clients that stop reading.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use bytes::Bytes;
use futures_util::stream;
use http::Response;
use http_body_util::StreamBody;
use hyper::body::Frame;
use serde_json::json;
use tokio::time::sleep;

use super::{
    NAMESPACE, Outcome, Scene, noise,
    peer::{PORT, Peers},
};
use crate::{
    client::{Body, Request, TIMEOUT},
    load::Limit,
    report::figure,
};

const WATCHES: usize = 6;
/// Four times the window that the server offers a kubelet.
const LOG_MEBIBYTES: f64 = 16.0;

/// Opens a response on a connection of its own, and reads only its start.
async fn pause(scene: &Scene, path: String) -> Result<Body> {
    let mut body = scene.tenant("party")?.with_window(64 << 10).open(&Request::get(path)).await?;
    ensure!(body.has_more().await?, "the response is empty");
    Ok(body)
}

/// Watches pause in their initial events. After each, all the Secrets, of 1 MiB each, are rewritten.
pub(super) async fn watches(scene: &Scene, count: usize) -> Result<Outcome> {
    let secrets = &format!("{NAMESPACE}/secrets");
    let each = Limit::count(count).in_flight(2);
    let create = |i: usize| async move {
        scene.create(secrets, &json!({"metadata": {"name": format!("s{i}")}, "data": {"a": noise(i, 1 << 20)}})).await
    };
    each.drive(create).await?;
    let mut paused = Vec::new();
    for round in 0..WATCHES {
        paused.push(pause(scene, format!("{secrets}?watch=true&resourceVersion=0")).await?);
        let label = &json!({"metadata": {"labels": {"round": round.to_string()}}});
        let rewrite =
            |i| async move { scene.admin.call(&Request::patch(format!("{secrets}/s{i}"), label)).await.map(drop) };
        each.drive(rewrite).await?;
    }
    // The peak of memory decides.
    Ok(Outcome { summary: format!("{} watches of {count} MiB", paused.len()), is_good: true })
}

/// Readers pause in a log whose kubelet sends each short line as a frame.
pub(super) async fn logs(scene: &Scene, readers: usize) -> Result<Outcome> {
    let sent = Arc::new(AtomicUsize::new(0));
    let counter = sent.clone();
    let line = move || {
        counter.fetch_add(1, Relaxed);
        Ok(Frame::data(Bytes::from_static(b"a line of thirty bytes of log\n")))
    };
    let mut kubelet = Peers::new("h2", Duration::ZERO)?;
    kubelet
        .add(move |_| std::future::ready(Ok(Response::new(StreamBody::new(stream::repeat_with(line.clone()))))))
        .await?;
    let node = json!({"metadata": {"name": "node"}, "status": {"daemonEndpoints": {"kubeletEndpoint": {"Port": PORT}},
        "addresses": [{"type": "InternalIP", "address": kubelet.addresses[0]}]}});
    scene.create("/api/v1/nodes", &node).await?;
    scene.create(&format!("{NAMESPACE}/serviceaccounts"), &json!({"metadata": {"name": "web"}})).await?;
    let pod = json!({"metadata": {"name": "web"},
        "spec": {"nodeName": "node", "serviceAccountName": "web", "containers": [{"name": "web", "image": "web"}]}});
    scene.create(&format!("{NAMESPACE}/pods"), &pod).await?;

    let before = scene.server.process.rss()?;
    let mut paused = Vec::new();
    for _ in 0..readers {
        paused.push(pause(scene, format!("{NAMESPACE}/pods/web/log?follow=true")).await?);
    }
    let start = Instant::now();
    while sent.swap(0, Relaxed) > 0 {
        ensure!(start.elapsed() < TIMEOUT, "the server does not stop reading the log");
        sleep(Duration::from_secs(2)).await;
    }
    let each = (scene.server.process.rss()? - before) / paused.len() as f64;
    Ok(Outcome { summary: format!("{} MiB for each reader", figure(each)), is_good: each < LOG_MEBIBYTES })
}
