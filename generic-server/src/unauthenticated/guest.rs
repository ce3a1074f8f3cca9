//! What one unauthenticated connection holds, and the place that this gives it among the others.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use parking_lot::Mutex;
use tokio::time::Instant;

use super::{Eviction, Held, IpAddr, STORM, UNIT, UnauthenticatedConnections, Waiting, busy};

/// The cost of a connection that has requests, in bytes.
const CONNECTION: usize = 2 * UNIT;
/// The cost of the buffers that fill once its socket is full, in bytes.
const FULL_BUFFERS: usize = 256 << 10;
/// The size up to which the buffers for input grow, in bytes. They never shrink.
const INPUT_BUFFERS: usize = 2 << 20;
/// How many bytes of requests an idle connection may bring, and stay idle until the first is answered.
const IDLE_REQUESTS: usize = 64 << 10;

/// A cloneable handle to a connection.
#[derive(Clone, Debug)]
pub(crate) struct Guest(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    strangers: Arc<UnauthenticatedConnections>,
    id: u64,
    network: IpAddr,
    eviction: Arc<Eviction>,
    /// It is locked before `strangers`.
    load: Mutex<Load>,
    is_known: AtomicBool,
}

/// The memory that a connection holds, in bytes.
#[derive(Debug, Default)]
struct Load {
    /// The input since it last had nothing to answer.
    read: usize,
    /// What earlier input has left in its buffers.
    kept: usize,
    /// Its open requests.
    requests: usize,
    /// The parts of its responses that are not written.
    unsent: usize,
    /// What waits for room in its socket.
    blocked: usize,
    /// Whether it has ever been answered.
    has_response: bool,
    /// Whether it has been answered since it last had nothing to answer.
    is_responding: bool,
}

impl Load {
    fn is_busy(&self) -> bool {
        self.requests + self.unsent + self.blocked > 0
    }

    fn input(&self) -> usize {
        self.read + self.kept
    }

    fn bytes(&self) -> usize {
        self.input() + self.requests + self.unsent + self.blocked
    }
}

/// A guard that keeps a connection registered until dropped.
pub(crate) struct Visit(Guest);

/// Counts a request against its connection until dropped.
pub(crate) struct OpenRequest {
    guest: Guest,
    bytes: usize,
}

/// Counts a request that waits for a thread, until dropped.
pub(crate) struct Scheduled {
    guest: Guest,
    bytes: usize,
}

/// Counts a part of a response against its connection until dropped.
pub(crate) struct Unsent {
    guest: Guest,
    bytes: usize,
}

impl Guest {
    /// Marks the connection as authenticated, so it lives as long as any other.
    pub(crate) fn set_known(&self) {
        if !self.is_known() && !self.0.is_known.swap(true, Relaxed) {
            self.0.strangers.lock().storm_ends = Some(Instant::now() + STORM);
            self.away();
        }
    }

    /// Returns whether the connection no longer counts.
    pub(crate) fn is_known(&self) -> bool {
        self.0.is_known.load(Relaxed)
    }

    /// Returns whether the connection is about to be closed.
    pub(crate) fn is_evicted(&self) -> bool {
        !self.is_known() && self.0.eviction.is_due.load(Relaxed)
    }

    /// Records that the client's part of the TLS handshake has become due, or is complete.
    pub(crate) fn set_in_handshake(&self, in_handshake: bool) {
        if let Some(held) = self.0.strangers.lock().guests.get_mut(&self.0.id) {
            (held.in_handshake, held.since) = (in_handshake, Instant::now());
        }
    }

    /// Gives up the connection's unit until its first response, unless too many have. A busy client or balancer may finish
    /// thousands of handshakes before it sends a request.
    pub(crate) fn await_first_request(&self) {
        let mut waiting = self.0.strangers.lock();
        if waiting.set_idle(self.0.id) {
            waiting.usher();
        }
    }

    /// Records bytes received from the client.
    pub(crate) fn received(&self, bytes: usize) {
        self.update(|load| load.read += bytes);
    }

    /// Counts a request that takes this many bytes, unless the connection is authenticated.
    pub(crate) fn open_request(&self, bytes: impl FnOnce() -> usize) -> Option<OpenRequest> {
        if self.is_known() {
            return None;
        }
        let bytes = bytes();
        self.update(|load| load.requests += bytes);
        Some(OpenRequest { guest: self.clone(), bytes })
    }

    /// Records that the socket is full.
    pub(crate) fn set_blocked(&self) {
        self.update(|load| load.blocked = load.blocked.max(FULL_BUFFERS));
    }

    /// Records that the socket has taken all that was written.
    pub(crate) fn set_flushed(&self) {
        self.update(|load| load.blocked = 0);
    }

