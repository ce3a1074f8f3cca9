//! Serves one connection: the TLS handshake with its deadline, HTTP/1.1 or HTTP/2, and shutdown.

use std::{
    any::Any,
    future::ready,
    io,
    net::SocketAddr,
    pin::pin,
    sync::{Arc, OnceLock, atomic::Ordering::Relaxed},
    time::Duration,
};

use arc_swap::ArcSwapOption;
use futures_util::future::Either;
use http::{HeaderName, HeaderValue, Method, Request, Response, StatusCode, header};
use hyper::{
    body::{Body as _, Incoming},
    service::service_fn,
};
use hyper_util::rt::{TokioIo, TokioTimer};
use prometheus::IntCounter;
use rustls::server::Acceptor;
use rustls_pki_types::CertificateDer;
use server_local::ServerLocal;
use socket2::{SockRef, TcpKeepalive};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    sync::Notify,
    time::{Instant, timeout},
};
use tokio_rustls::{LazyConfigAcceptor, server::TlsStream};
use x509::ServerConfigs;

use super::{
    Lifecycle, Listener, Tls,
    counted::{Counted, request_cost},
    frames::{Frames, MAX_FRAME},
    gather::Gather,
    head::Heads,
    hpack,
    interim::Interim,
    lingering_close::lingering_close,
    long_target,
    refuse::{MAX_HEADER_BYTES, max_header_lines, refuse, too_many_headers},
    sending::Sending,
    tls::explain_invalid_server_name,
    turn::{Turns, Waiting},
    usage::Hold,
};
use crate::{
    Body,
    activity::{Activity, InUse},
    body::BodyError,
    grants::Grant,
    unauthenticated::{Guest, OpenRequest, Scheduled, UnauthenticatedConnections},
};

/// The timeout for a client to finish its handshake or request headers (upstream: 32 s).
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(32);
/// The TCP keepalive interval and probe count (same as Go). HTTP/2 pings would also work, but at ten thousand
/// connections they cost a few hundred wakeups per second.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);
const KEEP_ALIVE_RETRIES: u32 = 9;
/// How long a new or HTTP/1.1 connection may still bring a request after the listener has closed. A client cannot retry a
/// write that it sent on a connection that was just being closed, so it is told in a response instead.
const LAST_REQUEST: Duration = Duration::from_millis(500);
/// The per-stream receive window, large enough for most request bodies.
pub(crate) const STREAM_WINDOW: u32 = 256 * 1024;
/// The largest window that HTTP/2 allows.
const MAX_WINDOW: u32 = (1 << 31) - 1;
/// The per-stream send buffer size, in bytes.
const SEND_BUFFER: usize = 128 * 1024;
/// The HTTP/2 header limit. HTTP/2 adds 32 bytes per header, and upstream allows for ten.
const MAX_HEADER_LIST: u32 = (1 << 20) + 320;
/// How many requests, for each stream allowed, may be cancelled before the server has looked at them. More are a flood,
/// and end the connection. Go's server runs one handler for each stream and queues four.
const MAX_CANCELLED_PER_STREAM: usize = 5;

const UNREAD: &str = "the client did not read a response within the request timeout";

/// Connection settings from the serving flags.
#[derive(Clone, Debug)]
pub struct ConnectionOptions {
    /// `--http2-max-streams-per-connection`, with upstream's default for 0 already applied.
    pub max_streams: u32,
    /// `--goaway-chance`: the probability that an HTTP/2 request makes the client reconnect.
    pub goaway_chance: f64,
    /// Headers set on every response (`--strict-transport-security-directives`).
    pub response_headers: Vec<(HeaderName, HeaderValue)>,
    /// `--request-timeout`: the time a client has to read a response, unless it is long-running.
    pub request_timeout: Duration,
}

/// A response extension that marks a long-running response, such as a watch.
#[derive(Clone, Copy, Debug)]
pub struct Lasting;

impl ConnectionOptions {
    /// The default limit on concurrent streams per connection (same as upstream).
    pub const DEFAULT_MAX_STREAMS: u32 = 100;
}

