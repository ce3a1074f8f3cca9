//! The budget for large request bodies that are arriving, or waiting to be decoded.
//!
//! When it is used up, a body evicts another, whose request ends with a 429: the newest of a user who holds more, or
//! else one whose sender is slow. If there is neither, the body itself is refused.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use apimachinery::{Str, meta::status::Status};
use platform::capacity;
use tokio::sync::oneshot;

use crate::grants::{Grant, Withdrawal};

/// The smallest budget, in bytes: 32 bodies of the maximum size.
const BUDGET: usize = 96 << 20;

/// The time after which a body that is still arriving counts as slow.
const SLOW: Duration = Duration::from_secs(1);
/// The time after which the body of a long-running request can be evicted.
const SLOW_STREAM: Duration = Duration::from_secs(60);

static BODIES: LazyLock<Bodies> = LazyLock::new(|| Bodies::new(capacity::by_memory(BUDGET), SLOW));
/// A budget of the same size for the bodies that nothing reads yet, so that a queue cannot starve the requests that run.
static UNREAD: LazyLock<Bodies> = LazyLock::new(|| Bodies::new(capacity::by_memory(BUDGET), Duration::MAX));
/// The same for the bodies of long-running requests, which a backend may never read.
static STREAMED: LazyLock<Bodies> = LazyLock::new(|| Bodies::new(capacity::by_memory(BUDGET), SLOW_STREAM));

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
}

struct Body {
    user: Str,
    bytes: usize,
    /// When it began to arrive; `None` once it is complete.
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
        STREAMED.streamed(user, bytes).ok_or_else(refused)
    }

    /// Grows the body to this many bytes, evicting others if necessary.
    ///
    /// # Errors
    /// 429 if there is no room.
    pub(crate) fn grow_to(&self, bytes: usize) -> Result<(), Status> {
        let mut state = self.bodies.state();
        let more = bytes - state.all.get(&self.id).ok_or_else(refused)?.bytes;
        while state.used + more > self.bodies.budget {
            let victim = state.victim(self.id, more, self.bodies.slow).ok_or_else(refused)?;
            state.remove(victim);
        }
        state.used += more;
        state.all.entry(self.id).and_modify(|body| body.bytes = bytes);
        Ok(())
    }

    /// Notes that the whole body has arrived.
    pub(crate) fn complete(&self) {
        self.bodies.state().all.entry(self.id).and_modify(|body| body.arriving = None);
    }
}

impl Drop for Buffered {
    fn drop(&mut self) {
        self.bodies.state().remove(self.id);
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

fn refused() -> Status {
    let budget = capacity::by_memory(BUDGET);
    Status::too_many_requests(format!("too many large requests: the limit on buffered bodies is {budget} bytes"), 1)
}

impl Bodies {
    const fn new(budget: usize, slow: Duration) -> Self {
        Bodies { budget, slow, state: Mutex::new(State { used: 0, next_id: 0, all: BTreeMap::new() }) }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn begin(&'static self, user: &str) -> Buffered {
        let (_evict, evicted) = oneshot::channel();
        let mut state = self.state();
        let id = state.next_id;
        state.next_id += 1;
        state
            .all
            .insert(id, Body { user: user.into(), bytes: 0, arriving: Some(Instant::now()), _evict, withdrawal: None });
        Buffered { bodies: self, id, evicted }
    }

    fn streamed(&'static self, user: &str, bytes: usize) -> Option<(Buffered, Grant)> {
        let body = self.begin(user);
        let mut state = self.state();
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
    fn remove(&mut self, id: u64) -> Option<Body> {
        self.all.remove(&id).inspect(|body| self.used -= body.bytes)
    }

    /// Returns the bytes of each user.
    fn held(&self) -> HashMap<&str, usize> {
        let mut held: HashMap<&str, usize> = HashMap::new();
        self.all.values().for_each(|body| *held.entry(&body.user).or_default() += body.bytes);
        held
    }

    /// Chooses the body that makes room for `more` bytes of the body `id`.
    fn victim(&self, id: u64, more: usize, slow: Duration) -> Option<u64> {
        let held = self.held();
        let own = held[self.all.get(&id)?.user.as_str()];
        let of_user = |body: &Body| held[body.user.as_str()];
        let others = || self.all.iter().filter(|(other, _)| **other != id);
        let of_heaviest = others().max_by_key(|(_, body)| of_user(body)).filter(|(_, body)| of_user(body) > own + more);
        of_heaviest.or_else(|| others().find(|(_, body)| body.is_slow(slow) && of_user(body) >= own)).map(|(id, _)| *id)
    }
}

#[cfg(test)]
mod tests {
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
        assert_eq!(BODIES.state().used, 0);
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
        assert_eq!(OLD.state().used, 0);
    }

    #[test]
    fn slow_body_makes_room() {
        static BODIES: Bodies = Bodies::new(30, Duration::ZERO);
        let mut held = ["light", "a", "a"].map(|user| sent(&BODIES, user, 10).expect("room"));
        held[1].complete();
        assert!(sent(&BODIES, "a", 10).is_some());
        assert_eq!(evicted(&mut held), [false, false, true]);
    }
}
