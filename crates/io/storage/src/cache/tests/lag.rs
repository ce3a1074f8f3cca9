//! What a cache that does not catch up reads from its store, in virtual time.

use std::sync::atomic::Ordering::SeqCst;

use futures_util::future::join_all;
use tokio::time::sleep;

use super::{remote::Remote, *};

#[tokio::test(start_paused = true)]
async fn lag_reads_no_whole_resource() {
    let store = Remote::new();
    let cache = cache_with(store.clone(), options()).await;
    store.hold();
    put(&*store, "a/x", "l f 1").await;
    let watch = || cache.watch(Start::Initial(ReadAt::Latest), all());
    assert!(matches!(cache.read(ReadAt::Latest).await, Err(CacheError::TooLarge { .. })));
    assert!(matches!(watch().await, Err(CacheError::TooLarge { .. })));
    store.release();
    assert_eq!(drain(&mut watch().await.unwrap()).len(), 1);
    assert_eq!(cache.metrics().store_reads, 0);
}

#[tokio::test(start_paused = true)]
async fn watch_from_now_skips_what_a_lagging_cache_lacks() {
    let store = Remote::new();
    let cache = cache_with(store.clone(), options()).await;
    store.hold();
    put(&*store, "a/x", "l f before").await;
    let mut watcher = cache.watch(Start::Now, all()).await.unwrap();
    let after = put(&*store, "a/x", "l f after").await;
    store.release();
    assert_eq!(drain(&mut watcher), [format!("M a/x=after@{after}")]);
    assert_eq!(cache.metrics().store_reads, 0);
}

#[tokio::test(start_paused = true)]
async fn without_progress_waiting_requests_share_a_read() {
    let store = Remote::new();
    store.drops_progress.store(true, SeqCst);
    let cache = cache_with(store.clone(), options()).await;
    store.hold();
    for round in 1..=2 {
        let revision = put(&*store, "a/x", &format!("l f {round}")).await;
        let read = async |seconds| {
            sleep(Duration::from_secs(seconds)).await;
            show(&cache.read(ReadAt::Latest).await.unwrap())
        };
        let (shown, watcher) =
            tokio::join!(join_all((0..20).map(read)), cache.watch(Start::Initial(ReadAt::Latest), all()));
        assert_eq!(shown, vec![format!("a/x={round}"); 20]);
        assert_eq!(drain(&mut watcher.unwrap()), [format!("A a/x={round}@{revision}")]);
        assert_eq!(cache.metrics().store_reads, round);
    }
}

#[tokio::test(start_paused = true)]
async fn shared_read_serves_nobody_who_came_after_it() {
    let store = Remote::new();
    store.drops_progress.store(true, SeqCst);
    let cache = cache_with(store.clone(), options()).await;
    store.hold();
    put(&*store, "a/x", "l f 1").await;
    // The second arrives just before the first one's read, and still waits when the third arrives.
    let patience = options().patience;
    let read_after = async |delay| {
        sleep(delay).await;
        show(&cache.read(ReadAt::Latest).await.unwrap())
    };
    let third = async {
        sleep(patience + Duration::from_secs(1)).await;
        put(&*store, "a/x", "l f 2").await;
        read_after(Duration::ZERO).await
    };
    let shown = tokio::join!(read_after(Duration::ZERO), read_after(patience - Duration::from_secs(1)), third);
    assert_eq!(<[String; 3]>::from(shown), ["a/x=1", "a/x=1", "a/x=2"]);
}