impl Default for ConnectionOptions {
    fn default() -> Self {
        Self {
            max_streams: Self::DEFAULT_MAX_STREAMS,
            goaway_chance: 0.0,
            response_headers: Vec::new(),
            request_timeout: Duration::from_secs(60),
        }
    }
}

/// The remote peer of a request's connection. Present in every request's extensions.
#[derive(Clone, Debug)]
pub struct Peer(Arc<PeerInfo>);

/// A slot for a value computed once per connection.
pub type Memo = ArcSwapOption<Box<dyn Any + Send + Sync>>;

/// Failed handshakes.
pub(crate) static HANDSHAKE_ERRORS: ServerLocal<IntCounter> = ServerLocal::new(|| {
    let counter = IntCounter::new("apiserver_tls_handshake_errors_total", "TLS handshakes that failed.");
    counter.expect("a constant name is valid")
});

/// Information about the remote peer.
#[derive(Debug)]
pub struct PeerInfo {
    /// The client's address.
    pub remote: SocketAddr,
    /// The local address that the client connected to.
    pub local: SocketAddr,
    /// The client's certificate chain, leaf first, or empty. Only possession of the leaf's key has been verified.
    pub certificates: Vec<CertificateDer<'static>>,
    /// Whether HTTP/2 was negotiated.
    pub http2: bool,
    /// The certificate's expiry in seconds since 1970, computed on first use.
    pub lasts_until: OnceLock<Option<i64>>,
    /// Opaque certificate data cached by authentication.
    pub memo: Memo,
    /// The connection's handle in the set of unauthenticated connections.
    pub(crate) guest: Option<Guest>,
    /// The grant of the certificate, once a request has used it.
    pub(crate) grant: ArcSwapOption<Grant>,
}

impl Peer {
    /// Creates a peer for tests and in-process clients. The transport creates its own.
    pub fn new(info: PeerInfo) -> Self {
        Self(Arc::new(info))
    }

    /// Records that a request was authenticated. Until then, a connection has stricter limits.
    pub(crate) fn set_known(&self) {
        if let Some(guest) = &self.0.guest {
            guest.set_known();
        }
    }

    /// Counts a request of this many bytes against those limits, if they apply.
    pub(crate) fn count(&self, bytes: impl FnOnce() -> usize) -> Option<OpenRequest> {
        self.0.guest.as_ref()?.open_request(bytes)
    }
}

impl std::ops::Deref for Peer {
    type Target = PeerInfo;

    fn deref(&self) -> &PeerInfo {
        &self.0
    }
}

/// Accepts connections and calls `service` for each request until the lifecycle stops the listener. Open connections
/// keep running; [`Lifecycle::shutdown`] awaits them.
pub async fn serve<S, F>(
    listener: Listener,
    tls: Arc<Tls>,
    options: ConnectionOptions,
    service: S,
    lifecycle: Lifecycle,
) where
    S: Fn(Request<Incoming>) -> F + Send + Sync + 'static,
    F: Future<Output = Response<Body>> + Send + 'static,
{
    let server = Arc::new(Server { service, options, lifecycle: lifecycle.clone() });
    let strangers = Arc::new(UnauthenticatedConnections::default());
    let run = || accept_all(&listener, &tls, server.clone(), strangers.clone(), &lifecycle);
    lifecycle.stopped_listening().run_until_cancelled(supervisor::supervise("listener", run)).await;
}

