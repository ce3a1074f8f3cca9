//! Decides whose work runs off the reactor.
//!
//! There is a turn for each CPU, and one user may hold them all. Work cannot be interrupted, not even after its request
//! has ended, so a few spare turns are kept for users who hold none. The operating system then shares the CPUs.
//!
//! The user who holds the fewest turns goes first, and equals take turns. The queue needs no limit of its own, since
//! each entry belongs to an admitted request, and leaves with it.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use apimachinery::Str;
use parking_lot::Mutex;
use tokio::sync::oneshot;

/// The spare turns. This many users can have endless work without blocking another.
const MAX_SPARE: usize = 4;

/// The turns for which work keeps its place in its user's queue. A write needs a few. Work that needs thousands, such
/// as deleting a collection, must let the user's other requests pass.
const TURNS_PER_TICKET: usize = 32;

pub(super) struct Turns(Mutex<State>);

#[derive(Default)]
struct State {
    cpus: usize,
    running: usize,
    /// A counter that orders arrivals and grants.
    clock: u64,
    /// The users who hold a turn or wait for one.
    users: HashMap<Str, User>,
    /// The waiting users, by `running` and then by `since`.
    order: BTreeSet<(usize, u64, Str)>,
}

struct User {
    running: usize,
    /// When the user arrived, or last got a turn.
    since: u64,
    /// The waiting work, by ticket number.
    waiting: BTreeMap<u64, oneshot::Sender<()>>,
}

/// The place of one piece of work in its user's queue. Work that resumes goes ahead of newer work, so requests end one
/// after another, and their seats in flow control come free steadily instead of in a burst.
#[derive(Default)]
pub(super) struct Ticket {
    number: u64,
    turns_left: usize,
}

/// A permit to work, or a place in the queue for one. It is given up on drop.
pub(super) struct Turn<'a> {
    turns: &'a Turns,
    user: Str,
    number: u64,
}

impl Turns {
    pub(super) fn new(cpus: usize) -> Self {
        Turns(Mutex::new(State { cpus, ..State::default() }))
    }

    /// Waits for a turn. The ticket's previous turn must have been dropped.
    pub(super) async fn take(&self, user: &str, ticket: &mut Ticket) -> Turn<'_> {
        let (grant, granted) = oneshot::channel();
        let user = Str::from(user);
        {
            let mut state = self.0.lock();
            let now = state.tick();
            if ticket.turns_left == 0 {
                *ticket = Ticket { number: now, turns_left: TURNS_PER_TICKET };
            }
            ticket.turns_left -= 1;
            state.edit(&user, |user| drop(user.waiting.insert(ticket.number, grant)));
            state.dispatch();
        }
        let turn = Turn { turns: self, user, number: ticket.number };
        granted.await.expect("only a grant or the turn's drop removes the sender");
        turn
    }
}

impl State {
    fn tick(&mut self) -> u64 {
        self.clock += 1;
        self.clock
    }

    /// Changes a user, and keeps `order` and `running` current.
    fn edit(&mut self, name: &Str, change: impl FnOnce(&mut User)) {
        let new = User { running: 0, since: self.clock, waiting: BTreeMap::new() };
        let user = self.users.entry(name.clone()).or_insert(new);
        self.order.remove(&(user.running, user.since, name.clone()));
        self.running -= user.running;
        change(user);
        self.running += user.running;
        if !user.waiting.is_empty() {
            self.order.insert((user.running, user.since, name.clone()));
        } else if user.running == 0 {
            self.users.remove(name);
        }
    }

    /// Grants all the turns that are free.
    fn dispatch(&mut self) {
        while let Some((held, _, name)) = self.order.first().cloned() {
            let limit = if held == 0 { self.cpus + MAX_SPARE } else { self.cpus };
            if self.running >= limit {
                return;
            }
            let now = self.tick();
            self.edit(&name, |user| {
                let (_, grant) = user.waiting.pop_first().expect("only waiting users are in the order");
                user.running += 1;
                user.since = now;
                _ = grant.send(()); // work that is gone is about to drop its turn
            });
        }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let mut state = self.turns.0.lock();
        state.edit(&self.user, |user| {
            if user.waiting.remove(&self.number).is_none() {
                user.running -= 1;
            }
        });
        state.dispatch();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt as _, future::BoxFuture};

    use super::*;

    fn ask(turns: &Turns, user: usize) -> BoxFuture<'_, Turn<'_>> {
        async move { turns.take(&user.to_string(), &mut Ticket::default()).await }.boxed()
    }

    fn queued(turns: &Turns, user: usize) -> BoxFuture<'_, Turn<'_>> {
        let mut waiting = ask(turns, user);
        assert!(waiting.as_mut().now_or_never().is_none(), "no turn is free for {user}");
        waiting
    }

    fn held(turns: &Turns, user: usize) -> Turn<'_> {
        ask(turns, user).now_or_never().expect("a turn is free")
    }

    #[test]
    fn spare_turns_are_bounded() {
        for cpus in [1, 2, 64] {
            let turns = Turns::new(cpus);
            let mut running: Vec<_> = (0..cpus).map(|_| held(&turns, 0)).collect();
            let mut waiting: Vec<_> = (0..5_000).map(|_| queued(&turns, 0)).collect();
            for user in 1..=MAX_SPARE {
                running.push(held(&turns, user));
                waiting.push(queued(&turns, user));
            }
            let last = queued(&turns, MAX_SPARE + 1);
            drop((running, waiting, last));
            let state = turns.0.lock();
            assert!(state.running == 0 && state.users.is_empty() && state.order.is_empty());
        }
    }

    #[test]
    fn users_take_turns() {
        let turns = Turns::new(1);
        let mut running: Vec<_> = (0..=MAX_SPARE).map(|user| held(&turns, 10 + user)).collect();
        let [a1, a2, gone, b1, b2, c1] = [1, 1, 2, 2, 2, 3].map(|user| queued(&turns, user));
        drop((gone, running.pop()));
        for next in [a1, b1, c1, a2, b2] {
            assert!(next.now_or_never().is_some());
        }
    }

    #[test]
    fn resumed_work_keeps_its_place_for_a_while() {
        let turns = Turns::new(1);
        let mut ticket = Ticket::default();
        let mut turn = turns.take("0", &mut ticket).now_or_never();
        let mut newer: Vec<_> = (0..2 * TURNS_PER_TICKET).map(|_| queued(&turns, 0)).collect();
        for _ in 0..TURNS_PER_TICKET {
            drop(turn.expect("it goes ahead of newer work"));
            let mut resumed = turns.take("0", &mut ticket).boxed();
            assert!(resumed.as_mut().now_or_never().is_none());
            assert!(newer.remove(0).now_or_never().is_some());
            turn = resumed.now_or_never();
        }
        assert!(turn.is_none(), "long work goes to the back");
    }
}
