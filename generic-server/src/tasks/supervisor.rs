//! Runs tasks in dependency order, and restarts those that fail.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use supervisor::Supervisor;
use tokio::sync::watch;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::{Restart, State, Task, TaskContext, TaskStatus};

/// How long a task may take to stop after cancellation.
const END_WITHIN: Duration = Duration::from_secs(5);

/// An error that prevents a task list from running.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum TasksError {
    /// Two tasks have the same name.
    #[error("two tasks are named {0:?}")]
    Twice(String),
    /// A task depends on one that does not exist.
    #[error("task {task:?} waits for {missing:?}, which does not exist")]
    Missing {
        /// The task.
        task: String,
        /// The missing dependency.
        missing: String,
    },
    /// The tasks form a dependency cycle.
    #[error("these tasks wait for each other: {0:?}")]
    Cycle(Vec<String>),
}

/// The running tasks. Clones are handles to the same list.
#[derive(Clone, Debug)]
pub struct Tasks(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    /// The tasks that readiness depends on.
    states: Vec<(String, watch::Receiver<State>)>,
    /// The tasks that depend on readiness.
    later: Vec<watch::Receiver<State>>,
    /// Canceled once the server is ready.
    ready: CancellationToken,
    cancel: CancellationToken,
    /// A child of `cancel`, for tasks that end early.
    early: CancellationToken,
    running: TaskTracker,
}

impl Tasks {
    /// Starts all tasks. Must be called inside the runtime.
    ///
    /// # Errors
    /// Names are duplicated or missing, or dependencies form a cycle. No task is started in that case.
    pub fn start(tasks: Vec<Task>) -> Result<Self, TasksError> {
        let ready = CancellationToken::new();
        ready.cancel();
        Self::start_with_readiness(tasks, ready)
    }

    /// Like [`Self::start`], but holds back the tasks marked with [`Task::after_readiness`] until `ready` is canceled.
    ///
    /// # Errors
    /// See [`Self::start`].
    pub fn start_with_readiness(tasks: Vec<Task>, ready: CancellationToken) -> Result<Self, TasksError> {
        check(&tasks)?;
        let cancel = CancellationToken::new();
        let early = cancel.child_token();
        let running = TaskTracker::new();
        let mut states = BTreeMap::new();
        let mut senders = Vec::new();
        for task in &tasks {
            let (sender, receiver) = watch::channel(State::Starting);
            states.insert(task.name.clone(), receiver);
            senders.push(sender);
        }
        // Tasks appear in readyz in declaration order.
        let (later, shown): (Vec<_>, Vec<_>) = tasks.iter().partition(|task| task.follows_readiness);
        let shown = shown.iter().map(|task| (task.name.clone(), states[&task.name].clone())).collect();
        let later = later.iter().map(|task| states[&task.name].clone()).collect();
        for (task, state) in tasks.into_iter().zip(senders) {
            let after = task.after.iter().map(|name| states[name].clone()).collect();
            let cancel = if task.ends_early { early.clone() } else { cancel.clone() };
            let context = TaskContext { state, cancel };
            running.spawn(supervise(task, after, ready.clone(), context));
        }
        running.close();
        Ok(Self(Arc::new(Inner { states: shown, later, ready, cancel, early, running })))
    }

    /// Returns the status of every task, in declaration order.
    pub fn status(&self) -> Vec<TaskStatus> {
        let line = |(name, state): &(String, watch::Receiver<State>)| TaskStatus {
            name: name.clone(),
            state: state.borrow().clone(),
        };
        self.0.states.iter().map(line).collect()
    }

    /// Returns a task's state, or `None` if there is no such task.
    pub fn state(&self, name: &str) -> Option<State> {
        self.0.states.iter().find(|(known, _)| known == name).map(|(_, state)| state.borrow().clone())
    }

    /// Returns whether all tasks are ready.
    pub fn all_ready(&self) -> bool {
        self.0.states.iter().all(|(_, state)| *state.borrow() == State::Ready)
    }

    /// Waits until the server and all tasks are ready.
    pub async fn wait_ready(&self) {
        self.wait_started().await;
        self.0.ready.cancelled().await;
        for state in &self.0.later {
            wait_ready(state.clone()).await;
        }
    }

