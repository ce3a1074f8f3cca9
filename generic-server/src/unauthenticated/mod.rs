//! Bounds the total resources held by connections until they are authenticated. There are two budgets.
//!
//! The room counts the connections that the server waits for, and their input. When it is full, the longest-stalled
//! connections are evicted, starting with the networks that hold the most. A client never waits behind networks that hold
//! more than its own. Open requests and unsent responses count against the second budget (`busy`), for which nobody waits.
//!
//! A cluster that reconnects all at once looks like a flood, and its clients answer slowly if they share a machine or a
//! load balancer. It differs in that connections keep being authenticated. While they are, newcomers wait for their turn
//! and evict nobody.
//!
//! Differs: upstream limits the duration of each connection, but not their number.

mod busy;
mod guest;

use std::{
    cmp::Reverse,
    collections::{BTreeSet, HashMap, HashSet, VecDeque},
    net::{IpAddr, Ipv6Addr},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::{Mutex, MutexGuard};
use platform::capacity;
use tokio::{
    sync::{
        Notify,
        oneshot::{self, error::TryRecvError},
    },
    time::{Instant, sleep_until},
};

use self::busy::BusyConnections;
pub(crate) use self::guest::{Guest, OpenRequest, Scheduled, Unsent, Visit};

/// The cost of a connection that has sent little or nothing, in bytes.
const UNIT: usize = 16 << 10;
/// The total budget in units, which amounts to a few MB.
const ROOM: usize = 512;
/// The units beyond [`ROOM`] for networks that hold little, so that they need not evict a client that is making progress.
const RESERVE: usize = 64;
/// How long an admitted client has to respond before it can be evicted for a comparable one.
const GRACE: Duration = Duration::from_secs(1);
/// The same for its part of the TLS handshake, which takes computation.
const HANDSHAKE_GRACE: Duration = Duration::from_secs(3);
/// How long after a connection's authentication the server assumes that a cluster is reconnecting.
const STORM: Duration = Duration::from_secs(2);
/// How long a client has to respond at most during that time (client-go's handshake timeout).
const STORM_GRACE: Duration = Duration::from_secs(10);
/// The maximum number of queued sockets, which are not read from.
const LOBBY: usize = 8192;
/// The same while a cluster is reconnecting.
const STORM_LOBBY: usize = 4 * LOBBY;
/// The process's memory for each connection that may idle before its first request, in bytes. One takes up to an eighth of it.
const MEMORY_PER_IDLE: u64 = 1 << 20;

/// The unauthenticated connections of one listener.
#[derive(Debug, Default)]
pub(crate) struct UnauthenticatedConnections {
    waiting: Mutex<Waiting>,
    /// Notified when a connection is queued.
    queued: Notify,
    /// Each socket that waits for its first byte has a clone.
    silent: Arc<()>,
    /// The bytes of the requests that wait for a thread. Closing their connections frees them only once they get one.
    backlog: AtomicUsize,
}

/// The connections that the server is waiting on, and those queued for admission.
#[derive(Debug, Default)]
struct Waiting {
    units: usize,
    last: u64,
    guests: HashMap<u64, Held>,
    /// The connections that pause in their handshake or before their first response. They hold no units, and are not evicted.
    idle: HashSet<u64>,
    busy: BusyConnections,
    /// The networks that hold units or have queued connections.
    networks: HashMap<IpAddr, Network>,
    /// The networks with queued connections in the order of admission: by units held, then by their first connection.
    order: BTreeSet<(usize, u64, IpAddr)>,
    queued: usize,
    /// When the last authentication stops counting as a sign of a reconnecting cluster.
    storm_ends: Option<Instant>,
}

#[derive(Debug, Default)]
struct Network {
    units: usize,
    queue: VecDeque<Queued>,
}

#[derive(Debug)]
struct Held {
    network: IpAddr,
    units: usize,
    /// The time of the last activity.
    since: Instant,
    /// Whether the server has answered the client's hello, and the handshake is not complete.
    in_handshake: bool,
    eviction: Arc<Eviction>,
}

impl Held {
    fn grace_ends(&self) -> Instant {
        self.since + if self.in_handshake { HANDSHAKE_GRACE } else { GRACE }
    }
}

/// A connection queued for admission.
#[derive(Debug)]
struct Queued {
    id: u64,
    eviction: Arc<Eviction>,
    turn: oneshot::Sender<()>,
}

/// The signal that closes a connection.
#[derive(Debug, Default)]
struct Eviction {
    is_due: AtomicBool,
    notify: Notify,
}

impl Eviction {
    fn begin(&self) {
        self.is_due.store(true, Relaxed);
        self.notify.notify_one();
    }
}

/// Returns an address's network. The owner of one IPv6 address also has the 2^64 around it.
fn network(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => address,
        IpAddr::V6(address) => IpAddr::V6(Ipv6Addr::from_bits(address.to_bits() >> 64 << 64)),
    }
}

