//! Consistent lists from a cache, and what they cost an etcd that reports progress ahead of its events.

use std::sync::Arc;

use bytes::Bytes;
use proptest::{prelude::*, strategy::ValueTree as _, test_runner::TestRunner};
use storage::{
    Event, Expect, Layer, Range, Revision, Sink, Store, Watch,
    cache::{Cache, CacheOptions, Decode, DecodeError, Decoded, ReadAt},
    etcd::Etcd,
};
use tokio::sync::{Mutex, mpsc};

use super::{Server, connect};

struct Opaque;

impl Decode for Opaque {
    fn decode(&self, _: &str, value: &Bytes, _: Revision) -> Result<Decoded, DecodeError> {
        Ok(Decoded { bytes: value.clone(), ..Decoded::default() })
    }
}

/// A store whose watches deliver nothing while `gate` is locked.
struct Late {
    etcd: Arc<Etcd>,
    gate: Arc<Mutex<()>>,
}

/// Events, or else progress.
struct Queue(mpsc::UnboundedSender<(Vec<Event>, Revision)>);

impl Sink for Queue {
    fn apply(&self, events: &[Event]) {
        self.0.send((events.to_vec(), 0)).unwrap();
    }

    fn progress(&self, revision: Revision) {
        self.0.send((Vec::new(), revision)).unwrap();
    }

    fn closed(&self, error: storage::Error) {
        assert!(matches!(error, storage::Error::Closed), "{error}");
    }
}

#[async_trait::async_trait]
impl Layer for Late {
    fn inner(&self) -> &dyn Store {
        &*self.etcd
    }

    async fn watch(&self, prefix: &str, after: Revision, sink: Arc<dyn Sink>) -> Result<Watch, storage::Error> {
        let ((queue, mut queued), gate) = (mpsc::unbounded_channel::<(Vec<Event>, Revision)>(), self.gate.clone());
        tokio::spawn(async move {
            while let Some((events, revision)) = queued.recv().await {
                let _open = gate.lock().await;
                if events.is_empty() { sink.progress(revision) } else { sink.apply(&events) }
            }
        });
        self.inner().watch(prefix, after, Arc::new(Queue(queue))).await
    }
}

/// Creates, updates or deletes a key.
async fn write(store: &dyn Store, key: &str, deletes: bool) -> Revision {
    match store.get(key).await.unwrap().0.map(|kv| kv.mod_revision) {
        Some(last) if deletes => store.delete(key, last).await.unwrap(),
        last => store.put(key, "x".into(), last.map_or(Expect::Absent, Expect::Revision), None).await.unwrap(),
    }
}

async fn start(store: Arc<dyn Store>) -> Arc<Cache> {
    let options = CacheOptions { patience: std::time::Duration::from_secs(60), ..CacheOptions::default() };
    let cache = Cache::start(store, "/a/".into(), Arc::new(Opaque), options);
    cache.ready().await.unwrap();
    cache
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn list_equals_etcd() {
    let server = Server::start().await;
    let (own, other, gate) = (connect(&server.url()).await, connect(&server.url()).await, Arc::<Mutex<()>>::default());
    let cache = start(Arc::new(Late { etcd: own.clone(), gate: gate.clone() })).await;
    let keys = prop::sample::select(vec!["/a/x/1", "/a/x/2", "/a/y/1", "/b/1"]);
    let round =
        (prop::collection::vec((keys, any::<bool>(), any::<bool>()), 0..4), prop_oneof![Just("/a/"), Just("/a/x/")]);
    let mut runner = TestRunner::default();
    for _ in 0..60 {
        let (writes, prefix) = round.new_tree(&mut runner).unwrap().current();
        let held = gate.lock().await;
        for (key, is_own, deletes) in &writes {
            write(if *is_own { &*own } else { &*other }, key, *deletes).await;
        }
        // The list has about the time of two reads to give a wrong answer.
        let expect = async {
            Store::revision(&*own).await.unwrap();
            let found = Store::range(&*own, Range { prefix: prefix.into(), ..Range::default() }).await.unwrap();
            drop(held);
            found
        };
        let (listed, expect) = tokio::join!(cache.read_prefix(ReadAt::Latest, prefix, 0), expect);
        let listed = listed.unwrap();
        let found: Vec<_> = listed.range(prefix, None).map(|entry| (entry.key(), entry.revision())).collect();
        let stored: Vec<_> = expect.items.iter().map(|kv| (&kv.key, kv.mod_revision)).collect();
        assert_eq!((found, listed.revision()), (stored, expect.revision), "{prefix} after {writes:?}");
    }
    assert_eq!(cache.metrics().store_reads, 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn progress_is_tried_before_a_read_needs_it() {
    let server = Server::start().await;
    let etcd = connect(&server.url()).await;
    assert!(!etcd.answers_progress());
    let _cache = start(etcd.clone()).await;
    let answered = async {
        while !etcd.answers_progress() {
            write(&*etcd, "/b/1", false).await;
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(50), answered).await.expect("etcd is asked");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn list_after_write_takes_few_messages() {
    const ROUNDS: u64 = 10;
    let server = Server::start().await;
    let (own, other) = (connect(&server.url()).await, connect(&server.url()).await);
    let cache = start(own.clone()).await;
    for (writer, key) in [(&own, "/a/1"), (&own, "/b/1"), (&other, "/a/1"), (&other, "/b/1")] {
        let before = server.watch_messages().await;
        for _ in 0..ROUNDS {
            let written = write(&**writer, key, false).await;
            assert_eq!(cache.read_prefix(ReadAt::Latest, "/a/", 0).await.unwrap().revision(), written);
        }
        // One confirmed report is allowed for, since an event can be late.
        let sent = server.watch_messages().await - before;
        assert!(sent < 5 * ROUNDS, "{sent} progress requests for {ROUNDS} writes to {key}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn past_pages_read_deleted_objects_once() {
    const OBJECTS: usize = 20;
    const BYTES: usize = 200_000;
    let server = Server::start().await;
    let etcd = connect(&server.url()).await;
    let (keys, mut past) = ((0..OBJECTS).map(|n| format!("/a/{n:02}")), 0);
    for key in keys.clone() {
        past = Store::put(&*etcd, &key, vec![b'x'; BYTES].into(), Expect::Absent, None).await.unwrap();
    }
    for key in keys.clone() {
        write(&*etcd, &key, true).await;
    }
    let cache = start(etcd).await;
    let sent = || server.metric("etcd_network_client_grpc_sent_bytes_total");
    let before = sent().await;
    for first in keys.step_by(5) {
        let mut listing = cache.list(ReadAt::Exact(past), "/a/", Some(&first), 5).await.unwrap();
        let mut read = listing.part().len();
        while read < 5 {
            cache.advance(&mut listing).await.unwrap();
            read += listing.part().len();
        }
    }
    let copies = (sent().await - before) / (OBJECTS * BYTES) as f64;
    assert!(copies < 1.1, "{copies}");
}
