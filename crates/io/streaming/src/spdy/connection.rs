//! A connection: its streams, and the two tasks that read and write its frames.

use std::{collections::HashMap, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::{Notify, mpsc, oneshot},
    time::timeout,
};
use tokio_util::sync::CancellationToken;

use super::{
    Headers, SpdyError, Stream,
    frame::{self, PROTOCOL_ERROR, REFUSED_STREAM},
    reader::{Event, FrameReader},
    writer::{Outgoing, write},
};
use crate::linger;

/// Timeout for the peer to accept or reject a stream (same as upstream).
const REPLY: Duration = Duration::from_secs(30);
/// Maximum number of unread pieces per stream before the connection blocks.
const PIECES: usize = 16;
/// Capacity of the send queue.
const OUTGOING: usize = 4;
/// Maximum number of streams the peer may have open.
const STREAMS: usize = 1024;
/// Limit on queued control frames, in bytes. Responses beyond it are dropped.
const CONTROL: usize = 4096;

/// A connection. It is closed when it is dropped.
pub struct Connection {
    shared: Arc<Shared>,
}

/// The streams opened by the peer.
pub struct Incoming {
    streams: mpsc::Receiver<Stream>,
}

impl Incoming {
    /// Returns the next stream, or `None` once the connection is closed. The stream awaits [`Stream::accept`] or
    /// [`Stream::refuse`].
    pub async fn next(&mut self) -> Option<Stream> {
        self.streams.recv().await
    }
}

impl Connection {
    /// Creates the end that opens streams. Streams opened by the peer are rejected.
    pub fn client<T: AsyncRead + AsyncWrite + Send + 'static>(io: T) -> Self {
        Self::start(io, false).0
    }

    /// Creates the end that accepts streams.
    pub fn server<T: AsyncRead + AsyncWrite + Send + 'static>(io: T) -> (Self, Incoming) {
        Self::start(io, true)
    }

    fn start<T: AsyncRead + AsyncWrite + Send + 'static>(io: T, is_server: bool) -> (Self, Incoming) {
        let (outgoing, to_send) = mpsc::channel(OUTGOING);
        let shared = Arc::new(Shared {
            outgoing,
            is_server,
            control: Control::default(),
            streams: Mutex::new(Streams { next: if is_server { 2 } else { 1 }, ..Streams::default() }),
            ping: Mutex::default(),
            closing: CancellationToken::new(),
            gone: CancellationToken::new(),
        });
        let (read_half, write_half) = tokio::io::split(io);
        tokio::spawn(write(write_half, to_send, Arc::clone(&shared)));
        let (opened, streams) = mpsc::channel(1);
        tokio::spawn(read(read_half, opened, Arc::clone(&shared)));
        (Self { shared }, Incoming { streams })
    }

    /// Opens a stream and waits for the peer to accept it.
    ///
    /// # Errors
    /// The peer rejects the stream or does not reply, or the connection is closed.
    pub async fn open(&self, headers: Headers) -> Result<Stream, SpdyError> {
        let (pieces, taken) = mpsc::channel(PIECES);
        let (replied, reply) = oneshot::channel();
        let (number, numbered) = oneshot::channel();
        let opened = async {
            self.shared.send(Outgoing::Open { headers: headers.clone(), pieces, replied, number }).await?;
            let id = numbered.await.map_err(|_| SpdyError::Closed)?;
            // The sender is dropped with the connection's streams.
            match reply.await {
                Ok(true) => Ok(id),
                Ok(false) => Err(SpdyError::Reset),
                Err(_) => Err(SpdyError::Closed),
            }
        };
        let id = timeout(REPLY, opened).await.map_err(|_| SpdyError::Timeout)??;
        Ok(Stream { headers, id, shared: Arc::clone(&self.shared), pieces: taken })
    }

    /// Pings the peer and waits for its response.
    ///
    /// # Errors
    /// The connection is closed.
    pub(crate) async fn ping(&self) -> Result<(), SpdyError> {
        let answered = {
            let mut ping = self.shared.ping.lock();
            let id = if ping.last == 0 || ping.last > 0x7fff_fffd {
                u32::from(self.shared.is_server) + 1
            } else {
                ping.last + 2
            };
            ping.last = id;
            let (answer, answered) = oneshot::channel();
            ping.answer = Some(answer);
            self.shared.control.push(|out| frame::ping(out, id));
            answered
        };
        tokio::select! {
            answered = answered => answered.map_err(|_| SpdyError::Closed),
            () = self.shared.gone.cancelled() => Err(SpdyError::Closed),
        }
    }

    /// Waits until the connection is closed.
    pub(crate) async fn gone(&self) {
        self.shared.gone.cancelled().await;
    }
}

