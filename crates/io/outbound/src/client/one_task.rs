//! Runs all futures of an HTTP/2 connection in one task.
//!
//! hyper queues a request, and then reports a GOAWAY that has come meanwhile as if it had refused that request. With the
//! connection on another thread, the server could have received it, and a resend would be carried out twice.

use std::{
    future::poll_fn,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    task::{Context, Poll, ready},
};

use futures_util::{StreamExt as _, future::BoxFuture, stream::FuturesUnordered, task::AtomicWaker};
use hyper::rt::Executor;
use tokio::sync::mpsc;

use crate::Wakeups;

type Job = BoxFuture<'static, ()>;

/// The executor of one connection.
#[derive(Clone)]
pub(super) struct OneTask {
    new: mpsc::UnboundedSender<Job>,
    pub(super) cork: Arc<Cork>,
}

impl OneTask {
    /// Starts the task, which ends with its last future. The connection's streams bound their number.
    pub(super) fn spawn() -> Self {
        let (sender, mut new) = mpsc::unbounded_channel();
        let executor = OneTask { new: sender, cork: Arc::default() };
        let (cork, mut running) = (executor.cork.clone(), FuturesUnordered::<Job>::new());
        let poll_all = move |cx: &mut Context<'_>| loop {
            while let Poll::Ready(Some(())) = running.poll_next_unpin(cx) {}
            match ready!(new.poll_recv(cx)) {
                Some(future) => running.push(future),
                None if running.is_empty() => return Poll::Ready(()),
                None => return Poll::Pending,
            }
        };
        tokio::spawn(run(poll_all, cork));
        executor
    }
}

impl Executor<Job> for OneTask {
    fn execute(&self, future: Job) {
        self.cork.is_set.store(true, SeqCst);
        // This fails only while the runtime shuts down.
        let _ = self.new.send(future);
    }
}

async fn run(mut poll_all: impl FnMut(&mut Context<'_>) -> Poll<()>, cork: Arc<Cork>) {
    let wakeups = Wakeups::default();
    let mut round = |cx: &mut Context<'_>, is_last: bool| {
        let polled = poll_all(cx);
        if is_last || !wakeups.is_woken() {
            cork.release();
        }
        polled
    };
    poll_fn(|cx| wakeups.poll(cx, &mut round)).await;
}

/// Holds writes back from a new request until the task has nothing else to do, like `TCP_CORK`. h2 takes a body only
/// after it has encoded the headers, which would otherwise leave in a packet of their own.
#[derive(Default)]
pub(super) struct Cork {
    is_set: AtomicBool,
    writer: AtomicWaker,
}

impl Cork {
    /// Returns whether the connection may write.
    pub(super) fn poll_released(&self, cx: &Context<'_>) -> Poll<()> {
        if !self.is_set.load(SeqCst) {
            return Poll::Ready(());
        }
        self.writer.register(cx.waker());
        if self.is_set.load(SeqCst) { Poll::Pending } else { Poll::Ready(()) }
    }

    fn release(&self) {
        self.is_set.store(false, SeqCst);
        self.writer.wake();
    }
}
