//! The budget for large request bodies that are arriving, or waiting to be decoded.
//!
//! When it is used up, bodies wait unread, and the user who holds the least goes first. A body that has waited gets room
//! for all of its rest, and one may exceed the budget, so that half-read bodies cannot wait for each other.
//!
//! If the queue stands still, a waiting body evicts one whose sender is slow, or else the newest of a user who holds more.
//! That request ends with a 429.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, LazyLock},
    time::Duration,
};

use apimachinery::{Str, meta::status::Status};
use parking_lot::Mutex;
use platform::capacity;
use tokio::{sync::oneshot, time::Instant};

use crate::grants::{Grant, Withdrawal};

/// The smallest budget, in bytes: 32 bodies of the maximum size.
const BUDGET: usize = 96 << 20;

/// The time after which a body that is still arriving is slow. A busy client with hundreds of uploads takes seconds.
const SLOW: Duration = Duration::from_secs(10);
/// The time without progress after which the queue stands still.
const STANDSTILL: Duration = Duration::from_secs(1);
/// The time after which the body of a long-running request can be evicted.
const SLOW_STREAM: Duration = Duration::from_secs(60);

static BODIES: LazyLock<Bodies> = LazyLock::new(|| Bodies::new(capacity::by_memory(BUDGET), SLOW));
/// A budget of the same size for the bodies that nothing reads yet, so that a queue cannot starve the requests that run.
static UNREAD: LazyLock<Bodies> = LazyLock::new(|| Bodies::new(capacity::by_memory(BUDGET), Duration::MAX));
/// Twice that for the bodies of long-running requests, which a backend may never read, because a user gets only half.
static STREAMED: LazyLock<Bodies> = LazyLock::new(|| Bodies::new(capacity::by_memory(2 * BUDGET), SLOW_STREAM));

/// One body's place in the budget, given up on drop.
pub(crate) struct Buffered {
    bodies: &'static Bodies,
    id: u64,
    evicted: oneshot::Receiver<()>,
}

struct Bodies {
    budget: usize,
    slow: Duration,
    state: Mutex<State>,
}

struct State {
    used: usize,
    next_id: u64,
    /// The bodies, oldest first.
    all: BTreeMap<u64, Body>,
    /// The bodies that wait for room, with their whole sizes.
    waiting: BTreeMap<u64, (usize, oneshot::Sender<()>)>,
    /// When one of them last got it.
    granted: Option<Instant>,
    /// When a body last arrived whole.
    completed: Option<Instant>,
}

struct Body {
    user: Str,
    bytes: usize,
    /// When it began or got its room; `None` while it waits for room, and once it is complete.
    arriving: Option<Instant>,
    /// Tells the request when it is dropped.
    _evict: oneshot::Sender<()>,
    /// Ends the request of a streamed body, which outlives that body.
    withdrawal: Option<Arc<Withdrawal>>,
}

impl Buffered {
    /// Begins an empty body.
    pub(crate) fn new(user: &str) -> Self {
        BODIES.begin(user)
    }

    /// Reserves room for a body that arrives while its request waits.
    ///
    /// # Errors
    /// 429 if there is no room.
    pub(crate) fn unread(user: &str, bytes: usize) -> Result<Self, Status> {
        let body = UNREAD.begin(user);
        body.grow_to(bytes)?;
        Ok(body)
    }

    /// Reserves room for a body that a backend reads. The backend may have acted on a part of it, so eviction is the last
    /// resort, and a user holds no more than it leaves free.
    ///
    /// # Errors
    /// 429 if there is no room.
    pub(crate) fn streamed(user: &str, bytes: usize) -> Result<(Self, Grant), Status> {
        STREAMED.streamed(user, bytes).ok_or_else(|| over(STREAMED.budget))
    }

    /// Makes the body at least this many bytes large if there is room.
    pub(crate) fn try_grow_to(&self, bytes: usize) -> bool {
        let state = &mut *self.bodies.state.lock();
        let Some(body) = state.all.get_mut(&self.id) else { return false };
        let more = bytes.saturating_sub(body.bytes);
        if more > 0 && state.used + more > self.bodies.budget {
            return false;
        }
        body.bytes += more;
        state.used += more;
        true
    }

