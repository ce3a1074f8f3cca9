//! Moves slow work off the reactor. Its threads serve all clients, so no request may block one for more than a few
//! milliseconds.
//!
//! Work on large documents runs a few requests at a time, on threads that the runtime swaps out of the reactor
//! ([`tokio::task::block_in_place`]). Requests wait for a turn in a queue for each user, so neither many large requests
//! nor slow ones delay another user's. A turn lasts until the request completes or waits on something else (the store,
//! a webhook), then passes to the next.
//!
//! Small documents, the vast majority, are never offloaded.

mod turns;

use std::{
    cell::Cell,
    future::{Future, poll_fn},
    pin::Pin,
    sync::LazyLock,
    task::Poll,
};

use apimachinery::meta::status::Status;
use tokio::runtime;

use self::turns::{Ticket, Turns};

/// The maximum size in bytes of a body processed inline, provided it has at most [`VALUES`] values.
pub(crate) const INLINE: usize = 64 << 10;

/// Request bodies with more values than this are offloaded regardless of size. The worst case is tiny items with many
/// validation errors: each takes up to 10 microseconds, including the messages (64 KiB of empty topology constraints,
/// containers, or service ports takes 130 ms). This many values take 5 ms; switching threads takes 1% of that.
pub(crate) const VALUES: usize = 512;

/// The queue key for rendering objects for requests that were admitted earlier. Watches and conversions share it.
pub(crate) const SHOWN: &str = "";

static TURNS: LazyLock<Turns> = LazyLock::new(|| Turns::new(platform::capacity::cpus()));

/// Runs slow work on behalf of `who`. The work may await any number of times.
///
/// # Errors
/// None: work waits for its turn for as long as the caller does.
pub async fn run<T>(who: &str, mut work: Pin<&mut (impl Future<Output = T> + Send)>) -> Result<T, Status> {
    if IS_OFF.get() {
        return Ok(work.await); // the caller already holds a slot for each poll
    }
    leave_connection().await;
    let mut ticket = Ticket::default();
    loop {
        let turn = TURNS.take(who, &mut ticket).await;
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
/// None: work waits for its turn for as long as the caller does.
pub async fn sized<T>(who: &str, size: usize, work: impl FnOnce() -> T + Send) -> Result<T, Status> {
    if size <= INLINE || IS_OFF.get() {
        return Ok(work());
    }
    leave_connection().await;
    let turn = TURNS.take(who, &mut Ticket::default()).await;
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
    crate::relaying::set(false);
    tokio::task::yield_now().await;
    tokio::task::yield_now().await;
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

#[cfg(test)]
mod tests {
    use std::{
        pin::pin,
        sync::{
            Arc,
            atomic::{AtomicUsize, Ordering},
        },
        time::Duration,
    };

    use futures_util::FutureExt;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn abandoned_work_blocks_no_other_user() {
        let cpus = platform::capacity::cpus();
        let (begin, mut begun) = tokio::sync::mpsc::unbounded_channel();
        let mut requests = tokio::task::JoinSet::new();
        let mut releases = Vec::new();
        for _ in 0..cpus + 2_000 {
            let (release, released) = std::sync::mpsc::channel::<()>();
            releases.push(release);
            let begin = begin.clone();
            let endless = async move { begin.send(()).is_ok() && released.recv().is_ok() };
            requests.spawn(async move { run("slow", pin!(endless)).await });
        }
        for _ in 0..cpus {
            begun.recv().await.expect("a lone user gets every CPU");
        }
        let other = || tokio::time::timeout(Duration::from_secs(60), sized("other", usize::MAX, || 1));
        assert_eq!(other().await, Ok(Ok(1)));
        requests.abort_all();
        while requests.len() > cpus {
            assert!(requests.join_next().await.expect("a request").is_err(), "it has waited until now");
        }
        assert_eq!(other().await, Ok(Ok(1)));
        drop(releases);
        requests.shutdown().await;
        assert!(begun.is_empty(), "work that was abandoned in the queue never runs");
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
