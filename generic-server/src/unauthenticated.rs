//! Bounds the total resources held by unauthenticated connections: those in the handshake, before their first request,
//! or between unauthenticated requests. Over the limit, the longest-stalled connections are evicted, starting with the
//! networks that hold the most. A client never waits behind networks that hold more than its own.
//!
//! A cluster that reconnects all at once looks like a flood, and its clients answer slowly if they share a machine or a
//! load balancer. It differs in that connections keep being authenticated. While they are, newcomers wait for their turn
//! and evict nobody.
//!
//! Differs: upstream limits the duration of each connection, but not their number.

use std::{
    cmp::Reverse,
    collections::{BTreeSet, HashMap, HashSet, VecDeque},
    net::{IpAddr, Ipv6Addr},
    pin::Pin,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use platform::capacity;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    sync::{
        Notify,
        oneshot::{self, error::TryRecvError},
    },
    time::{Instant, sleep_until},
};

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
}

/// The connections that the server is waiting on, and those queued for admission.
#[derive(Debug, Default)]
struct Waiting {
    units: usize,
    last: u64,
    guests: HashMap<u64, Held>,
    /// The connections that pause in their handshake or before their first request. They hold no units, and are not evicted.
    idle: HashSet<u64>,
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
    leave: Arc<Notify>,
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
    leave: Arc<Notify>,
    turn: oneshot::Sender<()>,
}

/// A cloneable handle to a connection.
#[derive(Clone, Debug)]
pub(crate) struct Guest(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    strangers: Arc<UnauthenticatedConnections>,
    id: u64,
    network: IpAddr,
    leave: Arc<Notify>,
    /// The number of bytes read since the last request.
    read: AtomicUsize,
    is_known: AtomicBool,
}