    /// Waits until there is room for the whole body, which has at most this many bytes.
    ///
    /// # Errors
    /// 429 if the body is evicted first.
    pub(super) async fn wait_for(&self, whole: usize) -> Result<(), Status> {
        let (grant, mut granted) = oneshot::channel();
        {
            let mut state = self.bodies.state.lock();
            state.all.get_mut(&self.id).ok_or_else(refused)?.arriving = None;
            state.waiting.insert(self.id, (whole, grant));
        }
        loop {
            // No event marks the beginning of a stall, so look again after a while.
            self.bodies.dispatch();
            if let Ok(outcome) = tokio::time::timeout(STANDSTILL, &mut granted).await {
                return outcome.map_err(|_| refused());
            }
        }
    }

    /// Grows a body that cannot wait to this many bytes, evicting others if necessary.
    fn grow_to(&self, bytes: usize) -> Result<(), Status> {
        let mut state = self.bodies.state.lock();
        let more = bytes - state.all.get(&self.id).ok_or_else(refused)?.bytes;
        while state.used + more > self.bodies.budget {
            let victim = state.of_heavier_user(self.id, more).ok_or_else(refused)?;
            state.remove(victim);
        }
        state.used += more;
        state.all.entry(self.id).and_modify(|body| body.bytes = bytes);
        Ok(())
    }

    /// Notes that the whole body has arrived.
    pub(crate) fn complete(&self) {
        let mut state = self.bodies.state.lock();
        state.all.entry(self.id).and_modify(|body| body.arriving = None);
        state.completed = Some(Instant::now());
    }
}

impl Drop for Buffered {
    fn drop(&mut self) {
        self.bodies.state.lock().remove(self.id);
        self.bodies.dispatch();
    }
}

/// Waits for something on behalf of a body, if there is one.
///
/// # Errors
/// 429 if the body is evicted first.
pub(crate) async fn unless_evicted<T>(body: &mut Option<Buffered>, wait: impl Future<Output = T>) -> Result<T, Status> {
    let Some(body) = body else { return Ok(wait.await) };
    tokio::select! {
        biased;
        _ = &mut body.evicted => Err(refused()),
        done = wait => Ok(done),
    }
}

pub(super) fn refused() -> Status {
    over(BODIES.budget)
}

fn over(budget: usize) -> Status {
    Status::too_many_requests(format!("too many large requests: the limit on buffered bodies is {budget} bytes"), 1)
}

impl Bodies {
    const fn new(budget: usize, slow: Duration) -> Self {
        Bodies {
            budget,
            slow,
            state: Mutex::new(State {
                used: 0,
                next_id: 0,
                all: BTreeMap::new(),
                waiting: BTreeMap::new(),
                granted: None,
                completed: None,
            }),
        }
    }

    fn begin(&'static self, user: &str) -> Buffered {
        let (_evict, evicted) = oneshot::channel();
        let mut state = self.state.lock();
        let id = state.next_id;
        state.next_id += 1;
        state
            .all
            .insert(id, Body { user: user.into(), bytes: 0, arriving: Some(Instant::now()), _evict, withdrawal: None });
        Buffered { bodies: self, id, evicted }
    }

    /// Gives room to waiting bodies while there is any, or any can be made.
    fn dispatch(&self) {
        let state = &mut *self.state.lock();
        while !state.waiting.is_empty() {
            let held = state.held();
            let of_user = |body: &Body| held[body.user.as_str()];
            let first = state.waiting.iter().min_by_key(|(id, _)| of_user(&state.all[*id]));
            let (&id, (whole, _)) = first.expect("the queue is not empty");
            let more = whole.saturating_sub(state.all[&id].bytes);
            if state.used <= self.budget {
                state.grant(id, more);
                continue;
            }
            let own = of_user(&state.all[&id]);
            let slow = state.all.iter().find(|(_, body)| body.is_slow(self.slow) && of_user(body) >= own);
            let victim = match slow {
                Some((slow, _)) if state.completed.is_none_or(|at| at.elapsed() >= STANDSTILL) => Some(*slow),
                _ if state.granted.is_some_and(|at| at.elapsed() >= STANDSTILL) => state.of_heavier_user(id, more),
                _ => None,
            };
            let Some(victim) = victim else { return };
            state.remove(victim);
        }
    }

