//! Tells a request that its create does nothing but wait, so that it can free what other requests need.
//!
//! The signal is local to the task, because [`Store::put`](crate::Store::put) has no argument that could carry it
//! through the layers.

use std::{cell::Cell, future::poll_fn, pin::Pin};

tokio::task_local! {
    static HAS_BEGUN: Cell<bool>;
}

/// Runs `work`, and calls `on_wait` whenever a create in it begins to wait for an etcd member that may hold it back.
/// Such a wait can last until the caller's deadline, while the store serves other requests promptly.
pub fn on_waiting_create<F: Future>(
    mut work: Pin<&mut F>,
    mut on_wait: impl FnMut(),
) -> impl Future<Output = F::Output> {
    poll_fn(move |context| {
        let poll = || (work.as_mut().poll(context), HAS_BEGUN.with(Cell::get));
        let (polled, has_begun) = HAS_BEGUN.sync_scope(Cell::new(false), poll);
        if has_begun {
            on_wait();
            // An enclosing call hears of it too.
            begin();
        }
        polled
    })
}

/// Reports that a create of this task begins to wait.
pub(crate) fn begin() {
    // The server's own tasks hold no seat, and do not listen.
    let _ = HAS_BEGUN.try_with(|has_begun| has_begun.set(true));
}
