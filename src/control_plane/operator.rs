//! Runs an operator in its workload's place, and tells what it did.

use std::{
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use activity::ActivityReport;
use manifests::STOPPED;
use run_as::{Progress, RunAs};
use tokio::{sync::watch, task::JoinHandle};
use tokio_util::sync::CancellationToken;

use super::{ControlPlane, ControlPlaneError};

const POLL: Duration = Duration::from_millis(20);

/// A program that runs in a workload's place. Dropping it, or its control plane, ends the program.
///
/// # Panics
/// Dropping it panics if the program has exited by itself, or a startup or liveness probe has ended it, so that the test
/// fails. [`stop`](Self::stop) returns that as an error instead.
#[derive(Debug)]
#[must_use = "dropping it ends the program"]
pub struct LocalProgram {
    root: PathBuf,
    stop: CancellationToken,
    progress: watch::Receiver<Progress>,
    /// The run, until the caller asks for its result.
    task: Option<JoinHandle<Result<(), String>>>,
}

impl LocalProgram {
    /// Returns the directory with the volumes of its first pod.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Ends the program, and waits for that.
    ///
    /// # Errors
    /// It had exited by itself, or a probe had ended it.
    pub async fn stop(mut self) -> Result<(), ControlPlaneError> {
        self.stop.cancel();
        let Some(task) = self.task.take() else { return Ok(()) };
        task.await.unwrap_or_else(|_| Err(STOPPED.to_owned())).map_err(ControlPlaneError::Program)
    }
}

impl Drop for LocalProgram {
    fn drop(&mut self) {
        self.stop.cancel();
        let Some(task) = &self.task else { return };
        // The run is on the server's threads. It looks at the program once more, and answers before the grace period.
        while !task.is_finished() && !matches!(*self.progress.borrow(), Progress::Stopping | Progress::Ended(_)) {
            std::thread::sleep(POLL);
        }
        let Progress::Ended(why) = self.progress.borrow().clone() else { return };
        assert!(std::thread::panicking(), "run-as: {why}");
        eprintln!("run-as: {why}");
    }
}

impl ControlPlane {
    /// Does what `kube-apiserver run-as` does, and returns once the workload's Services lead to the ready program.
    ///
    /// # Errors
    /// The program cannot be started, exits, or is not ready within `timeout`.
    pub async fn run_as(&self, options: RunAs, timeout: Duration) -> Result<LocalProgram, ControlPlaneError> {
        let ((sender, progress), stop) = (watch::channel(Progress::default()), CancellationToken::new());
        let (kubeconfig, stopped, begun) = (self.kubeconfig_path().to_owned(), stop.clone(), Instant::now());
        let task = self.endpoint.runtime.spawn(async move {
            let status =
                run_as::run(&kubeconfig, &options, &sender, &stopped).await.map_err(|error| format!("{error:#}"))?;
            status.map_or(Ok(()), |status| Err(format!("the program ended with {status}")))
        });
        let mut program = LocalProgram { root: PathBuf::new(), stop, progress, task: Some(task) };
        loop {
            let now = program.progress.borrow().clone();
            if program.task.as_ref().is_some_and(JoinHandle::is_finished) || begun.elapsed() > timeout {
                program.stop().await?;
                return Err(ControlPlaneError::Program(format!("after {timeout:?}: {now}")));
            } else if let Progress::Ready(root) = now {
                program.root = root;
                return Ok(program);
            }
            self.pause().await;
        }
    }

    /// Returns what each client has done: its needless and repeated requests, and the grants that it never used.
    pub fn activity(&self) -> ActivityReport {
        self.endpoint.activity.report(None)
    }

    /// Waits until a user has written nothing for the time `quiet`. Leases and reviews do not count.
    ///
    /// # Panics
    /// No such time begins within `timeout`, or the user has made no request at all. The message has its report.
    pub async fn assert_at_rest(&self, user: &str, quiet: Duration, timeout: Duration) {
        let (log, begun) = (&self.endpoint.activity, Instant::now());
        let (mut writes, mut since) = (None, begun);
        while writes.is_none() || since.elapsed() < quiet {
            self.pause().await;
            if std::mem::replace(&mut writes, log.writes(user)) != writes || writes.is_none() {
                since = Instant::now();
            }
            if since - begun > timeout {
                match log.report(Some(user)).client(user) {
                    Some(client) => {
                        panic!("not at rest after {timeout:?}; the last write was {}\n{client}", client.last_write)
                    }
                    None => panic!("{user} has made no request"),
                }
            }
        }
    }

    /// Sleeps on the server's runtime, because the caller's may have no timers.
    async fn pause(&self) {
        let _ = self.endpoint.runtime.spawn(async { tokio::time::sleep(POLL).await }).await;
    }
}
