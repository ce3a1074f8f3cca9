//! Restarts a task with exponential backoff.

use std::{fmt::Display, time::Duration};

use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::{Backoff, Panic, catch, catch_blocking};

const INITIAL_BACKOFF: Duration = Duration::from_secs(1);
/// The longest time that a task waits for its restart.
pub const MAX_BACKOFF: Duration = Duration::from_secs(60);
/// The run time after which a task's failure is treated as its first.
const LONG_RUN: Duration = Duration::from_secs(300);

/// Spawns [`supervise`], and drops it when `stop` is canceled.
pub fn spawn<F>(name: impl Into<String>, stop: &CancellationToken, run: impl FnMut() -> F + Send + 'static)
where
    F: Future<Output = ()> + Send + 'static,
{
    tokio::spawn(stop.clone().run_until_cancelled_owned(supervise(name.into(), run)));
}

/// Runs a task, and again after each panic, until it returns.
pub async fn supervise<F: Future<Output = ()>>(name: impl Into<String>, mut run: impl FnMut() -> F) {
    let mut supervisor = Supervisor::new(name);
    // The call itself may panic too.
    while let Err(panic) = supervisor.run(async { run().await }).await {
        sleep(supervisor.failed(&panic)).await;
    }
}

/// Like [`supervise`], on a thread of the task's own.
pub fn supervise_blocking(name: &str, mut run: impl FnMut()) {
    let mut supervisor = Supervisor::new(name);
    while let Err(panic) = supervisor.run_blocking(&mut run) {
        std::thread::sleep(supervisor.failed(&panic));
    }
}

/// The name and the backoff of one task.
pub struct Supervisor {
    name: String,
    backoff: Backoff,
    /// When the current run began, or the next one is due.
    started: Instant,
}

impl Supervisor {
    /// Supervises a task that is about to start.
    pub fn new(name: impl Into<String>) -> Self {
        Supervisor { name: name.into(), backoff: Backoff::new(INITIAL_BACKOFF, MAX_BACKOFF), started: Instant::now() }
    }

    /// Lowers [`MAX_BACKOFF`], for a task that requests wait for.
    #[must_use]
    pub fn with_max_backoff(self, max_backoff: Duration) -> Self {
        Supervisor { backoff: Backoff::new(INITIAL_BACKOFF, max_backoff), ..self }
    }

    /// Runs the task once. After a panic, call [`Supervisor::failed`].
    pub fn run<F: Future>(&self, work: F) -> impl Future<Output = Result<F::Output, Panic>> {
        catch(&self.name, work)
    }

    /// Like [`Supervisor::run`], for a function.
    pub fn run_blocking<T>(&self, work: impl FnOnce() -> T) -> Result<T, Panic> {
        catch_blocking(&self.name, work)
    }

    /// Logs a failure, and returns the time to wait before the next run.
    #[must_use]
    pub fn failed(&mut self, error: &impl Display) -> Duration {
        if self.started.elapsed() >= LONG_RUN {
            self.backoff.reset();
        }
        let pause = self.backoff.step();
        self.started = Instant::now() + pause;
        tracing::warn!(task = self.name, error = error.to_string(), retry_in = ?pause, "background task failed, retrying");
        pause
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn backoff_doubles_until_a_long_run() {
        let mut starts = Vec::new();
        supervise("shaky", || {
            starts.push(Instant::now());
            let run = starts.len();
            assert_ne!(run, 1, "before there is a future");
            async move {
                if run == 9 {
                    sleep(LONG_RUN).await;
                }
                assert_eq!(run, 11);
            }
        })
        .await;
        let gaps: Vec<_> = starts.windows(2).map(|pair| (pair[1] - pair[0]).as_secs()).collect();
        assert_eq!(gaps, [1, 2, 4, 8, 16, 32, 60, 60, 301, 2]);
    }

    #[tokio::test(start_paused = true)]
    async fn stopped_task_is_not_restarted() {
        let stop = CancellationToken::new();
        let (started, mut starts) = tokio::sync::mpsc::unbounded_channel();
        spawn("stopped", &stop, move || {
            started.send(()).unwrap();
            async { panic!("always") }
        });
        assert_eq!(starts.recv().await, Some(()));
        stop.cancel();
        assert_eq!(starts.recv().await, None);
    }
}
