//! Ends a watch that is overdue, and whose client takes none of the data that waits for it. A connection that cannot
//! write does not poll its bodies, so a separate task does this.
//!
//! A stall alone ends nothing: a client's handler may pause, and a proxy's buffers hide a slow reader's progress.

use std::{
    io,
    pin::Pin,
    sync::{Arc, Mutex, Weak},
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use futures_util::stream;
use http_body::Frame;
use http_body_util::BodyExt as _;
use thread_safe::lock;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    sync::oneshot,
    time::{Instant, sleep, timeout},
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::socket::Congestion;
use crate::body::{Body, BodyError};

/// How long the data of an overdue watch may wait for a client that makes no progress.
const MAX_STALL: Duration = Duration::from_secs(30);
/// How often a stalled watch is asked whether it is overdue.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How long a stalled watch has to produce its last event.
const ENDING_TIMEOUT: Duration = Duration::from_secs(5);
/// The most bytes that the connection gets at once, so that progress within a large event shows.
const SLICE: usize = 32 << 10;

/// A response extension that marks a watch.
#[derive(Clone)]
pub(crate) struct OnStall {
    /// Returns whether the watch has a reason to end, such as its timeout.
    pub(crate) is_overdue: Arc<dyn Fn() -> bool + Send + Sync>,
    /// Makes the body end by itself. Without it the body fails, since it may have stopped in the middle of an event.
    pub(crate) cancel: Option<CancellationToken>,
}

impl OnStall {
    /// Aborts a stalled watch after its timeout.
    pub(crate) fn abort_after(timeout: Duration) -> Self {
        let begun = Instant::now();
        OnStall { is_overdue: Arc::new(move || begun.elapsed() >= timeout), cancel: None }
    }
}

/// Since when a client has left data waiting, if it has. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Progress {
    /// When the wait began, and the total of `congestion` then.
    waiting: Arc<Mutex<Option<(Instant, Duration)>>>,
    /// This time does not count: many streams may share a slow link that never stops.
    congestion: Congestion,
}

impl Progress {
    fn begin_waiting(&self) {
        lock(&self.waiting).get_or_insert_with(|| (Instant::now(), self.congestion.total()));
    }

    fn end_waiting(&self) {
        *lock(&self.waiting) = None;
    }

    fn time_left(&self) -> Duration {
        let Some((since, congestion)) = *lock(&self.waiting) else { return MAX_STALL };
        let excused = self.congestion.total().saturating_sub(congestion);
        MAX_STALL.saturating_sub(since.elapsed().saturating_sub(excused))
    }

    /// Waits until the client has stalled, and its watch is overdue.
    pub(crate) async fn stalled(&self, watch: &OnStall) {
        loop {
            match self.time_left() {
                Duration::ZERO if (watch.is_overdue)() => return,
                Duration::ZERO => sleep(CHECK_INTERVAL).await,
                left => sleep(left).await,
            }
        }
    }

    /// Follows the writes to an upgraded connection.
    pub(crate) fn of_writes<S>(&self, stream: S) -> Followed<S> {
        Followed { stream, progress: self.clone() }
    }
}

/// Drops a watch's body, with all that it holds, once it is overdue and its client has stalled.
pub(super) fn guard(body: Body, on_stall: OnStall, congestion: Congestion) -> Body {
    let body = Arc::new(Mutex::new(body));
    let progress = Progress { waiting: Arc::default(), congestion };
    progress.begin_waiting();
    let task = tokio::spawn(end_when_stalled(Arc::downgrade(&body), progress.clone(), on_stall));
    Body::wrap(Guarded { body, rest: Bytes::new(), progress, _task: AbortOnDropHandle::new(task) })
}

async fn end_when_stalled(shared: Weak<Mutex<Body>>, progress: Progress, on_stall: OnStall) {
    let (body, ending) = loop {
        progress.stalled(&on_stall).await;
        let Some(shared) = shared.upgrade() else { return };
        let mut body = lock(&shared);
        // A connection that has polled the body in the meantime would wait for it forever.
        if progress.time_left().is_zero() {
            let (ending, last) = oneshot::channel::<Bytes>();
            let last = stream::once(async { last.await.map_err(|_| "the client stopped reading") });
            break (Box::new(std::mem::replace(&mut *body, Body::stream(last))), ending);
        }
    };
    if let Some(token) = on_stall.cancel {
        token.cancel();
        if let Ok(Ok(last)) = timeout(ENDING_TIMEOUT, body.collect()).await {
            // The client may be gone.
            let _ = ending.send(last.to_bytes());
        }
    }
}

