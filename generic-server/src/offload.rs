//! Moves slow work off the reactor. Its threads serve all clients, so no request may block one for more than a few
//! milliseconds.
//!
//! Work on large documents runs a few requests at a time, one per CPU, on threads that the runtime swaps out of the
//! reactor ([`tokio::task::block_in_place`]). Requests wait for a turn in per-client queues served round-robin, so many
//! large requests from one client do not delay another's. A turn lasts until the request completes or waits on
//! something else (the store, a webhook), then passes to the next.
//!
//! Small documents, the vast majority, are never offloaded.

use std::{
    cell::Cell,
    collections::VecDeque,
    future::{Future, poll_fn},
    pin::Pin,
    sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError},
    task::Poll,
};

use apimachinery::{Str, meta::status::Status};
use tokio::{runtime, sync::oneshot};

/// The maximum size in bytes of a body processed inline, provided it has at most [`VALUES`] values.
pub const INLINE: usize = 64 << 10;

/// Request bodies with more values than this are offloaded regardless of size. The worst case is tiny items with many
/// validation errors: each takes up to 10 microseconds, including the messages (64 KiB of empty topology constraints,
/// containers, or service ports takes 130 ms). This many values take 5 ms; switching threads takes 1% of that.
pub const VALUES: usize = 512;

/// The queue key for rendering objects for requests that were admitted earlier. Watches and conversions share it.
pub const SHOWN: &str = "";

/// The maximum number of requests waiting for a turn. Each holds the data it has read.
const MAX_WAITING: usize = 1024;

/// Runs slow work on behalf of `who`. The work may await any number of times.
///
/// # Errors
/// 429 if too much work is already queued.
pub async fn run<T>(who: &str, mut work: Pin<&mut (impl Future<Output = T> + Send)>) -> Result<T, Status> {
    if IS_OFF.get() {
        return Ok(work.await); // the caller already holds a slot for each poll
    }
    leave_connection().await;
    loop {
        let turn = turn(who).await?;
        let polled = poll_fn(|context| {
            Poll::Ready(blocking(|| {
                let _off = Off::begin();
                work.as_mut().poll(context)
            }))
        });
        let polled = polled.await;
        drop(turn);
        if let Poll::Ready(done) = polled {
            return Ok(done);
        }
        woken().await;
    }
}

/// Runs synchronous work on an object of the given size, inline if the object is small.
///
/// # Errors
/// 429 if too much work is already queued.
pub async fn sized<T>(who: &str, size: usize, work: impl FnOnce() -> T + Send) -> Result<T, Status> {
    if size <= INLINE || IS_OFF.get() {
        return Ok(work());
    }
    leave_connection().await;
    let turn = turn(who).await?;
    let done = blocking(work);
    drop(turn);
    Ok(done)
}

/// Runs the server's own synchronous work on objects of the given size, such as preparing a CRD for serving or
/// compiling a policy. It bypasses the queue because it runs once for all requests, which wait for it.
pub fn once<T>(size: usize, work: impl FnOnce() -> T) -> T {
    if size <= INLINE || IS_OFF.get() { work() } else { blocking(work) }
}

thread_local! {
    /// Whether this thread is polling work that holds a turn. Nested offloads then run inline, since two turns for one
    /// request could exceed the number available.
    static IS_OFF: Cell<bool> = const { Cell::new(false) };
}

/// A guard that marks this thread as polling work that holds a turn.
struct Off;

impl Off {
    fn begin() -> Self {
        IS_OFF.set(true);
        Off
    }
}

impl Drop for Off {
    fn drop(&mut self) {
        IS_OFF.set(false);
    }
}

/// Moves an HTTP/2 request to a task of its own. It starts in its connection's task, where slow work would hold up the
/// connection's other requests even with the reactor handed over. After one yield it may still be polled there.
async fn leave_connection() {
    tokio::task::yield_now().await;
    tokio::task::yield_now().await;
}

async fn turn(who: &str) -> Result<Turn, Status> {
    static TURNS: LazyLock<Turns> = LazyLock::new(|| Turns::new(platform::capacity::cpus(), MAX_WAITING));
    TURNS.take(who).await.ok_or_else(|| Status::too_many_requests("too many large requests", 1))
}

/// Calls a slow function off the reactor threads. A single-threaded runtime (in tests) has no other threads.
fn blocking<T>(work: impl FnOnce() -> T) -> T {
    let several = |handle: runtime::Handle| handle.runtime_flavor() == runtime::RuntimeFlavor::MultiThread;
    if runtime::Handle::try_current().is_ok_and(several) { tokio::task::block_in_place(work) } else { work() }
}

/// Waits until the task is woken by whatever its work is waiting on.
async fn woken() {
    let mut asked = false;
    poll_fn(|_| if std::mem::replace(&mut asked, true) { Poll::Ready(()) } else { Poll::Pending }).await;
}

/// A fixed number of concurrent turns, granted round-robin to waiters.
#[derive(Clone)]
struct Turns(Arc<Mutex<State>>);

struct State {
    free: usize,
    most_waiting: usize,
    waiting: usize,
    /// Each waiting client's requests, in order. Clients with none have no entry.
    queues: VecDeque<(Str, VecDeque<oneshot::Sender<Turn>>)>,
}

/// A permit to work, passed to the next waiter on drop. Empty if it was never claimed.
struct Turn(Option<Turns>);

