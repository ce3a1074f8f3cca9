//! Measures what a connection holds until it is authenticated: its input, its requests, and output that it does not take.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll, ready},
};

use http::{Request, header::AUTHORIZATION};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};

use super::hpack::FIELD_COST;
use crate::unauthenticated::Guest;

/// The cost of an ordinary request, in bytes.
const REQUEST_COST: usize = 8 << 10;
/// The length of an ordinary request's target and headers, without its token.
const ORDINARY_HEAD: usize = 512;
/// The cost of each further byte. A query is parsed into many parts, and a refusal may quote a name twice, in escapes of
/// six bytes.
const HEAD_BYTE_COST: usize = 16;
/// How many bytes the kernel holds for a client that does not read. It would otherwise take megabytes.
const KERNEL_BACKLOG: u32 = 16 << 10;
/// How many bytes an evicted connection may still bring, since its credentials may have been waiting for a thread.
const LAST_WORDS: usize = 8 << 10;

/// Estimates the memory that a request takes until it is answered, in bytes. With HPACK, its input is no measure of that.
pub(super) fn request_cost<B>(request: &Request<B>) -> usize {
    let (uri, headers) = (request.uri(), request.headers());
    let tokens: usize = headers.get_all(AUTHORIZATION).iter().map(|value| value.len()).sum();
    let fields: usize = headers.iter().map(|(name, value)| name.as_str().len() + value.len()).sum();
    let head = uri.path().len() + uri.query().map_or(0, str::len) + fields - tokens;
    REQUEST_COST + tokens + headers.len() * FIELD_COST + head.saturating_sub(ORDINARY_HEAD) * HEAD_BYTE_COST
}

/// A socket that reports to its connection's guest.
pub(super) struct Counted {
    stream: TcpStream,
    guest: Guest,
    /// The bytes written before the connection was authenticated.
    written: usize,
    /// The bytes read since its eviction.
    last_words: usize,
    limits_backlog: bool,
    is_blocked: bool,
}

impl Counted {
    pub(super) fn new(stream: TcpStream, guest: Guest) -> Self {
        Counted { stream, guest, written: 0, last_words: 0, limits_backlog: false, is_blocked: false }
    }

    fn write(
        &mut self,
        length: impl FnOnce() -> usize,
        write: impl FnOnce(Pin<&mut TcpStream>) -> Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        let is_counted = !self.guest.is_known();
        // Most connections are authenticated before this costs them a system call.
        let limits_backlog = is_counted && self.written.saturating_add(length()) > KERNEL_BACKLOG as usize;
        if limits_backlog && !self.limits_backlog {
            limit_backlog(&self.stream, KERNEL_BACKLOG);
            self.limits_backlog = true;
        } else if !is_counted && self.limits_backlog {
            limit_backlog(&self.stream, 0);
            self.limits_backlog = false;
        }
        let polled = write(Pin::new(&mut self.stream));
        match polled {
            Poll::Ready(Ok(count)) if is_counted => self.written = self.written.saturating_add(count),
            Poll::Pending if is_counted && !self.is_blocked => {
                self.is_blocked = true;
                self.guest.set_blocked();
            }
            _ => {}
        }
        polled
    }
}

/// Limits the bytes that a socket has yet to send. 0 restores the system's default.
#[cfg(target_os = "linux")]
fn limit_backlog(stream: &TcpStream, bytes: u32) {
    // Without the option, the kernel's own limit applies.
    let _ = socket2::SockRef::from(stream).set_tcp_notsent_lowat(bytes);
}

#[cfg(not(target_os = "linux"))]
fn limit_backlog(_stream: &TcpStream, _bytes: u32) {}

impl AsyncRead for Counted {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let is_evicted = self.guest.is_evicted();
        if is_evicted && self.last_words > LAST_WORDS {
            // Its task closes it next, unless a request that was already read authenticates it.
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let before = buf.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buf))?;
        let count = buf.filled().len() - before;
        self.last_words += if is_evicted { count } else { 0 };
        self.guest.received(count);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Counted {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.write(|| buf.len(), |stream| stream.poll_write(cx, buf))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.write(|| bufs.iter().map(|buf| buf.len()).sum(), |stream| stream.poll_write_vectored(cx, bufs))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    /// The layers above flush only once they have written all that they hold.
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if std::mem::take(&mut self.is_blocked) {
            self.guest.set_flushed();
        }
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
