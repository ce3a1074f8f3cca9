//! A client's socket, on which even a slow reader's progress shows.
//!
//! Linux reports a full socket as writable only once a third of its buffer is free, which can be over a megabyte. A
//! client that reads slowly would look stalled for minutes, so a blocked write is tried again without that report.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::{Arc, Mutex},
    task::{Context, Poll, ready},
    time::Duration,
};

use socket2::SockRef;
use thread_safe::lock;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
    time::{Instant, Sleep, sleep},
};

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// How a connection's writes are held up. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Congestion(Arc<Mutex<Blocked>>);

#[derive(Debug, Default)]
struct Blocked {
    total: Duration,
    is_now: bool,
}

impl Congestion {
    /// Returns the total time for which writes were blocked before they succeeded.
    pub(super) fn total(&self) -> Duration {
        lock(&self.0).total
    }

    /// Returns whether a write is waiting for room in the socket.
    pub(super) fn is_blocked(&self) -> bool {
        lock(&self.0).is_now
    }

    fn block(&self) {
        lock(&self.0).is_now = true;
    }

    /// Records that a write has succeeded after it was blocked for this time.
    pub(super) fn add(&self, time: Duration) {
        let mut blocked = lock(&self.0);
        blocked.total += time;
        blocked.is_now = false;
    }
}

pub(super) struct Socket {
    stream: TcpStream,
    /// Set while a write is blocked.
    retry: Option<Pin<Box<Sleep>>>,
    /// Whether writes have succeeded since the last retry, so that there may be room for more.
    has_room: bool,
    blocked_since: Option<Instant>,
    congestion: Congestion,
}

impl Socket {
    pub(super) fn new(stream: TcpStream, congestion: Congestion) -> Self {
        Socket { stream, retry: None, has_room: false, blocked_since: None, congestion }
    }

    fn unblocked(&mut self, written: io::Result<usize>) -> Poll<io::Result<usize>> {
        if let Some(since) = self.blocked_since.take() {
            self.congestion.add(since.elapsed());
        }
        Poll::Ready(written)
    }
}

impl AsyncRead for Socket {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if let Poll::Ready(written) = Pin::new(&mut self.stream).poll_write_vectored(cx, bufs) {
            self.retry = None;
            self.has_room = false;
            return self.unblocked(written);
        }
        self.blocked_since.get_or_insert_with(Instant::now);
        self.congestion.block();
        loop {
            if self.has_room {
                ready!(tokio::task::coop::poll_proceed(cx)).made_progress();
                let written = SockRef::from(&self.stream).send_vectored(bufs);
                match written {
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.has_room = false,
                    written => return self.unblocked(written),
                }
            }
            ready!(self.retry.get_or_insert_with(|| Box::pin(sleep(RETRY_INTERVAL))).as_mut().poll(cx));
            self.retry = None;
            self.has_room = true;
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
