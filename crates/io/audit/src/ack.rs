//! Acknowledgments for callers that wait until the backends have processed an event.

use std::{future::poll_fn, task::Poll, time::Instant};

use tokio::{sync::oneshot, task::JoinHandle};

/// The delivery outcome of an event. Callers that do not need it can drop it.
pub struct Ack(State);

enum State {
    /// Whether the backends that have finished accepted the event, and the backends that have not finished.
    Handed(bool, Vec<Waited>),
    Encoding(JoinHandle<Ack>),
}

/// A backend that the caller waits for.
struct Waited {
    taken: oneshot::Receiver<bool>,
    /// Whether it must accept the event.
    must: bool,
    /// Starts the write when dropped.
    flush: Option<Box<dyn Send + Sync>>,
}

impl Ack {
    pub(crate) fn taken(taken: bool) -> Self {
        Ack(State::Handed(taken, Vec::new()))
    }

    pub(crate) fn waiting(taken: oneshot::Receiver<bool>) -> Self {
        Ack(State::Handed(true, vec![Waited { taken, must: true, flush: None }]))
    }

    /// Waits for a write that dropping `flush` starts.
    pub(crate) fn flushing(taken: oneshot::Receiver<bool>, flush: impl Send + Sync + 'static) -> Self {
        Ack(State::Handed(true, vec![Waited { taken, must: true, flush: Some(Box::new(flush)) }]))
    }

    pub(crate) fn encoding(task: JoinHandle<Ack>) -> Self {
        Ack(State::Encoding(task))
    }

    /// Combines the acknowledgments of two backends.
    pub(crate) fn and(self, other: Ack) -> Self {
        let (State::Handed(taken, mut waited), State::Handed(also, more)) = (self.0, other.0) else {
            unreachable!("backends receive encoded events")
        };
        waited.extend(more);
        Ack(State::Handed(taken && also, waited))
    }

    /// Marks the backend as allowed to fail.
    pub(crate) fn ignoring_failures(self) -> Self {
        match self.0 {
            State::Handed(_, mut waited) => {
                waited.iter_mut().for_each(|waited| waited.must = false);
                Ack(State::Handed(true, waited))
            }
            State::Encoding(task) => Ack(State::Encoding(task)),
        }
    }

    /// Returns whether there is nothing to wait for.
    pub fn is_ready(&self) -> bool {
        matches!(&self.0, State::Handed(_, waited) if waited.is_empty())
    }

    /// Waits for the blocking backends until the deadline. Returns whether all required backends accepted the event.
    pub async fn wait_until(self, deadline: Instant) -> bool {
        let (mut all, mut waited) = match self.0 {
            State::Handed(all, waited) => (all, waited),
            State::Encoding(task) => match tokio::time::timeout_at(deadline.into(), task).await {
                Ok(Ok(Ack(State::Handed(all, waited)))) => (all, waited),
                _ => return false,
            },
        };
        if waited.iter().any(|waited| waited.flush.is_some()) {
            // Group commit: other runnable requests add their events first, and one write takes them all.
            yield_once().await;
            waited.iter_mut().for_each(|waited| waited.flush = None);
        }
        for Waited { mut taken, must, .. } in waited {
            all &= match taken.try_recv() {
                Err(oneshot::error::TryRecvError::Empty) => {
                    tokio::time::timeout_at(deadline.into(), taken).await == Ok(Ok(true))
                }
                done => done == Ok(true),
            } || !must;
        }
        all
    }
}

/// Yields to the executor. Unlike tokio's `yield_now`, it wakes the task during the poll, which is how the executor of
/// an HTTP/2 connection recognizes a yield.
fn yield_once() -> impl Future<Output = ()> {
    let mut has_yielded = false;
    poll_fn(move |context| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
}