    fn streamed(&'static self, user: &str, bytes: usize) -> Option<(Buffered, Grant)> {
        let body = self.begin(user);
        let mut state = self.state.lock();
        let own = state.held()[user] + bytes;
        while state.used + bytes + own > self.budget {
            let held = state.held();
            let can_end = |other: &Body| other.is_slow(self.slow) && held[other.user.as_str()] > own;
            let (&victim, _) = state.all.iter().find(|(_, other)| can_end(other))?;
            state.remove(victim)?.withdrawal?.withdraw();
        }
        state.used += bytes;
        let entry = state.all.get_mut(&body.id).expect("a new body is not evicted");
        entry.bytes = bytes;
        let withdrawal = entry.withdrawal.insert(Arc::default()).clone();
        Some((body, Grant::new(withdrawal, ())))
    }
}

impl Body {
    fn is_slow(&self, slow: Duration) -> bool {
        self.arriving.is_some_and(|since| since.elapsed() >= slow)
    }
}

impl State {
    fn grant(&mut self, id: u64, more: usize) {
        let (_, grant) = self.waiting.remove(&id).expect("it waits");
        let body = self.all.get_mut(&id).expect("a removed body leaves the queue");
        body.bytes += more;
        body.arriving = Some(Instant::now());
        self.granted = body.arriving;
        self.used += more;
        _ = grant.send(()); // a request that is gone is about to drop its body
    }

    fn remove(&mut self, id: u64) -> Option<Body> {
        self.waiting.remove(&id);
        self.all.remove(&id).inspect(|body| self.used -= body.bytes)
    }

    /// Returns the bytes of each user.
    fn held(&self) -> HashMap<&str, usize> {
        let mut held: HashMap<&str, usize> = HashMap::new();
        self.all.values().for_each(|body| *held.entry(&body.user).or_default() += body.bytes);
        held
    }

    /// Returns the newest body of the user who holds the most, unless the user of `id` would hold as much with `more`.
    fn of_heavier_user(&self, id: u64, more: usize) -> Option<u64> {
        let held = self.held();
        let own = held[self.all.get(&id)?.user.as_str()];
        let of_user = |body: &Body| held[body.user.as_str()];
        let holding = self.all.iter().filter(|(_, body)| body.bytes > 0);
        let (newest, body) = holding.max_by_key(|(_, body)| of_user(body))?;
        (of_user(body) > own + more).then_some(*newest)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt as _, future::join_all};
    use tokio::sync::oneshot::error::TryRecvError;

    use super::*;

    fn sent(bodies: &'static Bodies, user: &str, bytes: usize) -> Option<Buffered> {
        let body = bodies.begin(user);
        body.grow_to(bytes).ok().map(|()| body)
    }

    fn evicted(bodies: &mut [Buffered]) -> Vec<bool> {
        bodies.iter_mut().map(|body| body.evicted.try_recv() == Err(TryRecvError::Closed)).collect()
    }

    #[test]
    fn heaviest_user_loses_newest_body() {
        static BODIES: Bodies = Bodies::new(30, Duration::MAX);
        let mut held = [(); 3].map(|()| sent(&BODIES, "a", 10).expect("room"));
        assert!(sent(&BODIES, "a", 1).is_none());
        let other = sent(&BODIES, "b", 10).expect("room is made");
        assert_eq!(evicted(&mut held), [false, false, true]);
        assert!(held[2].grow_to(11).is_err() && sent(&BODIES, "b", 10).is_none());
        drop((held, other));
        assert_eq!(BODIES.state.lock().used, 0);
    }