    /// Waits until the connection is evicted. One whose credentials were already on their way stays.
    pub(crate) async fn told_to_leave(&self) {
        self.0.eviction.notify.notified().await;
        if self.is_known() {
            std::future::pending().await
        }
    }

    /// Returns whether it is evicted, and has already been answered as a stranger. Further requests are not worth running.
    fn is_hopeless(&self) -> bool {
        self.0.eviction.is_due.load(Relaxed) && self.0.load.lock().has_response
    }

    fn update(&self, change: impl FnOnce(&mut Load)) {
        if self.is_known() {
            return;
        }
        let mut load = self.0.load.lock();
        let was_busy = load.is_busy();
        change(&mut load);
        if was_busy && !load.is_busy() {
            load.kept = load.kept.max(load.read.min(INPUT_BUFFERS));
            load.read = 0;
            load.is_responding = false;
        }
        let mut waiting = self.0.strangers.lock();
        // Both are checked under the lock, so that a connection that has left does not return.
        if !self.is_known() && !self.is_evicted() {
            self.place(&load, &mut waiting);
        }
    }

    /// Charges the connection for its load, and evicts others if that exceeds a budget.
    fn place(&self, load: &Load, waiting: &mut Waiting) {
        let Inner { id, network, eviction, .. } = &*self.0;
        let units = 1 + load.input() / UNIT;
        let awaits_server = load.requests > 0 && !load.is_responding;
        let may_idle = if awaits_server {
            load.bytes() <= IDLE_REQUESTS
        } else {
            units == 1 && !load.has_response && !load.is_busy()
        };
        if may_idle && waiting.idle.contains(id) {
            return;
        }
        waiting.idle.remove(id);
        let before = waiting.unseat(*id);
        if load.is_busy() {
            waiting.busy.set(*id, CONNECTION + load.bytes(), eviction);
        } else {
            waiting.busy.remove(*id);
        }
        // A slow authenticator must not fill the room, or it would keep out the clients of the others too.
        if !awaits_server {
            let in_handshake = before.as_ref().is_some_and(|held| held.in_handshake);
            let eviction = eviction.clone();
            waiting.insert(*id, Held { network: *network, units, since: Instant::now(), in_handshake, eviction });
            if units > before.as_ref().map_or(1, |held| held.units) {
                waiting.shrink();
            }
        }
        waiting.shed();
        if awaits_server && before.is_some() {
            waiting.usher();
        }
    }

    fn away(&self) {
        let mut waiting = self.0.strangers.lock();
        if waiting.remove(self.0.id).is_some() && waiting.queued > 0 {
            waiting.usher();
        }
    }
}

impl OpenRequest {
    /// Lets the request wait for a thread, unless too many do. A connection's only request always may.
    pub(crate) fn schedule(&self) -> Option<Scheduled> {
        let (guest, bytes) = (self.guest.clone(), self.bytes);
        let backlog = &guest.0.strangers.backlog;
        let is_full = backlog.load(Relaxed) > busy::budget() / 2 && guest.0.load.lock().requests > bytes;
        if is_full || guest.is_hopeless() {
            return None;
        }
        backlog.fetch_add(bytes, Relaxed);
        Some(Scheduled { guest, bytes })
    }

    /// Records that the request has a response, so the server now waits for the client.
    pub(crate) fn responds(&self) {
        self.guest.update(|load| (load.has_response, load.is_responding) = (true, true));
    }

    /// Counts a part of the response, unless the connection has been authenticated.
    pub(crate) fn unsent(&self, bytes: usize) -> Option<Unsent> {
        if self.guest.is_known() {
            return None;
        }
        self.guest.update(|load| load.unsent += bytes);
        Some(Unsent { guest: self.guest.clone(), bytes })
    }
}

impl Drop for OpenRequest {
    fn drop(&mut self) {
        self.guest.update(|load| {
            load.requests -= self.bytes;
            // The head of its response may still be queued.
            if load.blocked > 0 {
                load.blocked += self.bytes;
            }
        });
    }
}

impl Scheduled {
    /// Ends the wait, and returns whether the request should still run.
    pub(crate) fn start(self) -> bool {
        !self.guest.is_hopeless()
    }
}

impl Drop for Scheduled {
    fn drop(&mut self) {
        self.guest.0.strangers.backlog.fetch_sub(self.bytes, Relaxed);
    }
}

impl Drop for Unsent {
    fn drop(&mut self) {
        self.guest.update(|load| load.unsent -= self.bytes);
    }
}

impl Visit {
    pub(super) fn new(
        strangers: Arc<UnauthenticatedConnections>,
        id: u64,
        network: IpAddr,
        eviction: Arc<Eviction>,
    ) -> Self {
        let inner =
            Inner { strangers, id, network, eviction, load: Mutex::default(), is_known: AtomicBool::new(false) };
        Visit(Guest(Arc::new(inner)))
    }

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
