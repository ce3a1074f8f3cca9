//! Supervised background tasks (post-start hooks, controllers). Each has a name, dependencies, a ready signal, a
//! cancellation token, and a restart policy. `/readyz` is derived from the task list.

mod supervisor;

use std::{future::Future, pin::Pin, sync::Arc};

use registry::Lister;
use storage::{RestoreLog, RestoredKeys};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

pub use self::supervisor::{Tasks, TasksError};

/// The result of a task.
pub type TaskResult = Result<(), Box<dyn std::error::Error + Send + Sync>>;

type Run = Box<dyn Fn(TaskContext) -> Pin<Box<dyn Future<Output = TaskResult> + Send>> + Send + Sync>;

/// The restart policy for a task that fails or panics. A task that returns `Ok` is never restarted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restart {
    /// The task stays failed. If it never became ready, readyz reports it.
    Never,
    /// The task is restarted with a backoff that grows from a second to a minute.
    OnFailure,
}

/// A task to be supervised.
pub struct Task {
    name: String,
    after: Vec<String>,
    restart: Restart,
    ends_early: bool,
    is_best_effort: bool,
    follows_readiness: bool,
    serves_reads: bool,
    run: Run,
}

impl Task {
    /// Creates a task. `run` is called again on each restart. It calls [`TaskContext::ready`] once operational
    /// (returning `Ok` also counts) and returns soon after [`TaskContext::cancelled`].
    pub fn new<F, Fut>(name: impl Into<String>, run: F) -> Self
    where
        F: Fn(TaskContext) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = TaskResult> + Send + 'static,
    {
        Self {
            name: name.into(),
            after: Vec::new(),
            restart: Restart::OnFailure,
            ends_early: false,
            is_best_effort: false,
            follows_readiness: false,
            serves_reads: false,
            run: Box::new(move |context| Box::pin(run(context))),
        }
    }

    /// Delays the start until the named task is ready.
    #[must_use]
    pub fn after(mut self, name: impl Into<String>) -> Self {
        self.after.push(name.into());
        self
    }

    /// Cancels the task when shutdown begins ([`Tasks::begin_shutdown`]), while requests are still served.
    #[must_use]
    pub fn ending_early(mut self) -> Self {
        self.ends_early = true;
        self
    }

    /// Counts the task as ready once it has failed, while it is retried. For tasks that the server can serve without,
    /// whose writes a webhook or a full store may refuse.
    #[must_use]
    pub fn best_effort(mut self) -> Self {
        self.is_best_effort = true;
        self
    }

    /// Delays the start until the server is ready ([`Tasks::start_with_readiness`]). The task has no health check.
    #[must_use]
    pub fn after_readiness(mut self) -> Self {
        self.follows_readiness = true;
        self
    }

    /// Runs the task anew after each restore of a lister's store, as a server that starts from the restored state would.
    /// A run that is under way is dropped before a live restore commits. A run that has ended is not repeated after
    /// `undelete`, because that must bring back nothing but its own objects.
    #[must_use]
    pub fn repeated_after_restores(mut self, lister: &Arc<Lister>) -> Self {
        let (run, lister) = (Arc::new(self.run), lister.clone());
        self.run = Box::new(move |context| Box::pin(repeat(run.clone(), lister.clone(), context)));
        self
    }

    /// Marks a task that reads depend on, and that a read-only server therefore runs too. It must skip its writes there.
    #[doc(hidden)]
    #[must_use]
    pub fn serving_reads(mut self) -> Self {
        self.serves_reads = true;
        self
    }

    /// Overrides the default restart policy, `OnFailure`.
    #[must_use]
    pub fn restart(mut self, restart: Restart) -> Self {
        self.restart = restart;
        self
    }
}

/// Keeps the tasks that are marked with [`Task::serving_reads`]. They no longer wait for the others.
#[doc(hidden)]
pub fn for_reads(tasks: Vec<Task>) -> Vec<Task> {
    let (mut kept, dropped): (Vec<_>, Vec<_>) = tasks.into_iter().partition(|task| task.serves_reads);
    for task in &mut kept {
        task.after.retain(|name| dropped.iter().all(|other| other.name != *name));
    }
    kept
}

async fn repeat(run: Arc<Run>, lister: Arc<Lister>, context: TaskContext) -> TaskResult {
    let mut has_ended = false;
    let mut log: Option<RestoreLog> = None;
    while let Some(hold) = context.cancel.run_until_cancelled(lister.hold_restores()).await {
        if log.take().map(RestoreLog::into_keys) == Some(RestoredKeys::All) {
            has_ended = false;
        }

        let once = async {
            if !has_ended {
                run(context.clone()).await?;
                has_ended = true;
            }
            context.ready();
            context.cancelled().await;
            Ok(())
        };
        tokio::select! {
            ended = once => return ended,
            () = hold.interrupted() => {}
        }
        log = Some(hold.release());
    }
    Ok(())
}

/// The state of a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    /// Waiting for dependencies or initializing.
    Starting,
    /// Ready. The task stays ready for readyz, even during a restart.
    Ready,
    /// Failed before becoming ready, with the reason.
    Failed(String),
}

/// A task's status, reported as one line of `/readyz`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskStatus {
    /// The task's name.
    pub name: String,
    /// The task's state.
    pub state: State,
}

/// The context passed to a running task.
#[derive(Clone, Debug)]
pub struct TaskContext {
    state: watch::Sender<State>,
    cancel: CancellationToken,
}

impl TaskContext {
    /// Marks the task as ready.
    pub fn ready(&self) {
        self.state.send_replace(State::Ready);
    }

    /// Waits until the task should stop.
    pub async fn cancelled(&self) {
        self.cancel.cancelled().await;
    }

    /// Returns the cancellation token, for work that the task spawns.
    pub fn cancel_token(&self) -> &CancellationToken {
        &self.cancel
    }
}
