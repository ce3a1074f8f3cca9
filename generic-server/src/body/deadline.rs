//! Drops what a body holds at a deadline, even if the client is not reading. A stalled connection does not poll its
//! bodies, so a separate task enforces the deadline.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Instant,
};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use parking_lot::Mutex;
use tokio::{task::AbortHandle, time::Sleep};

use super::{BodyError, Proxied, Source};

/// The size below which a body is negligible, even on all hundred streams of a connection.
pub(super) const WORTH_IT: u64 = 64 << 10;

const EXPIRED: &str = "the time for the request is over";

/// A value that is dropped at its deadline.
pub(super) struct Expiring<T> {
    value: Arc<Mutex<Option<T>>>,
    timer: AbortHandle,
}

impl<T: Send + 'static> Expiring<T> {
    /// Must be called within a tokio runtime.
    pub(super) fn new(value: T, deadline: Instant) -> Self {
        let value = Arc::new(Mutex::new(Some(value)));
        let expires = Arc::downgrade(&value);
        let timer = tokio::spawn(async move {
            tokio::time::sleep_until(deadline.into()).await;
            // Drop outside the lock, since it may be large.
            drop(expires.upgrade().and_then(|value| value.lock().take()));
        });
        Expiring { value, timer: timer.abort_handle() }
    }
}

impl Expiring<Source> {
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        match &mut *self.value.lock() {
            Some(source) => source.poll(cx),
            None => Poll::Ready(Some(Err(EXPIRED.into()))),
        }
    }
}

impl<T> Drop for Expiring<T> {
    fn drop(&mut self) {
        self.timer.abort();
    }
}

/// Makes a proxied body fail at the deadline, whether it waits for its server or for the client.
pub(super) fn limit(body: Proxied, deadline: Option<Instant>) -> Proxied {
    let Some(deadline) = deadline else { return body };
    Box::pin(Limited {
        body: Expiring::new(body, deadline),
        timer: Box::pin(tokio::time::sleep_until(deadline.into())),
    })
}

struct Limited {
    body: Expiring<Proxied>,
    /// Wakes a connection that waits for the body.
    timer: Pin<Box<Sleep>>,
}

impl Body for Limited {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let polled = self.body.value.lock().as_mut().map(|body| body.as_mut().poll_frame(cx));
        match polled {
            None | Some(Poll::Pending) => self.timer.as_mut().poll(cx).map(|()| Some(Err(EXPIRED.into()))),
            Some(ready) => ready,
        }
    }

    fn is_end_stream(&self) -> bool {
        self.body.value.lock().as_ref().is_some_and(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.value.lock().as_ref().map(Body::size_hint).unwrap_or_default()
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
    async fn unread_response_frees_its_seat_and_backend() {
        let held = Arc::new(());
        let deadline = Some((tokio::time::Instant::now() + Duration::from_secs(60)).into_std());
        let backend = Body::chunks([Bytes::from("x")], None).holding(Box::new(held.clone()));
        let unread = Body::wrap(backend).until(deadline).holding_until(Box::new(held.clone()), deadline);
        assert_eq!(Arc::strong_count(&held), 3);
        tokio::time::sleep(Duration::from_secs(61)).await;
        assert_eq!(Arc::strong_count(&held), 1);
        assert!(unread.collect().await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_backend_times_out() {
        let deadline = (tokio::time::Instant::now() + Duration::from_secs(60)).into_std();
        let stalled = Body::stream(futures_util::stream::pending::<Result<Bytes, BodyError>>());
        assert!(Body::wrap(stalled).until(Some(deadline)).collect().await.is_err());
    }
}
