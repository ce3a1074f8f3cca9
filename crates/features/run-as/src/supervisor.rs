//! Feeds the state machine with what the program and the cluster do, and carries out what it decides.

use std::{os::unix::process::ExitStatusExt as _, path::Path, pin::Pin, process::ExitStatus, time::Duration};

use anyhow::{Error, Result, bail, ensure};
use apimachinery::{fields::text, meta::Meta};
use futures_util::FutureExt as _;
use kube_core::simulated::{ProgramState, Takeover};
use outbound::KubeconfigFiles;
use rustix::process::Signal;
use tokio::{
    signal::unix::{self, SignalKind},
    sync::watch,
    time::{Instant, sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use crate::{
    api::Api,
    directory::Directory,
    lease::Lease,
    life::{Action, Event, Life, Outcome, Probes},
    mounts,
    options::RunAs,
    output::{Output, note},
    process::Process,
    progress::Progress,
    traffic,
    workload::{Container, Workload},
};

/// How often the cluster is read. No pod gets ahead of that, because its kubelet waits for the Lease to name it.
const INTERVAL: Duration = Duration::from_millis(200);
/// How long the cluster may fail to answer. The program must not outlive a test that was killed.
const OUTAGE: Duration = Duration::from_secs(Takeover::LEASE_SECONDS.unsigned_abs());
/// How long the cluster may hold up each step of ending a program.
const HURRY: Duration = Duration::from_secs(5);
/// The exit code of a container that could not be run.
const START_ERROR: u8 = 128;
const MOUNT_HINT: &str = "Hint: the pod's token, namespace file and volumes are below $POD_ROOT. If the program looks \
    for them at their real paths, or needs an in-cluster configuration, pass --mount.";

/// Runs the program until it exits, and returns its status, or until `stop`. It is started again for a pod that
/// replaces its own.
///
/// # Errors
/// The workload or the program is missing, a startup or liveness probe fails, another run has the container, or the
/// cluster is not simulated or does not answer.
pub fn run<'a>(
    kubeconfig: &'a Path,
    options: &'a RunAs,
    progress: &'a watch::Sender<Progress>,
    stop: &'a CancellationToken,
) -> Pin<Box<dyn Future<Output = Result<Option<ExitStatus>>> + Send + 'a>> {
    run_in_context(KubeconfigFiles::one(kubeconfig), options, progress, stop)
}

/// Does what [`run`] does, in any context of several kubeconfig files.
///
/// # Errors
/// As for [`run`].
pub fn run_in_context<'a>(
    kubeconfig: KubeconfigFiles,
    options: &'a RunAs,
    progress: &'a watch::Sender<Progress>,
    stop: &'a CancellationToken,
) -> Pin<Box<dyn Future<Output = Result<Option<ExitStatus>>> + Send + 'a>> {
    // Boxed, so that it is compiled here and not in each caller.
    Box::pin(async move {
        let Some(supervisor) = stop.run_until_cancelled(Supervisor::new(&kubeconfig, options, progress)).await else {
            return Ok(None);
        };
        supervisor?.supervise(stop).await
    })
}

struct Supervisor<'a> {
    api: Api,
    options: &'a RunAs,
    progress: &'a watch::Sender<Progress>,
    workload: Workload,
    lease: Lease,
    life: Life,
    begun: Instant,
    interrupts: Option<unix::Signal>,
    process: Option<Process>,
    /// The output and the exit status of the latest start.
    output: Output,
    status: Option<ExitStatus>,
    /// The error that ends the run.
    error: Option<Error>,
    reported: Option<Progress>,
}

impl<'a> Supervisor<'a> {
    async fn new(
        kubeconfig: &KubeconfigFiles,
        options: &'a RunAs,
        progress: &'a watch::Sender<Progress>,
    ) -> Result<Self> {
        ensure!(!options.command.is_empty(), "there is no program to run");
        let interrupts = options.interactive.then(|| unix::signal(SignalKind::interrupt())).transpose()?;
        tokio::task::spawn_blocking(Directory::remove_abandoned).await?;
        if options.mount {
            mounts::check()?;
        }
        let api = Api::new(kubeconfig, &options.namespace)?;
        let workload = Workload::find(&api, options).await?;
        Ok(Supervisor {
            lease: Lease::acquire(&api, &workload.takeover).await?,
            api,
            options,
            progress,
            workload,
            life: Life::default(),
            begun: Instant::now(),
            interrupts,
            process: None,
            output: Output::new(),
            status: None,
            error: None,
            reported: None,
        })
    }

