//! Answers `Expect: 100-continue` over HTTP/2. hyper cannot send an interim response there, and does not reveal a
//! request's stream. So `frames` adds the stream's ID to the request as a header, and writes the response between
//! hyper's frames.

use std::{
    io,
    pin::Pin,
    sync::{Arc, LazyLock},
    task::{Context, Poll, ready},
};

use futures_util::task::AtomicWaker;
use http::{HeaderMap, HeaderName, header::EXPECT};
use parking_lot::Mutex;
use tokio::{io::AsyncWrite, sync::oneshot};

use super::hpack;

static STREAM_ID: LazyLock<HeaderName> = LazyLock::new(hpack::private_name);

/// `:status: 100`, in a form that leaves the HPACK table alone.
const CONTINUE: &[u8] = b"\x08\x03100";
/// The initial size of an HPACK table, which h2 never exceeds.
const TABLE_SIZE: usize = 4096;

/// Adds a request's stream ID to its header block.
pub(super) fn add_stream_id(block: &mut Vec<u8>, stream: u32) {
    hpack::push_name(block, &STREAM_ID);
    hpack::push_string(block, stream.to_string().as_bytes());
}

/// The interim responses that are due on one connection. Clones share them.
#[derive(Clone, Default)]
pub(super) struct Interim(Arc<Due>);

#[derive(Default)]
struct Due {
    streams: Mutex<Vec<(u32, oneshot::Sender<()>)>>,
    writer: AtomicWaker,
}

/// A request whose client waits before it sends the body.
pub(super) struct Expectation {
    interim: Interim,
    stream: u32,
}

impl Interim {
    /// Removes the stream's ID from a request's headers, and returns the request's expectation, if any.
    pub(super) fn expected_by(&self, headers: &mut HeaderMap) -> Option<Expectation> {
        let stream = headers.remove(&*STREAM_ID)?.to_str().ok()?.parse().ok()?;
        let mut tokens = headers.get_all(EXPECT).iter().flat_map(|value| value.as_bytes().split(|byte| *byte == b','));
        let waits = tokens.any(|token| token.trim_ascii().eq_ignore_ascii_case(b"100-continue"));
        waits.then(|| Expectation { interim: self.clone(), stream })
    }
}

impl Expectation {
    /// Awaits the response, and tells the client to continue unless the response is ready at once.
    pub(super) async fn answer<F: Future>(self, mut response: Pin<&mut F>) -> F::Output {
        if let Poll::Ready(response) = futures_util::poll!(response.as_mut()) {
            return response;
        }
        let (sender, is_in_line) = oneshot::channel();
        {
            let mut streams = self.interim.0.streams.lock();
            streams.retain(|(_, request)| !request.is_closed());
            streams.push((self.stream, sender));
        }
        self.interim.0.writer.wake();
        // The final response must not overtake it. An error means that the connection has ended.
        let _ = is_in_line.await;
        response.await
    }
}

/// The connection's side of [`Interim`].
pub(super) struct Writer {
    interim: Interim,
    /// Frames that precede whatever hyper writes next.
    unwritten: Vec<u8>,
    /// The size of the client's HPACK table.
    table_size: usize,
}

impl Writer {
    pub(super) fn new(interim: Interim) -> Self {
        Writer { interim, unwritten: Vec::new(), table_size: TABLE_SIZE }
    }

    /// Reads the payload of a client's SETTINGS frame.
    pub(super) fn note_settings(&mut self, settings: &[u8]) {
        for setting in settings.as_chunks::<6>().0 {
            if let [0, 1, size @ ..] = *setting {
                self.table_size = u32::from_be_bytes(size) as usize;
            }
        }
    }

    /// Puts the responses that are due in line. `framed` makes the frames of a stream's header block.
    pub(super) fn take_due(&mut self, cx: &Context<'_>, framed: impl Fn(u32, &[u8]) -> Vec<u8>) {
        self.interim.0.writer.register(cx.waker());
        let due = std::mem::take(&mut *self.interim.0.streams.lock());
        for (stream, request) in due {
            let mut block = Vec::new();
            // This may be the first block since the client shrank its table, and must then confirm the size.
            if self.table_size < TABLE_SIZE {
                hpack::push_table_size(&mut block, self.table_size);
            }
            block.extend_from_slice(CONTINUE);
            if request.send(()).is_ok() {
                self.unwritten.extend(framed(stream, &block));
            }
        }
    }

    /// Writes the responses that are in line.
    pub(super) fn poll_write<S: AsyncWrite + Unpin>(
        &mut self,
        cx: &mut Context<'_>,
        stream: &mut S,
    ) -> Poll<io::Result<()>> {
        while !self.unwritten.is_empty() {
            match ready!(Pin::new(&mut *stream).poll_write(cx, &self.unwritten))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => drop(self.unwritten.drain(..written)),
            }
        }
        Poll::Ready(Ok(()))
    }
}