/// Returns how many sockets may wait for their first byte. Nothing evicts them, so they must leave descriptors to others.
fn max_silent() -> usize {
    platform::descriptor_limit().map_or(LOBBY, |limit| (limit / 4).min(LOBBY as u64) as usize)
}

/// Returns how many connections may idle before their first request without holding units.
fn max_idle() -> usize {
    capacity::memory().map_or(LOBBY, |bytes| (bytes / MEMORY_PER_IDLE) as usize).min(max_silent())
}

impl UnauthenticatedConnections {
    /// Lets a socket wait for its first byte before it asks for admission, unless too many do. It has no buffers yet, and
    /// a busy client may open thousands of connections before it begins a handshake.
    pub(crate) async fn while_silent(&self, first_byte: impl Future) {
        if Arc::strong_count(&self.silent) <= max_silent() {
            let _counted = self.silent.clone();
            first_byte.await;
        }
    }

    /// Waits until a connection from this address is admitted. Returns `None` if too many are queued.
    pub(crate) async fn admit(self: &Arc<Self>, address: IpAddr) -> Option<Visit> {
        let network = network(address);
        let (turn, mut its_turn) = oneshot::channel();
        let eviction = Arc::<Eviction>::default();
        let id = {
            let mut waiting = self.lock();
            waiting.last += 1;
            let id = waiting.last;
            waiting.enter(network, Queued { id, eviction: eviction.clone(), turn });
            id
        };
        match its_turn.try_recv() {
            Ok(()) => {}
            Err(TryRecvError::Closed) => return None,
            Err(TryRecvError::Empty) => {
                self.queued.notify_one();
                its_turn.await.ok()?;
            }
        }
        Some(Visit::new(self.clone(), id, network, eviction))
    }

