//! Keeps the program in the place of the workload's current pod, and tells the cluster how to reach it.

use std::{
    collections::BTreeSet,
    fmt,
    path::{Path, PathBuf},
    pin::Pin,
    process::ExitStatus,
    time::Duration,
};

use anyhow::{Result, ensure};
use apimachinery::{
    Value,
    meta::{LabelSelector, Meta},
    object,
};
use http::Method;
use tokio::{sync::watch, time::Instant};
use tokio_util::sync::CancellationToken;

use crate::{
    api::{Api, escaped, items, text},
    mounts,
    options::RunAs,
    process::Process,
    workload::{Container, Workload},
};

const ANNOTATIONS: [&str; 2] = ["simulation.test/ready", "simulation.test/local-ports"];
/// The probe needs a timer anyway, and one pod's objects are few, so they are polled and not watched.
const INTERVAL: Duration = Duration::from_millis(200);
/// How long the cluster may fail to answer. The program must not outlive a test that was killed.
const OUTAGE: Duration = Duration::from_secs(15);

/// How far a run has come. It displays as one line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Progress {
    /// No pod of the workload runs, so neither does the program.
    #[default]
    NoPod,
    /// The program runs, and is not ready for this reason.
    NotReady(String),
    /// The pod is Ready, and its Services lead to the program, whose volumes are below this directory.
    Ready(PathBuf),
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Progress::NoPod => f.write_str("waiting for a running pod; `kubectl get events` says what it lacks"),
            Progress::NotReady(why) => write!(f, "not ready: {why}"),
            Progress::Ready(root) => write!(f, "ready, with its volumes in {}", root.display()),
        }
    }
}

/// Runs the program until it exits, and returns its status, or until `stop`. It is started again for a pod that
/// replaces its own.
///
/// # Errors
/// The workload or the program is missing, or the cluster is not simulated or does not answer.
pub fn run<'a>(
    kubeconfig: &'a Path,
    options: &'a RunAs,
    progress: &'a watch::Sender<Progress>,
    stop: &'a CancellationToken,
) -> Pin<Box<dyn Future<Output = Result<Option<ExitStatus>>> + Send + 'a>> {
    // Boxed, so that it is compiled here and not in each caller.
    Box::pin(run_to_end(kubeconfig, options, progress, stop))
}

async fn run_to_end(
    kubeconfig: &Path,
    options: &RunAs,
    progress: &watch::Sender<Progress>,
    stop: &CancellationToken,
) -> Result<Option<ExitStatus>> {
    ensure!(!options.command.is_empty(), "there is no program to run");
    if options.mount {
        mounts::check()?;
    }
    let api = Api::new(kubeconfig, &options.namespace)?;
    let workload = Workload::find(&api, options).await?;
    let mut supervisor = Supervisor { api, options, workload, process: None, has_annotated: false };
    let ended = supervisor.supervise(progress, stop).await;
    if let Some(process) = supervisor.process.take() {
        process.stop().await;
    }
    // The cluster may be gone, and the program's own outcome matters more.
    if supervisor.has_annotated && supervisor.workload.refresh(&supervisor.api).await.is_ok() {
        let _ = supervisor.annotate([None, None]).await;
    }
    ended
}

struct Supervisor<'a> {
    api: Api,
    options: &'a RunAs,
    workload: Workload,
    process: Option<Process>,
    has_annotated: bool,
}

