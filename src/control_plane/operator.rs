//! Runs an operator in its workload's place, and tells what it did.

use std::{
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use activity::ActivityReport;
use manifests::STOPPED;
use run_as::{Progress, RunAs};
use tokio::{sync::watch, task::JoinHandle};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{ControlPlane, ControlPlaneError};

const POLL: Duration = Duration::from_millis(20);

/// A program that runs in a workload's place. Dropping it, or its control plane, ends the program.
#[derive(Debug)]
#[must_use = "dropping it ends the program"]
pub struct LocalProgram {
    root: PathBuf,
    stop: DropGuard,
    task: JoinHandle<Result<(), String>>,
}

impl LocalProgram {
    /// Returns the directory with the volumes of its first pod.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Ends the program, and waits for that.
    ///
    /// # Errors
    /// It had exited by itself.
    pub async fn stop(self) -> Result<(), ControlPlaneError> {
        drop(self.stop);
        self.task.await.unwrap_or_else(|_| Err(STOPPED.to_owned())).map_err(ControlPlaneError::Program)
    }
}

impl ControlPlane {
    /// Does what `kube-apiserver run-as` does, and returns once the workload's Services lead to the ready program.
    ///
    /// # Errors
    /// The program cannot be started, exits, or is not ready within `timeout`.
    pub async fn run_as(&self, options: RunAs, timeout: Duration) -> Result<LocalProgram, ControlPlaneError> {
        let ((sender, progress), stop) = (watch::channel(Progress::default()), CancellationToken::new());
        let (kubeconfig, guard, begun) = (self.kubeconfig_path().to_owned(), stop.clone().drop_guard(), Instant::now());
        let task = self.endpoint.runtime.spawn(async move {
            let status =
                run_as::run(&kubeconfig, &options, &sender, &stop).await.map_err(|error| format!("{error:#}"))?;
            status.map_or(Ok(()), |status| Err(format!("the program ended with {status}")))
        });
        let program = LocalProgram { root: PathBuf::new(), stop: guard, task };
        loop {
            let now = progress.borrow().clone();
            if program.task.is_finished() || begun.elapsed() > timeout {
                program.stop().await?;
                return Err(ControlPlaneError::Program(format!("after {timeout:?}: {now}")));
            } else if let Progress::Ready(root) = now {
                return Ok(LocalProgram { root, ..program });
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
