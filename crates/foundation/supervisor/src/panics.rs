//! Catches the panics of tasks, and keeps the tasks' names for `status`.

use std::{
    future::poll_fn,
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    task::Poll,
    time::Instant,
};

use histograms::recent::Outcomes;
use server_local::ServerLocal;
use tokio::task::JoinError;

static PANICS: ServerLocal<Outcomes> = ServerLocal::new(Outcomes::default);

/// A task's panic. Its message may quote any value, so it belongs only in the log.
#[derive(Debug, thiserror::Error)]
#[error("panic: {0}")]
pub struct Panic(String);

/// Returns this server's recent panics. The text of each is its task's name.
pub fn recent_panics() -> Outcomes {
    PANICS.get().clone()
}

/// Runs a future once, and records its panic under a task's name.
pub fn catch<F: Future>(name: &str, work: F) -> impl Future<Output = Result<F::Output, Panic>> {
    let mut work = Box::pin(work);
    poll_fn(move |cx| match catch_blocking(name, || work.as_mut().poll(cx)) {
        Ok(polled) => polled.map(Ok),
        Err(panic) => Poll::Ready(Err(panic)),
    })
}

/// Like [`catch`], for a function.
pub fn catch_blocking<T>(name: &str, work: impl FnOnce() -> T) -> Result<T, Panic> {
    catch_unwind(AssertUnwindSafe(|| span(name).in_scope(work))).map_err(|payload| {
        PANICS.get().failed(Instant::now(), name, "");
        let text = payload.downcast_ref::<String>().map(String::as_str);
        Panic(text.or_else(|| payload.downcast_ref::<&str>().copied()).unwrap_or("no message").to_owned())
    })
}

fn span(name: &str) -> tracing::Span {
    tracing::trace_span!("task", name)
}

/// Returns the output of a child task, or `None` if it was canceled.
///
/// # Panics
/// The child has panicked. Its parent's supervisor then restarts both.
pub fn propagate<T>(joined: Result<T, JoinError>) -> Option<T> {
    match joined.map_err(JoinError::try_into_panic) {
        Ok(output) => Some(output),
        Err(Ok(payload)) => resume_unwind(payload),
        Err(Err(_canceled)) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_childs_panic_fails_its_parent() {
        let canceled = tokio::spawn(std::future::pending::<()>());
        canceled.abort();
        assert_eq!(catch("parent", async { propagate(canceled.await) }).await.unwrap(), None);
        assert!(recent_panics().last_failure("parent").is_none());

        let child = tokio::spawn(async { panic!("of the child") });
        let caught = catch("parent", async { propagate::<()>(child.await) }).await;
        assert_eq!(caught.unwrap_err().to_string(), "panic: of the child");
        assert!(recent_panics().last_failure("parent").is_some());
    }
}