/// A guard that keeps a connection registered until dropped.
pub(crate) struct Visit(Guest);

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
        let leave = Arc::<Notify>::default();
        let id = {
            let mut waiting = self.lock();
            waiting.last += 1;
            let id = waiting.last;
            waiting.enter(network, Queued { id, leave: leave.clone(), turn });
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
        let inner = Inner {
            strangers: self.clone(),
            id,
            network,
            leave,
            read: AtomicUsize::new(0),
            is_known: AtomicBool::new(false),
        };
        Some(Visit(Guest(Arc::new(inner))))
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
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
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
            if let Some(Queued { id, leave, turn }) = self.unqueue(network, VecDeque::pop_front)
                && turn.send(()).is_ok()
            {
                self.insert(id, Held { network, units: 1, since: Instant::now(), in_handshake: false, leave });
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

    /// Frees the unit of a connection that has sent little, unless too many are idle. Returns whether it did.
    fn set_idle(&mut self, id: u64) -> bool {
        let fits = self.idle.len() < max_idle() && self.guests.get(&id).is_some_and(|held| held.units == 1);
        if fits {
            self.remove(id);
            self.idle.insert(id);
        }
        fits
    }

    fn send_away(&mut self, id: u64) {
        if let Some(held) = self.remove(id) {
            held.leave.notify_one();
        }
    }

    fn insert(&mut self, id: u64, held: Held) {
        self.units += held.units;
        self.edit(held.network, |network| network.units += held.units);
        self.guests.insert(id, held);
    }

    /// Charges additional units to an admitted connection.
    fn grow(&mut self, id: u64, units: usize) {
        if let Some(held) = self.guests.get_mut(&id) {
            held.units += units;
            self.units += units;
            let network = held.network;
            self.edit(network, |network| network.units += units);
        }
    }

    fn remove(&mut self, id: u64) -> Option<Held> {
        self.idle.remove(&id);
        let held = self.guests.remove(&id)?;
        self.units -= held.units;
        self.edit(held.network, |network| network.units -= held.units);
        Some(held)
    }
}

impl Guest {
    /// Marks the connection as authenticated, so it lives as long as any other.
    pub(crate) fn is_known(&self) {
        if !self.0.is_known.load(Relaxed) && !self.0.is_known.swap(true, Relaxed) {
            self.0.strangers.lock().storm_ends = Some(Instant::now() + STORM);
            self.away();
        }
    }

    /// Records that the client's part of the TLS handshake has become due, or is complete.
    pub(crate) fn set_in_handshake(&self, in_handshake: bool) {
        if let Some(held) = self.0.strangers.lock().guests.get_mut(&self.0.id) {
            (held.in_handshake, held.since) = (in_handshake, Instant::now());
        }
    }

    /// Gives up the connection's unit until its first request, unless too many have. A busy client or balancer may finish
    /// thousands of handshakes before it sends a request.
    pub(crate) fn await_first_request(&self) {
        let mut waiting = self.0.strangers.lock();
        if waiting.set_idle(self.0.id) {
            waiting.usher();
        }
    }

    /// Marks the connection as being served, so the server is not waiting on it.
    pub(crate) fn is_served(&self) {
        if !self.0.is_known.load(Relaxed) {
            self.away();
        }
    }

    /// Marks the server as waiting on the connection, unless it is authenticated.
    pub(crate) fn waits(&self) {
        let Inner { strangers, id, network, leave, read, is_known } = &*self.0;
        if is_known.load(Relaxed) {
            return;
        }
        let units = 1 + read.load(Relaxed) / UNIT;
        let held = Held { network: *network, units, since: Instant::now(), in_handshake: false, leave: leave.clone() };
        let mut waiting = strangers.lock();
        waiting.remove(*id);
        waiting.insert(*id, held);
        if units > 1 {
            waiting.shrink();
        }
    }

    /// Marks the request as complete and resets its byte count.
    pub(crate) fn is_answered(&self) {
        self.0.read.store(0, Relaxed);
        self.waits();
    }

    /// Records bytes received from the client.
    fn sent(&self, bytes: usize) {
        let Inner { strangers, id, read, is_known, .. } = &*self.0;
        if is_known.load(Relaxed) {
            return;
        }
        let units = 1 + (read.fetch_add(bytes, Relaxed) + bytes) / UNIT;
        let mut waiting = strangers.lock();
        if units > 1 && waiting.idle.contains(id) {
            drop(waiting);
            return self.waits();
        }
        let Some(held) = waiting.guests.get_mut(id) else { return };
        held.since = Instant::now();
        let more = units.saturating_sub(held.units);
        if more > 0 {
            waiting.grow(*id, more);
            waiting.shrink();
        }
    }

    /// Waits until the connection is evicted. One whose credentials were already on their way stays.
    pub(crate) async fn told_to_leave(&self) {
        self.0.leave.notified().await;
        if self.0.is_known.load(Relaxed) {
            std::future::pending().await
        }
    }

    fn away(&self) {
        let mut waiting = self.0.strangers.lock();
        if waiting.remove(self.0.id).is_some() && waiting.queued > 0 {
            waiting.usher();
        }
    }
}

impl Visit {
    /// Returns the connection handle.
    pub(crate) fn guest(&self) -> &Guest {
        &self.0
    }
}

impl Drop for Visit {
    fn drop(&mut self) {
        // The handle outlives the connection, and must not register it again.
        if !self.0.0.is_known.swap(true, Relaxed) {
            self.0.away();
        }
    }
}

/// A stream whose bytes are counted.
pub(crate) struct Counted<S> {
    stream: S,
    guest: Guest,
}

impl<S> Counted<S> {
    pub(crate) fn new(stream: S, guest: Guest) -> Self {
        Counted { stream, guest }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Counted<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<std::io::Result<()>> {
        let before = buf.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buf))?;
        self.guest.sent(buf.filled().len() - before);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Counted<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<std::io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[std::io::IoSlice<'_>],
    ) -> Poll<std::io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests;
