//! Finishes the dials whose requests have given up, and keeps their connections for later requests, as Go's transport
//! does. Otherwise a server whose handshake takes longer than a request's timeout would never be reached.
//!
//! A server that takes one connection at a time, as gunicorn does, waits for a request on such a spare. So an
//! unused HTTP/1.1 spare is soon closed and dialed anew, and kept only if that is slow too. And no request waits for a
//! dial beside an open spare: it uses that, or closes it.

use std::{
    io::{self, Cursor},
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::{FutureExt as _, future::BoxFuture};
use http::uri::{Authority, Scheme};
use net::Stream;
use parking_lot::Mutex;
use tokio::{
    io::AsyncReadExt as _,
    runtime::Handle,
    sync::Notify,
    task::{JoinSet, unconstrained},
    time::{Instant, sleep},
};

use crate::connection::Protocol;

/// How long an unused connection is kept.
const LIFETIME: Duration = Duration::from_secs(90);
/// How long one is kept that may block its server. A request that has failed over must have time to notice it.
const GRACE: Duration = Duration::from_millis(400);
/// A quicker dial needs no spare. A webhook's shortest timeout is a second.
const QUICK_DIAL: Duration = Duration::from_millis(900);
/// The sockets that spares may take, for one server and for all of a client's. Further dials end with their requests.
const MAX_SERVER_SOCKETS: usize = 48;
const MAX_SOCKETS: usize = 256;
/// The bytes that an HTTP/2 server may have sent before its client has said anything.
const MAX_GREETING: u64 = 4096;

pub(crate) type Opened = (Box<dyn Stream>, Protocol);
type Dialing = BoxFuture<'static, io::Result<Opened>>;
type Dialer = Box<dyn Fn() -> Dialing + Send>;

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

/// The abandoned dials of one client.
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
    is_redialed: bool,
    id: tokio::task::Id,
    /// Dropping it ends the dial.
    _task: JoinSet<()>,
}

