//! Finishes the dials whose requests have given up, and keeps their connections for later requests, as Go's transport
//! does. Otherwise a server whose handshake takes longer than a request's timeout would never be reached.
//!
//! A server that takes one connection at a time, as gunicorn does, waits for a request on such a spare. So no request
//! waits for a dial beside an open spare: it uses that, or closes it.

use std::{
    collections::HashMap,
    io::{self, Cursor},
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use futures_util::{FutureExt as _, future::BoxFuture};
use http::uri::{Authority, Scheme};
use server_local::ServerLocal;
use thread_safe::lock;
use tokio::{
    io::AsyncReadExt as _,
    runtime::Handle,
    sync::Notify,
    task::{JoinSet, unconstrained},
};
use traces::Stream;

use crate::connection::Protocol;

/// How long an unused connection is kept.
const LIFETIME: Duration = Duration::from_secs(90);
/// The sockets that spares may take, for one server and for all of a client's. Further dials end with their requests.
const MAX_SERVER_SOCKETS: usize = 48;
const MAX_SOCKETS: usize = 256;
/// The bytes that an HTTP/2 server may have sent before its client has said anything.
const MAX_GREETING: u64 = 4096;

static SHARED: ServerLocal<Mutex<HashMap<Peer, Weak<Spares>>>> = ServerLocal::new(Mutex::default);

pub(crate) type Opened = (Box<dyn Stream>, Protocol);
type Dialing = BoxFuture<'static, io::Result<Opened>>;

/// What makes two of a client's connections interchangeable.
#[derive(Clone)]
pub(crate) struct Route {
    pub(crate) scheme: Option<Scheme>,
    pub(crate) server: Option<Authority>,
    pub(crate) offers_http2: bool,
    pub(crate) is_proxied: bool,
}

impl Route {
    /// Returns whether a connection that was dialed for `other` is what a dial for this route would yield.
    fn accepts(&self, other: &Route, protocol: Protocol) -> bool {
        let is_negotiated = if self.offers_http2 { other.offers_http2 } else { protocol != Protocol::Http2 };
        is_negotiated && self.scheme == other.scheme && self.is_proxied == other.is_proxied
    }
}

/// What makes the connections of two clients interchangeable, if they have no certificate or proxy of their own.
#[derive(PartialEq, Eq, Hash)]
pub(crate) struct Peer {
    pub(crate) origin: String,
    pub(crate) server_name: Option<String>,
    /// The trusted CAs; `None` accepts any certificate.
    pub(crate) bundle: Option<Vec<u8>>,
    /// The address of the dialer, which each client keeps alive.
    pub(crate) dialer: Option<usize>,
}

/// The abandoned dials of one client, or of all that have the same [`Peer`].
#[derive(Default)]
pub(crate) struct Spares {
    all: Mutex<Vec<Spare>>,
    opened: Notify,
}

struct Spare {
    route: Route,
    sockets: usize,
    /// `None` while it is being dialed.
    connection: Option<Opened>,
    id: tokio::task::Id,
    /// Dropping it ends the dial.
    _task: JoinSet<()>,
}

impl Spares {
    /// Returns the spares of a peer's clients, such as a mutating and a validating webhook in one program.
    pub(crate) fn shared(peer: Peer) -> Arc<Self> {
        let shared = SHARED.get();
        let mut shared = lock(&shared);
        if let Some(spares) = shared.get(&peer).and_then(Weak::upgrade) {
            return spares;
        }
        if shared.len() == shared.capacity() {
            shared.retain(|_, spares| spares.strong_count() > 0);
        }
        let spares = Arc::default();
        shared.insert(peer, Arc::downgrade(&spares));
        spares
    }

    /// Returns a spare connection or that of `dialing`, whichever comes first. That may use up to `sockets`.
    pub(crate) async fn connect(
        self: &Arc<Self>,
        route: Route,
        sockets: usize,
        dialing: Dialing,
    ) -> io::Result<Opened> {
        let mut opened = self.opened.notified();
        if let Some(spare) = self.take(&route) {
            return Ok(spare);
        }
        let mut own = OwnDial { spares: self, route, sockets, dialing: Some(dialing) };
        loop {
            tokio::select! {
                biased;
                outcome = own.dialing.as_mut().expect("it has not finished") => {
                    own.dialing = None;
                    return outcome;
                }
                () = opened => {}
            }
            opened = self.opened.notified();
            if let Some(spare) = self.take(&own.route) {
                return Ok(spare);
            }
        }
    }

    /// Returns whether a connection to a server is ready.
    pub(crate) fn has(&self, server: &Authority) -> bool {
        lock(&self.all).iter().any(|spare| spare.is_open_to(server))
    }

    /// Closes the connections to a server. Dials go on.
    pub(crate) fn close(&self, server: &Authority) {
        lock(&self.all).retain(|spare| !spare.is_open_to(server));
    }

    fn take(&self, route: &Route) -> Option<Opened> {
        let next = || {
            let mut all = lock(&self.all);
            let at = all.iter().rposition(|spare| spare.connection.is_some() && spare.route.server == route.server)?;
            Some(all.remove(at))
        };
        let fitting = |spare: Spare| spare.connection.filter(|(_, protocol)| route.accepts(&spare.route, *protocol));
        std::iter::from_fn(next).filter_map(fitting).find_map(unless_closed)
    }

    fn adopt(self: &Arc<Self>, route: Route, sockets: usize, dialing: Dialing) {
        let Ok(runtime) = Handle::try_current() else { return };
        let mut all = lock(&self.all);
        let total: usize = all.iter().map(|spare| spare.sockets).sum();
        let of_server: usize = all.iter().filter(|it| it.route.server == route.server).map(|it| it.sockets).sum();
        if total + sockets <= MAX_SOCKETS && of_server + sockets <= MAX_SERVER_SOCKETS {
            let mut task = JoinSet::new();
            let id = task.spawn_on(finish(Arc::downgrade(self), dialing), &runtime).id();
            all.push(Spare { route, sockets, connection: None, id, _task: task });
        }
    }
}

impl Spare {
    fn is_open_to(&self, server: &Authority) -> bool {
        self.connection.is_some() && self.route.server.as_ref() == Some(server)
    }
}

/// The task of a spare: it offers the connection for a while, and then removes the spare.
async fn finish(spares: Weak<Spares>, dialing: Dialing) {
    let id = tokio::task::id();
    if let Ok(connection) = dialing.await {
        if let Some(spares) = spares.upgrade()
            && let Some(spare) = lock(&spares.all).iter_mut().find(|spare| spare.id == id)
        {
            spare.connection = Some(connection);
            spare.sockets = 1;
            spares.opened.notify_waiters();
        }
        tokio::time::sleep(LIFETIME).await;
    }
    if let Some(spares) = spares.upgrade() {
        lock(&spares.all).retain(|spare| spare.id != id);
    }
}

/// Returns a connection unless its server has given up on it. An HTTP/1.1 server may announce that with a 408.
fn unless_closed((mut stream, protocol): Opened) -> Option<Opened> {
    let mut greeting = Vec::new();
    let has_ended = unconstrained((&mut stream).take(MAX_GREETING).read_to_end(&mut greeting)).now_or_never().is_some();
    if has_ended {
        None
    } else if greeting.is_empty() {
        Some((stream, protocol))
    } else if protocol == Protocol::Http2 {
        let (read, write) = tokio::io::split(stream);
        Some((Box::new(tokio::io::join(Cursor::new(greeting).chain(read), write)), protocol))
    } else {
        None
    }
}

/// A request's dial, which becomes a spare if it is dropped unfinished.
struct OwnDial<'a> {
    spares: &'a Arc<Spares>,
    route: Route,
    sockets: usize,
    dialing: Option<Dialing>,
}

