//! The budget for decoding and storing large writes, and the queue for it.
//!
//! A flow, one user's writes to one resource, holds no more than it leaves free, so neither a flood nor a slow webhook
//! blocks the others. All flows of a user leave an eighth of the budget to other users. A flow's requests are served in
//! order, and the user who holds the least goes first.
//!
//! A lease is held while webhooks are called, and a webhook may itself send a large write in the same flow. So when a
//! flow stalls, its newest requests go first, since they are the ones that the others may be waiting for, and it may
//! exceed its share.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use apimachinery::Str;
use parking_lot::Mutex;
use tokio::sync::oneshot;

/// The time after which a request that waits for something else counts as stalled.
const STALL: Duration = Duration::from_millis(250);

/// A budget in bytes.
pub(super) struct Leases {
    budget: usize,
    state: Mutex<State>,
}

/// A part of the budget, or a place in the queue for one. It is given up on drop.
pub(crate) struct Lease {
    leases: &'static Leases,
    id: u64,
}

struct State {
    next_id: u64,
    /// The flows that hold or wait for anything.
    flows: Vec<Flow>,
}

struct Flow {
    user: Str,
    resource: Str,
    holders: Vec<Holder>,
    waiting: VecDeque<(Holder, oneshot::Sender<()>)>,
}

struct Holder {
    id: u64,
    bytes: usize,
    /// Since when the request has been waiting for the store or a webhook.
    idle: Option<Instant>,
}

impl Leases {
    pub(super) const fn new(budget: usize) -> Self {
        Leases { budget, state: Mutex::new(State { next_id: 0, flows: Vec::new() }) }
    }

    /// Waits for a lease.
    pub(super) async fn take(&'static self, user: &str, resource: &str, bytes: usize) -> Lease {
        let (grant, mut granted) = oneshot::channel();
        let lease = {
            let mut state = self.state.lock();
            let (flow, holder) = state.join(user, resource, bytes);
            let id = holder.id;
            flow.waiting.push_back((holder, grant));
            Lease { leases: self, id }
        };
        loop {
            // No event marks the beginning of a stall, so look again after a while.
            self.state.lock().dispatch(self.budget);
            if tokio::time::timeout(STALL, &mut granted).await.is_ok() {
                return lease;
            }
        }
    }

    /// Takes a lease if the flow has room now.
    pub(super) fn try_take(&'static self, user: &str, resource: &str, bytes: usize) -> Option<Lease> {
        let mut state = self.state.lock();
        let free = self.budget - state.held(|_| true);
        let of_user = state.held(|flow| flow.user == user);
        let (flow, holder) = state.join(user, resource, bytes);
        let id = holder.id;
        if !flow.has_room(bytes, free) || of_user + bytes > user_share(self.budget) {
            state.flows.retain(Flow::is_used);
            return None;
        }
        // Whether the request is running is known from its first lease, if it has one.
        flow.holders.push(Holder { idle: Some(Instant::now()), ..holder });
        Some(Lease { leases: self, id })
    }
}

impl State {
    fn join(&mut self, user: &str, resource: &str, bytes: usize) -> (&mut Flow, Holder) {
        self.next_id += 1;
        let found = self.flows.iter().position(|flow| flow.user == user && flow.resource == resource);
        let at = found.unwrap_or_else(|| {
            let (user, resource) = (user.into(), resource.into());
            self.flows.push(Flow { user, resource, holders: Vec::new(), waiting: VecDeque::new() });
            self.flows.len() - 1
        });
        (&mut self.flows[at], Holder { id: self.next_id, bytes, idle: None })
    }

    fn held(&self, counts: impl Fn(&Flow) -> bool) -> usize {
        self.flows.iter().filter(|flow| counts(flow)).map(Flow::held).sum()
    }

    /// Grants all the leases that fit.
    fn dispatch(&mut self, budget: usize) {
        loop {
            let free = budget - self.held(|_| true);
            let ready = self.flows.iter().enumerate().filter_map(|(i, flow)| {
                let at = flow.next(free, budget)?;
                let (next, _) = &flow.waiting[at];
                let of_user = self.held(|other| other.user == flow.user);
                (of_user + next.bytes <= user_share(budget)).then_some((of_user, next.id, i, at))
            });
            let Some((_, _, i, at)) = ready.min() else { return };
            let (holder, grant) = self.flows[i].waiting.remove(at).expect("found above");
            self.flows[i].holders.push(holder);
            _ = grant.send(()); // a request that is gone is about to drop its lease
        }
    }
}

/// Returns the most that one user may hold. Slow work keeps its lease even after its deadline.
fn user_share(budget: usize) -> usize {
    budget - budget / 8
}

impl Flow {
    fn held(&self) -> usize {
        self.holders.iter().map(|holder| holder.bytes).sum()
    }