struct Guarded {
    body: Arc<Mutex<Body>>,
    /// What is left of the last frame.
    rest: Bytes,
    progress: Progress,
    _task: AbortOnDropHandle<()>,
}

impl http_body::Body for Guarded {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let this = self.get_mut();
        this.progress.end_waiting();
        if this.rest.is_empty() {
            let Some(frame) = ready!(Pin::new(&mut *lock(&this.body)).poll_frame(cx)) else { return Poll::Ready(None) };
            match frame?.into_data() {
                Ok(data) => this.rest = data,
                Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
            }
        }
        // A connection that has room asks for more at once.
        this.progress.begin_waiting();
        let slice = if this.rest.len() > SLICE { this.rest.split_to(SLICE) } else { std::mem::take(&mut this.rest) };
        Poll::Ready(Some(Ok(Frame::data(slice))))
    }
}

/// A connection whose blocked writes count as waiting data.
pub(crate) struct Followed<S> {
    stream: S,
    progress: Progress,
}

impl<S> Followed<S> {
    fn noted<T>(&self, polled: Poll<T>) -> Poll<T> {
        if polled.is_pending() {
            self.progress.begin_waiting();
        } else {
            self.progress.end_waiting();
        }
        polled
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Followed<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Followed<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.stream).poll_write(cx, buf);
        self.noted(polled)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.stream).poll_flush(cx);
        self.noted(polled)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.stream).poll_shutdown(cx);
        self.noted(polled)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::StreamExt as _;

    use super::*;

    const EVENT: usize = 10 * SLICE;
    const MOMENT: Duration = Duration::from_secs(1);

    /// Returns a body that has one event, and a last one when the token is canceled, and something that it holds.
    fn watch(token: &CancellationToken) -> (Body, Weak<()>) {
        let last = stream::once(token.clone().cancelled_owned()).map(|()| Bytes::from("last"));
        let events = stream::iter([Bytes::from(vec![b'x'; EVENT])]).chain(last);
        let held = Arc::new(());
        (Body::stream(events.map(Ok::<_, BodyError>)).holding(Box::new(held.clone())), Arc::downgrade(&held))
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_watch_is_freed_at_its_timeout() {
        let token = CancellationToken::new();
        for (cancel, rest) in [(None, None), (Some(token.clone()), Some(EVENT - SLICE + 4))] {
            let on_stall = OnStall { cancel, ..OnStall::abort_after(100 * MAX_STALL) };
            let (body, held) = watch(&token);
            let mut body = guard(body, on_stall, Congestion::default());
            body.frame().await.expect("a frame").expect("no error");
            sleep(100 * MAX_STALL - MOMENT).await;
            assert_eq!(held.strong_count(), 1);
            sleep(CHECK_INTERVAL + MOMENT).await;
            assert_eq!(held.strong_count(), 0);
            assert_eq!(body.collect().await.ok().map(|rest| rest.to_bytes().len()), rest);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn slow_and_quiet_watches_stay() {
        let (body, held) = watch(&CancellationToken::new());
        let congestion = Congestion::default();
        let mut body = guard(body, OnStall::abort_after(Duration::ZERO), congestion.clone());
        // Other streams get all of a slow link for a while.
        for _ in 0..100 {
            sleep(MOMENT).await;
            congestion.add(MOMENT);
        }
        for _ in 0..EVENT / SLICE {
            sleep(MAX_STALL - MOMENT).await;
            body.frame().await.expect("a frame").expect("no error");
        }
        assert!(timeout(100 * MAX_STALL, body.frame()).await.is_err());
        assert_eq!(held.strong_count(), 1);
        drop(body);
        assert_eq!(held.strong_count(), 0);
    }
}
