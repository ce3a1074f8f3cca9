//! Frees a replaced cache from a watch whose client does not read. Such a watch keeps a whole old state in memory, which
//! no budget counts. A connection that cannot write does not poll its bodies, so a separate task ends the watch.

use std::{
    mem,
    sync::{Arc, Weak},
    task::Waker,
    time::Duration,
};

use bytes::Bytes;
use futures_util::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use parking_lot::Mutex;
use supervisor::propagate;
use tokio::time::sleep;
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

/// The least time that a client has to finish reading, and the interval at which the cache is checked.
const GRACE: Duration = Duration::from_secs(30);

struct Shared {
    events: BoxStream<'static, Bytes>,
    /// Wakes the connection, which may be waiting for the stream that the task takes.
    waker: Waker,
}

/// Cancels `end` once the cache has been replaced for [`GRACE`], and then keeps only the events with which the watch ends.
pub(super) fn guard(
    events: BoxStream<'static, Bytes>,
    is_replaced: impl Fn() -> bool + Send + 'static,
    end: CancellationToken,
) -> BoxStream<'static, Bytes> {
    let shared = Arc::new(Mutex::new(Shared { events: events.fuse().boxed(), waker: Waker::noop().clone() }));
    let task = AbortOnDropHandle::new(tokio::spawn(end_when_replaced(Arc::downgrade(&shared), is_replaced, end)));
    stream::poll_fn(move |cx| {
        let _ = &task;
        let mut shared = shared.lock();
        shared.waker.clone_from(cx.waker());
        shared.events.poll_next_unpin(cx)
    })
    .boxed()
}

async fn end_when_replaced(shared: Weak<Mutex<Shared>>, is_replaced: impl Fn() -> bool, end: CancellationToken) {
    while !is_replaced() {
        sleep(GRACE).await;
    }
    sleep(GRACE).await;
    end.cancel();
    let Some(shared) = shared.upgrade() else { return };
    let mut shared = shared.lock();
    let last = tokio::spawn(mem::replace(&mut shared.events, stream::empty().boxed()).collect::<Vec<_>>());
    shared.events = stream::once(last).flat_map(|last| stream::iter(propagate(last).unwrap_or_default())).boxed();
    shared.waker.wake_by_ref();
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn paused_watch_is_freed_only_once_its_cache_is_replaced() {
        let (end, held) = (CancellationToken::new(), Arc::new(()));
        let cache = Arc::downgrade(&held);
        let last = stream::once(end.clone().cancelled_owned()).map(move |()| {
            let _ = &held;
            Bytes::from("last")
        });
        let replaced_at = Instant::now() + 100 * GRACE;
        let events = stream::iter([Bytes::from("first")]).chain(last).boxed();
        let mut events = guard(events, move || Instant::now() >= replaced_at, end);
        assert_eq!(events.next().await.expect("an event"), "first");
        sleep(100 * GRACE + GRACE / 2).await;
        assert_eq!(cache.strong_count(), 1);
        sleep(2 * GRACE).await;
        assert_eq!(cache.strong_count(), 0);
        assert_eq!(events.collect::<Vec<_>>().await, ["last"]);
    }
}
