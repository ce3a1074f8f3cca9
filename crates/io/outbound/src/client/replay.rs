//! A request's body that keeps what it has streamed, so that it can be sent again from its start.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker, ready},
};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use http_body_util::BodyExt as _;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::body::{BoxError, OutboundBody, full};

/// The bytes kept of one body, which is more than API servers accept, and of all bodies together.
const MAX_BYTES: usize = 4 << 20;
const MAX_TOTAL_BYTES: usize = 64 << 20;

static BUDGET: Semaphore = Semaphore::const_new(MAX_TOTAL_BYTES);

/// The source of each attempt's body. Dropping it cuts off an attempt that is still being sent.
pub(super) enum Replay {
    Whole(Bytes),
    Streamed(Arc<Mutex<Recording>>),
}

pub(super) struct Recording {
    /// The part that has not been read.
    rest: OutboundBody,
    size: SizeHint,
    /// The part that has, unless that was given up.
    kept: Option<Kept>,
    /// The number of the attempt that may read, and its task.
    attempt: usize,
    waker: Option<Waker>,
}

struct Kept {
    bytes: Vec<u8>,
    budget: SemaphorePermit<'static>,
}

impl Kept {
    fn with(mut self, frame: &Frame<Bytes>) -> Option<Self> {
        let data = frame.data_ref().filter(|data| self.bytes.len() + data.len() <= MAX_BYTES)?;
        self.budget.merge(BUDGET.try_acquire_many(data.len() as u32).ok()?);
        self.bytes.extend_from_slice(data);
        Some(self)
    }
}

impl Recording {
    fn end_attempt(&mut self) {
        self.attempt += 1;
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

impl Replay {
    pub(super) fn new(body: OutboundBody) -> Self {
        if body.is_end_stream() {
            return Replay::Whole(Bytes::new());
        }
        let kept = BUDGET.try_acquire_many(0).ok().map(|budget| Kept { bytes: Vec::new(), budget });
        let recording = Recording { size: body.size_hint(), rest: body, kept, attempt: 0, waker: None };
        Replay::Streamed(Arc::new(Mutex::new(recording)))
    }

    /// Returns the whole body for a new attempt, or `None` if an earlier one has read more than was kept.
    pub(super) fn rewind(&self) -> Option<OutboundBody> {
        let shared = match self {
            Replay::Whole(bytes) => return Some(full(bytes.clone())),
            Replay::Streamed(shared) => shared,
        };
        let mut recording = shared.lock();
        recording.end_attempt();
        let start = Bytes::copy_from_slice(&recording.kept.as_ref()?.bytes);
        let left = recording.size.exact();
        Some(Attempt { recording: shared.clone(), number: recording.attempt, start, left }.boxed_unsync())
    }

    /// Gives up the copy of a streamed body, which can then not be sent again.
    pub(super) fn free_budget(&self) {
        if let Replay::Streamed(shared) = self {
            shared.lock().kept = None;
        }
    }

    /// Frees what was kept. The current attempt goes on.
    pub(super) fn forget(&mut self) {
        match self {
            Replay::Whole(bytes) => *bytes = Bytes::new(),
            Replay::Streamed(_) => self.free_budget(),
        }
    }
}

impl Drop for Replay {
    /// A server that has answered may never read the rest, while the client waits to send it before it reads the answer.
    fn drop(&mut self) {
        if let Replay::Streamed(shared) = self {
            let mut recording = shared.lock();
            recording.end_attempt();
            (recording.rest, recording.kept) = (full(""), None);
        }
    }
}

struct Attempt {
    recording: Arc<Mutex<Recording>>,
    number: usize,
    /// What earlier attempts have read.
    start: Bytes,
    left: Option<u64>,
}

impl Attempt {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let mut recording = self.recording.lock();
        if recording.attempt != self.number {
            return Poll::Ready(Some(Err("the request is over".into())));
        }
        if !self.start.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(std::mem::take(&mut self.start)))));
        }
        recording.waker = Some(cx.waker().clone());
        let next = ready!(Pin::new(&mut recording.rest).poll_frame(cx));
        match &next {
            Some(Ok(frame)) => recording.kept = recording.kept.take().and_then(|kept| kept.with(frame)),
            Some(Err(_)) => recording.kept = None,
            None => recording.rest = full(""),
        }
        Poll::Ready(next)
    }
}

impl Body for Attempt {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let next = ready!(self.poll_next(cx));
        if let (Some(left), Some(Ok(frame))) = (&mut self.left, &next) {
            *left = left.saturating_sub(frame.data_ref().map_or(0, |data| data.len() as u64));
        }
        Poll::Ready(next)
    }

    fn is_end_stream(&self) -> bool {
        let recording = self.recording.lock();
        recording.attempt == self.number && self.start.is_empty() && recording.rest.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.left.map(SizeHint::with_exact).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::stream;
    use http_body_util::StreamBody;

    use super::*;

    fn replay(pieces: Vec<Result<Bytes, BoxError>>) -> Replay {
        Replay::new(StreamBody::new(stream::iter(pieces.into_iter().map(|it| it.map(Frame::data)))).boxed_unsync())
    }

    #[tokio::test]
    async fn each_attempt_gets_whole_body() {
        for read in 0..5 {
            let replay = replay(vec![Ok("a".into()), Ok("b".into()), Ok("c".into())]);
            let mut first = replay.rewind().expect("nothing was read");
            for _ in 0..read {
                first.frame().await;
            }
            let second = replay.rewind().expect("all was kept");
            assert!(first.collect().await.is_err(), "a superseded attempt must not look complete");
            assert_eq!(second.collect().await.expect("a body").to_bytes(), "abc");
        }
    }

    #[tokio::test]
    async fn large_or_broken_body_is_sent_once() {
        for last in [Ok(vec![0; MAX_BYTES].into()), Err("broken".into())] {
            let is_whole = last.is_ok();
            let replay = replay(vec![Ok("a".into()), last]);
            assert_eq!(replay.rewind().expect("nothing was read").collect().await.is_ok(), is_whole);
            assert!(replay.rewind().is_none());
        }
    }
}