    async fn supervise(mut self, stop: &CancellationToken) -> Result<Option<ExitStatus>> {
        let mut answered = Instant::now();
        loop {
            // The program comes first, so that a stop does not hide a crash just before it.
            self.observe_program().await?;
            let is_ending = stop.is_cancelled() || self.error.is_some();
            if is_ending {
                self.handle(Event::Stop);
            }
            if let Life::Ended { outcome, .. } = &self.life {
                let outcome = outcome.clone();
                return self.finish(outcome).await;
            }
            self.handle(Event::Tick);
            if is_ending {
                let _ = timeout(HURRY, self.publish()).await;
                sleep(INTERVAL / 4).await;
                continue;
            }
            match stop.run_until_cancelled(self.observe_cluster()).await {
                Some(Err(error)) if self.lease.is_lost || answered.elapsed() > OUTAGE => self.error = Some(error),
                Some(Err(error)) => self.report(Progress::NotReady(format!("{error:#}"))),
                Some(Ok(())) | None => answered = Instant::now(),
            }
            stop.run_until_cancelled(sleep(INTERVAL)).await;
        }
    }

    fn handle(&mut self, event: Event) {
        for action in self.life.step(event, self.begun.elapsed()) {
            let Some(process) = &mut self.process else { break };
            match action {
                Action::Probe(kind) => process.probe(kind, self.options),
                Action::Terminate => process.signal(Signal::TERM),
                Action::Kill => process.signal(Signal::KILL),
            }
        }
        if let Life::Stopping { outcome: Some(outcome), .. } | Life::Ended { outcome, .. } = &self.life {
            self.report(match (outcome, &self.error) {
                (_, Some(error)) => Progress::Ended(format!("{error:#}")),
                (Outcome::Stopped | Outcome::Interrupted, None) => Progress::Stopping,
                (Outcome::Exited | Outcome::Unhealthy(_), None) => Progress::Ended(self.life.shown().1),
            });
        }
    }

    fn report(&mut self, now: Progress) {
        let is_final = matches!(self.reported, Some(Progress::Stopping | Progress::Ended(_)));
        if !is_final && self.reported.as_ref() != Some(&now) {
            self.reported = Some(now.clone());
            self.progress.send_replace(now);
        }
    }

    async fn observe_program(&mut self) -> Result<()> {
        let status = match &mut self.process {
            Some(process) => process.exit_status().await?,
            None => None,
        };
        if status.is_some() {
            if let Some(process) = self.process.take() {
                tokio::task::spawn_blocking(move || drop(process)).await?;
            }
            self.output.drain().await;
            let _ = timeout(HURRY, self.output.send(&self.api)).await;
        }
        // A terminal's signal may reach the program a moment before it shows here.
        if self.interrupts.as_mut().is_some_and(|interrupts| interrupts.recv().now_or_never().is_some()) {
            self.handle(Event::Interrupted);
        }
        while let Some((kind, result)) = self.process.as_mut().and_then(Process::probed) {
            self.handle(Event::Probed(kind, result));
        }
        if let Some(status) = status {
            let (takeover, code) = (&mut self.workload.takeover, exit_code(status));
            takeover.stopped = Some((std::mem::take(&mut takeover.own_pod), code));
            self.status = Some(status);
            self.handle(Event::Exited(code));
        }
        Ok(())
    }

    async fn observe_cluster(&mut self) -> Result<()> {
        self.workload.refresh(&self.api).await?;
        if matches!(self.life, Life::Idle)
            && let Some(container) = self.workload.wanted()
        {
            self.start(container).await?;
        }
        if let Some(grace) = self.process.as_ref().and_then(|process| self.workload.notice(&process.container)) {
            self.handle(Event::PodEnds(grace));
        }
        let progress = self.serve().await;
        self.publish().await?;
        if self.error.is_none() {
            self.report(progress?);
        }
        Ok(())
    }