impl Supervisor<'_> {
    async fn supervise(
        &mut self,
        progress: &watch::Sender<Progress>,
        stop: &CancellationToken,
    ) -> Result<Option<ExitStatus>> {
        let (mut answered, mut shown) = (Instant::now(), None);
        while !stop.is_cancelled() {
            if let Some(status) = self.process.as_mut().map(|process| process.child.try_wait()).transpose()?.flatten() {
                return Ok(Some(status));
            }
            let now = match self.step().await {
                Ok(now) => {
                    answered = Instant::now();
                    now
                }
                Err(error) if !self.has_annotated || answered.elapsed() > OUTAGE => return Err(error),
                Err(error) => Progress::NotReady(format!("{error:#}")),
            };
            if shown.replace(now.clone()).as_ref() != Some(&now) {
                progress.send_replace(now);
            }
            stop.run_until_cancelled(tokio::time::sleep(INTERVAL)).await;
        }
        Ok(None)
    }

    async fn step(&mut self) -> Result<Progress> {
        self.workload.refresh(&self.api).await?;
        let container = self.workload.container(self.options.container.as_deref())?;
        let uid = container.as_ref().map(|container| Meta::of(&container.pod).uid());
        if let Some(replaced) = self.process.take_if(|process| Some(Meta::of(&process.container.pod).uid()) != uid) {
            self.annotate([Some("false"), None]).await?;
            replaced.stop().await;
            return Ok(Progress::NotReady("its pod is being replaced".to_owned()));
        }
        let Some(container) = container else { return Ok(Progress::NoPod) };
        let process = match &mut self.process {
            Some(process) => process,
            none => none.insert(Process::start(&self.api, container.clone(), self.options).await?),
        };
        process.container = container.clone();
        process.sync_volumes(&self.api).await?;
        let (probed, root) = (process.prober.check(&container, self.options).await, process.root.clone());
        let services = self.services(&container).await?;
        let is_new =
            self.annotate([Some(&probed.is_ok().to_string()), Some(&self.ports(&container, &services))]).await?;
        Ok(match probed {
            Err(why) => Progress::NotReady(format!("{why:#}")),
            Ok(()) if !is_new && self.is_published(&container.pod, &services).await? => Progress::Ready(root),
            Ok(()) => Progress::NotReady("waiting for the pod's status and endpoints".to_owned()),
        })
    }

    /// Returns the Services that select the pod.
    async fn services(&self, container: &Container) -> Result<Vec<Value>> {
        let mut all = items(&self.api.get(&self.api.collection("api/v1", "services")).await?, &["items"]).to_vec();
        all.retain(|service| {
            let selector = service.at(&["spec", "selector"]).and_then(Value::as_object).map(LabelSelector::from_labels);
            text(service, &["spec", "type"]) != "ExternalName"
                && selector.is_some_and(|it| it.matches_object(&container.pod))
        });
        Ok(all)
    }

    /// Returns the annotation for the ports that the container declares, or that a Service or the caller names.
    fn ports(&self, container: &Container, services: &[Value]) -> String {
        let declared = items(&container.spec, &["ports"]).iter().filter_map(|port| port.get("containerPort"));
        let targets = services
            .iter()
            .flat_map(|service| items(service, &["spec", "ports"]))
            .filter_map(|port| port.get("targetPort"));
        let mut ports: BTreeSet<u16> = declared.chain(targets).filter_map(|port| container.port(port)).collect();
        ports.extend(self.options.ports.keys());
        ports.into_iter().map(|port| format!("{port}={}", self.options.local_port(port))).collect::<Vec<_>>().join(",")
    }

    /// Sets [`ANNOTATIONS`] on all pods, since one program answers for every replica. Returns whether any changed.
    async fn annotate(&mut self, values: [Option<&str>; 2]) -> Result<bool> {
        let annotations = object! { ANNOTATIONS[0] => values[0], ANNOTATIONS[1] => values[1] };
        let (patch, mut is_new) = (object! { "metadata" => object! { "annotations" => annotations } }, false);
        self.has_annotated = true;
        for pod in &self.workload.pods {
            if ANNOTATIONS.map(|name| Meta::of(pod).annotation(name)) != values {
                self.api.send(Method::PATCH, &self.api.path("pods", Meta::of(pod).name()), Some(&patch)).await?;
                is_new = true;
            }
        }
        Ok(is_new)
    }

    /// Returns whether a pod is Ready, and a ready endpoint of these Services.
    async fn is_published(&self, pod: &Value, services: &[Value]) -> Result<bool> {
        let slices = self.api.collection("apis/discovery.k8s.io/v1", "endpointslices");
        for service in services {
            let selector = escaped(&format!("kubernetes.io/service-name={}", Meta::of(service).name()));
            let found = self.api.get(&format!("{slices}?labelSelector={selector}")).await?;
            let is_ready =
                items(&found, &["items"]).iter().flat_map(|slice| items(slice, &["endpoints"])).any(|endpoint| {
                    text(endpoint, &["targetRef", "uid"]) == Meta::of(pod).uid()
                        && endpoint.at(&["conditions", "ready"]) == Some(&true.into())
                });
            if !is_ready {
                return Ok(false);
            }
        }
        Ok(items(pod, &["status", "conditions"])
            .iter()
            .any(|c| (text(c, &["type"]), text(c, &["status"])) == ("Ready", "True")))
    }
}
