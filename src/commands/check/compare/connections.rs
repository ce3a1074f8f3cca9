//! Checks that our server reaches the cluster's identity providers and a kubelet.

use std::collections::BTreeSet;

use apimachinery::{Value, meta::Status};
use assembly::chain::trial::TrialServer;
use configuration::config::Config;
use tokio::time::sleep;

use super::{
    items,
    report::{Area, Report},
    servers::{ATTEMPTS, PAUSE, Request, Servers, Side, each, is_unavailable},
    text,
};
use crate::commands::check::report::counted;

const AREA: Area = Area::Connections;
/// The nodes that are tried until the Go server reaches one.
const NODES: usize = 3;
const OF_KUBELET: &str = "Check the --kubelet-* flags and the kubelet's certificate. With an empty \
    --kubelet-certificate-authority=, it is not verified, as on the Go server.";

pub(super) async fn check(servers: &Servers, ours: &TrialServer, config: &Config, report: &mut Report) {
    if let Some(issuers) = &ours.issuers {
        let urls =
            config.authentication.identity_providers.config.jwt.iter().map(|provider| provider.issuer.url.as_str());
        let probe = async |url: &str| retried(async || issuers.probe(url).await).await;
        let mut reached = 0;
        for outcome in each("calling identity providers", urls, probe).await {
            match outcome {
                Ok(()) => reached += 1,
                // Nothing shows whether the Go server reaches it.
                Err(it) => report.failed(AREA, "identity provider not reached", format!("{}: {}", it.issuer, it.why)),
            }
        }
        report.equal(AREA, reached, counted(reached, "identity provider"));
    }
    if let Err(status) = kubelet(servers, config, report).await {
        report.failed(AREA, "a kubelet", status.message);
    }
}

pub(super) async fn retried<E>(probe: impl AsyncFn() -> Result<(), E>) -> Result<(), E> {
    for _ in 1..ATTEMPTS {
        if probe().await.is_ok() {
            return Ok(());
        }
        sleep(PAUSE).await;
    }
    probe().await
}

/// Reads one byte of a running pod's log, which takes the kubelet's authentication and authorization.
async fn kubelet(servers: &Servers, config: &Config, report: &mut Report) -> Result<(), Status> {
    // Our server has no CA then, so it verifies nothing. After a real start, it would.
    let generates_ca = config.authentication.client_ca.is_none() && !config.data_dir.join("pki/ca.crt").exists();
    let mut pods = servers.list(Side::Ours, "/api/v1/pods", "fieldSelector=status.phase%3DRunning&");
    let (mut nodes, mut why) = (BTreeSet::new(), "no pod is running".to_owned());
    while nodes.len() < NODES
        && let Some(pod) = pods.next().await?
    {
        let node = text(&pod, &["spec", "nodeName"]);
        if nodes.contains(node) || pod.at(&["metadata", "deletionTimestamp"]).is_some() {
            continue;
        }
        nodes.insert(node.to_owned());
        // Ours goes first, so that a pod which is deleted in between fails on the Go server too.
        let request = log_request(&pod);
        match (servers.raw(Side::Ours, &request).await, servers.raw(Side::Go, &request).await) {
            (Ok(_), _) if generates_ca && config.kubelet.uses_client_ca => {
                report.differs(AREA, "a newly generated CA would not verify the kubelet", node, OF_KUBELET);
            }
            (Ok(_), _) => report.equal(AREA, 1, format!("the kubelet of {node}")),
            (Err(status), Ok(_)) | (Err(_), Err(status)) if is_unavailable(&status) => return Err(status),
            (Err(status), Ok(_)) => {
                report.differs(AREA, "kubelet not reached", format!("{node}: {}", status.message), OF_KUBELET);
            }
            (Err(_), Err(status)) => {
                why = format!("the Go server gets no log from {node} either: {}", status.message);
                continue;
            }
        }
        return Ok(());
    }
    report.skipped(AREA, "a kubelet", why);
    Ok(())
}

fn log_request(pod: &Value) -> Request {
    let [namespace, name] = ["namespace", "name"].map(|member| text(pod, &["metadata", member]));
    let container = items(pod, &["spec", "containers"]).first().map_or("", |container| text(container, &["name"]));
    Request::get(format!(
        "/api/v1/namespaces/{namespace}/pods/{name}/log?container={container}&tailLines=1&limitBytes=1"
    ))
}