    /// Waits until the tasks that have health checks are ready.
    pub async fn wait_started(&self) {
        for (_, state) in &self.0.states {
            wait_ready(state.clone()).await;
        }
    }

    /// Cancels the tasks marked with [`Task::ending_early`]. [`Self::stop`] waits for them.
    pub fn begin_shutdown(&self) {
        self.0.early.cancel();
    }

    /// Cancels all tasks and waits for them. Any still running after five seconds are counted in the log and abandoned.
    pub async fn stop(&self) {
        self.0.cancel.cancel();
        if tokio::time::timeout(END_WITHIN, self.0.running.wait()).await.is_err() {
            tracing::warn!(tasks = self.0.running.len(), "timed out waiting for background tasks to stop");
        }
    }
}

async fn wait_ready(mut state: watch::Receiver<State>) {
    if state.wait_for(|state| *state == State::Ready).await.is_err() {
        // The supervisor was canceled before the task became ready, so dependents must not proceed.
        std::future::pending::<()>().await;
    }
}

fn check(tasks: &[Task]) -> Result<(), TasksError> {
    let mut names = BTreeSet::new();
    for task in tasks {
        if !names.insert(task.name.as_str()) {
            return Err(TasksError::Twice(task.name.clone()));
        }
    }
    for task in tasks {
        if let Some(missing) = task.after.iter().find(|name| !names.contains(name.as_str())) {
            return Err(TasksError::Missing { task: task.name.clone(), missing: missing.clone() });
        }
    }
    // Repeatedly remove tasks with no remaining dependencies, until none are left or none can be removed.
    let mut left: Vec<&Task> = tasks.iter().collect();
    loop {
        let waiting: BTreeSet<&str> = left.iter().map(|task| task.name.as_str()).collect();
        let before = left.len();
        left.retain(|task| task.after.iter().any(|name| waiting.contains(name.as_str())));
        if left.is_empty() {
            return Ok(());
        }
        if left.len() == before {
            return Err(TasksError::Cycle(left.iter().map(|task| task.name.clone()).collect()));
        }
    }
}

async fn supervise(task: Task, after: Vec<watch::Receiver<State>>, ready: CancellationToken, context: TaskContext) {
    let cancel = context.cancel.clone();
    let prerequisites = async {
        for state in after {
            wait_ready(state).await;
        }
        if task.follows_readiness {
            ready.cancelled().await;
        }
    };
    if cancel.run_until_cancelled(prerequisites).await.is_none() {
        return;
    }
    let mut supervisor = Supervisor::new(&task.name);
    loop {
        let Err(reason) = run_once(&supervisor, &task, &context).await else {
            context.ready();
            return;
        };
        if cancel.is_cancelled() {
            return;
        }
        context.state.send_if_modified(|state| {
            let is_ready = *state == State::Ready;
            if !is_ready {
                *state = if task.is_best_effort { State::Ready } else { State::Failed(reason.clone()) };
            }
            !is_ready
        });
        if task.restart == Restart::Never {
            tracing::error!(task = task.name, error = reason, "background task failed; restart the server to retry");
            return;
        }
        let pause = supervisor.failed(&reason);
        if cancel.run_until_cancelled(tokio::time::sleep(pause)).await.is_none() {
            return;
        }
    }
}

/// Completes if the tasks are canceled before this one is ready. It might otherwise wait forever (on an unresponsive
/// store), and it has nothing to clean up.
async fn given_up(context: &TaskContext) {
    context.cancel.cancelled().await;
    if *context.state.borrow() == State::Ready {
        std::future::pending::<()>().await;
    }
}