    /// Admits queued connections as others stay idle for too long. Never returns.
    pub(crate) async fn let_in(&self) {
        loop {
            let next = self.lock().usher();
            let queued = self.queued.notified();
            match next {
                Some(next) => tokio::select! {
                    () = queued => {}
                    () = sleep_until(next) => {}
                },
                None => queued.await,
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock()
    }
}

impl Waiting {
    fn enter(&mut self, network: IpAddr, queued: Queued) {
        self.edit(network, |network| network.queue.push_back(queued));
        self.queued += 1;
        self.usher();
        if self.queued > if self.is_storm() { STORM_LOBBY } else { LOBBY }
            && let Some((network, _)) = self.networks.iter().max_by_key(|(_, network)| network.queue.len())
        {
            let network = *network;
            self.unqueue(network, VecDeque::pop_back);
        }
    }

    /// Changes a network, and keeps its place in `order` current.
    fn edit<T>(&mut self, address: IpAddr, change: impl FnOnce(&mut Network) -> T) -> T {
        let place = |network: &Network| network.queue.front().map(|first| (network.units, first.id, address));
        let network = self.networks.entry(address).or_default();
        if let Some(place) = place(network) {
            self.order.remove(&place);
        }
        let result = change(network);
        self.order.extend(place(network));
        if network.units == 0 && network.queue.is_empty() {
            self.networks.remove(&address);
        }
        result
    }

    fn unqueue(&mut self, network: IpAddr, pop: fn(&mut VecDeque<Queued>) -> Option<Queued>) -> Option<Queued> {
        let queued = self.edit(network, |network| pop(&mut network.queue))?;
        self.queued -= 1;
        Some(queued)
    }

    fn is_storm(&self) -> bool {
        self.storm_ends.is_some_and(|end| Instant::now() < end)
    }

    /// Admits queued connections while there is capacity, starting with the network that holds the least. If capacity
    /// runs out, returns when more may be available.
    fn usher(&mut self) -> Option<Instant> {
        loop {
            let (holds, _, network) = *self.order.first()?;
            if self.units >= ROOM {
                let (victim, held) = self.worst()?;
                let storm = self.storm_ends.map(|end| end.min(held.since + STORM_GRACE));
                let late = storm.map_or(held.grace_ends(), |storm| storm.max(held.grace_ends()));
                let has_priority = self.units_of(held.network) > holds + 1;
                if late <= Instant::now() || (has_priority && !held.in_handshake && !self.is_storm()) {
                    if !held.in_handshake || !self.set_idle(victim) {
                        self.send_away(victim);
                    }
                    continue;
                }
                if !has_priority || self.units >= ROOM + RESERVE {
                    return Some(late);
                }
            }
            if let Some(Queued { id, eviction, turn }) = self.unqueue(network, VecDeque::pop_front)
                && turn.send(()).is_ok()
            {
                self.insert(id, Held { network, units: 1, since: Instant::now(), in_handshake: false, eviction });
            }
        }
    }

    fn units_of(&self, network: IpAddr) -> usize {
        self.networks.get(&network).map_or(0, |network| network.units)
    }

    /// Returns the next connection to evict: the most overdue one in the network that holds the most.
    fn worst(&self) -> Option<(u64, &Held)> {
        let worst =
            self.guests.iter().max_by_key(|(_, held)| (self.units_of(held.network), Reverse(held.grace_ends())));
        worst.map(|(id, held)| (*id, held))
    }

    /// Evicts the largest connections until the total fits the budget.
    fn shrink(&mut self) {
        while self.units > ROOM + RESERVE {
            let largest = self.guests.iter().max_by_key(|(_, held)| (held.units, Reverse(held.since)));
            let Some((id, _)) = largest else { return };
            self.send_away(*id);
        }
    }

    /// Evicts busy connections until they fit their budget.
    fn shed(&mut self) {
        while let Some((id, eviction)) = self.busy.excess() {
            eviction.begin();
            if self.remove(id).is_some() {
                self.usher();
            }
        }
    }

    /// Frees the unit of a connection that has sent little, unless too many are idle. Returns whether it did.
    fn set_idle(&mut self, id: u64) -> bool {
        let is_small = self.guests.get(&id).is_some_and(|held| held.units == 1) && !self.busy.contains(id);
        let fits = is_small && self.idle.len() < max_idle();
        if fits {
            self.remove(id);
            self.idle.insert(id);
        }
        fits
    }

    fn send_away(&mut self, id: u64) {
        if let Some(held) = self.remove(id) {
            held.eviction.begin();
        }
    }

    fn insert(&mut self, id: u64, held: Held) {
        self.units += held.units;
        self.edit(held.network, |network| network.units += held.units);
        self.guests.insert(id, held);
    }

    /// Takes back a connection's units.
    fn unseat(&mut self, id: u64) -> Option<Held> {
        let held = self.guests.remove(&id)?;
        self.units -= held.units;
        self.edit(held.network, |network| network.units -= held.units);
        Some(held)
    }

    fn remove(&mut self, id: u64) -> Option<Held> {
        self.idle.remove(&id);
        self.busy.remove(id);
        self.unseat(id)
    }
}

#[cfg(test)]
mod tests;
