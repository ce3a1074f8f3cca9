//! Keeps the memory of an unread HTTP/2 response close to its window, however small its frames are.
//!
//! h2 spends about 256 bytes on each DATA frame that waits for its reader, and closes a connection on which too many do
//! (see `h2::client::Builder::data_frame_budget`). hyper offers no way to take frames out without opening the window.
//! So frames are merged before h2 sees them: [`Merging`] wraps the connection, and [`Tracked`] each of its bodies.

mod frames;
mod merger;

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use self::merger::Merger;

/// What one connection and its bodies share.
#[derive(Clone, Default)]
pub(crate) struct SmallFrames(Arc<Mutex<Merger>>);

/// A client's connection. Each response on it must be read through [`Tracked`], or its data may be held back.
pub(crate) struct Merging<S> {
    stream: S,
    shared: SmallFrames,
    /// How the stream has ended, until the client has read all that came before.
    end: Option<io::Result<()>>,
}

impl<S> Merging<S> {
    pub(crate) fn new(stream: S, shared: SmallFrames) -> Self {
        Merging { stream, shared, end: None }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Merging<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        while buffer.remaining() > 0 && self.shared.0.lock().poll_output(cx, buffer).is_pending() {
            if let Some(end) = self.end.take() {
                return Poll::Ready(end);
            }
            let read = ready!(Pin::new(&mut self.stream).poll_read(cx, buffer));
            if read.is_err() || buffer.filled().len() == before {
                self.shared.0.lock().release_all();
                self.end = Some(read);
            } else {
                self.shared.0.lock().received(&buffer.filled()[before..]);
            }
            buffer.set_filled(before);
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Merging<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[io::IoSlice::new(bytes)])
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write_vectored(cx, pieces))?;
        let mut merger = self.shared.0.lock();
        let mut left = written;
        for piece in pieces {
            let size = left.min(piece.len());
            merger.sent(&piece[..size]);
            left -= size;
        }
        Poll::Ready(Ok(written))
    }
}

/// A response's body that tells its connection when it waits for data.
pub(crate) struct Tracked<B> {
    body: B,
    /// `None` with HTTP/1.1.
    shared: Option<SmallFrames>,
    /// The bytes that have been read.
    offset: u64,
    is_waiting: bool,
}

impl<B> Tracked<B> {
    pub(crate) fn new(body: B, shared: Option<SmallFrames>) -> Self {
        Tracked { body, shared, offset: 0, is_waiting: false }
    }

    fn set_waiting(&mut self, is_waiting: bool) {
        let Some(shared) = &self.shared else { return };
        match (std::mem::replace(&mut self.is_waiting, is_waiting), is_waiting) {
            (false, true) => shared.0.lock().start_waiting(self.offset),
            (true, false) => shared.0.lock().stop_waiting(self.offset),
            _ => {}
        }
    }
}

impl<B> Drop for Tracked<B> {
    fn drop(&mut self) {
        self.set_waiting(false);
    }
}

impl<B: Body<Data = Bytes> + Unpin> Body for Tracked<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let next = Pin::new(&mut self.body).poll_frame(cx);
        self.set_waiting(next.is_pending());
        if let Poll::Ready(Some(Ok(frame))) = &next {
            self.offset += frame.data_ref().map_or(0, Bytes::len) as u64;
        }
        next
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests;