async fn accept_all<S, F>(
    listener: &Listener,
    tls: &Tls,
    server: Arc<Server<S>>,
    strangers: Arc<UnauthenticatedConnections>,
    lifecycle: &Lifecycle,
) where
    S: Fn(Request<Incoming>) -> F + Send + Sync + 'static,
    F: Future<Output = Response<Body>> + Send + 'static,
{
    let accept = async || {
        tokio::select! {
            accepted = lifecycle.usage().admit(listener.accept()) => Some(accepted),
            () = strangers.let_in() => None,
        }
    };
    let stop = lifecycle.stopped_listening();
    while let Some(Some(((stream, remote), hold))) = stop.run_until_cancelled(accept()).await {
        let server = Arc::clone(&server);
        let tls = tls.config(stream.local_addr().ok().map(|local| local.ip().to_canonical()));
        let guard = lifecycle.track_connection();
        let strangers = Arc::clone(&strangers);
        tokio::spawn(async move {
            let _guard = guard;
            let stop = server.lifecycle.stopped_listening().clone();
            let close = server.lifecycle.close_connections().clone();
            // It peeks, because tokio assumes that a new socket is readable.
            let first_byte = timeout(HANDSHAKE_TIMEOUT, strangers.while_silent(async { stream.peek(&mut [0]).await }));
            let waited = Box::pin(until_last_request(&server.lifecycle, first_byte)).await;
            if !matches!(waited, Some(Ok(()))) {
                HANDSHAKE_ERRORS.get().inc();
                return tracing::debug!(%remote, "closed a connection that sent nothing");
            }
            // A connection that was accepted is served even during shutdown, unless it has to queue.
            let admitted = tokio::select! {
                biased;
                admitted = strangers.admit(remote.ip()) => admitted,
                () = stop.cancelled() => None,
            };
            let Some(visit) = admitted else { return };
            let guest = visit.guest();
            // Boxed because the future is large and many connections may be queued.
            let connection = Box::pin(handle(server, tls, stream, (remote, guest.clone(), hold)));
            tokio::select! {
                biased;
                ended = close.run_until_cancelled(connection) => {
                    if let Some(Err(error)) = ended {
                        tracing::debug!(%remote, %error, "connection closed with an error");
                    }
                }
                () = guest.told_to_leave() => tracing::debug!(
                    %remote,
                    "closed an unauthenticated connection to stay within the memory limit"
                ),
            }
        });
    }
}

struct Server<S> {
    service: S,
    options: ConnectionOptions,
    lifecycle: Lifecycle,
}

type ConnectionError = Box<dyn std::error::Error + Send + Sync>;

/// A connection after its handshake. Boxed, since each future that it passes through keeps room for a copy.
type Secured = Box<TlsStream<Counted>>;

async fn handle<S, F>(
    server: Arc<Server<S>>,
    tls: Arc<ServerConfigs>,
    stream: TcpStream,
    (remote, guest, hold): (SocketAddr, Guest, Hold),
) -> Result<(), ConnectionError>
where
    S: Fn(Request<Incoming>) -> F + Send + Sync + 'static,
    F: Future<Output = Response<Body>> + Send + 'static,
{
    stream.set_nodelay(true)?;
    let keep_alive = TcpKeepalive::new()
        .with_time(KEEP_ALIVE_INTERVAL)
        .with_interval(KEEP_ALIVE_INTERVAL)
        .with_retries(KEEP_ALIVE_RETRIES);
    SockRef::from(&stream).set_tcp_keepalive(&keep_alive)?;
    let local = stream.local_addr()?;
    let local = SocketAddr::new(local.ip().to_canonical(), local.port());
    // Boxed because the handshake state is large and not needed afterward.
    let handshake = Box::pin(timeout(HANDSHAKE_TIMEOUT, shake_hands(tls, stream, guest.clone())));
    let Some(handshake) = Box::pin(until_last_request(&server.lifecycle, handshake)).await else { return Ok(()) };
    let failed = |why: BodyError| {
        HANDSHAKE_ERRORS.get().inc();
        why
    };
    let handshake = handshake.map_err(|_| failed("TLS handshake timeout".into()))?;
    let Some(stream) = handshake.map_err(|error| failed(error.into()))? else { return Ok(()) };
    let session = stream.get_ref().1;
    let peer = Peer::new(PeerInfo {
        remote,
        local,
        certificates: session
            .peer_certificates()
            .unwrap_or_default()
            .iter()
            .cloned()
            .map(CertificateDer::into_owned)
            .collect(),
        memo: Memo::empty(),
        lasts_until: OnceLock::new(),
        http2: session.alpn_protocol() == Some(b"h2"),
        guest: Some(guest),
        grant: ArcSwapOption::empty(),
    });
    if peer.http2 { speak_http2(server, stream, peer).await } else { speak_http1(server, stream, peer, hold).await }
}

