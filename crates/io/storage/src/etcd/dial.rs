//! Opens a gRPC connection to one member. A connection is never reopened behind its user's back, since whatever
//! answers next may hold another history.

use std::{
    error::Error as _,
    future::poll_fn,
    io,
    net::SocketAddr,
    pin::Pin,
    sync::{Arc, Weak},
    task::{Context, Poll},
    time::Duration,
};

use etcd_client::{BalancedChannelBuilder, Channel, Client, ConnectOptions};
use http::{Request, Response, Uri, uri};
use hyper::client::conn::http2::{self, Builder, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use net::{Dial, Stream};
use parking_lot::Mutex;
use rustls::ClientConfig;
use tokio::{
    net::{TcpSocket, TcpStream, UnixStream},
    sync::mpsc::{self, Sender},
};
use tokio_util::sync::CancellationToken;
use tonic::{
    Status,
    body::Body,
    transport::{Endpoint, channel::Change},
};
use tower::{BoxError, Service, ServiceExt as _, util::BoxCloneSyncService};

use super::{
    address::{Address, Place},
    coalesce::Coalesced,
    convert::NotSent,
    tls::Tls,
    traced::Traced,
};

/// The limit for a TCP handshake with one IP address. A new attempt is quicker than the kernel's later retransmissions.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(2500);
/// The silence after which a connection is pinged, and the time it then has to answer (same as upstream).
const KEEP_ALIVE: (Duration, Duration) = (Duration::from_secs(30), Duration::from_secs(10));
/// The bytes that a member may send ahead. Each stream is limited to 2 MiB, and one that is not read must block no other.
const CONNECTION_WINDOW: u32 = 1 << 30;
/// The maximum size of a response's headers, which hold gRPC's error messages (same as Go's gRPC client).
const MAX_HEADER_LIST: u32 = 16 << 20;

/// Sends gRPC requests on one connection.
pub(super) type Transport = BoxCloneSyncService<Request<Body>, Response<Body>, Status>;
type Driver = http2::Connection<TokioIo<Coalesced<Box<dyn Stream>>>, Body, TokioExecutor>;

/// The way to one member.
pub(super) struct Dialer {
    pub(super) address: Address,
    /// The TLS settings, unless the connection is plain.
    pub(super) tls: Option<Arc<Tls>>,
    /// A custom dialer for TCP addresses.
    pub(super) dial: Option<Dial>,
    /// Whether requests propagate their trace context.
    pub(super) traced: bool,
}

/// An open connection.
pub(super) struct Connection {
    pub(super) client: Client,
    /// The same connection, for calls that a member should answer even without a leader.
    pub(super) leaderless: Client,
    /// The same connection, for calls that the client library cannot make.
    pub(super) transport: Transport,
    /// Cancelled once the connection takes no new requests. Those in flight may still complete.
    pub(super) closed: CancellationToken,
    tls: Option<Arc<ClientConfig>>,
    /// Only the driver knows the member's settings. Its task owns it.
    driver: Weak<Mutex<Driver>>,
}

impl Connection {
    /// Returns how many streams the member allows at once, which is known once it has answered a request. It is 0 if
    /// the connection is closed.
    pub(super) fn stream_limit(&self) -> usize {
        self.driver.upgrade().map_or(0, |driver| driver.lock().current_max_send_streams())
    }
}

impl Dialer {
    /// Opens a connection. The caller limits the time.
    pub(super) async fn open(&self) -> Result<Connection, BoxError> {
        let mut stream = self.stream().await?;
        let tls = self.tls.as_ref().map(|tls| tls.config());
        if let Some(config) = &tls {
            let (config, name) = x509::PeerName::parse(self.address.server_name())?.handshake(config.clone());
            stream = Box::new(tokio_rustls::TlsConnector::from(config).connect(name, stream).await?);
        }
        let (requests, driver) = Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .keep_alive_interval(KEEP_ALIVE.0)
            .keep_alive_timeout(KEEP_ALIVE.1)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .max_header_list_size(MAX_HEADER_LIST)
            // Each frame that was under way when its request was cancelled can count as an error, and never expires.
            .max_local_error_reset_streams(None)
            .handshake(TokioIo::new(Coalesced::new(stream)))
            .await?;
        let closed = CancellationToken::new();
        let closing = closed.clone().drop_guard();
        let running = Arc::new(Mutex::new(driver));
        let driver = Arc::downgrade(&running);
        tokio::spawn(async move {
            // Requests report the error.
            let _ = poll_fn(move |context| Pin::new(&mut *running.lock()).poll(context)).await;
            drop(closing);
        });
        let scheme = if tls.is_some() { uri::Scheme::HTTPS } else { uri::Scheme::HTTP };
        let mut service =
            BoxCloneSyncService::new(Http2 { requests, scheme, authority: self.address.authority().parse()? });
        if self.traced {
            service = BoxCloneSyncService::new(Traced { service, server: Arc::new(self.address.place.clone()) });
        }
        let transport = BoxCloneSyncService::new(service.clone().map_err(Status::from_error));
        // The library insists on announcing an endpoint to a balancer. There is none, so the message is dropped.
        let (endpoints, _announced) = mpsc::channel(2);
        let channel = Opened(Channel::Custom(service.clone()), endpoints.clone());
        let leaderless = Client::connect_with_balanced_channel(["http://etcd"], None, channel).await?;
        let options = ConnectOptions::new().with_require_leader(true);
        let channel = Opened(Channel::Custom(service), endpoints);
        let client = Client::connect_with_balanced_channel(["http://etcd"], Some(options), channel).await?;
        Ok(Connection { client, leaderless, transport, closed, tls, driver })
    }

    /// Returns whether the client certificate or the CA has changed since a connection was opened.
    pub(super) fn has_rotated(&self, connection: &Connection) -> bool {
        self.tls.as_ref().zip(connection.tls.as_ref()).is_some_and(|(tls, used)| !Arc::ptr_eq(&tls.config(), used))
    }

    async fn stream(&self) -> io::Result<Box<dyn Stream>> {
        match (&self.address.place, &self.dial) {
            (Place::Unix(path), _) => {
                let path = path.strip_prefix('@').map_or_else(|| path.clone(), |name| format!("\0{name}"));
                Ok(Box::new(UnixStream::connect(path).await?))
            }
            (place, Some(dial)) => dial(place.to_string()).await,
            (Place::Tcp(host, port), None) => Ok(Box::new(tcp(host, *port).await?)),
        }
    }
}

/// Connects to the first of a host's addresses that accepts.
async fn tcp(host: &str, port: u16) -> io::Result<TcpStream> {
    let mut failed = io::Error::from(io::ErrorKind::AddrNotAvailable);
    for address in net::dns::lookup(host, port).await? {
        match tokio::time::timeout(CONNECT_TIMEOUT, connect(address)).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) => failed = error,
            Err(_) => failed = io::ErrorKind::TimedOut.into(),
        }
    }
    Err(failed)
}

