//! Sits between hyper and an HTTP/2 connection, and rewrites what Go's server accepts but the h2 library does not:
//!
//! - a header block in more than six frames is joined into larger ones;
//! - an empty DATA frame, of which h2 allows a connection 100, is dropped;
//! - a long path is moved to a header (`long_target`);
//! - a request that may wait for `100 Continue` gets a header with its stream's ID (`interim`).
//!
//! Everything else passes without a copy, including what is malformed, which h2 then rejects.

use std::{
    borrow::Cow,
    io::{self, IoSlice},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
};

use bytes::{Buf as _, BytesMut};
use net::http2::{
    CONTINUATION, DATA, END_HEADERS, END_STREAM, GOAWAY, HEADER_LEN, HEADERS, Header, PADDED, PREFACE_LEN, PRIORITY,
    PUSH_PROMISE, SETTINGS,
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::{
    hpack,
    interim::{self, Interim},
    long_target,
};
use crate::unauthenticated::Guest;

/// The largest frame that a client may send (same as upstream).
pub(super) const MAX_FRAME: usize = 256 * 1024;
/// The most bytes of one header block that are held: the limit on headers, and one frame.
const MAX_BLOCK: usize = (1 << 20) + MAX_FRAME;
/// The most frames of one header block that are held. Clients fill frames of 16 KiB or more.
const MAX_FRAGMENTS: usize = 128;
/// The memory that h2 takes for an unread DATA frame, however short, in bytes.
const DATA_COST: usize = 256;

/// An HTTP/2 connection as hyper sees it.
pub(super) struct Frames<S> {
    stream: S,
    /// How many of the next bytes pass unchanged.
    passing: usize,
    /// Bytes that were read but not passed on.
    held: BytesMut,
    /// Whether the client has ever sent `Expect`. From then on, it may be a reference to the HPACK table.
    expects: bool,
    interim: interim::Writer,
    /// Whether the client has sent a GOAWAY, which h2 does not tell.
    pub(super) has_goaway: Arc<AtomicBool>,
    guest: Option<Guest>,
}

/// What to do with the bytes that begin at a frame.
enum Step {
    /// More are needed to decide.
    Wait,
    Pass(usize),
    Replace(usize, Vec<u8>),
}

impl<S> Frames<S> {
    pub(super) fn new(stream: S, interim: Interim) -> Self {
        let interim = interim::Writer::new(interim);
        Frames {
            stream,
            passing: PREFACE_LEN,
            held: BytesMut::new(),
            expects: false,
            interim,
            has_goaway: Arc::default(),
            guest: None,
        }
    }

    /// Reports what frames expand to. h2 decodes all that have arrived before it hands over a request.
    pub(super) fn counted_for(self, guest: Option<Guest>) -> Self {
        Frames { guest, ..self }
    }

    fn count(&self, cost: impl FnOnce() -> usize) {
        if let Some(guest) = self.guest.as_ref().filter(|guest| !guest.is_known()) {
            guest.received(cost());
        }
    }

    fn step(&mut self, bytes: &[u8]) -> Step {
        let Some(frame) = Header::parse(bytes) else { return Step::Wait };
        let end = HEADER_LEN + frame.length;
        match frame.kind {
            DATA if frame.length == 0 && frame.flags == 0 && frame.stream != 0 => Step::Replace(end, Vec::new()),
            DATA if frame.length < DATA_COST => {
                self.count(|| DATA_COST);
                Step::Pass(end)
            }
            HEADERS => self.header_block(frame, bytes),
            // No client may send one, but h2 would first decode and hold its headers. It rejects this empty one at once.
            PUSH_PROMISE => Step::Replace(HEADER_LEN, vec![0, 0, 0, PUSH_PROMISE, END_HEADERS, 0, 0, 0, 0]),
            SETTINGS if frame.length <= MAX_FRAME => {
                let Some(settings) = bytes.get(HEADER_LEN..end) else { return Step::Wait };
                self.interim.note_settings(settings);
                Step::Pass(end)
            }
            GOAWAY => {
                self.has_goaway.store(true, Relaxed);
                Step::Pass(end)
            }
            _ => Step::Pass(end),
        }
    }

    fn header_block(&mut self, first: Header, bytes: &[u8]) -> Step {
        let mut end = 0;
        for index in 0..MAX_FRAGMENTS {
            let Some(frame) = Header::parse(&bytes[end..]) else { return Step::Wait };
            end += HEADER_LEN + frame.length;
            let is_foreign = index > 0 && (frame.kind != CONTINUATION || frame.stream != first.stream);
            if frame.length > MAX_FRAME || end > MAX_BLOCK {
                break;
            }
            let Some(frames) = bytes.get(..end) else { return Step::Wait };
            // h2 rejects only a whole frame. Until then it would hold the decoded headers, which can be far larger.
            if is_foreign {
                break;
            }
            if frame.has(END_HEADERS) {
                return self.rewritten(first, frames).map_or(Step::Pass(end), |frames| Step::Replace(end, frames));
            }
        }
        Step::Pass(end)
    }

    /// Returns the frames that replace those of a whole header block, if any.
    fn rewritten(&mut self, first: Header, frames: &[u8]) -> Option<Vec<u8>> {
        let mut block = joined(first, frames)?;
        self.count(|| hpack::expansion(&block));
        if let Some(moved) = long_target::moved_in_block(&block) {
            block = Cow::Owned(moved);
        }
        self.expects = self.expects || hpack::literals(&block).any(|field| field.is_named(&hpack::EXPECT));
        if self.expects && !first.has(END_STREAM) {
            interim::add_stream_id(block.to_mut(), first.stream);
        }
        let Cow::Owned(block) = block else { return None };
        (!block.is_empty()).then(|| header_frames(first.stream, first.has(END_STREAM), &block))
    }

    /// Returns how many of the bytes pass unchanged.
    fn passed(&mut self, bytes: &[u8]) -> usize {
        let mut at = 0;
        loop {
            let count = self.passing.min(bytes.len() - at);
            (at, self.passing) = (at + count, self.passing - count);
            if at == bytes.len() {
                return at;
            }
            let Step::Pass(count) = self.step(&bytes[at..]) else { return at };
            self.passing = count;
        }
    }

    /// Moves the held bytes that are ready into `buf`.
    fn release(&mut self, buf: &mut ReadBuf<'_>) {
        let mut held = std::mem::take(&mut self.held);
        while !held.is_empty() && buf.remaining() > 0 {
            if self.passing == 0 {
                match self.step(&held) {
                    Step::Wait => break,
                    Step::Pass(count) => self.passing = count,
                    Step::Replace(count, frames) => {
                        self.passing = frames.len();
                        replace_start(&mut held, count, &frames);
                    }
                }
            }
            let count = self.passing.min(held.len()).min(buf.remaining());
            buf.put_slice(&held[..count]);
            held.advance(count);
            self.passing -= count;
        }
        // An idle connection holds no buffer.
        if !held.is_empty() {
            self.held = held;
        }
    }
}

fn replace_start(bytes: &mut BytesMut, count: usize, with: &[u8]) {
    if let Some(surplus) = count.checked_sub(with.len()) {
        bytes.advance(surplus);
        bytes[..with.len()].copy_from_slice(with);
    } else {
        let rest = std::mem::replace(bytes, BytesMut::from(with));
        bytes.extend_from_slice(&rest[count..]);
    }
}

/// Returns the header block that the frames hold, without padding and priority.
fn joined(first: Header, frames: &[u8]) -> Option<Cow<'_, [u8]>> {
    let (mut payload, mut rest) = frames[HEADER_LEN..].split_at(first.length);
    if first.has(PADDED) {
        let (padding, padded) = payload.split_first()?;
        payload = &padded[..padded.len().checked_sub(usize::from(*padding))?];
    }
    let mut block = Cow::Borrowed(if first.has(PRIORITY) { payload.get(5..)? } else { payload });
    while let Some(frame) = Header::parse(rest) {
        (payload, rest) = rest[HEADER_LEN..].split_at(frame.length);
        block.to_mut().extend_from_slice(payload);
    }
    Some(block)
}

