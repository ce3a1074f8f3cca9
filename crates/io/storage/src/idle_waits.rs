//! Tells a request that it does nothing but wait, so that it can free what other requests need.
//!
//! The signal is local to the task, because neither a write nor an authorizer has an argument that could carry it
//! through the layers.

use std::{cell::Cell, future::poll_fn, pin::Pin};

/// A wait that can last for seconds, while the server answers other requests promptly.
#[derive(Clone, Copy)]
pub enum IdleWait {
    /// A create waits for an etcd member that may hold it back.
    Create = 1,
    /// A read waits for a cache that lags behind its store.
    LaggingCache = 2,
}

tokio::task_local! {
    /// One bit for each kind of wait that has begun in this poll.
    static BEGUN: Cell<u8>;
}

/// Runs `work`, and calls `on_wait` whenever such a wait begins in it.
pub fn on_idle_wait<F: Future>(
    wait: IdleWait,
    mut work: Pin<&mut F>,
    mut on_wait: impl FnMut(),
) -> impl Future<Output = F::Output> {
    poll_fn(move |context| {
        let poll = || (work.as_mut().poll(context), BEGUN.with(Cell::get));
        let (polled, begun) = BEGUN.sync_scope(Cell::new(0), poll);
        if begun & wait as u8 != 0 {
            on_wait();
        }
        if begun != 0 {
            // An enclosing call hears of it too.
            report(begun);
        }
        polled
    })
}

/// Reports that this task begins to wait.
pub(crate) fn begin(wait: IdleWait) {
    report(wait as u8);
}

fn report(waits: u8) {
    // The server's own tasks hold no seat, and do not listen.
    let _ = BEGUN.try_with(|begun| begun.set(begun.get() | waits));
}
