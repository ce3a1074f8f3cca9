//! Nagle's algorithm at the receiver: while a reader has data left, its small frames are held back and merged.
//!
//! hyper does not tell a body's stream, so a reader is known by its offset. If two streams are at the same one, the
//! other's data is only released early. Malformed frames are passed on for h2 to refuse.

use std::{
    collections::{BTreeMap, BTreeSet},
    task::{Context, Poll, Waker},
};

use bytes::{Buf as _, BytesMut};
use net::http2::{CONTINUATION, DATA, END_HEADERS, END_STREAM, GOAWAY, HEADERS, Header, RST_STREAM};
use tokio::io::ReadBuf;

use super::frames::{Piece, Splitter};

/// The size of a merged frame. Every HTTP/2 client accepts it.
const MAX_MERGED: usize = 16 << 10;

pub(super) struct Merger {
    incoming: Splitter,
    outgoing: Splitter,
    /// The small frame that is arriving: its stream, and its payload so far. No frame is ever divided.
    arriving: Option<(u32, Vec<u8>)>,
    is_in_header_block: bool,
    /// The streams whose responses have not ended.
    streams: BTreeMap<u32, Stream>,
    last_stream: u32,
    /// The offsets and IDs of those with held data.
    holding: BTreeSet<(u64, u32)>,
    /// The number of readers that wait at each offset.
    waiting: BTreeMap<u64, usize>,
    /// Merged frames that wait for a gap between the frames of `output`.
    released: Vec<u8>,
    output: BytesMut,
    connection: Option<Waker>,
}

#[derive(Default)]
struct Stream {
    /// The bytes of data that were passed on.
    offset: u64,
    held: Vec<u8>,
}

impl Default for Merger {
    fn default() -> Self {
        Merger {
            incoming: Splitter::default(),
            outgoing: Splitter::of_client(),
            arriving: None,
            is_in_header_block: false,
            streams: BTreeMap::new(),
            last_stream: 0,
            holding: BTreeSet::new(),
            waiting: BTreeMap::new(),
            released: Vec::new(),
            output: BytesMut::new(),
            connection: None,
        }
    }
}

impl Merger {
    /// Notes the streams that the client opens and cancels.
    pub(super) fn sent(&mut self, mut bytes: &[u8]) {
        while let Some(piece) = self.outgoing.take(&mut bytes) {
            match piece {
                Piece::Header(Header { kind: HEADERS, stream, .. }) if stream > self.last_stream => {
                    self.last_stream = stream;
                    self.streams.insert(stream, Stream::default());
                }
                Piece::Header(Header { kind: RST_STREAM, stream, .. }) => self.forget(stream),
                _ => {}
            }
        }
    }

    /// Takes the server's bytes. The caller polls for output next.
    pub(super) fn received(&mut self, mut bytes: &[u8]) {
        self.connection = None;
        self.output.reserve(bytes.len());
        while let Some(piece) = self.incoming.take(&mut bytes) {
            match (piece, &mut self.arriving) {
                (Piece::Header(header), _) => self.begin_frame(header),
                (Piece::Payload(part), Some((_, payload))) => payload.extend_from_slice(part),
                (Piece::Payload(part), None) => self.output.extend_from_slice(part),
            }
            if let Some((id, payload)) = self.arriving.take_if(|_| self.incoming.left == 0) {
                self.hold(id, &payload);
            }
        }
    }

    /// Yields bytes for the client.
    pub(super) fn poll_output(&mut self, cx: &Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<()> {
        if self.incoming.left == 0 || self.arriving.is_some() {
            self.insert_released();
        }
        if self.output.is_empty() {
            // An idle connection keeps no buffer.
            self.output = BytesMut::new();
            self.connection = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let size = self.output.len().min(buffer.remaining());
        buffer.put_slice(&self.output[..size]);
        self.output.advance(size);
        Poll::Ready(())
    }

    pub(super) fn start_waiting(&mut self, offset: u64) {
        *self.waiting.entry(offset).or_default() += 1;
        while let Some(&(_, id)) = self.holding.range((offset, 0)..=(offset, u32::MAX)).next() {
            self.release(id);
        }
    }

    pub(super) fn stop_waiting(&mut self, offset: u64) {
        if let Some(count @ 2..) = self.waiting.remove(&offset) {
            self.waiting.insert(offset, count - 1);
        }
    }

    pub(super) fn release_all(&mut self) {
        while let Some((_, id)) = self.holding.pop_first() {
            self.release(id);
        }
    }

    fn begin_frame(&mut self, header: Header) {
        let Header { length, kind, flags, stream: id, .. } = header;
        match kind {
            DATA if flags == 0 && length <= MAX_MERGED / 2 && !self.is_in_header_block => {
                self.arriving = Some((id, Vec::new()));
                return;
            }
            DATA if flags == 0 => {
                self.release(id);
                self.streams.entry(id).and_modify(|stream| stream.offset += length as u64);
            }
            // A DATA frame with flags is the last, or has padding, which counts towards the window and cannot be merged.
            DATA | RST_STREAM => self.forget(id),
            HEADERS if flags & END_STREAM != 0 => self.forget(id),
            HEADERS => self.release(id),
            GOAWAY => self.release_all(),
            _ => {}
        }
        self.insert_released();
        self.is_in_header_block = matches!(kind, HEADERS | CONTINUATION) && flags & END_HEADERS == 0;
        self.output.extend_from_slice(&header.encode());
    }

    fn hold(&mut self, id: u32, payload: &[u8]) {
        if self.streams.get(&id).is_some_and(|stream| stream.held.len() + payload.len() > MAX_MERGED) {
            self.release(id);
        }
        let Some(stream) = self.streams.get_mut(&id) else { return self.emit(id, payload) };
        stream.held.extend_from_slice(payload);
        // The first frame usually arrives before its reader, which should not have to ask for it.
        if stream.offset == 0 || self.waiting.contains_key(&stream.offset) {
            self.release(id);
        } else {
            self.holding.insert((stream.offset, id));
        }
    }

    fn release(&mut self, id: u32) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        self.holding.remove(&(stream.offset, id));
        let held = std::mem::take(&mut stream.held);
        stream.offset += held.len() as u64;
        if !held.is_empty() {
            self.emit(id, &held);
        }
    }

    /// Stops merging a stream's frames. h2 gets even those of a cancelled one, and credits the connection's window.
    fn forget(&mut self, id: u32) {
        self.release(id);
        self.streams.remove(&id);
    }

    fn emit(&mut self, stream: u32, payload: &[u8]) {
        self.released.extend_from_slice(&Header::new(payload.len(), DATA, 0, stream).encode());
        self.released.extend_from_slice(payload);
        if let Some(connection) = self.connection.take() {
            connection.wake();
        }
    }

    /// Requires that `output` ends with a whole frame.
    fn insert_released(&mut self) {
        if !self.is_in_header_block {
            self.output.extend_from_slice(&std::mem::take(&mut self.released));
        }
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.streams.is_empty() && self.holding.is_empty() && self.waiting.is_empty() && self.released.is_empty()
    }
}
