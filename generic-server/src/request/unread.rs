//! Request bodies and draining. Common clients lose a response that arrives while they are still sending, so small
//! unread bodies are read and discarded first.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll},
    time::{Duration, Instant},
};

use audit::Recorder;
use bytes::Bytes;
use http::{HeaderMap, header};
use http_body::{Body, Frame, SizeHint};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use parking_lot::Mutex;
use tokio::runtime::Handle;

use crate::{transport::Peer, unauthenticated::OpenRequest};

/// The cost of a stream that is only being drained, in bytes.
const DRAIN_COST: usize = 2 << 10;
/// The limits on draining before the response (same as Go's server).
const BEFORE: Bounds = Bounds { bytes: 256 << 10, time: Duration::from_secs(1) };
/// The limits on draining after the response, for clients that do not read while sending. Any excess is rejected by
/// closing the connection or resetting the stream without an error.
const AFTER: Bounds = Bounds { bytes: 24 << 20, time: Duration::from_secs(10) };

/// Size and time limits for discarding a body.
struct Bounds {
    bytes: u64,
    time: Duration,
}

/// A request body. If dropped before it is fully read, the remainder returns to the code that sends the response.
pub struct RequestBody {
    incoming: Option<Incoming>,
    rest: Option<Arc<Rest>>,
    /// The in-memory body of an in-process request.
    whole: Bytes,
    /// An optional counter of bytes read.
    read: Option<Arc<AtomicU64>>,
    /// Its place in a budget, which is only ever dropped.
    _reserved: Option<Box<dyn Send + Sync>>,
    /// Is told while the client keeps the reader waiting.
    recorder: Recorder,
    stalled_since: Option<Instant>,
}

/// The unread remainder of a body.
pub(crate) struct Rest {
    remainder: Mutex<Remainder>,
    /// Counts the stream of an unauthenticated connection, which can outlive its response.
    _cost: Option<OpenRequest>,
}

enum Remainder {
    InUse,
    Returned(Incoming),
    /// The response is on its way. A proxied request's body may come back only now.
    Answered(Handle),
}

impl RequestBody {
    /// Wraps a body. Also returns the slot for its unread remainder, if there can be one.
    pub(crate) fn new(incoming: Incoming, peer: Option<&Peer>) -> (Self, Option<Arc<Rest>>) {
        let rest = (!incoming.is_end_stream()).then(|| {
            let cost = peer.and_then(|peer| peer.count(|| DRAIN_COST));
            Arc::new(Rest { remainder: Mutex::new(Remainder::InUse), _cost: cost })
        });
        let mut body = Self::whole(Bytes::new());
        body.incoming = Some(incoming);
        body.rest.clone_from(&rest);
        (body, rest)
    }

    /// Wraps an in-memory body.
    pub(crate) fn whole(bytes: Bytes) -> Self {
        RequestBody {
            incoming: None,
            rest: None,
            whole: bytes,
            read: None,
            _reserved: None,
            recorder: Recorder::default(),
            stalled_since: None,
        }
    }

    /// Reports the waits for the client, if anything is yet to arrive.
    pub(crate) fn report_to(&mut self, recorder: &Recorder) {
        if self.rest.is_some() {
            self.recorder = recorder.clone();
        }
    }

    /// Counts the bytes that are read from now on.
    pub(crate) fn count_into(&mut self, read: Arc<AtomicU64>) {
        self.read = Some(read);
    }

    /// Keeps a reservation for as long as the body exists.
    pub(crate) fn hold(&mut self, reserved: Box<dyn Send + Sync>) {
        self._reserved = Some(reserved);
    }

    fn count(&self, frame: &Frame<Bytes>) {
        if let (Some(read), Some(data)) = (&self.read, frame.data_ref()) {
            read.fetch_add(data.len() as u64, Ordering::Relaxed);
        }
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        if let (Some(rest), Some(incoming)) = (&self.rest, self.incoming.take())
            && !incoming.is_end_stream()
        {
            match &mut *rest.remainder.lock() {
                Remainder::Answered(runtime) => drop(runtime.spawn(rest.clone().discard(incoming))),
                remainder => *remainder = Remainder::Returned(incoming),
            }
        }
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        if let Some(incoming) = &mut self.incoming {
            let polled = Pin::new(incoming).poll_frame(cx);
            if let Poll::Ready(Some(Ok(frame))) = &polled {
                self.count(frame);
            }
            if matches!(polled, Poll::Pending | Poll::Ready(Some(Err(_)))) {
                self.stalled_since.get_or_insert_with(Instant::now);
                self.recorder.upload_stalled();
            } else if let Some(since) = self.stalled_since.take() {
                self.recorder.upload_resumed(since.elapsed());
            }
            return polled;
        }
        let whole = std::mem::take(&mut self.whole);
        let frame = (!whole.is_empty()).then(|| Frame::data(whole));
        frame.iter().for_each(|frame| self.count(frame));
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.incoming.as_ref().map_or(self.whole.is_empty(), Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        let whole = || SizeHint::with_exact(self.whole.len() as u64);
        self.incoming.as_ref().map_or_else(whole, Body::size_hint)
    }
}

impl Rest {
    /// Drains a small remainder inline, and a larger one concurrently with the response. One that the client
    /// withholds is not waited for, but keeps its stream open, since curl loses a response that a reset follows.
    pub(crate) async fn drain(self: Arc<Self>, is_withheld: bool) {
        let answered = Remainder::Answered(Handle::current());
        let remainder = std::mem::replace(&mut *self.remainder.lock(), answered);
        let Remainder::Returned(mut body) = remainder else { return };
        if !is_withheld && body.size_hint().lower() <= BEFORE.bytes && read(&mut body, &BEFORE).await {
            return;
        }
        tokio::spawn(self.discard(body));
    }

    async fn discard(self: Arc<Self>, mut body: Incoming) {
        read(&mut body, &AFTER).await;
    }
}

/// Reads a body within the limits. Returns whether it reached the end.
async fn read(body: &mut Incoming, bounds: &Bounds) -> bool {
    let all = async {
        let mut left = bounds.bytes;
        while let Some(Ok(frame)) = body.frame().await {
            left = left.saturating_sub(frame.data_ref().map_or(0, |data| data.len() as u64));
            if left == 0 {
                return false;
            }
        }
        true
    };
    tokio::time::timeout(bounds.time, all).await.unwrap_or(false)
}

/// Returns whether the client waits for permission before sending its body.
pub(crate) fn waits_to_send(headers: &HeaderMap) -> bool {
    headers.contains_key(header::EXPECT)
}