impl Turns {
    fn new(count: usize, most_waiting: usize) -> Self {
        Turns(Arc::new(Mutex::new(State { free: count, most_waiting, waiting: 0, queues: VecDeque::new() })))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for a turn. Returns none if too many requests are waiting.
    async fn take(&self, who: &str) -> Option<Turn> {
        let waiting = {
            let mut state = self.state();
            if state.free > 0 {
                state.free -= 1;
                return Some(Turn(Some(self.clone())));
            }
            state.enqueue(who)?
        };
        waiting.await.ok()
    }
}

impl State {
    fn enqueue(&mut self, who: &str) -> Option<oneshot::Receiver<Turn>> {
        if self.waiting >= self.most_waiting {
            self.forget_gone();
            if self.waiting >= self.most_waiting {
                return None;
            }
        }
        let (turn, waiting) = oneshot::channel();
        match self.queues.iter_mut().find(|(known, _)| known == who) {
            Some((_, queue)) => queue.push_back(turn),
            None => self.queues.push_back((who.into(), VecDeque::from([turn]))),
        }
        self.waiting += 1;
        Some(waiting)
    }

    /// Drops waiters whose clients have disconnected.
    fn forget_gone(&mut self) {
        for (_, queue) in &mut self.queues {
            queue.retain(|turn| !turn.is_closed());
        }
        self.queues.retain(|(_, queue)| !queue.is_empty());
        self.waiting = self.queues.iter().map(|(_, queue)| queue.len()).sum();
    }

    /// Pops the next waiter from the first queue, which moves to the back.
    fn next(&mut self) -> Option<oneshot::Sender<Turn>> {
        let (who, mut queue) = self.queues.pop_front()?;
        let next = queue.pop_front();
        if !queue.is_empty() {
            self.queues.push_back((who, queue));
        }
        self.waiting -= usize::from(next.is_some());
        next
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let Some(turns) = self.0.take() else { return };
        loop {
            let next = {
                let mut state = turns.state();
                let Some(next) = state.next() else {
                    state.free += 1;
                    return;
                };
                next
            };
            match next.send(Turn(Some(turns.clone()))) {
                Ok(()) => return,
                // The waiter is gone.
                Err(mut turn) => turn.0 = None,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{
        pin::pin,
        sync::atomic::{AtomicUsize, Ordering},
    };

    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn those_who_ask_have_turns_in_rotation() {
        let turns = Turns::new(1, 8);
        let held = turns.take("a").await.expect("free");
        let order = Mutex::new(Vec::new());
        let ask = |who: &'static str, which: usize| {
            let (turns, order) = (turns.clone(), &order);
            async move {
                let turn = turns.take(who).await.expect("room");
                order.lock().expect("not poisoned").push((who, which));
                drop(turn);
            }
        };
        let all = async { tokio::join!(ask("a", 1), ask("a", 2), ask("a", 3), ask("b", 1), ask("c", 1)) };
        let mut all = pin!(all);
        assert!(all.as_mut().now_or_never().is_none(), "nobody has a turn while it is held");
        drop(held);
        all.await;
        let expect = [("a", 1), ("b", 1), ("c", 1), ("a", 2), ("a", 3)];
        assert_eq!(*order.lock().expect("not poisoned"), expect);
    }

    #[tokio::test]
    async fn who_leaves_the_queue_costs_nobody_a_turn() {
        let turns = Turns::new(1, 2);
        let held = turns.take("a").await.expect("free");
        let mut stays = Box::pin(turns.take("b"));
        assert!(stays.as_mut().now_or_never().is_none());
        let mut leaves = Box::pin(turns.take("a"));
        assert!(leaves.as_mut().now_or_never().is_none());
        assert!(turns.take("c").await.is_none(), "the queue is full");
        drop(leaves);
        let mut comes = Box::pin(turns.take("c"));
        assert!(comes.as_mut().now_or_never().is_none(), "there is room again");
        drop(held);
        drop(stays.await.expect("a turn"));
        // The turn passed to the next waiter, which releases it unused.
        drop(comes);
        assert!(turns.take("d").now_or_never().flatten().is_some());
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn large_work_of_the_servers_own_lets_others_run() {
        let (done, waits) = std::sync::mpsc::channel();
        let large = tokio::spawn(async move { once(INLINE + 1, || waits.recv().is_ok()) });
        let other = tokio::spawn(async move { done.send(()).is_ok() });
        assert!(large.await.expect("it does not panic") && other.await.expect("it does not panic"));
    }

    #[tokio::test]
    async fn large_work_leaves_the_connection_first() {
        // A connection polls a request at most twice before it spawns it.
        let mut sized = pin!(sized("a", INLINE + 1, || 1));
        let work = pin!(async { 2 });
        let mut run = pin!(run("a", work));
        for _ in 0..2 {
            assert!(sized.as_mut().now_or_never().is_none() && run.as_mut().now_or_never().is_none());
        }
        assert_eq!((sized.await, run.await), (Ok(1), Ok(2)));
    }

    #[tokio::test]
    async fn work_that_has_a_turn_needs_no_other() {
        let inner = async {
            let once = sized("a", INLINE + 1, || 1).await.expect("at once");
            let again = run("a", pin!(async { 2 })).await.expect("at once");
            tokio::task::yield_now().await;
            once + again + sized("a", INLINE + 1, || 4).await.expect("at once")
        };
        assert_eq!(run("a", pin!(inner)).await.expect("there is room"), 7);
        assert!(!IS_OFF.get());
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn the_reactor_goes_on_while_work_holds_its_thread() {
        // The work waits for a task that must run in parallel, so it would hang on the runtime's only thread.
        let beside = Arc::new(AtomicUsize::new(0));
        let work = async {
            let (sender, receiver) = std::sync::mpsc::channel();
            let counter = beside.clone();
            tokio::spawn(async move {
                counter.fetch_add(1, Ordering::SeqCst);
                sender.send(()).expect("it waits");
            });
            receiver.recv().expect("the task runs");
            tokio::task::yield_now().await;
            beside.load(Ordering::SeqCst)
        };
        assert_eq!(run("a", pin!(work)).await.expect("there is room"), 1);
    }
}
