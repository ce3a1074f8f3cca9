//! The order of syncs, watch events and replies, when one batch is delivered while the next is committed.

use std::{
    sync::{Arc, mpsc},
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use storage::{
    Error, Event, Expect, Range, Revision, Sink, Store,
    embedded::{Embedded, EmbeddedOptions},
};

use crate::scratch;

/// The most writes in one batch.
const BATCH: u64 = 1024;
const PATIENCE: Duration = Duration::from_secs(120);

/// A sink that reports the last revision of each call, and then waits for permission to return.
struct Gate {
    entered: mpsc::Sender<Revision>,
    permits: Mutex<mpsc::Receiver<()>>,
}

impl Sink for Gate {
    fn apply(&self, events: &[Event]) {
        self.entered.send(events.last().unwrap().revision).unwrap();
        let _ = self.permits.lock().recv();
    }

    fn progress(&self, _: Revision) {}

    fn closed(&self, _: Error) {}
}

/// Queues a create, and returns its outcome to come.
fn create(store: &Embedded, key: u64) -> BoxFuture<'_, Result<Revision, Error>> {
    let put = async move { store.put(&format!("/{key}"), Bytes::from_static(b"v"), Expect::Absent, None).await };
    let mut put = tokio::task::unconstrained(put).boxed();
    assert!((&mut put).now_or_never().is_none());
    put
}

#[tokio::test(flavor = "multi_thread")]
async fn sync_overlaps_delivery_and_replies_follow_it() {
    let folder = scratch::folder();
    let store = Embedded::open(folder.path(), EmbeddedOptions::default()).unwrap();
    let (entered, calls) = mpsc::channel();
    let (permit, permits) = mpsc::channel();
    let _watch = store.watch("/", 1, Arc::new(Gate { entered, permits: Mutex::new(permits) })).await.unwrap();

    // The first write holds up the writer, until more than one batch is queued. Each key is its revision.
    let first = create(&store, 2);
    assert_eq!(calls.recv_timeout(PATIENCE), Ok(2));
    let last = 3 + BATCH;
    let mut writes: Vec<_> = (3..=last).map(|key| create(&store, key)).collect();
    let mut conflict = create(&store, 3);
    permit.send(()).unwrap();
    assert_eq!(first.await.unwrap(), 2);
    assert_eq!(calls.recv_timeout(PATIENCE), Ok(last - 1));

    let deadline = Instant::now() + PATIENCE;
    while store.values(&[last]).unwrap() == [None] {
        assert!(Instant::now() < deadline, "the next batch waits for the sink");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    assert_eq!(store.delivered_revision(), Some(2));
    assert!(writes.iter_mut().chain([&mut conflict]).all(|write| write.now_or_never().is_none()));

    drop(permit);
    for (revision, write) in (3..).zip(writes) {
        assert_eq!(write.await.unwrap(), revision);
        assert!(store.delivered_revision() >= Some(revision));
    }
    assert!(matches!(conflict.await, Err(Error::Conflict { .. })));
    assert_eq!(calls.try_iter().collect::<Vec<_>>(), [last]);
    store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_show_only_delivered_writes() {
    let folder = scratch::folder();
    let store = Embedded::open(folder.path(), EmbeddedOptions::default()).unwrap();
    let put = |key| store.put(key, Bytes::from_static(b"v"), Expect::Absent, None);
    let range = |at| Range { prefix: "/changed".into(), at, ..Range::default() };
    let before = put("/untouched").await.unwrap();
    let (entered, calls) = mpsc::channel();
    let (permit, permits) = mpsc::channel();
    let _watch = store.watch("/", before, Arc::new(Gate { entered, permits: Mutex::new(permits) })).await.unwrap();

    for (mut write, exists) in [(put("/changed"), true), (store.delete("/changed", before + 1), false)] {
        assert!(tokio::task::unconstrained(&mut write).now_or_never().is_none());
        calls.recv_timeout(PATIENCE).unwrap();
        let mut reads = [
            async { store.get("/changed").await.unwrap().0.is_some() }.boxed(),
            async { !store.range(range(None)).await.unwrap().items.is_empty() }.boxed(),
            async { !store.range_within(range(None), 1024).await.unwrap().items.is_empty() }.boxed(),
        ];
        // Reads that the write does not affect go on, and give the others time to finish if they would.
        for _ in 0..20 {
            assert!(reads.iter_mut().all(|read| read.now_or_never().is_none()));
            assert!(store.get("/untouched").await.unwrap().0.is_some());
            assert!(store.range(range(Some(before))).await.unwrap().items.is_empty());
        }
        permit.send(()).unwrap();
        assert_eq!(futures_util::future::join_all(reads).await, [exists; 3]);
        write.await.unwrap();
    }
    store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn newest_watch_of_a_prefix_is_fed_first() {
    let folder = scratch::folder();
    let store = Embedded::open(folder.path(), EmbeddedOptions::default()).unwrap();
    let (entered, old_calls) = mpsc::channel();
    let open = Arc::new(Gate { entered, permits: Mutex::new(mpsc::channel().1) });
    let _old = store.watch("/", 1, open).await.unwrap();
    let (entered, new_calls) = mpsc::channel();
    let (permit, permits) = mpsc::channel();
    let _new = store.watch("/", 1, Arc::new(Gate { entered, permits: Mutex::new(permits) })).await.unwrap();

    let write = create(&store, 2);
    assert_eq!(new_calls.recv_timeout(PATIENCE), Ok(2));
    assert!(old_calls.try_recv().is_err());
    drop(permit);
    write.await.unwrap();
    assert_eq!(old_calls.try_recv(), Ok(2));
    store.close().await;
}
