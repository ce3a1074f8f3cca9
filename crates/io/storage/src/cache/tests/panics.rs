//! A cache whose task or watch panics.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use async_trait::async_trait;

use super::{remote::*, *};
use crate::{Error, Event, Sink, Watch, embedded};

/// A store whose watches panic at the next event, once it is armed.
struct Mined(Arc<dyn Store>, Arc<AtomicBool>);

struct MinedSink(Arc<dyn Sink>, Arc<AtomicBool>);

#[async_trait]
impl crate::Layer for Mined {
    fn inner(&self) -> &dyn Store {
        &*self.0
    }

    async fn watch(&self, prefix: &str, after: Revision, sink: Arc<dyn Sink>) -> Result<Watch, Error> {
        self.0.watch(prefix, after, Arc::new(MinedSink(sink, self.1.clone()))).await
    }
}

impl Sink for MinedSink {
    fn apply(&self, events: &[Event]) {
        assert!(!self.1.swap(false, SeqCst), "injected");
        self.0.apply(events);
    }

    fn progress(&self, revision: Revision) {
        self.0.progress(revision);
    }

    fn closed(&self, error: Error) {
        self.0.closed(error);
    }

    fn panicked(&self) {
        self.0.panicked();
    }
}

#[tokio::test]
async fn cache_is_unsynced_before_a_lost_write_is_acknowledged() {
    let folder = tempfile::tempdir().unwrap();
    let embedded = embedded::Embedded::open(folder.path(), embedded::EmbeddedOptions::default()).unwrap();
    let store = Arc::new(Mined(embedded, Arc::default()));
    put(&*store, "n/a", "l f 1").await;
    let cache = cache_with(store.clone(), options()).await;
    store.1.store(true, SeqCst);
    put(&*store, "n/a", "l f 2").await;
    assert!(!cache.synced().is_ok_and(|snapshot| show(&snapshot) == "n/a=1"));
    cache.ready().await.unwrap();
    put(&*store, "n/b", "l f 3").await;
    assert_eq!((&*show(&cache.synced().unwrap()), cache.metrics().lists), ("n/a=2 n/b=3", 2));
}

#[tokio::test(start_paused = true)]
async fn cache_without_its_task_is_unsynced_until_loaded() {
    let store = Remote::new();
    put(&*store, "n/a", "l f 1").await;
    let cache = cache_with(store.clone(), options()).await;
    let mut watcher = cache.watch(Start::Now, all()).await.unwrap();
    store.ranges_panic.store(true, SeqCst);
    cache.detect_inconsistency();
    let ended = tokio::time::timeout(2 * CHECK_INTERVAL, watcher.next()).await.unwrap();
    assert!(matches!(ended, Some(Err(WatchEnd::Relisted))));
    put(&*store, "n/a", "l f 2").await;
    for _ in 0..100 {
        assert!(matches!(cache.synced(), Err(CacheError::NotReady)) && !cache.is_live());
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    store.ranges_panic.store(false, SeqCst);
    tokio::time::timeout(Duration::from_secs(11), cache.ready()).await.unwrap().unwrap();
    assert_eq!(show(&cache.synced().unwrap()), "n/a=2");
}