/// Frames a header block that is not empty.
fn header_frames(stream: u32, ends_stream: bool, block: &[u8]) -> Vec<u8> {
    let count = block.len().div_ceil(MAX_FRAME);
    let mut frames = Vec::with_capacity(block.len() + count * HEADER_LEN);
    for (index, payload) in block.chunks(MAX_FRAME).enumerate() {
        let (kind, mut flags) = if index == 0 { (HEADERS, u8::from(ends_stream)) } else { (CONTINUATION, 0) };
        if index + 1 == count {
            flags |= END_HEADERS;
        }
        frames.extend(Header::new(payload.len(), kind, flags, stream).encode());
        frames.extend_from_slice(payload);
    }
    frames
}

impl<S: AsyncRead + Unpin> AsyncRead for Frames<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let (this, before) = (self.get_mut(), buf.filled().len());
        this.release(buf);
        while buf.filled().len() == before && buf.remaining() > 0 {
            ready!(Pin::new(&mut this.stream).poll_read(cx, buf))?;
            let read = &buf.filled()[before..];
            if read.is_empty() {
                break;
            }
            let passed = if this.held.is_empty() { this.passed(read) } else { 0 };
            this.held.extend_from_slice(&read[passed..]);
            buf.set_filled(before + passed);
            this.release(buf);
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Frames<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        ready!(this.interim.poll_write(cx, &mut this.stream))?;
        Pin::new(&mut this.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    /// h2 flushes only between frames and outside header blocks, so this is where others can be inserted.
    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.expects {
            ready!(this.interim.poll_write(cx, &mut this.stream))?;
            this.interim.take_due(cx, |stream, block| header_frames(stream, false, block));
            ready!(this.interim.poll_write(cx, &mut this.stream))?;
        }
        Pin::new(&mut this.stream).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
        [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
    }

    /// Checks what hyper reads, however the bytes arrive and however many it takes at once.
    async fn check(sent: &[Vec<u8>], expect: &[Vec<u8>]) {
        let with_preface = |frames: &[Vec<u8>]| [vec![b'P'; PREFACE_LEN], frames.concat()].concat();
        for (arriving, taken) in [(1, 64), (7, 3), (13, 13), (4096, 1), (4096, 4096)] {
            let (mut client, server) = tokio::io::duplex(arriving);
            let sent = with_preface(sent);
            tokio::spawn(async move { client.write_all(&sent).await });
            let (mut frames, mut read, mut buf) = (Frames::new(server, Interim::default()), Vec::new(), vec![0; taken]);
            while let count @ 1.. = frames.read(&mut buf).await.expect("bytes") {
                read.extend_from_slice(&buf[..count]);
            }
            assert_eq!(read, with_preface(expect), "{arriving} bytes arrive, {taken} are taken");
        }
    }

    #[tokio::test]
    async fn ordinary_frames_pass() {
        let frames = [
            frame(SETTINGS, 0, 0, &[0, 1, 0, 0, 0, 0]),
            frame(HEADERS, END_HEADERS | PADDED, 1, b"\x02\x83\x44\x02/a\0\0"),
            frame(DATA, 0, 1, &frame(DATA, 0, 1, b"")),
            frame(DATA, END_STREAM, 1, b""),
        ];
        check(&frames, &frames).await;
    }

    #[tokio::test]
    async fn fragments_are_joined_and_empty_data_dropped() {
        let sent = [
            frame(HEADERS, PADDED | PRIORITY, 1, b"\x01\0\0\0\0\x10\x83\x44\0"),
            frame(CONTINUATION, 0, 1, b"\x02/"),
            frame(CONTINUATION, END_HEADERS, 1, b"a"),
            frame(DATA, 0, 1, b""),
            frame(DATA, END_STREAM, 1, b"x"),
        ];
        check(&sent, &[frame(HEADERS, END_HEADERS, 1, b"\x83\x44\x02/a"), sent[4].clone()]).await;
    }

    #[tokio::test]
    async fn interrupted_block_waits_for_whole_frame() {
        check(&[frame(HEADERS, 0, 1, b"\x83"), frame(DATA, 0, 1, b"x")[..HEADER_LEN].to_vec()], &[]).await;
    }

    #[tokio::test]
    async fn push_promise_is_refused_before_its_payload() {
        let sent = frame(PUSH_PROMISE, 0, 1, b"\0\0\0\x02\x83");
        check(&[sent], &[frame(PUSH_PROMISE, END_HEADERS, 0, b"")]).await;
    }

    #[tokio::test]
    async fn malformed_blocks_are_left_to_h2() {
        let begun = frame(HEADERS, 0, 1, b"\x83");
        let mut endless = vec![frame(CONTINUATION, 0, 1, b""); 2 * MAX_FRAGMENTS];
        endless[0] = begun.clone();
        let interrupted = [begun.clone(), frame(DATA, 0, 1, b""), frame(CONTINUATION, END_HEADERS, 1, b"")];
        let other_stream = [begun, frame(CONTINUATION, END_HEADERS, 3, b"")];
        let overpadded = [frame(HEADERS, END_HEADERS | PADDED, 1, b"\x09a")];
        let truncated = [frame(HEADERS, END_HEADERS, 1, b"\x44\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff")];
        for frames in [&endless[..], &interrupted, &other_stream, &overpadded, &truncated] {
            check(frames, frames).await;
        }
    }
}
