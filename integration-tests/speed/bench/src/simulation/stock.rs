//! The stock server, etcd, controller manager and scheduler. The kubelets are fakes inside the benchmark's process.

use std::{
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
};

use anyhow::{Context as _, Result};
use serde_json::Value;
use tokio::task::JoinSet;

use crate::{
    client::{Client, Request},
    etcd::Etcd,
    load::Limit,
    objects::{encode, node, pod::Pod},
    process::Process,
    server::{Server, Target},
    watch::Changes,
};

/// Rate limits would stretch a measurement, and add the processes' idle work to it.
const FLAGS: [&str; 4] = ["--leader-elect=false", "--secure-port=0", "--kube-api-qps=5000", "--kube-api-burst=5000"];
/// The fake kubelets renew no leases.
const MANAGER_FLAGS: [&str; 3] =
    ["--node-monitor-grace-period=1h", "--root-ca-file=ca.crt", "--service-account-private-key-file=sa.key"];
const PODS_TO_START: &str = "spec.nodeName!%3D,status.phase%3DPending";

pub(super) struct Stock {
    pub(super) admin: Arc<Client>,
    pub(super) kubeconfig: PathBuf,
    _kubelets: JoinSet<()>,
    manager: Process,
    scheduler: Process,
    // Last, because it owns the directory.
    server: Server,
}

impl Stock {
    /// Starts all four programs. The controller manager and the scheduler are those beside the Go server.
    pub(super) async fn start(target: &Target, nodes: usize) -> Result<Self> {
        let server = Server::start(target).await?;
        let (admin, kubeconfig) = (server.admin()?, server.write_kubeconfig()?);
        let register = async |number| {
            admin.call(&Request::create("/api/v1/nodes", encode(&node::registration(number))?)).await.map(drop)
        };
        Limit::count(nodes).drive(register).await?;

        let spawn = |name: &str, flags: &[&str]| {
            let program = Path::new(target.command.last().context("no program")?).with_file_name(name);
            let mut command = Command::new(program);
            command.arg("--kubeconfig").arg(&kubeconfig).args(FLAGS).args(flags).current_dir(server.directory());
            Process::spawn(&mut command, Some(&server.directory().join(format!("{name}.log"))))
        };
        let (manager, scheduler) = (spawn("kube-controller-manager", &MANAGER_FLAGS)?, spawn("kube-scheduler", &[])?);

        let kubelet = server.client("kubelet", "kubelets", &["system:masters"])?;
        let pods = Changes::open(&kubelet, "/api/v1/pods", PODS_TO_START).await?;
        let mut kubelets = JoinSet::new();
        kubelets.spawn(async move {
            let Err(error) = start_pods(kubelet, pods).await;
            eprintln!("the fake kubelets stopped: {error:#}");
        });
        Ok(Stock { admin, kubeconfig, _kubelets: kubelets, manager, scheduler, server })
    }

    pub(super) fn processes(&self) -> Vec<&Process> {
        [&self.server.process, &self.manager, &self.scheduler]
            .into_iter()
            .chain(self.server.etcd().into_iter().flat_map(Etcd::processes))
            .collect()
    }
}

/// Does the least that kubelets can ask of a control plane: one watch for all nodes, and one write for each pod.
async fn start_pods(kubelet: Arc<Client>, mut pods: Changes) -> Result<!> {
    let (mut writes, mut number) = (JoinSet::new(), 0);
    loop {
        number += 1;
        let (request, kubelet) = (started(&pods.next().await?, number)?, kubelet.clone());
        writes.spawn(async move { kubelet.call(&request).await });
        while let Some(written) = writes.try_join_next() {
            written??;
        }
    }
}

/// Returns the request that reports a pod as running and ready.
fn started(pod: &Value, number: usize) -> Result<Request> {
    let text = |pointer| pod.pointer(pointer).and_then(Value::as_str).with_context(|| format!("no {pointer} in a pod"));
    let (namespace, name) = (text("/metadata/namespace")?, text("/metadata/name")?);
    let node = text("/spec/nodeName")?.trim_start_matches("node-").parse()?;
    let uid = text("/metadata/uid")?.to_owned();
    let mut patch = Pod { number, workload: 0, namespace: namespace.to_owned(), node, uid, ready: true }.started();
    patch["status"]["containerStatuses"][0]["name"] = text("/spec/containers/0/name")?.into();
    Ok(Request::patch(format!("/api/v1/namespaces/{namespace}/pods/{name}/status"), &patch))
}