impl Drop for OwnDial<'_> {
    fn drop(&mut self) {
        // A dial that has panicked must not be polled again.
        if let Some(dialing) = self.dialing.take()
            && !std::thread::panicking()
        {
            self.spares.adopt(self.route.clone(), self.sockets, dialing);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn request_uses_or_closes_spare() {
        let route =
            |offers_http2| Route { scheme: None, server: "server".parse().ok(), offers_http2, is_proxied: false };
        let [one, both] = [route(false), route(true)];
        for (dialed, protocol, wanted, is_used) in [
            (&both, Protocol::Http1, &one, true),
            (&both, Protocol::Http1, &both, true),
            (&both, Protocol::Http2, &one, false),
            (&one, Protocol::Http1, &both, false),
        ] {
            let spares = Arc::<Spares>::default();
            let (near, mut far) = tokio::io::duplex(1);
            spares.adopt(dialed.clone(), 1, async move { Ok((Box::new(near) as Box<dyn Stream>, protocol)) }.boxed());
            sleep(LIFETIME / 2).await;
            let used = spares.connect(wanted.clone(), 1, std::future::pending().boxed()).now_or_never();
            let is_open = far.read_u8().now_or_never().is_none();
            assert_eq!([used.is_some(), is_open], [is_used; 2]);
        }
    }

    #[test]
    fn only_equal_trust_shares_spares() {
        let peer = |bundle| Peer { origin: "https://hook".to_owned(), server_name: None, bundle, dialer: None };
        let [first, others @ ..] = [Some(vec![1]), Some(vec![1]), Some(vec![2]), None].map(peer).map(Spares::shared);
        assert_eq!(others.map(|other| Arc::ptr_eq(&first, &other)), [true, false, false]);
    }

    #[tokio::test(start_paused = true)]
    async fn spares_are_bounded_and_expire() {
        let spares = Arc::<Spares>::default();
        for (servers, expect) in [(1, MAX_SERVER_SOCKETS), (100, MAX_SOCKETS)] {
            for number in 0..1000 {
                let server = format!("server{}", number % servers).parse().ok();
                let route = Route { scheme: None, server, offers_http2: false, is_proxied: false };
                let dialing = sleep(LIFETIME / 2).map(move |()| match number % 2 {
                    0 => Ok((Box::new(tokio::io::empty()) as Box<dyn Stream>, Protocol::Http1)),
                    _ => Err(io::ErrorKind::TimedOut.into()),
                });
                assert!(spares.connect(route, 1, dialing.boxed()).now_or_never().is_none());
            }
            for left in [expect, expect / 2, 0] {
                assert_eq!(lock(&spares.all).len(), left);
                sleep(LIFETIME).await;
            }
        }
    }
}