    async fn start(&mut self, container: Container) -> Result<()> {
        if self.status.is_none() && !self.options.mount {
            note(MOUNT_HINT);
        }
        self.output = Output::new();
        match Process::start(&self.api, container.clone(), self.options, &mut self.output).await {
            Ok(process) => self.process = Some(process),
            Err(error) => {
                // If the pod has gone in the meantime, the next one gets its turn.
                self.workload.refresh(&self.api).await?;
                if self.workload.notice(&container).is_none() {
                    self.error = Some(error);
                }
                return Ok(());
            }
        }
        self.workload.takeover.id.clone_from(&self.output.id);
        self.workload.takeover.own_pod = Meta::of(&container.pod).uid().to_owned();
        let mut probes = Probes::of(&container.spec);
        if self.options.debugger {
            probes.spare();
        }
        self.handle(Event::Started(probes, container.grace()));
        Ok(())
    }

    /// Keeps a running program's volumes and ports current, and lets it answer for the workload's pods.
    async fn serve(&mut self) -> Result<Progress> {
        let (process, probes) = match (&mut self.process, &self.life) {
            (Some(process), Life::Running { probes, .. }) => (process, probes),
            (Some(_), _) => return Ok(Progress::NotReady("its pod is being replaced".to_owned())),
            (None, _) => return Ok(self.workload.obstacle().map_or(Progress::NoPod, Progress::NotReady)),
        };
        if let Some(current) = self.workload.wanted() {
            process.container = current;
        }
        process.sync_volumes(&self.api).await?;
        let (api, container) = (&self.api, &process.container);
        let services = traffic::services(api, &container.pod).await?;
        traffic::annotate(api, &self.workload.pods, Some(&traffic::ports(container, &services, self.options))).await?;
        self.workload.serve_all();
        if let Some(why) = probes.obstacle() {
            return Ok(Progress::NotReady(why));
        }
        let is_shown = text(container.status(), &["containerID"]) == self.output.id;
        if is_shown && traffic::is_published(api, &container.pod, &services).await? {
            return Ok(Progress::Ready(process.root.clone()));
        }
        Ok(Progress::NotReady("waiting for the pod's status and endpoints".to_owned()))
    }

    /// Tells the cluster what the program has written, and then what it does.
    async fn publish(&mut self) -> Result<()> {
        let takeover = &mut self.workload.takeover;
        (takeover.state, takeover.message) = match (&self.life, &self.error) {
            (Life::Ended { .. }, Some(error)) => (ProgramState::Exited(START_ERROR), format!("{error:#}")),
            (life, _) => life.shown(),
        };
        let sent = self.output.send(&self.api).await;
        self.lease.update(&self.api, takeover).await.and(sent)
    }

    async fn finish(mut self, outcome: Outcome) -> Result<Option<ExitStatus>> {
        // The cluster may be gone, and the program's own outcome matters more.
        let _ = timeout(OUTAGE, self.leave_cluster(&outcome)).await;
        if let Some(error) = self.error {
            return Err(error);
        }
        if outcome == Outcome::Exited && !self.options.mount && self.status.is_some_and(|status| !status.success()) {
            note(MOUNT_HINT);
        }
        match outcome {
            Outcome::Stopped => Ok(None),
            Outcome::Interrupted | Outcome::Exited => Ok(self.status),
            Outcome::Unhealthy(why) => bail!("{why}; with --debugger, no probe ends the program"),
        }
    }

    /// After a stop, the pods are plain simulated ones again. Any other end stays in their status.
    async fn leave_cluster(&mut self, outcome: &Outcome) -> Result<()> {
        if self.error.is_none() && matches!(outcome, Outcome::Stopped | Outcome::Interrupted) {
            self.lease.release(&self.api).await?;
            self.workload.refresh(&self.api).await?;
            return traffic::annotate(&self.api, &self.workload.pods, None).await;
        }
        self.publish().await?;
        self.workload.refresh(&self.api).await?;
        traffic::annotate(&self.api, &self.workload.pods, None).await?;
        // The caller may look at the pods as soon as this returns.
        let begun = Instant::now();
        while self.workload.has_running_container() && begun.elapsed() < HURRY {
            sleep(INTERVAL / 4).await;
            self.workload.refresh(&self.api).await?;
        }
        Ok(())
    }
}

/// Returns the code that a shell or a container runtime gives for a status.
pub fn exit_code(status: ExitStatus) -> u8 {
    let code = status.code().or(status.signal().map(|signal| 128 + signal));
    code.and_then(|code| code.try_into().ok()).unwrap_or(u8::MAX)
}
