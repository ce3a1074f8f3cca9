//! Makes long responses, such as lists and the initial events of watches, take turns on the reactor.
//!
//! Yielding alone is not enough: with fifty lists in the run queue, every step of every other request waits for fifty
//! turns. A requester's responses therefore wait in a line of their own, and only a few of them are runnable. No
//! requester waits in another's line. [`crate::offload`] is for work that cannot be cut into turns; in its queue, each
//! turn of a list would wait for someone's whole write.
//!
//! A requester's oldest response skips the line. Responses that began together then end one after another, and their
//! seats in flow control come free steadily instead of all at the end.

use std::{
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

use apimachinery::Str;
use parking_lot::Mutex;
use server_local::ServerLocal;
use supervisor::WeakMap;
use tokio::{sync::Semaphore, task::yield_now, time::Instant};

/// The length of a turn. It includes what the consumer does between two steps, such as compressing.
const TURN: Duration = Duration::from_millis(1);
/// The first turn is shorter, since it needs no waiting, and hundreds of responses may begin at once.
const FIRST_TURN: Duration = Duration::from_micros(200);
/// How long the oldest response keeps its privilege without using it. Its client may have stopped reading.
const STALLED: Duration = Duration::from_millis(100);

/// Those who share a line: one user, in one flow of API Priority and Fairness.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct Requester {
    pub(crate) user: Str,
    /// The FlowSchema and the distinguisher, unless flow control is off.
    pub(crate) flow: Option<(Str, Str)>,
}

/// The turns of one response. Its handler and its body have clones.
#[derive(Clone)]
pub(crate) struct Pace(Arc<Response>);

struct Response {
    requester: Requester,
    begun: Instant,
    /// The end of the current turn, from the first step on.
    turn_end: Mutex<Option<Instant>>,
    /// Most responses end within their first turn, and never look for their line.
    line: OnceLock<Arc<Line>>,
}

impl Pace {
    pub(crate) fn new(requester: Requester) -> Self {
        Pace(Arc::new(Response { requester, begun: Instant::now(), turn_end: Mutex::default(), line: OnceLock::new() }))
    }

    pub(crate) fn user(&self) -> &str {
        &self.0.requester.user
    }

    /// Precedes a short step of work. Waits for the next turn if this one is over.
    pub(crate) async fn step(&self) {
        let now = Instant::now();
        if now < *self.0.turn_end.lock().get_or_insert(now + FIRST_TURN) {
            return;
        }
        let line = self.0.line.get_or_init(|| Line::of(&self.0.requester));
        if line.claim_oldest(&self.0, now) {
            yield_now().await;
        } else {
            // A task waits in our place, because a body whose client has stopped reading is not polled, and would block
            // the line. It fails only if the runtime shuts down.
            let _ = tokio::spawn(line.clone().wait()).await;
        }
        *self.0.turn_end.lock() = Some(Instant::now() + TURN);
    }
}

struct Line {
    runnable: Semaphore,
    /// The oldest response, and when it last asked for a turn.
    oldest: Mutex<(Weak<Response>, Instant)>,
}

impl Line {
    fn of(requester: &Requester) -> Arc<Line> {
        static LINES: ServerLocal<WeakMap<Requester, Line>> = ServerLocal::new(WeakMap::default);
        LINES.get().get_or_insert_with(requester.clone(), || Line {
            runnable: Semaphore::new(platform::capacity::cpus()),
            oldest: Mutex::new((Weak::new(), Instant::now())),
        })
    }

    /// Notes that a response is the oldest that makes progress, or returns false if it is not.
    fn claim_oldest(&self, response: &Arc<Response>, now: Instant) -> bool {
        let mut oldest = self.oldest.lock();
        let (known, asked) = &*oldest;
        let is_ahead = |known: Arc<Response>| !Arc::ptr_eq(&known, response) && known.begun <= response.begun;
        if now < *asked + STALLED && known.upgrade().is_some_and(is_ahead) {
            return false;
        }
        *oldest = (Arc::downgrade(response), now);
        true
    }

    /// Waits for the front of the line, and there for the reactor to run its other tasks and to poll its sockets.
    async fn wait(self: Arc<Self>) {
        let _permit = self.runnable.acquire().await;
        yield_now().await;
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt as _, future::join_all};
    use platform::capacity::cpus;

    use super::*;

    const TURNS: usize = 20;

    fn pace(user: &str, flow: u64) -> Pace {
        Pace::new(Requester { user: user.into(), flow: Some((flow.to_string().into(), Str::default())) })
    }

    async fn next_turn(pace: &Pace) {
        *pace.0.turn_end.lock() = Some(Instant::now());
        pace.step().await;
    }

    /// Runs responses side by side. Returns how many turns all of them had taken when each one ended.
    async fn ends(responses: impl Iterator<Item = Pace>) -> Vec<usize> {
        let taken = Arc::new(Mutex::new(0));
        let run = async |pace: Pace, taken: Arc<Mutex<usize>>| {
            for _ in 0..TURNS {
                next_turn(&pace).await;
                *taken.lock() += 1;
            }
            *taken.lock()
        };
        let tasks = responses.map(|pace| tokio::spawn(run(pace, taken.clone())));
        join_all(tasks).await.into_iter().map(|end| end.expect("no panic")).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn others_pass_a_flood() {
        let flood = (0..50 * cpus()).map(|_| pace("flood", 1));
        let ends = ends(flood.chain([pace("flood", 2), pace("bystander", 1)])).await;
        let [oldest, .., other_flow, other_user] = ends[..] else { panic!("too few") };
        for end in [oldest, other_flow, other_user] {
            assert!(end <= 2 * TURNS * (cpus() + 3), "{ends:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_responses_hold_nothing() {
        let stalled: Vec<Pace> = (0..cpus() + 2).map(|_| pace("stalled", 0)).collect();
        let mut waiting: Vec<_> = stalled.iter().map(|pace| Box::pin(next_turn(pace))).collect();
        assert!(waiting.iter_mut().all(|turn| turn.now_or_never().is_none()));
        tokio::time::sleep(STALLED).await;
        let later = ends((0..50 * cpus()).map(|_| pace("stalled", 0)));
        let ends = tokio::time::timeout(STALLED, later).await.expect("the line moves");
        assert!(ends[0] <= 2 * TURNS * (cpus() + 1), "{ends:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn first_turn_starts_with_first_step() {
        let pace = pace("short", 0);
        tokio::time::advance(10 * TURN).await;
        assert!(pace.step().now_or_never().is_some() && pace.step().now_or_never().is_some());
        tokio::time::advance(TURN).await;
        assert!(pace.step().now_or_never().is_none());
    }
}