impl Spares {
    /// Returns a spare connection or that of `dial`, whichever comes first. That may use up to `sockets`.
    pub(crate) async fn connect(
        self: &Arc<Self>,
        route: Route,
        sockets: usize,
        dial: impl Fn() -> Dialing + Send + 'static,
    ) -> io::Result<Opened> {
        let mut opened = self.opened.notified();
        if let Some(spare) = self.take(&route) {
            return Ok(spare);
        }
        let dial = Dial { dialing: dial(), again: Box::new(dial), begun: Instant::now(), sockets };
        let mut own = OwnDial { spares: self, route, dial: Some(dial) };
        loop {
            tokio::select! {
                biased;
                outcome = &mut own.dial.as_mut().expect("it has not finished").dialing => {
                    own.dial = None;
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
        self.all.lock().iter().any(|spare| spare.is_open_to(server))
    }

    /// Closes the connections to a server. Dials go on.
    pub(crate) fn close(&self, server: &Authority) {
        self.all.lock().retain(|spare| !spare.is_open_to(server));
    }

    fn take(&self, route: &Route) -> Option<Opened> {
        let next = || {
            let mut all = self.all.lock();
            let at = all.iter().rposition(|spare| spare.connection.is_some() && spare.route.server == route.server)?;
            Some(all.remove(at))
        };
        let fitting = |spare: Spare| spare.connection.filter(|(_, protocol)| route.accepts(&spare.route, *protocol));
        std::iter::from_fn(next).filter_map(fitting).find_map(unless_closed)
    }

    fn adopt(self: &Arc<Self>, route: Route, dial: Dial) {
        let sockets = dial.sockets;
        let Ok(runtime) = Handle::try_current() else { return };
        let mut all = self.all.lock();
        let total: usize = all.iter().map(|spare| spare.sockets).sum();
        let of_server: usize = all.iter().filter(|it| it.route.server == route.server).map(|it| it.sockets).sum();
        if total + sockets <= MAX_SOCKETS && of_server + sockets <= MAX_SERVER_SOCKETS {
            let mut task = JoinSet::new();
            let id = task.spawn_on(finish(Arc::downgrade(self), dial), &runtime).id();
            all.push(Spare { route, sockets, connection: None, is_redialed: false, id, _task: task });
        }
    }

    /// Gives the current task's spare its connection.
    fn offer(&self, connection: Opened) {
        if let Some(spare) = self.all.lock().iter_mut().find(|spare| spare.id == tokio::task::id()) {
            spare.connection = Some(connection);
            spare.sockets = 1;
            self.opened.notify_waiters();
        }
    }

    /// Closes the current task's spare, and ends its server's other first dials, which would each block it in turn.
    /// Returns `None` if the spare was taken, another one has been redialed, or there is no room.
    fn begin_redial(&self, sockets: usize) -> Option<()> {
        let mut all = self.all.lock();
        let at = all.iter().position(|spare| spare.id == tokio::task::id())?;
        let own = all.remove(at);
        all.retain(|spare| spare.is_redialed || spare.route.server != own.route.server);
        let is_only = all.iter().all(|spare| spare.route.server != own.route.server);
        let total: usize = all.iter().map(|spare| spare.sockets).sum();
        if !is_only || total + sockets > MAX_SOCKETS {
            return None;
        }
        all.push(Spare { sockets, connection: None, is_redialed: true, ..own });
        Some(())
    }
}

impl Spare {
    fn is_open_to(&self, server: &Authority) -> bool {
        self.connection.is_some() && self.route.server.as_ref() == Some(server)
    }
}

/// The task of a spare: it offers the connection for a while, and then removes the spare.
async fn finish(spares: Weak<Spares>, dial: Dial) {
    if open(&spares, dial).await.is_some() {
        sleep(LIFETIME).await;
    }
    if let Some(spares) = spares.upgrade() {
        spares.all.lock().retain(|spare| spare.id != tokio::task::id());
    }
}

/// Offers a dial's connection. Returns `None` unless the spare is worth keeping.
async fn open(spares: &Weak<Spares>, Dial { dialing, again, begun, sockets }: Dial) -> Option<()> {
    let too_slow = begun.elapsed().max(QUICK_DIAL);
    let (stream, protocol) = dialing.await.ok()?;
    let was_slow = begun.elapsed() >= too_slow;
    spares.upgrade()?.offer((stream, protocol));
    if protocol == Protocol::Http2 {
        return Some(());
    }
    sleep(GRACE).await;
    spares.upgrade()?.begin_redial(sockets).filter(|()| was_slow)?;
    let (begun, dialing) = (Instant::now(), again());
    let connection = dialing.await.ok().filter(|_| begun.elapsed() >= too_slow)?;
    spares.upgrade().map(|spares| spares.offer(connection))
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

/// A dial in progress.
struct Dial {
    dialing: Dialing,
    again: Dialer,
    begun: Instant,
    sockets: usize,
}

/// A request's dial, which becomes a spare if it is dropped unfinished.
struct OwnDial<'a> {
    spares: &'a Arc<Spares>,
    route: Route,
    dial: Option<Dial>,
}

impl Drop for OwnDial<'_> {
    fn drop(&mut self) {
        // A dial that has panicked must not be polled again.
        if let Some(dial) = self.dial.take()
            && !std::thread::panicking()
        {
            self.spares.adopt(self.route.clone(), dial);
        }
    }
}

#[cfg(test)]
mod tests {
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
            let dialing = async move { Ok((Box::new(near) as Box<dyn Stream>, protocol)) }.boxed();
            let hang = || std::future::pending().boxed();
            spares.adopt(dialed.clone(), Dial { dialing, again: Box::new(hang), begun: Instant::now(), sockets: 1 });
            sleep(GRACE / 2).await;
            let used = spares.connect(wanted.clone(), 1, hang).now_or_never();
            let is_open = far.read_u8().now_or_never().is_none();
            assert_eq!([used.is_some(), is_open], [is_used; 2]);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn spares_are_bounded_and_expire() {
        let spares = Arc::<Spares>::default();
        for (servers, expect) in [(1, MAX_SERVER_SOCKETS), (100, MAX_SOCKETS)] {
            for number in 0..1000 {
                let server = format!("server{}", number % servers).parse().ok();
                let route = Route { scheme: None, server, offers_http2: false, is_proxied: false };
                let dial = move || {
                    sleep(LIFETIME / 2).map(move |()| match number % 2 {
                        0 => Ok((Box::new(tokio::io::empty()) as Box<dyn Stream>, Protocol::Http2)),
                        _ => Err(io::ErrorKind::TimedOut.into()),
                    })
                };
                assert!(spares.connect(route, 1, move || dial().boxed()).now_or_never().is_none());
            }
            for left in [expect, expect / 2, 0] {
                assert_eq!(spares.all.lock().len(), left);
                sleep(LIFETIME).await;
            }
        }
    }
}
