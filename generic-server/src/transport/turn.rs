//! The executor for the requests of one HTTP/2 connection.
//!
//! Most requests are served from memory without waiting. They run inline, in the connection's task, so no task is
//! spawned and responses that are ready together are sent together (`gather`). A request that yields is polled once
//! more after the others of its turn, so that they share one write to the audit log. A request that has to wait gets its
//! own task, and so does every request once a turn is used up: one client can use every core.
//!
//! A relay does too little to be worth a task, whose every wake-up may cross to another thread. It waits in the
//! connection's task, until it finds a turn used up.

use std::{
    future::poll_fn,
    panic::{AssertUnwindSafe, catch_unwind},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    task::{Context, Poll, Wake, Waker},
    time::{Duration, Instant},
};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use hyper::rt::Executor;
use outbound::Wakeups;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};

use super::gather::Gather;
use crate::relaying;

/// The time budget for requests in one turn. The last request started may exceed it.
const TURN: Duration = Duration::from_millis(1);

/// The executor of one connection. Clones share the turn.
#[derive(Clone, Default)]
pub(super) struct Turns(Arc<Turn>);

#[derive(Default)]
struct Turn {
    /// The time spent on requests in this turn, in nanoseconds.
    spent: AtomicU64,
    woken: Arc<Woken>,
    /// The requests that yielded in this turn.
    yielded: Mutex<Vec<Running>>,
    /// The relays that began to wait in this turn.
    new_relays: Mutex<Vec<Running>>,
}

type Running = Pin<Box<dyn Future<Output = ()> + Send>>;

/// What waits in a connection's task. It is no part of [`Turns`], because the requests hold those.
#[derive(Default)]
pub(super) struct Waiting {
    relays: FuturesUnordered<Relay>,
    wakeups: Wakeups,
}

/// A request that is polled inline for as long as it is a relay, and the turns have time.
struct Relay {
    request: Option<Running>,
    turns: Turns,
}

impl Future for Relay {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let Some(request) = self.request.take() else { return Poll::Ready(()) };
        match self.turns.poll_with(request, cx.waker(), true) {
            Some((request, true)) => {
                self.request = Some(request);
                return Poll::Pending;
            }
            Some((request, false)) => drop(tokio::spawn(request)),
            None => {}
        }
        Poll::Ready(())
    }
}

/// The waker of inline polls. It only records the wake, because a pending request is always polled again.
#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Relaxed);
    }
}

