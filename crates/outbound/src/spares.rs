//! Finishes the dials whose requests have given up, and keeps their connections for later requests, as Go's transport
//! does. Otherwise a server whose handshake takes longer than a request's timeout would never be reached.

use std::{
    io::{self, Cursor},
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use futures_util::{FutureExt as _, future::BoxFuture};
use http::uri::{Authority, Scheme};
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

pub(crate) type Opened = (Box<dyn Stream>, Protocol);
type Dialing = BoxFuture<'static, io::Result<Opened>>;

/// What makes two of a client's connections interchangeable.
#[derive(Clone, PartialEq)]
pub(crate) struct Route {
    pub(crate) scheme: Option<Scheme>,
    pub(crate) server: Option<Authority>,
    pub(crate) alpn: &'static [&'static [u8]],
    pub(crate) is_proxied: bool,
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
    id: tokio::task::Id,
    /// Dropping it ends the dial.
    _task: JoinSet<()>,
}

impl Spares {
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
            let at = all.iter().rposition(|spare| spare.connection.is_some() && spare.route == *route)?;
            all.remove(at).connection
        };
        std::iter::from_fn(next).find_map(unless_closed)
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
    async fn spares_are_bounded_and_expire() {
        let spares = Arc::<Spares>::default();
        for (servers, expect) in [(1, MAX_SERVER_SOCKETS), (100, MAX_SOCKETS)] {
            for number in 0..1000 {
                let server = format!("server{}", number % servers).parse().ok();
                let route = Route { scheme: None, server, alpn: &[], is_proxied: false };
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
