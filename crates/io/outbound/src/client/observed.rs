//! Learns what hyper's pooling client does not tell about a connection: how many streams its server allows, whether it
//! takes more requests, and how it ended.

use std::{
    io,
    pin::Pin,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
};

use net::{
    Stream,
    http2::{GOAWAY, HEADER_LEN, Header, SETTINGS},
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    sync::watch,
};

use super::one_task::Cork;
use crate::{failure::find, small_frames::SmallFrames};

/// The streams on one HTTP/2 connection, unless the server allows fewer.
pub(super) const MAX_STREAMS: usize = 500;

// RFC 9113, section 6.5.
const SETTING_LEN: usize = 6;
const CONCURRENT_STREAMS: u8 = 3;

/// What is known about an HTTP/2 connection.
pub(super) struct ConnectionState {
    /// The streams that the server allows, or is assumed to.
    pub(super) streams: watch::Sender<usize>,
    pub(super) tls_error: OnceLock<rustls::Error>,
    pub(super) small_frames: SmallFrames,
    has_limit: AtomicBool,
    is_closed: AtomicBool,
}

impl ConnectionState {
    pub(super) fn new(streams: usize) -> Self {
        let streams = watch::Sender::new(streams);
        ConnectionState {
            streams,
            tls_error: OnceLock::new(),
            small_frames: SmallFrames::default(),
            has_limit: false.into(),
            is_closed: false.into(),
        }
    }

    pub(super) fn set_limit(&self, streams: usize) {
        self.streams.send_replace(streams);
        self.has_limit.store(true, Relaxed);
    }

    /// Returns whether the server has announced a limit that allows this many streams.
    pub(super) fn allows(&self, streams: usize) -> bool {
        self.has_limit.load(Relaxed) && streams <= *self.streams.borrow()
    }

    pub(super) fn close(&self) {
        self.is_closed.store(true, Relaxed);
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_closed.load(Relaxed)
    }
}

/// A connection that is read to its end even if the server has stopped reading. Its last bytes may be an early response, a
/// GOAWAY or a TLS alert, which a failed write would otherwise hide.
pub(super) struct Observed {
    stream: Box<dyn Stream>,
    http2: Option<(Frames, Arc<ConnectionState>)>,
    cork: Option<Arc<Cork>>,
}

impl Observed {
    pub(super) fn http1(stream: Box<dyn Stream>) -> Self {
        Observed { stream, http2: None, cork: None }
    }

    pub(super) fn http2(stream: Box<dyn Stream>, state: Arc<ConnectionState>, cork: Arc<Cork>) -> Self {
        Observed { stream, http2: Some((Frames::default(), state)), cork: Some(cork) }
    }

    fn poll_uncorked(&self, cx: &Context<'_>) -> Poll<()> {
        self.cork.as_ref().map_or(Poll::Ready(()), |cork| cork.poll_released(cx))
    }
}

impl Drop for Observed {
    fn drop(&mut self) {
        if let Some((_, state)) = &self.http2 {
            state.close();
        }
    }
}

/// Replaces the error of a write to a closed connection.
fn unless_closed<T>(written: io::Result<T>, discarded: T) -> io::Result<T> {
    match written {
        Err(error) if matches!(error.kind(), io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset) => {
            Ok(discarded)
        }
        written => written,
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
    has_goaway: bool,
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
        if let Some(Header { length, kind, .. }) = Header::parse(&self.partial) {
            self.has_goaway |= kind == GOAWAY;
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
        let read = ready!(Pin::new(&mut self.stream).poll_read(cx, buffer));
        if let Some((frames, state)) = &mut self.http2 {
            if let Some(limit) = frames.read(&buffer.filled()[before..]) {
                // With no streams at all, a request waits rather than open connections without end.
                state.set_limit((limit as usize).clamp(1, MAX_STREAMS));
            }
            if frames.has_goaway {
                state.close();
            }
            if let Some(tls) = read.as_ref().err().and_then(|error| find::<rustls::Error>(error)) {
                state.tls_error.get_or_init(|| tls.clone());
            }
        }
        Poll::Ready(read)
    }
}

impl AsyncWrite for Observed {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.poll_uncorked(cx));
        Pin::new(&mut self.stream).poll_write(cx, bytes).map(|written| unless_closed(written, bytes.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx).map(|flushed| unless_closed(flushed, ()))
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
        ready!(self.poll_uncorked(cx));
        let written = ready!(Pin::new(&mut self.stream).poll_write_vectored(cx, pieces));
        Poll::Ready(unless_closed(written, pieces.iter().map(|piece| piece.len()).sum()))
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