/// Performs the handshake. Returns `None` if the client used plain HTTP and was sent an error.
async fn shake_hands(tls: Arc<ServerConfigs>, mut stream: TcpStream, guest: Guest) -> io::Result<Option<Secured>> {
    const METHODS: [&[u8; 5]; 5] = [b"GET /", b"HEAD ", b"POST ", b"PUT /", b"OPTIO"];
    let mut start = [0; 5];
    let got = stream.peek(&mut start).await?;
    if got > 0 && METHODS.iter().any(|method| method.starts_with(&start[..got])) {
        // This matches the response of Go's server, which its clients recognize.
        let answer = b"HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n";
        stream.write_all(answer).await?;
        stream.shutdown().await?;
        // Unread bytes would reset the connection, which could discard the response.
        let mut sink = [0; 4096];
        for _ in 0..16 {
            if stream.read(&mut sink).await? == 0 {
                break;
            }
        }
        return Ok(None);
    }
    let hello = LazyConfigAcceptor::new(Acceptor::default(), Counted::new(stream, guest.clone()));
    let hello = hello.await.inspect_err(explain_invalid_server_name)?;
    guest.set_in_handshake(true);
    let config = tls.for_client(&hello.client_hello());
    let stream = hello.into_stream(config).await?;
    guest.set_in_handshake(false);
    guest.await_first_request();
    Ok(Some(Box::new(stream)))
}

async fn speak_http2<S, F>(server: Arc<Server<S>>, stream: Secured, peer: Peer) -> Result<(), ConnectionError>
where
    S: Fn(Request<Incoming>) -> F + Send + Sync + 'static,
    F: Future<Output = Response<Body>> + Send + 'static,
{
    let go_away = Arc::new(Notify::new());
    let lifecycle = server.lifecycle.clone();
    let stop = lifecycle.stopped_listening();
    let turns = Turns::default();
    let streams = server.options.max_streams.max(ConnectionOptions::DEFAULT_MAX_STREAMS) as usize;
    let mut http = hyper::server::conn::http2::Builder::new(turns.clone());
    http.timer(TokioTimer::new())
        .max_concurrent_streams(server.options.max_streams)
        .max_pending_accept_reset_streams(streams.saturating_mul(MAX_CANCELLED_PER_STREAM))
        .initial_stream_window_size(STREAM_WINDOW)
        // Room for every stream, as upstream, so that unread bodies hold up no other. The pipeline bounds their memory.
        .initial_connection_window_size(
            STREAM_WINDOW.saturating_mul(server.options.max_streams).clamp(STREAM_WINDOW, MAX_WINDOW),
        )
        .max_frame_size(MAX_FRAME as u32)
        .max_send_buf_size(SEND_BUFFER)
        .max_header_list_size(MAX_HEADER_LIST);
    let usage = Activity::new(true, server.options.request_timeout);
    let used = Arc::clone(&usage);
    let signal = Arc::clone(&go_away);
    let (stream, interim) = (Gather::new(stream), Interim::default());
    let frames = Frames::new(stream.clone(), interim.clone()).counted_for(peer.guest.clone());
    let has_goaway = Arc::clone(&frames.has_goaway);
    let service = service_fn(move |mut request: Request<Incoming>| {
        let expectation = interim.expected_by(request.headers_mut());
        let (server, peer, signal) = (Arc::clone(&server), peer.clone(), Arc::clone(&signal));
        let cost = peer.count(|| request_cost(&request));
        let scheduled = cost.as_ref().map(OpenRequest::schedule);
        let in_use = used.begin().costing(cost);
        if matches!(scheduled, Some(None)) {
            return Either::Left(Box::pin(ready(Ok(try_later(in_use)))));
        }
        // Boxed: a request's future is large, and hyper moves it several times before it runs.
        Either::Right(Box::pin(async move {
            if !scheduled.flatten().is_none_or(Scheduled::start) {
                return Ok(try_later(in_use));
            }
            let response = pin!(respond(&server, request, peer, in_use));
            let mut response = match expectation {
                Some(expectation) => expectation.answer(response).await,
                None => response.await,
            };
            let closes = response.headers_mut().remove(header::CONNECTION).is_some_and(|value| value == "close");
            if closes || happens(server.options.goaway_chance) {
                signal.notify_one();
            }
            hpack::mark_unique(response.headers_mut());
            Ok::<_, !>(response)
        }))
    });
    let mut connection = pin!(http.serve_connection(TokioIo::new(frames), service));
    let mut held = pin!(held_by_streams(&lifecycle, &usage));
    let (mut told, mut waiting) = (None, Waiting::default());
    let lingers = loop {
        tokio::select! {
            // A GOAWAY precedes the end of a watch, so that the client closes the connection with it.
            biased;
            () = async { tokio::select! { () = stop.cancelled() => {}, () = go_away.notified() => {} } }, if told.is_none() => {}
            ended = turns.within(connection.as_mut(), &stream, &mut waiting) => {
                ended.inspect_err(|_| stream.half_close())?;
                // Differs: Go's clients never close an idle connection after a GOAWAY, and would delay every shutdown. An
                // answer to the GOAWAY's ping shows that they have every response. Node may still be handing one to its
                // program, but sends a GOAWAY of its own.
                let is_idle = told.is_some_and(|told| usage.is_idle_since(told));
                break !(stop.is_cancelled() && is_idle) || has_goaway.load(Relaxed);
            }
            () = &mut held, if told.is_some() => return Ok(()),
            idle = usage.overdue(told) => if !idle {
                return Err(UNREAD.into());
            } else if stream.is_blocked() && usage.is_within_deadline() {
                usage.touch();
                continue;
            } else if told.is_some() {
                // The ping may be waiting behind a response in the kernel's buffer.
                break true;
            },
        }
        told = Some(Instant::now());
        connection.as_mut().graceful_shutdown();
    };
    drop(waiting);
    if lingers {
        tokio::select! {
            // Boxed, so that a connection needs no room for its buffer until then.
            () = Box::pin(lingering_close(stream.clone(), stop)) => {}
            () = held => {}
        }
    }
    stream.half_close();
    Ok(())
}