    fn is_used(&self) -> bool {
        !self.holders.is_empty() || !self.waiting.is_empty()
    }

    fn has_room(&self, bytes: usize, free: usize) -> bool {
        bytes <= free && (self.holders.is_empty() || self.held() + bytes <= free - bytes)
    }

    /// Returns the position of the waiting request that can start now.
    fn next(&self, free: usize, budget: usize) -> Option<usize> {
        let last = self.waiting.len().checked_sub(1)?;
        let stalled = self.holders.iter().filter(|holder| holder.idle.is_some_and(|at| at.elapsed() >= STALL)).count();
        let at = if stalled > 0 { last } else { 0 };
        let bytes = self.waiting[at].0.bytes;
        // An eighth of the budget stays free for the user's other flows, and another for other users.
        let overdraws = stalled == self.holders.len() && bytes + budget / 4 <= free;
        (overdraws || self.has_room(bytes, free)).then_some(at)
    }
}

impl Lease {
    /// Notes since when the request has been waiting for something else, or that it is running.
    pub(super) fn set_idle(&self, since: Option<Instant>) {
        let mut state = self.leases.state.lock();
        let holders = state.flows.iter_mut().flat_map(|flow| &mut flow.holders);
        holders.filter(|holder| holder.id == self.id).for_each(|holder| holder.idle = since);
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let mut state = self.leases.state.lock();
        state.flows.retain_mut(|flow| {
            flow.holders.retain(|holder| holder.id != self.id);
            flow.waiting.retain(|(holder, _)| holder.id != self.id);
            flow.is_used()
        });
        state.dispatch(self.leases.budget);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;

    use futures_util::FutureExt;

    use super::*;

    type Waiting = Pin<Box<dyn Future<Output = Lease>>>;

    fn queued(leases: &'static Leases, user: &'static str, resource: &'static str, bytes: usize) -> Waiting {
        let mut waiting: Waiting = Box::pin(leases.take(user, resource, bytes));
        assert!(waiting.as_mut().now_or_never().is_none(), "there is no room");
        waiting
    }

    #[tokio::test]
    async fn flow_leaves_room_for_others() {
        static LEASES: Leases = Leases::new(80);
        let held = [(); 4].map(|()| LEASES.try_take("a", "pods", 10).expect("room"));
        assert!(LEASES.try_take("a", "pods", 10).is_none());
        assert!(LEASES.try_take("a", "secrets", 30).is_some() && LEASES.try_take("b", "pods", 40).is_some());
        assert!(LEASES.try_take("b", "pods", 41).is_none());
        drop(held);
        assert!(LEASES.state.lock().flows.is_empty());
    }

    #[tokio::test]
    async fn user_leaves_room_for_others() {
        static LEASES: Leases = Leases::new(80);
        let _held = (LEASES.take("a", "pods", 40).await, LEASES.take("a", "nodes", 30).await);
        let _waiting: Vec<_> = (0..600).map(|_| queued(&LEASES, "a", "secrets", 10)).collect();
        assert!(LEASES.try_take("a", "jobs", 10).is_none());
        assert!(LEASES.take("b", "pods", 10).now_or_never().is_some());
    }

    #[tokio::test]
    async fn lightest_user_goes_first() {
        static LEASES: Leases = Leases::new(80);
        let (_first, second) = (LEASES.take("a", "pods", 40).await, LEASES.take("a", "nodes", 30).await);
        let gone = queued(&LEASES, "c", "pods", 40);
        let (mut of_a, of_b) = (queued(&LEASES, "a", "secrets", 30), queued(&LEASES, "b", "pods", 40));
        drop((gone, second));
        assert!(of_a.as_mut().now_or_never().is_none());
        drop(of_b.await);
        assert!(of_a.now_or_never().is_some());
    }

    #[tokio::test]
    async fn stalled_flow_leaves_room_for_its_user() {
        static LEASES: Leases = Leases::new(80);
        let mut stalled = Vec::new();
        while let Some(lease) = LEASES.take("a", "pods", 10).now_or_never() {
            lease.set_idle(Instant::now().checked_sub(STALL));
            stalled.push(lease);
        }
        assert!(stalled.len() > 4, "it exceeds its half");
        let others = ["a", "b"].map(|user| LEASES.try_take(user, "secrets", 10));
        assert!(others.iter().all(Option::is_some));
    }

    #[tokio::test]
    async fn stalled_flow_serves_newest() {
        static LEASES: Leases = Leases::new(80);
        let caller = LEASES.take("a", "pods", 30).await;
        let (mut older, callback) = (queued(&LEASES, "a", "pods", 30), queued(&LEASES, "a", "pods", 30));
        caller.set_idle(Some(Instant::now()));
        let _callback = callback.await;
        assert!(older.as_mut().now_or_never().is_none());
    }
}