impl Drop for Connection {
    /// Resets all streams, sends GOAWAY and closes the connection, even if the peer reads none of it.
    fn drop(&mut self) {
        self.shared.close();
    }
}

/// State shared by a connection's tasks and streams.
pub(super) struct Shared {
    outgoing: mpsc::Sender<Outgoing>,
    is_server: bool,
    pub(super) control: Control,
    streams: Mutex<Streams>,
    ping: Mutex<Ping>,
    /// Canceled when the final frames should be sent.
    pub(super) closing: CancellationToken,
    /// Canceled when nothing more can be read or written.
    pub(super) gone: CancellationToken,
}

#[derive(Default)]
struct Ping {
    last: u32,
    answer: Option<oneshot::Sender<()>>,
}

#[derive(Default)]
struct Streams {
    open: HashMap<u32, Entry>,
    /// The ID of the next locally opened stream.
    next: u32,
    /// The highest stream ID the peer has used.
    last_received: u32,
    /// Whether no more streams can be opened.
    ended: bool,
}

struct Entry {
    /// `None` once the peer has finished sending.
    pieces: Option<mpsc::Sender<Bytes>>,
    /// Delivers the peer's reply to the stream's opener.
    replied: Option<oneshot::Sender<bool>>,
    /// Whether this end has finished sending.
    finished: bool,
}

impl Shared {
    fn streams(&self) -> parking_lot::MutexGuard<'_, Streams> {
        self.streams.lock()
    }

    /// Queues an item for sending.
    pub(super) async fn send(&self, outgoing: Outgoing) -> Result<(), SpdyError> {
        tokio::select! {
            biased;
            () = self.gone.cancelled() => Err(SpdyError::Closed),
            () = self.closing.cancelled() => Err(SpdyError::Closed),
            sent = self.outgoing.send(outgoing) => sent.map_err(|_| SpdyError::Closed),
        }
    }

    /// Registers a locally opened stream. Returns `None` if no more can be opened.
    pub(super) fn add_own(&self, pieces: mpsc::Sender<Bytes>, replied: oneshot::Sender<bool>) -> Option<u32> {
        let mut streams = self.streams();
        let id = streams.next;
        if streams.ended || id > 0x7fff_ffff {
            return None;
        }
        streams.next += 2;
        streams.open.insert(id, Entry { pieces: Some(pieces), replied: Some(replied), finished: false });
        Some(id)
    }

    /// Returns whether data may be sent on a stream.
    pub(super) fn is_writable(&self, id: u32) -> bool {
        self.streams().open.get(&id).is_some_and(|entry| !entry.finished)
    }

    /// Records that this end has finished sending on a stream.
    pub(super) fn finished_here(&self, id: u32) {
        let mut streams = self.streams();
        if let Some(entry) = streams.open.get_mut(&id) {
            entry.finished = true;
            if entry.pieces.is_none() {
                streams.open.remove(&id);
            }
        }
    }

    /// Records that the peer has finished sending on a stream.
    fn finished_there(&self, id: u32) {
        let mut streams = self.streams();
        if let Some(entry) = streams.open.get_mut(&id) {
            entry.pieces = None;
            if entry.finished {
                streams.open.remove(&id);
            }
        }
    }

    /// Closes a stream in both directions.
    pub(super) fn reset(&self, id: u32, reason: u32) {
        let removed = self.streams().open.remove(&id);
        if removed.is_some() {
            self.control.push(|out| frame::reset(out, id, reason));
        }
    }

    fn close(&self) {
        self.streams().ended = true;
        self.closing.cancel();
    }

    /// Builds the final frames: a reset for each unfinished stream, then GOAWAY.
    pub(super) fn farewell(&self) -> BytesMut {
        let mut out = BytesMut::new();
        let mut streams = self.streams();
        for (id, _) in streams.open.drain().filter(|(_, entry)| !entry.finished) {
            frame::reset(&mut out, id, frame::CANCEL);
        }
        frame::go_away(&mut out, streams.last_received);
        out
    }
}

/// Queued control frames.
#[derive(Default)]
pub(super) struct Control {
    frames: Mutex<BytesMut>,
    notify: Notify,
}

