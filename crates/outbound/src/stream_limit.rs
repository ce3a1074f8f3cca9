//! Learns how many HTTP/2 streams a server allows on a connection, which hyper's pooling client does not tell.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    sync::watch,
};
use traces::Stream;

// RFC 9113, sections 4.1 and 6.5.
const HEADER_LEN: usize = 9;
const SETTING_LEN: usize = 6;
const SETTINGS: u8 = 4;
const CONCURRENT_STREAMS: u8 = 3;

/// The limit that a client's server has announced last.
pub(crate) type StreamLimit = watch::Sender<usize>;

/// A connection that reports the limit in the server's SETTINGS frames.
pub(crate) struct Observed {
    stream: Box<dyn Stream>,
    frames: Frames,
    limit: StreamLimit,
}

impl Observed {
    pub(crate) fn new(stream: Box<dyn Stream>, limit: StreamLimit) -> Self {
        Observed { stream, frames: Frames::default(), limit }
    }
}

/// A position in the server's frames. Malformed ones are left for the HTTP/2 client to refuse.
#[derive(Default)]
struct Frames {
    /// The start of a frame header or of a setting.
    partial: Vec<u8>,
    /// The settings that remain in the current frame, and the bytes to skip after them.
    settings: usize,
    skip: usize,
    limit: Option<u32>,
}

impl Frames {
    /// Returns the limit in force, if these bytes complete a SETTINGS frame.
    fn read(&mut self, mut bytes: &[u8]) -> Option<u32> {
        let mut announced = None;
        while !bytes.is_empty() {
            if self.settings == 0 && self.skip > 0 {
                let skipped = self.skip.min(bytes.len());
                (bytes, self.skip) = (&bytes[skipped..], self.skip - skipped);
                continue;
            }
            let wanted = if self.settings > 0 { SETTING_LEN } else { HEADER_LEN };
            let (part, rest) = bytes.split_at(bytes.len().min(wanted - self.partial.len()));
            self.partial.extend_from_slice(part);
            bytes = rest;
            if self.partial.len() == wanted {
                if self.interpret() {
                    announced = Some(self.limit.unwrap_or(u32::MAX));
                }
                self.partial.clear();
            }
        }
        announced
    }

    /// Reads a whole header or setting, and returns whether it ends a SETTINGS frame.
    fn interpret(&mut self) -> bool {
        if let [a, b, c, kind, _, _, _, _, _] = self.partial[..] {
            let length = u32::from_be_bytes([0, a, b, c]) as usize;
            self.settings = if kind == SETTINGS { length / SETTING_LEN } else { 0 };
            self.skip = length - self.settings * SETTING_LEN;
            return kind == SETTINGS && self.settings == 0;
        }
        if let [0, CONCURRENT_STREAMS, a, b, c, d] = self.partial[..] {
            self.limit = Some(u32::from_be_bytes([a, b, c, d]));
        }
        self.settings -= 1;
        self.settings == 0
    }
}

impl AsyncRead for Observed {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        if let Some(limit) = self.frames.read(&buffer.filled()[before..]) {
            // With no streams at all, a request waits rather than open connections without end.
            let limit = limit.max(1) as usize;
            self.limit.send_if_modified(|known| std::mem::replace(known, limit) != limit);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Observed {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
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
        Pin::new(&mut self.stream).poll_write_vectored(cx, pieces)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_is_found_in_any_pieces() {
        let frame =
            |kind: u8, payload: &[u8]| [&[0, 0, payload.len() as u8, kind, 0, 0, 0, 0, 0][..], payload].concat();
        let decoy = frame(0, &frame(SETTINGS, &[0, 3, 0, 0, 0, 1]));
        let bytes = [frame(SETTINGS, &[]), decoy, frame(SETTINGS, &[0, 3, 0, 0, 0, 16, 0, 4, 0, 0, 1, 0])].concat();
        for size in 1..30 {
            let mut frames = Frames::default();
            assert_eq!(Vec::from_iter(bytes.chunks(size).filter_map(|piece| frames.read(piece))), [u32::MAX, 16]);
        }
    }
}