    #[test]
    fn old_upload_yields_to_a_lighter_user() {
        static OLD: Bodies = Bodies::new(50, Duration::ZERO);
        static RECENT: Bodies = Bodies::new(50, Duration::MAX);
        for (bodies, evicts) in [(&OLD, true), (&RECENT, false)] {
            let held = ["b", "a", "a", "c"].map(|user| bodies.streamed(user, 10).expect("room"));
            assert!(bodies.streamed("a", 10).is_none());
            assert_eq!(bodies.streamed("d", 10).is_some(), evicts);
            assert_eq!(held.map(|(_, grant)| grant.is_withdrawn()), [false, evicts, false, false]);
        }
        assert_eq!(OLD.state.lock().used, 0);
    }

    /// Returns a body that may exceed the budget, unless it would have to wait.
    fn granted(bodies: &'static Bodies, user: &str) -> Option<Buffered> {
        let body = bodies.begin(user);
        body.wait_for(10).now_or_never()?.ok()?;
        Some(body)
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_bodies_make_room() {
        static BODIES: Bodies = Bodies::new(35, Duration::ZERO);
        let mut held = ["light", "a", "a", "a"].map(|user| granted(&BODIES, user).expect("room"));
        held[1].complete();
        held[3].complete();
        assert!(granted(&BODIES, "a").is_none(), "bodies are still arriving whole");
        tokio::time::advance(STANDSTILL).await;
        let mut newest = [granted(&BODIES, "a").expect("a stalled sender is evicted")];
        assert_eq!(evicted(&mut held), [false, false, true, false]);
        held.iter().chain(&newest).for_each(Buffered::complete);
        assert!(granted(&BODIES, "b").is_none());
        tokio::time::advance(STANDSTILL).await;
        assert!(granted(&BODIES, "a").is_none() && granted(&BODIES, "b").is_some());
        assert_eq!(evicted(&mut newest), [true]);
    }

    #[tokio::test(start_paused = true)]
    async fn trickling_bodies_make_room() {
        static BODIES: Bodies = Bodies::new(15, SLOW);
        let mut held = ["a", "b"].map(|user| granted(&BODIES, user).expect("room"));
        for _ in 0..SLOW.as_secs() {
            assert!(granted(&BODIES, "c").is_none());
            tokio::time::advance(Duration::from_secs(1)).await;
            assert!(held.iter().all(|body| body.try_grow_to(10)));
        }
        assert!(granted(&BODIES, "c").is_some());
        assert_eq!(evicted(&mut held), [true, false]);
    }

    #[tokio::test(start_paused = true)]
    async fn burst_waits_within_the_budget() {
        static BODIES: Bodies = Bodies::new(100, Duration::MAX);
        let send = async |user: usize, whole: usize| {
            let body = BODIES.begin(&user.to_string());
            for bytes in 1..=whole {
                if !body.try_grow_to(bytes) {
                    body.wait_for(whole).await.expect("nothing is evicted");
                }
                assert!(BODIES.state.lock().used <= 100 + 20);
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        for users in [1, 2, 200] {
            let burst = join_all((0..200).map(|number| send(number % users, 1 + number % 20)));
            tokio::time::timeout(SLOW_STREAM, burst).await.expect("no deadlock");
            assert_eq!(BODIES.state.lock().used, 0);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn lightest_user_gets_room_first() {
        static BODIES: Bodies = Bodies::new(15, Duration::MAX);
        let [_first, second] = [(); 2].map(|()| granted(&BODIES, "a").expect("room"));
        let bodies = ["a", "b"].map(|user| BODIES.begin(user));
        let mut waiting = bodies.each_ref().map(|body| body.wait_for(10).boxed());
        assert!(waiting.iter_mut().all(|wait| wait.now_or_never().is_none()));
        drop(second);
        assert_eq!(waiting.map(|wait| wait.now_or_never()), [None, Some(Ok(()))]);
    }
}
