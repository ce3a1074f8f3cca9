//! Buffers what a connection writes in one turn.
//!
//! h2 flushes after each DATA frame, so every small response would be a TLS record and a system call of its own, and every
//! full frame, nine bytes longer than a record, would be two. Copying them into one buffer costs less.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker, ready},
};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The size of the buffer, in bytes: four full TLS records, as much as rustls takes in one write.
const ROOM: usize = 64 * 1024;
/// The initial buffer capacity, which is enough for most turns.
const FIRST: usize = 4 * 1024;

/// A stream that is flushed at the end of each turn. Clones share the stream.
pub(super) struct Gather<S>(Arc<Mutex<Gathered<S>>>);

struct Gathered<S> {
    stream: S,
    waiting: Vec<u8>,
    /// The number of buffered bytes already written.
    written: usize,
    /// The error from flushing the last turn.
    failed: Option<io::Error>,
    /// Whether the socket had no room for the last turn.
    is_blocked: bool,
}

impl<S> Clone for Gather<S> {
    fn clone(&self) -> Self {
        Gather(self.0.clone())
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Gather<S> {
    pub(super) fn new(stream: S) -> Self {
        let gathered = Gathered { stream, waiting: Vec::new(), written: 0, failed: None, is_blocked: false };
        Gather(Arc::new(Mutex::new(gathered)))
    }

    /// Ends a turn by sending the buffered data. On error, schedules another turn immediately, in which the next write
    /// or flush fails.
    pub(super) fn send(&self, cx: &mut Context<'_>) {
        let mut inner = self.0.lock();
        let sent = inner.send(cx);
        inner.is_blocked = sent.is_pending();
        if let Poll::Ready(Err(error)) = sent {
            inner.failed = Some(error);
            cx.waker().wake_by_ref();
        }
    }

    /// Returns whether data waits for room in the socket.
    pub(super) fn is_blocked(&self) -> bool {
        self.0.lock().is_blocked
    }

    /// Closes the sending side, unless that would block.
    pub(super) fn half_close(&self) {
        // The connection ends in any case.
        let _ = self.0.lock().stream().poll_shutdown(&mut Context::from_waker(Waker::noop()));
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Gathered<S> {
    fn stream(&mut self) -> Pin<&mut S> {
        Pin::new(&mut self.stream)
    }

    fn take_error(&mut self) -> io::Result<()> {
        self.failed.take().map_or(Ok(()), Err)
    }

    fn drain(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.written < self.waiting.len() {
            let written = ready!(Pin::new(&mut self.stream).poll_write(cx, &self.waiting[self.written..]))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.written += written;
        }
        self.written = 0;
        self.waiting.clear();
        Poll::Ready(Ok(()))
    }

    fn send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.drain(cx))?;
        self.waiting = Vec::new(); // an idle connection holds no buffer
        self.stream().poll_flush(cx)
    }

    /// Buffers as much of the pieces as fits, after writing the buffer out if it is full. Returns the bytes taken.
    fn gather(&mut self, cx: &mut Context<'_>, pieces: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        self.take_error()?;
        if self.waiting.len() == ROOM {
            ready!(self.drain(cx))?;
        }
        let before = self.waiting.len();
        let after = ROOM.min(before + pieces.iter().map(|piece| piece.len()).sum::<usize>());
        self.waiting.reserve_exact(after.next_power_of_two().max(FIRST) - before);
        for piece in pieces {
            self.waiting.extend_from_slice(&piece[..piece.len().min(after - self.waiting.len())]);
        }
        Poll::Ready(Ok(after - before))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Gather<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.0.lock().stream().poll_read(cx, buf)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Gather<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.0.lock().gather(cx, &[IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.0.lock().gather(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    /// Defers flushing to the end of the turn.
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.0.lock().take_error())
    }

    /// Only flushes. The connection's owner decides when to call [`Gather::half_close`].
    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.lock().send(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::{future::poll_fn, mem};

    use futures_util::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

    use super::*;

    /// A stream that records write sizes and flushes.
    struct Noted {
        stream: DuplexStream,
        writes: Arc<Mutex<Vec<usize>>>,
    }

    impl AsyncRead for Noted {
        fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
            Pin::new(&mut self.stream).poll_read(cx, buf)
        }
    }

    impl AsyncWrite for Noted {
        fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
            let written = ready!(Pin::new(&mut self.stream).poll_write(cx, buf))?;
            self.writes.lock().push(written);
            Poll::Ready(Ok(written))
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            self.writes.lock().push(0);
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
            Pin::new(&mut self.stream).poll_shutdown(cx)
        }
    }

    fn noted(room: usize) -> (Gather<Noted>, Arc<Mutex<Vec<usize>>>, DuplexStream) {
        let (stream, other) = duplex(room);
        let writes = Arc::<Mutex<Vec<usize>>>::default();
        (Gather::new(Noted { stream, writes: writes.clone() }), writes, other)
    }

    async fn end_turn(gather: &Gather<Noted>) {
        poll_fn(|cx| {
            gather.send(cx);
            Poll::Ready(())
        })
        .await;
    }

    #[tokio::test]
    async fn small_writes_leave_together_and_large_ones_in_full_buffers() {
        let (mut gather, writes, mut other) = noted(1 << 20);
        let noted = || mem::take(&mut *writes.lock());
        for _ in 0..3 {
            gather.write_all(&[1; 1000]).await.expect("there is room");
            gather.flush().await.expect("it is put off");
        }
        assert!(noted().is_empty());
        end_turn(&gather).await;
        assert_eq!(noted(), [3000, 0]);
        gather.write_all(&[2; 1000]).await.expect("there is room");
        gather.write_all(&[3; 2 * ROOM]).await.expect("it is written in parts");
        assert_eq!(noted(), [ROOM, ROOM]);
        gather.write_all(&[4; ROOM]).await.expect("there is room");
        gather.write_all(&[5; 1]).await.expect("what waits is written first");
        assert_eq!(noted(), [ROOM]);
        gather.shutdown().await.expect("it ends with what waits");
        assert_eq!(noted(), [1001, 0]);
        let mut all = Vec::new();
        drop(gather);
        other.read_to_end(&mut all).await.expect("all is there");
        let runs = [(1, 3000), (2, 1000), (3, 2 * ROOM), (4, ROOM), (5, 1)];
        let expect: Vec<u8> = runs.iter().flat_map(|(byte, count)| vec![*byte; *count]).collect();
        assert!(all == expect);
    }

    #[tokio::test]
    async fn a_reader_that_is_slow_is_waited_for() {
        let (mut gather, _, mut other) = noted(100);
        gather.write_all(&[7; 1000]).await.expect("there is room");
        end_turn(&gather).await;
        assert!(gather.is_blocked());
        assert!(gather.write_all(&[8; ROOM]).now_or_never().is_none(), "no more than the room waits");
        let mut read = vec![0; 1000];
        let turns = gather.clone();
        let reading = tokio::spawn(async move {
            other.read_exact(&mut read).await.expect("bytes");
            read
        });
        while !reading.is_finished() {
            end_turn(&turns).await;
            tokio::task::yield_now().await;
        }
        assert_eq!(reading.await.expect("no panic"), vec![7; 1000]);
    }

    #[tokio::test]
    async fn whoever_writes_next_hears_of_a_failure() {
        let (mut gather, _, other) = noted(100);
        gather.write_all(&[7; 10]).await.expect("there is room");
        drop(other);
        end_turn(&gather).await;
        assert_eq!(gather.flush().await.expect_err("it is gone").kind(), io::ErrorKind::BrokenPipe);
    }
}