async fn speak_http1<S, F>(
    server: Arc<Server<S>>,
    stream: Secured,
    peer: Peer,
    hold: Hold,
) -> Result<(), ConnectionError>
where
    S: Fn(Request<Incoming>) -> F + Send + Sync + 'static,
    F: Future<Output = Response<Body>> + Send + 'static,
{
    let lifecycle = server.lifecycle.clone();
    let mut http = hyper::server::conn::http1::Builder::new();
    http.timer(TokioTimer::new())
        // Match the header casing of Go's servers, since some HTTP/1.1 clients are case-sensitive.
        .title_case_headers(true)
        .header_read_timeout(None)
        .max_headers(max_header_lines())
        .max_header_size(MAX_HEADER_BYTES)
        .max_buf_size(MAX_HEADER_BYTES);
    let usage = Activity::new(false, server.options.request_timeout);
    let used = Arc::clone(&usage);
    let service = service_fn(move |request: Request<Incoming>| {
        let (server, peer, used) = (Arc::clone(&server), peer.clone(), Arc::clone(&used));
        if !request.body().is_end_stream() {
            used.brings_body(request.body().size_hint().exact());
        }
        let mut in_use = used.begin().costing(peer.count(|| request_cost(&request)));
        Box::pin(async move {
            let mut response = match refuse(&request) {
                Some(refusal) => {
                    in_use.responds();
                    refusal.map(|body| Sending { body, in_use: Arc::new(in_use) })
                }
                None => respond(&server, request, peer, in_use).await,
            };
            if response.status() == StatusCode::SWITCHING_PROTOCOLS {
                used.hand_over();
            } else if server.lifecycle.not_ready().is_cancelled() {
                // The client moves to another server between two requests.
                response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
            }
            Ok::<_, !>(response)
        })
    });
    let stream = TokioIo::new(Heads::new(stream, Arc::clone(&usage)).holding(hold));
    let mut connection = pin!(http.serve_connection(stream, service).with_upgrades());
    let mut told = None;
    loop {
        tokio::select! {
            ended = connection.as_mut() => return ended.map_err(Into::into),
            () = last_request(&lifecycle), if told.is_none() => {}
            () = held_by_streams(&lifecycle, &usage), if told.is_some() => return Ok(()),
            idle = usage.overdue(told) => if !idle {
                return Err(UNREAD.into());
            } else if told.is_some() && (usage.in_head() || !usage.is_within_deadline()) {
                // Any other connection ends by itself, once the socket has taken all of its last response.
                return Ok(());
            },
        }
        told = Some(Instant::now());
        connection.as_mut().graceful_shutdown();
    }
}

