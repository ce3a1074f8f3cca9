//! The executor for the requests of one HTTP/2 connection.
//!
//! Most requests are answered from memory, without waiting for anything. Such a one is answered where it was read, in the
//! task of its connection: there is no task to be made, scheduled and woken for it, and the answers to requests that came
//! together leave together (`gather`). What has to wait becomes a task of its own, and so does
//! whatever comes when a turn of the connection has lasted for long: the requests of one client can use every core.

use std::{
    future::poll_fn,
    panic::{AssertUnwindSafe, catch_unwind},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    task::{Context, Poll, Waker},
    time::{Duration, Instant},
};

use hyper::rt::Executor;
use tokio::io::{AsyncRead, AsyncWrite};

use super::gather::Gather;

/// So much time of a turn goes to requests at most, but for the last one that is begun.
const TURN: Duration = Duration::from_micros(500);

/// The executor of one connection. Clones share the turn.
#[derive(Clone, Default)]
pub(super) struct Turns(Arc<Turn>);

#[derive(Default)]
struct Turn {
    /// What requests have taken of this turn, in nanoseconds.
    spent: AtomicU64,
}

impl Turns {
    /// Polls the connection; each poll is a turn, and what was written in it is sent at its end.
    pub(super) async fn within<C, S>(&self, mut connection: Pin<&mut C>, stream: &Gather<S>) -> C::Output
    where
        C: Future,
        S: AsyncRead + AsyncWrite + Unpin,
    {
        poll_fn(|cx| {
            self.0.spent.store(0, Relaxed);
            let polled = connection.as_mut().poll(cx);
            stream.send(cx);
            polled
        })
        .await
    }

    fn is_over(&self) -> bool {
        u128::from(self.0.spent.load(Relaxed)) >= TURN.as_nanos()
    }

    fn spend(&self, time: Duration) {
        self.0.spent.fetch_add(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX), Relaxed);
    }
}

impl<F> Executor<F> for Turns
where
    F: Future<Output = ()> + Send + 'static,
{
    fn execute(&self, request: F) {
        let mut request = Box::pin(request);
        if !self.is_over() {
            let begun = Instant::now();
            // Whoever is to be woken is known when it is polled again, as a task. A panic is the request's alone.
            let mut nobody = Context::from_waker(Waker::noop());
            let polled = catch_unwind(AssertUnwindSafe(|| request.as_mut().poll(&mut nobody)));
            self.spend(begun.elapsed());
            if !matches!(polled, Ok(Poll::Pending)) {
                return;
            }
        }
        tokio::spawn(request);
    }
}

#[cfg(test)]
mod tests {
    use std::{pin::pin, sync::Mutex, thread};

    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn what_is_ready_is_done_at_once_and_what_waits_later() {
        let turns = Turns::default();
        let done = Arc::new(Mutex::new(Vec::new()));
        let note = |name: &'static str| {
            let done = done.clone();
            async move { done.lock().expect("no panic").push(name) }
        };
        let (send, receive) = oneshot::channel::<()>();
        let done_now = || done.lock().expect("no panic").clone();
        let late = note("waits");
        turns.execute(async {
            drop(receive.await);
            late.await;
        });
        turns.execute(note("ready"));
        assert_eq!(done_now(), ["ready"]);
        turns.execute(async { panic!("a request's own") });
        send.send(()).expect("it waits");
        while done_now().len() < 2 {
            tokio::task::yield_now().await;
        }
        assert_eq!(done_now(), ["ready", "waits"]);
    }

    #[tokio::test]
    async fn a_long_turn_leaves_the_rest_to_tasks() {
        let turns = Turns::default();
        let count = Arc::new(AtomicU64::new(0));
        let slow = |turns: &Turns| {
            let count = count.clone();
            turns.execute(async move {
                thread::sleep(2 * TURN);
                count.fetch_add(1, Relaxed);
            });
        };
        let connection = poll_fn(|_| {
            (0..3).for_each(|_| slow(&turns));
            Poll::Ready(count.load(Relaxed))
        });
        let stream = Gather::new(tokio::io::empty());
        assert_eq!(turns.within(pin!(connection), &stream).await, 1, "the others are not done where they were read");
        while count.load(Relaxed) < 3 {
            tokio::task::yield_now().await;
        }
        let next = poll_fn(|_| {
            slow(&turns);
            Poll::Ready(count.load(Relaxed))
        });
        assert_eq!(turns.within(pin!(next), &stream).await, 4, "the next turn has time again");
    }
}
