//! The readiness probe, which always goes to 127.0.0.1.

use std::{net::Ipv4Addr, time::Duration};

use anyhow::{Context as _, Result, anyhow, ensure};
use apimachinery::Value;
use http::Request;
use outbound::HttpsClient;
use tokio::{net::TcpStream, time::Instant};

use crate::{
    api::{items, text},
    options::RunAs,
    workload::Container,
};

/// The time between two probes of a program that is ready. One that is not is probed as often as it is asked.
const PERIOD: Duration = Duration::from_secs(1);

pub(crate) struct Prober {
    client: HttpsClient,
    /// When the probe last passed, unless the program has lost its readiness since.
    passed: Option<Instant>,
    failures: u32,
}

impl Prober {
    pub(crate) fn new() -> Result<Self> {
        Ok(Prober { client: outbound::plain_client(None)?, passed: None, failures: 0 })
    }

    /// Fails with the reason for which the program is not ready.
    pub(crate) async fn check(&mut self, container: &Container, options: &RunAs) -> Result<()> {
        let is_due = self.passed.is_none_or(|passed| passed.elapsed() >= PERIOD * (self.failures + 1));
        let Some(probe) = container.spec.get("readinessProbe").filter(|_| is_due) else { return Ok(()) };
        let setting = |name| probe.get(name).and_then(Value::as_i64).unwrap_or(1).unsigned_abs();
        let attempt =
            tokio::time::timeout(Duration::from_secs(setting("timeoutSeconds")), self.send(probe, container, options));
        let result = attempt.await.unwrap_or_else(|late| Err(late.into()));
        (self.passed, self.failures) = match self.passed {
            _ if result.is_ok() => (Some(Instant::now()), 0),
            Some(passed) if u64::from(self.failures + 1) < setting("failureThreshold") => {
                (Some(passed), self.failures + 1)
            }
            _ => (None, 0),
        };
        if self.passed.is_some() { Ok(()) } else { result.context("the readiness probe fails") }
    }

    /// A gRPC probe only connects, and an `exec` probe passes.
    async fn send(&self, probe: &Value, container: &Container, options: &RunAs) -> Result<()> {
        let Some(port) = ["httpGet", "tcpSocket", "grpc"].iter().find_map(|kind| probe.at(&[kind, "port"])) else {
            return Ok(());
        };
        let port = options.local_port(container.port(port).context("the container has no port of that name")?);
        let Some(get) = probe.get("httpGet") else {
            return TcpStream::connect((Ipv4Addr::LOCALHOST, port))
                .await
                .map(drop)
                .with_context(|| format!("port {port}"));
        };
        let (scheme, path) = (text(get, &["scheme"]).to_lowercase(), text(get, &["path"]).trim_start_matches('/'));
        let url = format!("{scheme}://127.0.0.1:{port}/{path}");
        let mut request = Request::get(&url).header("connection", "close");
        for header in items(get, &["httpHeaders"]) {
            request = request.header(text(header, &["name"]), text(header, &["value"]));
        }
        let response = self.client.request(request.body(outbound::full(""))?).await;
        let status = response.map_err(|error| anyhow!("{url}: {}", outbound::root_cause(&error)))?.status();
        ensure!(status.is_success() || status.is_redirection(), "{url}: {status}");
        Ok(())
    }
}
