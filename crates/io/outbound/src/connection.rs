//! An open connection, as the HTTP client uses it.
//!
//! As upstream, a TLS connection may end without `close_notify`. Simple servers, such as Python's `http.server`, end a
//! response by closing the socket. HTTP still detects truncation of a body that is chunked or has a declared length.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker},
    time::Duration,
};

use http::Extensions;
use hyper_util::client::legacy::connect::{self, Connected};
use net::Stream;
use parking_lot::Mutex;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::Instant,
};

/// A stream that records its activity, and reports an unannounced close as an ordinary end of input.
pub(crate) struct Connection {
    stream: Box<dyn Stream>,
    protocol: Protocol,
    activity: Activity,
}

/// How requests are written to a connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    Http1,
    /// HTTP/1.1 with absolute URLs, which a proxy forwards.
    Http1Proxy,
    Http2,
}

/// What has happened on a connection. It outlives the connection, so that a failed request can ask.
#[derive(Clone)]
pub(crate) struct Activity(Arc<Mutex<History>>);

struct History {
    phase: Phase,
    /// The time of the last read, or else of the opening.
    heard: Instant,
    is_closed: bool,
    /// Whether writes fail instead of waiting.
    is_abandoned: bool,
    /// The task that last waited to write.
    writer: Option<Waker>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The server has sent nothing yet.
    New,
    /// The server was the last to send.
    Answered,
    /// The client has sent more since then.
    Reused,
}

impl Activity {
    pub(crate) fn of(connection: &Connected) -> Option<Self> {
        let mut extras = Extensions::new();
        connection.get_extras(&mut extras);
        extras.remove()
    }

    /// Returns whether an HTTP/1.1 request that began at this time found the connection idle, and has heard nothing.
    pub(crate) fn is_stale(&self, begun: Instant) -> bool {
        let history = self.0.lock();
        history.phase == Phase::Reused || history.heard < begun
    }

    /// Returns the time for which the server has sent nothing.
    pub(crate) fn silence(&self) -> Duration {
        self.0.lock().heard.elapsed()
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.0.lock().is_closed
    }

    /// Ends the connection if it is blocked in a write, now or later.
    pub(crate) fn abandon(&self) {
        let mut history = self.0.lock();
        history.is_abandoned = true;
        if let Some(writer) = &history.writer {
            writer.wake_by_ref();
        }
    }

    fn unless_abandoned<T>(&self, written: Poll<io::Result<T>>, cx: &Context<'_>) -> Poll<io::Result<T>> {
        if written.is_pending() {
            let mut history = self.0.lock();
            if history.is_abandoned {
                return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
            }
            history.writer = Some(cx.waker().clone());
        }
        written
    }

    fn record_read(&self) {
        let mut history = self.0.lock();
        (history.phase, history.heard) = (Phase::Answered, Instant::now());
    }

    fn record_write(&self) {
        let mut history = self.0.lock();
        if history.phase == Phase::Answered {
            history.phase = Phase::Reused;
        }
    }
}

impl Connection {
    pub(crate) fn new(stream: Box<dyn Stream>, protocol: Protocol) -> Self {
        let history =
            History { phase: Phase::New, heard: Instant::now(), is_closed: false, is_abandoned: false, writer: None };
        Connection { stream, protocol, activity: Activity(Arc::new(Mutex::new(history))) }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.activity.0.lock().is_closed = true;
    }
}

impl connect::Connection for Connection {
    fn connected(&self) -> Connected {
        let connected = Connected::new().extra(self.activity.clone());
        match self.protocol {
            Protocol::Http1 => connected,
            Protocol::Http1Proxy => connected.proxy(true),
            Protocol::Http2 => connected.negotiated_h2(),
        }
    }
}

impl AsyncRead for Connection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(cx, buffer);
        if buffer.filled().len() > before {
            self.activity.record_read();
        }
        match read {
            Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => Poll::Ready(Ok(())),
            other => other,
        }
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.activity.record_write();
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.activity.unless_abandoned(written, cx)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let written = Pin::new(&mut self.stream).poll_flush(cx);
        self.activity.unless_abandoned(written, cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let written = Pin::new(&mut self.stream).poll_shutdown(cx);
        self.activity.unless_abandoned(written, cx)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.activity.record_write();
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, pieces);
        self.activity.unless_abandoned(written, cx)
    }
}