impl Turns {
    /// Drives the connection. Each poll is a turn, whose writes are sent when it ends.
    pub(super) async fn within<C, S>(
        &self,
        mut connection: Pin<&mut C>,
        stream: &Gather<S>,
        Waiting { relays, wakeups }: &mut Waiting,
    ) -> C::Output
    where
        C: Future,
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let mut round = |cx: &mut Context<'_>, _| {
            while let Poll::Ready(Some(())) = relays.poll_next_unpin(cx) {}
            let mut polled = connection.as_mut().poll(cx);
            // This ends when the turn is used up, at the latest: nothing runs inline after that.
            while self.resume() && polled.is_pending() {
                polled = connection.as_mut().poll(cx);
            }
            for request in std::mem::take(&mut *self.0.new_relays.lock()) {
                relays.push(Relay { request: Some(request), turns: self.clone() });
                cx.waker().wake_by_ref();
            }
            polled
        };
        let ended = poll_fn(|cx| {
            self.0.spent.store(0, Relaxed);
            let polled = wakeups.poll(cx, &mut round);
            stream.send(cx);
            polled
        });
        let ended = ended.await;
        for request in std::mem::take(relays).into_iter().filter_map(|relay| relay.request) {
            tokio::spawn(request);
        }
        ended
    }

    /// Polls the requests that yielded, and returns whether there were any.
    fn resume(&self) -> bool {
        let yielded = std::mem::take(&mut *self.0.yielded.lock());
        let any = !yielded.is_empty();
        for request in yielded.into_iter().filter_map(|request| self.poll_inline(request)) {
            tokio::spawn(request);
        }
        any
    }

    /// Polls a new request if the turn has time left, and returns it unless it has finished or become a relay.
    fn poll_inline(&self, request: Running) -> Option<Running> {
        let (request, is_relay) = self.poll_with(request, &Waker::from(self.0.woken.clone()), false)?;
        if is_relay {
            self.0.new_relays.lock().push(request);
            return None;
        }
        Some(request)
    }

    /// Polls a request if the turn has time left. Unless it has finished, returns it, and whether it may wait here.
    fn poll_with(&self, mut request: Running, waker: &Waker, is_relay: bool) -> Option<(Running, bool)> {
        if self.is_over() {
            return Some((request, false));
        }
        let begun = Instant::now();
        relaying::set(is_relay);
        // A panic must not end the connection.
        let polled = catch_unwind(AssertUnwindSafe(|| request.as_mut().poll(&mut Context::from_waker(waker))));
        self.spend(begun.elapsed());
        matches!(polled, Ok(Poll::Pending)).then(|| (request, relaying::get()))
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
        self.0.woken.0.store(false, Relaxed);
        let Some(request) = self.poll_inline(Box::pin(request)) else { return };
        if self.0.woken.0.load(Relaxed) && !self.is_over() {
            self.0.yielded.lock().push(request);
        } else {
            tokio::spawn(request);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{pin::pin, thread};

    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn what_is_ready_is_done_at_once_and_what_waits_later() {
        let turns = Turns::default();
        let done = Arc::new(Mutex::new(Vec::new()));
        let note = |name: &'static str| {
            let done = done.clone();
            async move { done.lock().push(name) }
        };
        let (send, receive) = oneshot::channel::<()>();
        let done_now = || done.lock().clone();
        let late = note("waits");
        turns.execute(async {
            drop(receive.await);
            late.await;
        });
        turns.0.spent.store(0, Relaxed); // a preemption may have used up the turn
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
    async fn requests_that_yield_finish_even_if_the_connection_ends() {
        let turns = Turns::default();
        let (done, mut finished) = tokio::sync::mpsc::channel(3);
        let connection = async {
            for yields in 1..=3 {
                let (done, mut left) = (done.clone(), yields);
                turns.execute(poll_fn(move |cx| {
                    if left == 0 {
                        done.try_send(yields).expect("the channel has room");
                        return Poll::Ready(());
                    }
                    left -= 1;
                    cx.waker().wake_by_ref();
                    Poll::Pending
                }));
            }
        };
        turns.within(pin!(connection), &Gather::new(tokio::io::empty()), &mut Waiting::default()).await;
        assert!(turns.0.yielded.lock().is_empty());
        let mut all = [finished.recv().await, finished.recv().await, finished.recv().await];
        all.sort_unstable();
        assert_eq!(all, [1, 2, 3].map(Some));
    }

    #[tokio::test]
    async fn relays_wait_in_the_connection_until_they_leave_or_it_ends() {
        let (tasks, mut seen) = tokio::sync::mpsc::unbounded_channel();
        let (step, steps) = tokio::sync::watch::channel(());
        let (end, ended) = oneshot::channel::<()>();
        let connection = tokio::spawn(async move {
            let turns = Turns::default();
            let connection = async {
                for leaves in [false, true] {
                    let (tasks, mut steps, turn) = (tasks.clone(), steps.clone(), turns.0.clone());
                    // A preemption may use up a turn at any time.
                    turn.spent.store(0, Relaxed);
                    turns.execute(async move {
                        relaying::set(!leaves);
                        while steps.changed().await.is_ok() {
                            tasks.send((leaves, tokio::task::id())).expect("the test listens");
                        }
                    });
                }
                turns.0.spent.store(0, Relaxed);
                drop(ended.await);
            };
            turns.within(pin!(connection), &Gather::new(tokio::io::empty()), &mut Waiting::default()).await;
        });
        let id = connection.id();
        tokio::task::yield_now().await;
        let mut inline = async || {
            step.send_replace(());
            let mut both = [seen.recv().await.expect("one"), seen.recv().await.expect("another")];
            both.sort_by_key(|(leaves, _)| *leaves);
            both.map(|(_, task)| task == id)
        };
        assert_eq!(inline().await, [true, false]);
        drop(end);
        connection.await.expect("no panic");
        assert_eq!(inline().await, [false, false]);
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
        assert_eq!(
            turns.within(pin!(connection), &stream, &mut Waiting::default()).await,
            1,
            "the others are not done where they were read"
        );
        while count.load(Relaxed) < 3 {
            tokio::task::yield_now().await;
        }
        let next = poll_fn(|_| {
            slow(&turns);
            Poll::Ready(count.load(Relaxed))
        });
        assert_eq!(turns.within(pin!(next), &stream, &mut Waiting::default()).await, 4, "the next turn has time again");
    }
}