/// Waits until a shutdown expects no more requests.
async fn last_request(lifecycle: &Lifecycle) {
    lifecycle.stopped_listening().cancelled().await;
    // Boxed, so that a connection needs no room for it until then.
    Box::pin(lifecycle.close_connections().run_until_cancelled(tokio::time::sleep(LAST_REQUEST))).await;
}

/// Waits for a new connection's client, unless a shutdown expects no more requests.
async fn until_last_request<F: Future>(lifecycle: &Lifecycle, client: F) -> Option<F::Output> {
    tokio::select! {
        output = client => Some(output),
        () = last_request(lifecycle) => None,
    }
}

/// Waits until a connection delays the shutdown only with streams that will not end.
async fn held_by_streams(lifecycle: &Lifecycle, usage: &Activity) {
    // Boxed, so that a connection needs no room for these until then.
    Box::pin(lifecycle.streams_overdue().cancelled()).await;
    Box::pin(usage.only_streams()).await;
}

async fn respond<S, F>(
    server: &Server<S>,
    mut request: Request<Incoming>,
    peer: Peer,
    mut in_use: InUse,
) -> Response<Sending>
where
    S: Fn(Request<Incoming>) -> F,
    F: Future<Output = Response<Body>>,
{
    long_target::restore(&mut request);
    let head = request.method() == Method::HEAD;
    let mut response = if server.lifecycle.refuse_requests().is_cancelled() && !is_probe(request.uri().path()) {
        try_elsewhere()
    } else if let Some(refusal) = too_many_headers(request.headers()) {
        refusal
    } else {
        let _guard = server.lifecycle.track_request();
        request.extensions_mut().insert(peer);
        (server.service)(request).await
    };
    in_use.responds();
    for (name, value) in &server.options.response_headers {
        response.headers_mut().insert(name.clone(), value.clone());
    }
    if head {
        response = without_body(response);
    }
    if response.extensions_mut().remove::<Lasting>().is_some() {
        in_use.lasts();
    }
    response.map(|body| Sending { body, in_use: Arc::new(in_use) })
}

/// Builds a HEAD response, keeping the content length but dropping the body. HTTP/2 has no other way to omit it.
fn without_body(mut response: Response<Body>) -> Response<Body> {
    if let Some(length) = response.body().size_hint().exact().filter(|length| *length > 0) {
        response.headers_mut().entry(header::CONTENT_LENGTH).or_insert(length.into());
    }
    response.map(|_| Body::empty())
}

/// Returns whether the path is a health probe. Probes are served until exit, or the kubelet would mistake a slow
/// shutdown for a crash.
fn is_probe(path: &str) -> bool {
    ["/healthz", "/livez", "/readyz", "/metrics"].iter().any(|probe| path.starts_with(probe))
}

/// Builds the response to new requests while earlier ones drain (`--shutdown-send-retry-after`).
fn try_elsewhere() -> Response<Body> {
    let mut response = Response::new(Body::full("The apiserver is shutting down, please try again later.\n"));
    *response.status_mut() = StatusCode::TOO_MANY_REQUESTS;
    let headers = response.headers_mut();
    headers.insert(header::RETRY_AFTER, HeaderValue::from_static("5"));
    headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

/// Builds the response to a request for which an unauthenticated connection has no room.
fn try_later(mut in_use: InUse) -> Response<Sending> {
    in_use.responds();
    let body = Body::full("Too many requests, please try again later.\n");
    let mut response = Response::new(Sending { body, in_use: Arc::new(in_use) });
    *response.status_mut() = StatusCode::TOO_MANY_REQUESTS;
    response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
    response
}

/// Returns true with the given probability.
fn happens(chance: f64) -> bool {
    chance > 0.0 && rand::random::<f64>() < chance
}
