//! Combines the writes of an HTTP/2 connection.
//!
//! h2 writes each DATA frame by itself, so a gRPC request would take two system calls.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The size of the buffer, in bytes.
const ROOM: usize = 64 * 1024;

/// A stream whose flush takes effect when a read finds nothing. A flush wakes its task, and every poll of an HTTP/2
/// connection begins by reading all there is.
pub(super) struct Coalesced<S> {
    stream: S,
    buffer: Vec<u8>,
    /// The number of buffered bytes already written.
    written: usize,
    /// Whether anything was written since the last complete flush.
    is_dirty: bool,
    /// Whether a flush has been put off, and is not complete.
    is_deferred: bool,
}

impl<S: AsyncWrite + Unpin> Coalesced<S> {
    pub(super) fn new(stream: S) -> Self {
        Coalesced { stream, buffer: Vec::new(), written: 0, is_dirty: false, is_deferred: false }
    }

    fn drain(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.written < self.buffer.len() {
            match ready!(Pin::new(&mut self.stream).poll_write(cx, &self.buffer[self.written..]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.written += written,
            }
        }
        self.written = 0;
        self.buffer.clear();
        Poll::Ready(Ok(()))
    }

    fn send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.drain(cx))?;
        ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
        self.is_dirty = false;
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Coalesced<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        // What has arrived comes first: it may be the GOAWAY that explains why a write would fail.
        let read = Pin::new(&mut self.stream).poll_read(cx, buf);
        // If the peer takes no more, the stream wakes the task when it does.
        if read.is_pending() && self.is_dirty && self.send(cx)?.is_ready() {
            self.is_deferred = false;
        }
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Coalesced<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        if self.buffer.len() == ROOM {
            ready!(self.drain(cx))?;
        }
        let taken = buf.len().min(ROOM - self.buffer.len());
        self.buffer.extend_from_slice(&buf[..taken]);
        self.is_dirty = true;
        Poll::Ready(Ok(taken))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.is_dirty && !std::mem::replace(&mut self.is_deferred, true) {
            cx.waker().wake_by_ref();
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.send(cx))?;
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    #[tokio::test]
    async fn writes_leave_with_the_next_read() {
        let (stream, mut peer) = duplex(100);
        let mut stream = Coalesced::new(stream);
        for part in [[1; 300], [2; 300]] {
            stream.write_all(&part).await.expect("there is room");
            stream.flush().await.expect("it is put off");
        }
        assert!(peer.read_u8().now_or_never().is_none());
        let answer = async {
            let mut request = [0; 600];
            peer.read_exact(&mut request).await.expect("all arrives");
            peer.write_u8(request[0] + request[599]).await.expect("there is room");
        };
        assert_eq!(tokio::join!(stream.read_u8(), answer).0.expect("an answer"), 3);
        stream.write_all(&[4]).await.expect("there is room");
        stream.shutdown().await.expect("it ends with what waits");
        assert_eq!(peer.read_u8().await.expect("the last byte"), 4);
    }
}