/// Connects with TCP keepalive, at the system's intervals as in Go's gRPC client.
async fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_keepalive(true)?;
    socket.set_nodelay(true)?;
    socket.connect(address).await
}

/// Hands an open channel to the client library.
struct Opened(Channel, Sender<Change<Uri, Endpoint>>);

impl BalancedChannelBuilder for Opened {
    type Error = tonic::transport::Error;

    fn balanced_channel(self, _: usize) -> Result<(Channel, Sender<Change<Uri, Endpoint>>), Self::Error> {
        Ok((self.0, self.1))
    }
}

/// Sends requests on one HTTP/2 connection, and marks the failures of those that the server has not processed.
#[derive(Clone)]
struct Http2 {
    requests: SendRequest<Body>,
    scheme: uri::Scheme,
    authority: uri::Authority,
}

impl Service<Request<Body>> for Http2 {
    type Response = Response<Body>;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, BoxError>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let Http2 { mut requests, scheme, authority } = self.clone();
        Box::pin(async move {
            let mut parts = std::mem::take(request.uri_mut()).into_parts();
            (parts.scheme, parts.authority) = (Some(scheme), Some(authority));
            *request.uri_mut() = Uri::from_parts(parts)?;
            match requests.try_send_request(request).await {
                Ok(response) => Ok(response.map(Body::new)),
                Err(failed) if failed.message().is_some() || is_refused(failed.error()) => Err(NotSent.into()),
                Err(failed) => Err(failed.into_error().into()),
            }
        })
    }
}

/// Returns whether the server has declared that it did not process a stream (RFC 9113, section 8.7).
fn is_refused(error: &hyper::Error) -> bool {
    let Some(error) = error.source().and_then(|source| source.downcast_ref::<h2::Error>()) else { return false };
    let refusal = if error.is_go_away() { h2::Reason::NO_ERROR } else { h2::Reason::REFUSED_STREAM };
    error.is_remote() && error.reason() == Some(refusal)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn connections_have_keepalive() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let stream = tcp("127.0.0.1", listener.local_addr().expect("bound").port()).await.expect("connected");
        let socket = TcpSocket::from_std_stream(stream.into_std().expect("a socket"));
        assert!(socket.keepalive().expect("an option") && socket.nodelay().expect("an option"));
    }
}
