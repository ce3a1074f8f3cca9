//! A body source that is dropped at a deadline, even if the client is not reading. A stalled connection does not poll
//! its bodies, so a separate task enforces the deadline.

use std::{
    pin::Pin,
    sync::{Arc, Mutex, PoisonError},
    task::{Context, Poll},
    time::Instant,
};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use tokio::{task::AbortHandle, time::Sleep};

use super::{BodyError, Proxied, Source};

/// The size below which a body is negligible, even on all hundred streams of a connection.
pub(super) const WORTH_IT: u64 = 64 << 10;

const EXPIRED: &str = "the time for the request is over";

/// A source that is dropped at its deadline.
pub(super) struct Expiring {
    source: Arc<Mutex<Option<Source>>>,
    timer: AbortHandle,
}

impl Expiring {
    /// Must be called within a tokio runtime.
    pub(super) fn new(source: Source, deadline: Instant) -> Self {
        let source = Arc::new(Mutex::new(Some(source)));
        let expires = source.clone();
        let timer = tokio::spawn(async move {
            tokio::time::sleep_until(deadline.into()).await;
            // Drop outside the lock, since it may be large.
            let expired = expires.lock().unwrap_or_else(PoisonError::into_inner).take();
            drop(expired);
        });
        Expiring { source, timer: timer.abort_handle() }
    }

    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        let mut source = self.source.lock().unwrap_or_else(PoisonError::into_inner);
        match &mut *source {
            Some(source) => source.poll(cx),
            None => Poll::Ready(Some(Err(EXPIRED.into()))),
        }
    }
}

impl Drop for Expiring {
    fn drop(&mut self) {
        self.timer.abort();
    }
}

/// Makes a proxied body fail if it is still waiting for its server at the deadline.
pub(super) fn limit(body: Proxied, deadline: Option<Instant>) -> Proxied {
    match deadline {
        Some(deadline) => Box::pin(Limited { body, timer: Box::pin(tokio::time::sleep_until(deadline.into())) }),
        None => body,
    }
}

struct Limited {
    body: Proxied,
    timer: Pin<Box<Sleep>>,
}

impl Body for Limited {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        match self.body.as_mut().poll_frame(cx) {
            Poll::Pending => self.timer.as_mut().poll(cx).map(|()| Some(Err(EXPIRED.into()))),
            ready => ready,
        }
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use http_body_util::BodyExt;

    use super::*;
    use crate::body::Body;

    fn body(held: &Arc<()>, deadline: Instant) -> Body {
        let held = held.clone();
        let chunks = (0..100).map(move |_| {
            let _ = &held;
            Bytes::from_static(&[b'x'; 10_000])
        });
        Body::chunks(chunks, Some(1_000_000)).until(Some(deadline))
    }

    #[tokio::test(start_paused = true)]
    async fn what_is_not_taken_at_the_deadline_is_let_go() {
        let held = Arc::new(());
        let now = tokio::time::Instant::now();
        let mut stalled = body(&held, (now + Duration::from_secs(60)).into_std());
        assert!(stalled.frame().await.expect("a frame").is_ok());
        assert_eq!(Arc::strong_count(&held), 2);
        tokio::time::sleep(Duration::from_secs(61)).await;
        assert_eq!(Arc::strong_count(&held), 1, "nobody has asked for more, and it is gone");
        assert!(stalled.frame().await.expect("an item").is_err());
        assert!(stalled.frame().await.is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn what_is_taken_in_time_is_whole() {
        let held = Arc::new(());
        let deadline = (tokio::time::Instant::now() + Duration::from_secs(60)).into_std();
        let taken = body(&held, deadline).collect().await.expect("no error").to_bytes();
        assert_eq!((taken.len(), Arc::strong_count(&held)), (1_000_000, 1));
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_backend_times_out() {
        let deadline = (tokio::time::Instant::now() + Duration::from_secs(60)).into_std();
        let stalled = Body::stream(futures_util::stream::pending::<Result<Bytes, BodyError>>());
        assert!(Body::wrap(stalled).until(Some(deadline)).collect().await.is_err());
    }
}
