//! Sends probes, which always go to 127.0.0.1.

use std::{net::Ipv4Addr, time::Duration};

use anyhow::{Context as _, Result, anyhow, ensure};
use apimachinery::{
    Value,
    fields::{items, text},
};
use http::Request;
use outbound::HttpsClient;
use tokio::net::TcpStream;

/// Returns the number or name of a probe's port.
pub(crate) fn port_of(probe: &Value) -> Option<&Value> {
    ["httpGet", "tcpSocket", "grpc"].iter().find_map(|kind| probe.at(&[kind, "port"]))
}

/// Returns how a probe falls short of a kubelet's, if it does.
pub(crate) fn shortfall(probe: &Value) -> Option<&'static str> {
    // The command is meant for the image's files, and could harm the machine's.
    let exec = probe.get("exec").map(|_| "counts as passing, because its command is not run");
    exec.or(probe.get("grpc").map(|_| "only connects, and makes no gRPC call"))
}

/// Sends a probe to a local port, within its timeout.
pub(crate) async fn send(client: &HttpsClient, probe: &Value, port: Option<u16>) -> Result<()> {
    if probe.get("exec").is_some() {
        return Ok(());
    }
    let port = port.context("the container has no port of that name")?;
    let timeout = Duration::from_secs(probe.get("timeoutSeconds").and_then(Value::as_i64).unwrap_or(1).unsigned_abs());
    let answer = tokio::time::timeout(timeout, attempt(client, probe, port)).await;
    answer.map_err(|_| anyhow!("port {port}: no answer within {timeout:?}"))?
}

async fn attempt(client: &HttpsClient, probe: &Value, port: u16) -> Result<()> {
    let Some(get) = probe.get("httpGet") else {
        return TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.map(drop).with_context(|| format!("port {port}"));
    };
    let (scheme, path) = (text(get, &["scheme"]).to_lowercase(), text(get, &["path"]).trim_start_matches('/'));
    let url = format!("{scheme}://127.0.0.1:{port}/{path}");
    let mut request = Request::get(&url).header("connection", "close");
    for header in items(get, &["httpHeaders"]) {
        request = request.header(text(header, &["name"]), text(header, &["value"]).as_bytes());
    }
    let response = client.request(request.body(outbound::full(""))?).await;
    let status = response.map_err(|error| anyhow!("{url}: {}", outbound::root_cause(&error)))?.status();
    ensure!(status.is_success() || status.is_redirection(), "{url}: {status}");
    Ok(())
}