impl Control {
    /// Queues frames, or drops them if the queue is full.
    fn push(&self, frame: impl FnOnce(&mut BytesMut)) {
        let mut frames = self.frames.lock();
        if frames.len() < CONTROL {
            frame(&mut frames);
        }
        drop(frames);
        self.notify.notify_one();
    }

    pub(super) fn take(&self) -> BytesMut {
        std::mem::take(&mut self.frames.lock())
    }

    pub(super) async fn changed(&self) {
        self.notify.notified().await;
    }
}

/// Reads and dispatches frames until the connection ends.
async fn read<R: AsyncRead + Unpin>(mut io: R, opened: mpsc::Sender<Stream>, shared: Arc<Shared>) {
    let work = async {
        let mut frames = FrameReader::new(&mut io);
        while let Ok(Some(event)) = frames.next().await {
            if handle(event, &opened, &shared).await.is_break() {
                break;
            }
        }
    };
    let is_closed_here = shared.gone.run_until_cancelled(work).await.is_none();
    // Stream readers get the data received so far, then end of stream.
    let open = {
        let mut streams = shared.streams();
        streams.ended = true;
        std::mem::take(&mut streams.open)
    };
    drop((open, opened));
    shared.gone.cancel();
    if is_closed_here {
        linger::drain(io).await;
    }
}

async fn handle(event: Event, opened: &mpsc::Sender<Stream>, shared: &Arc<Shared>) -> std::ops::ControlFlow<()> {
    match event {
        Event::Open { stream, headers, fin, one_way } => open(stream, headers, fin, one_way, opened, shared).await,
        Event::Reply { stream, fin } => {
            let replied = shared.streams().open.get_mut(&stream).and_then(|entry| entry.replied.take());
            if let Some(replied) = replied {
                // The opener may have timed out.
                let _ = replied.send(true);
                if fin {
                    shared.finished_there(stream);
                }
            }
        }
        Event::Headers { stream, fin: true } => shared.finished_there(stream),
        Event::Headers { .. } | Event::Nothing => {}
        Event::Data { stream, piece, fin } => {
            // Data that arrives before the reply is discarded.
            let pieces =
                shared.streams().open.get(&stream).filter(|e| e.replied.is_none()).and_then(|e| e.pieces.clone());
            if let Some(pieces) = pieces.filter(|_| !piece.is_empty()) {
                // Data is discarded if the stream has no reader.
                let _ = pieces.send(piece).await;
            }
            if fin {
                shared.finished_there(stream);
            }
        }
        Event::Reset { stream } => {
            let entry = shared.streams().open.remove(&stream);
            if let Some(replied) = entry.and_then(|entry| entry.replied) {
                let _ = replied.send(false);
            }
        }
        Event::Ping(id) if (id % 2 == 0) == shared.is_server => {
            let mut ping = shared.ping.lock();
            if ping.last == id
                && let Some(answer) = ping.answer.take()
            {
                let _ = answer.send(());
            }
        }
        Event::Ping(id) => shared.control.push(|out| frame::ping(out, id)),
        Event::GoAway => return std::ops::ControlFlow::Break(()),
    }
    std::ops::ControlFlow::Continue(())
}

/// Handles a stream opened by the peer.
async fn open(
    id: u32,
    headers: Headers,
    fin: bool,
    one_way: bool,
    opened: &mpsc::Sender<Stream>,
    shared: &Arc<Shared>,
) {
    let (pieces, taken) = mpsc::channel(PIECES);
    let refusal = {
        let mut streams = shared.streams();
        let is_next = id > streams.last_received && (id % 2 == 1) == shared.is_server;
        let refusal = match () {
            () if streams.ended => return,
            () if !is_next => Some(PROTOCOL_ERROR),
            () if !shared.is_server || streams.open.len() >= STREAMS => Some(REFUSED_STREAM),
            () => None,
        };
        if is_next {
            streams.last_received = id;
        }
        if refusal.is_none() {
            let entry = Entry { pieces: (!fin).then_some(pieces), replied: None, finished: one_way };
            streams.open.insert(id, entry);
        }
        refusal
    };
    if let Some(reason) = refusal {
        shared.control.push(|out| frame::reset(out, id, reason));
        return;
    }
    let stream = Stream { headers, id, shared: Arc::clone(shared), pieces: taken };
    if opened.send(stream).await.is_err() {
        shared.reset(id, REFUSED_STREAM);
    }
}

#[cfg(test)]
mod tests;
