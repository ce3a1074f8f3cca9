//! An open connection, as the HTTP client uses it.
//!
//! As upstream, a TLS connection may end without `close_notify`. Simple servers, such as Python's `http.server`, end a
//! response by closing the socket. HTTP still detects truncation of a body that is chunked or has a declared length.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
};

use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::{
    client::legacy::connect::{self, Connected},
    rt::TokioIo,
};
use traces::Stream;

/// A stream that reports an unannounced close as an ordinary end of input.
pub(crate) struct Connection(pub(crate) TokioIo<Box<dyn Stream>>, pub(crate) Protocol);

/// How requests are written to a connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    Http1,
    /// HTTP/1.1 with absolute URLs, which a proxy forwards.
    Http1Proxy,
    Http2,
}

impl connect::Connection for Connection {
    fn connected(&self) -> Connected {
        match self.1 {
            Protocol::Http1 => Connected::new(),
            Protocol::Http1Proxy => Connected::new().proxy(true),
            Protocol::Http2 => Connected::new().negotiated_h2(),
        }
    }
}

impl Read for Connection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: ReadBufCursor<'_>) -> Poll<io::Result<()>> {
        match Pin::new(&mut self.0).poll_read(cx, buffer) {
            Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => Poll::Ready(Ok(())),
            other => other,
        }
    }
}

impl Write for Connection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.is_write_vectored()
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write_vectored(cx, pieces)
    }
}