async fn run_once(supervisor: &Supervisor, task: &Task, context: &TaskContext) -> Result<(), String> {
    let run = async { (task.run)(context.clone()).await.map_err(|error| error.to_string()) };
    tokio::select! {
        biased;
        ended = supervisor.run(run) => ended.unwrap_or_else(|panic| Err(panic.to_string())),
        () = given_up(context) => Err("the server is shutting down".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;
    use crate::tasks::TaskResult;

    async fn until_cancelled(context: TaskContext) -> TaskResult {
        context.ready();
        context.cancelled().await;
        Ok(())
    }

    #[tokio::test(start_paused = true)]
    async fn a_task_starts_when_those_it_waits_for_are_ready() {
        let (go, wait) = watch::channel(false);
        let first = Task::new("first", move |context| {
            let mut wait = wait.clone();
            async move {
                wait.wait_for(|go| *go).await?;
                until_cancelled(context).await
            }
        });
        let tasks = Tasks::start(vec![Task::new("second", until_cancelled).after("first"), first]).expect("starts");
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(tasks.state("second"), Some(State::Starting));
        assert!(!tasks.all_ready());
        go.send_replace(true);
        tasks.wait_ready().await;
        assert!(tasks.all_ready());
        let names: Vec<_> = tasks.status().into_iter().map(|status| status.name).collect();
        assert_eq!(names, ["second", "first"]);
        tasks.stop().await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_task_that_panics_is_run_again_and_harms_no_other() {
        let runs = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&runs);
        let shaky = Task::new("shaky", move |context| {
            let run = counted.fetch_add(1, Ordering::SeqCst);
            async move {
                assert!(run >= 2, "run {run}");
                until_cancelled(context).await
            }
        });
        let tasks = Tasks::start(vec![shaky, Task::new("steady", until_cancelled)]).expect("starts");
        tokio::time::sleep(Duration::from_millis(100)).await;
        assert_eq!(tasks.state("shaky"), Some(State::Failed("panic: run 0".to_owned())));
        assert_eq!(tasks.state("steady"), Some(State::Ready));
        tasks.wait_ready().await;
        assert_eq!(runs.load(Ordering::SeqCst), 3);
        tasks.stop().await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_task_that_is_done_is_ready_and_one_that_must_not_restart_stays_failed() {
        let hook = Task::new("hook", |_| async { Ok(()) });
        let broken = Task::new("broken", |_| async { Err("no luck".into()) }).restart(Restart::Never);
        let tasks = Tasks::start(vec![hook, broken]).expect("starts");
        tokio::time::sleep(Duration::from_secs(600)).await;
        assert_eq!(tasks.state("hook"), Some(State::Ready));
        assert_eq!(tasks.state("broken"), Some(State::Failed("no luck".to_owned())));
        assert_eq!(tasks.state("nosuch"), None);
    }

    #[tokio::test(start_paused = true)]
    async fn the_end_does_not_wait_for_a_task_that_has_not_begun_its_work() {
        let stuck = Task::new("stuck", |_| std::future::pending::<TaskResult>());
        let (ended, end) = watch::channel(false);
        let tidy = Task::new("tidy", move |context| {
            let ended = ended.clone();
            async move {
                until_cancelled(context).await?;
                tokio::time::sleep(Duration::from_secs(1)).await;
                ended.send_replace(true);
                Ok(())
            }
        });
        let tasks = Tasks::start(vec![stuck, tidy]).expect("starts");
        tokio::time::sleep(Duration::from_secs(1)).await;
        let asked = tokio::time::Instant::now();
        tasks.stop().await;
        assert!(*end.borrow(), "who works has the time to end its work");
        assert_eq!(asked.elapsed(), Duration::from_secs(1), "on a clock that stands still meanwhile");
    }

    #[test]
    fn a_list_that_cannot_run_is_refused() {
        let check = |list: &[(&str, &[&str])], expect: TasksError| {
            let task = |(name, after): &(&str, &[&str])| {
                after.iter().fold(Task::new(*name, until_cancelled), |task, name| task.after(*name))
            };
            assert_eq!(Tasks::start(list.iter().map(task).collect()).expect_err("is refused"), expect);
        };
        check(&[("a", &[]), ("a", &[])], TasksError::Twice("a".into()));
        check(&[("a", &["b"])], TasksError::Missing { task: "a".into(), missing: "b".into() });
        check(
            &[("a", &["b"]), ("b", &["c"]), ("c", &["a"]), ("d", &[])],
            TasksError::Cycle(vec!["a".into(), "b".into(), "c".into()]),
        );
    }
}
