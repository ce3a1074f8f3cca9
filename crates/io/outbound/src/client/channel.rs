//! A channel to one server: one HTTP/2 connection, or as many as it takes if the server speaks only HTTP/1.1.
//!
//! All requests wait for the first connection, which tells the protocol. hyper's own pool would dial for each of them.

use std::{
    io,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::{
    FutureExt as _,
    future::{BoxFuture, Shared, WeakShared, ready},
};
use http::Uri;
use hyper_util::{
    client::legacy::{Builder, Client},
    rt::{TokioExecutor, TokioIo, TokioTimer},
};
use net::Stream;
use parking_lot::Mutex;
use tokio::{sync::OnceCell, time::Instant};
use tower::Service;

use super::{
    observed::{ConnectionState, MAX_STREAMS, Observed},
    one_task::OneTask,
};
use crate::{
    body::OutboundBody,
    connection::{Connection, Protocol},
    connector::{Connector, HTTP1, HTTP2},
    environment::Environment,
    failure::SharedError,
    small_frames::Merging,
};

/// How long an idle connection is kept.
pub(super) const IDLE: Duration = Duration::from_secs(90);
/// The idle HTTP/1.1 connections that are kept to one server, as in client-go.
pub(super) const MAX_IDLE: usize = 25;
/// The bytes that a server may send ahead on one stream, as in Go. It is the most that arrives in one round trip, and
/// what a stalled reader costs.
const STREAM_WINDOW: u32 = 4 << 20;
/// The largest window that HTTP/2 allows. It holds those of all streams, so a stalled reader blocks nobody else.
const CONNECTION_WINDOW: u32 = (1 << 31) - 1;
const _: () = assert!(STREAM_WINDOW * (MAX_STREAMS as u32) < CONNECTION_WINDOW);
/// A large response costs a tenth less CPU time in frames of this size than in those of the default size.
const FRAME_SIZE: u32 = 64 << 10;
/// The maximum bytes and lines of a response's head. Go has the same limit on the bytes.
const MAX_HEAD: (u32, usize) = (10 << 20, 1000);

type Opening = BoxFuture<'static, Client<Dialed, OutboundBody>>;

pub(super) struct Channel {
    client: OnceCell<Client<Dialed, OutboundBody>>,
    /// The dials in progress. Once no request waits for them, they go on as a spare.
    opening: Mutex<Option<WeakShared<Opening>>>,
    pub(super) state: Arc<ConnectionState>,
    pub(super) created: Instant,
}

impl Channel {
    /// Creates a channel that is assumed to allow this many streams, until its server says otherwise.
    pub(super) fn new(streams: usize) -> Self {
        Channel {
            client: OnceCell::new(),
            opening: Mutex::default(),
            state: Arc::new(ConnectionState::new(streams)),
            created: Instant::now(),
        }
    }

    /// Returns the client, after the first dial. If that has failed, the client fails every request in the same way.
    pub(super) async fn client(
        &self,
        connector: &Connector,
        environment: &Environment,
        uri: &Uri,
    ) -> &Client<Dialed, OutboundBody> {
        if let Some(client) = self.client.get() {
            return client;
        }
        let opening = self.opening(connector, environment, uri);
        self.client.get_or_init(|| opening).await
    }

    fn opening(&self, connector: &Connector, environment: &Environment, uri: &Uri) -> Shared<Opening> {
        let mut current = self.opening.lock();
        if let Some(opening) = current.as_ref().and_then(WeakShared::upgrade) {
            return opening;
        }
        let opening = open(self.state.clone(), connector.clone(), environment.clone(), uri.clone()).boxed().shared();
        *current = opening.downgrade();
        opening
    }
}

async fn open(
    state: Arc<ConnectionState>,
    connector: Connector,
    environment: Environment,
    uri: Uri,
) -> Client<Dialed, OutboundBody> {
    let dialed = if environment.allows_http2 {
        Connector { alpn: &[HTTP2, HTTP1], ..connector.clone() }.connect_shared(&uri).await.map(Some)
    } else {
        Ok(None)
    };
    let (builder, first, next) = match dialed {
        Ok(Some((stream, Protocol::Http2))) => {
            let task = OneTask::spawn();
            let stream = Observed::http2(stream, state.clone(), task.cork.clone());
            let stream = Merging::new(stream, state.small_frames.clone());
            let first = Connection::new(Box::new(stream), Protocol::Http2);
            (http2_builder(task, &environment), Some(first), Next::Fail(io::Error::other(Closed).into()))
        }
        Ok(first) => {
            state.set_limit(usize::MAX);
            (http1_builder(), first.map(|(stream, _)| http1(stream)), Next::Dial(connector))
        }
        Err(error) => {
            state.close();
            (http1_builder(), None, Next::Fail(error.into()))
        }
    };
    builder.build(Dialed(Arc::new((Mutex::new(first), next))))
}

/// Returns the settings of HTTP/1.1 connections.
pub(super) fn http1_builder() -> Builder {
    let mut builder = Client::builder(TokioExecutor::new());
    builder
        .pool_timer(TokioTimer::new())
        .pool_idle_timeout(IDLE)
        .pool_max_idle_per_host(MAX_IDLE)
        .http1_max_buf_size(MAX_HEAD.0 as usize)
        .http1_max_headers(MAX_HEAD.1)
        .http1_allow_obsolete_multiline_headers_in_responses(true)
        .http1_allow_spaces_after_header_name_in_responses(true);
    builder
}

fn http2_builder(task: OneTask, environment: &Environment) -> Builder {
    let mut builder = Client::builder(task);
    builder
        .timer(TokioTimer::new())
        .pool_timer(TokioTimer::new())
        .pool_idle_timeout(IDLE)
        .http2_only(true)
        // Each frame that was under way when its request was cancelled can count as an error, and never expires.
        .http2_max_local_error_reset_streams(None)
        .http2_max_header_list_size(MAX_HEAD.0)
        .http2_max_frame_size(FRAME_SIZE)
        .http2_initial_stream_window_size(STREAM_WINDOW)
        .http2_initial_connection_window_size(CONNECTION_WINDOW)
        .http2_keep_alive_interval(environment.ping_interval)
        .http2_keep_alive_timeout(environment.ping_timeout)
        .http2_keep_alive_while_idle(true);
    builder
}

fn http1(stream: Box<dyn Stream>) -> Connection {
    Connection::new(Box::new(Observed::http1(stream)), Protocol::Http1)
}

/// The channel's HTTP/2 connection ended before a request was sent on it.
#[derive(Debug, thiserror::Error)]
#[error("http2: client conn is closed")]
pub(super) struct Closed;

/// A connector that has its first connection already.
#[derive(Clone)]
pub(super) struct Dialed(Arc<(Mutex<Option<Connection>>, Next)>);

enum Next {
    Dial(Connector),
    Fail(SharedError),
}

impl Service<Uri> for Dialed {
    type Response = TokioIo<Connection>;
    type Error = SharedError;
    type Future = BoxFuture<'static, Result<Self::Response, SharedError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), SharedError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let (first, next) = &*self.0;
        if let Some(first) = first.lock().take() {
            return Box::pin(ready(Ok(TokioIo::new(first))));
        }
        match next {
            Next::Fail(error) => Box::pin(ready(Err(error.clone()))),
            Next::Dial(connector) => {
                let connector = connector.clone();
                Box::pin(async move { Ok(TokioIo::new(http1(connector.connect(&uri).await?.0))) })
            }
        }
    }
}
