//! Threads and runtimes that have the stack for the most deeply nested objects.

use std::{thread, time::Duration};

use apimachinery::json::DEEP_STACK;
use parking_lot::Mutex;

use crate::error::CheckError;

/// The most parsers, renderers or control planes that run at once.
const MAX_WORKERS: usize = 8;

/// Maps items on several cores, and keeps their order. The caller works too, so no further thread has to start.
pub(crate) fn map<T: Send, R: Send>(items: Vec<T>, work: impl Fn(T) -> R + Sync) -> Vec<R> {
    let cores = || thread::available_parallelism().map_or(1, usize::from);
    // Counting the cores reads several files.
    let workers = if items.len() < 2 { 1 } else { cores().min(MAX_WORKERS).min(items.len()) };
    let queue = Mutex::new(items.into_iter().enumerate());
    let next = || queue.lock().next();
    let drain = || std::iter::from_fn(next).map(|(index, item)| (index, work(item))).collect::<Vec<_>>();
    let mut done = thread::scope(|scope| {
        let start = |_| thread::Builder::new().stack_size(DEEP_STACK).spawn_scoped(scope, drain).ok();
        let others: Vec<_> = (1..workers).filter_map(start).collect();
        let mut done = drain();
        for other in others {
            done.extend(other.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
        }
        done
    });
    done.sort_by_key(|(index, _)| *index);
    done.into_iter().map(|(_, result)| result).collect()
}

/// Runs a future, and then ends the tasks that it has started.
pub(crate) fn block_on<T>(work: impl Future<Output = Result<T, CheckError>>) -> Result<T, CheckError> {
    let no_thread = |error| CheckError(format!("cannot start a thread: {error}"));
    // Tokio panics in the task that needs a thread which cannot start, and others would wait for that task for ever.
    // So there is one such thread, which starts now and stays.
    drop(thread::Builder::new().stack_size(DEEP_STACK).spawn(|| ()).map_err(no_thread)?.join());
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_all().thread_stack_size(DEEP_STACK).max_blocking_threads(1);
    let runtime = builder.thread_keep_alive(Duration::from_secs(86_400)).build().map_err(no_thread)?;
    drop(runtime.spawn_blocking(|| ()));
    let result = runtime.block_on(work);
    runtime.shutdown_timeout(Duration::from_secs(2));
    result
}
