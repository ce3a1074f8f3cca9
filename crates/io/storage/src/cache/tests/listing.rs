//! Tests of lists that read the store.

use super::{remote::Remote, *};

/// Returns a store with 40 objects in each of three namespaces, and its revision. `b/00` changes after that.
async fn filled() -> (Arc<Remote>, Revision) {
    let (store, mut revision) = (Remote::new(), 0);
    for i in 0..120 {
        revision = put(&*store, &format!("{}/{:02}", ["a", "b", "c"][i % 3], i / 3), "l f old").await;
    }
    put(&*store, "b/00", "l f new").await;
    (store, revision)
}

#[tokio::test]
async fn paging_reads_each_key_once() {
    let (store, revision) = filled().await;
    let cache = cache_with(store, options()).await;
    let before = cache.metrics().store_objects;
    for i in (0..40).step_by(2) {
        let start = format!("/r/things/b/{i:02}");
        let listing = cache.list(ReadAt::Exact(revision), "/r/things/b/", Some(&start), 2).await.unwrap();
        assert_eq!(show(listing.part()), format!("b/{i:02}=old b/{:02}=old", i + 1));
        assert_eq!((listing.remaining(), listing.part().revision()), (38 - i, revision));
    }
    assert_eq!(cache.metrics().store_objects - before, 40);
}

#[tokio::test]
async fn unchanged_objects_are_shared() {
    let (store, revision) = filled().await;
    let cache = cache_with(store, options()).await;
    let (past, latest) = (cache.read(ReadAt::Exact(revision)).await.unwrap(), cache.latest());
    let serial = |entry: &CacheEntry| entry.object().unwrap().serial();
    let copies = past.range("", None).filter(|entry| serial(entry) != serial(latest.get(entry.key()).unwrap()));
    assert_eq!((past.len(), copies.count()), (120, 1));
}

#[tokio::test(start_paused = true)]
async fn lagging_cache_reads_parts_at_one_revision() {
    let (store, _) = filled().await;
    let cache = cache_with(store.clone(), options()).await;
    store.hold();
    put(&*store, "b/01", "l f held").await;
    let mut listing = cache.list(ReadAt::Latest, "/r/things/b/", None, 1).await.unwrap();
    assert_eq!(show(listing.part()), "b/00=new");
    let later = put(&*store, "b/02", "l f later").await;
    cache.advance(&mut listing).await.unwrap();
    assert_eq!(show(listing.part()), "b/01=held b/02=old");
    store.compact(later).await.unwrap();
    assert!(matches!(cache.advance(&mut listing).await, Err(CacheError::Expired { .. })));
}

#[tokio::test(start_paused = true)]
async fn unready_cache_reads_one_page() {
    let (store, _) = filled().await;
    store.refuse_watches(true);
    let cache = Cache::start(store, PREFIX.into(), Arc::new(Words), options());
    let listing = cache.list(ReadAt::Latest, "/r/things/c/", None, 1).await.unwrap();
    assert_eq!((show(listing.part()).as_str(), listing.remaining()), ("c/00=old", 39));
}

#[tokio::test(start_paused = true)]
async fn one_key_is_read_with_a_get() {
    const KEY: &str = "/r/things/b/00";
    let (store, past) = filled().await;
    let lagging = cache_with(store.clone(), options()).await;
    store.hold();
    store.refuse_watches(true);
    let unready = Cache::start(store.clone(), PREFIX.into(), Arc::new(Words), options());
    let now = put(&*store, "b/00", "l f held").await;
    for cache in [&lagging, &unready] {
        for (at, expect, revision) in [(ReadAt::Exact(past), "old", past), (ReadAt::Latest, "held", now)] {
            let listing = cache.list_key(at, KEY).await.unwrap();
            assert_eq!(show(listing.part()), format!("b/00={expect}"));
            assert_eq!((listing.part().revision(), listing.remaining()), (revision, 0));
            assert_eq!(text(cache.get(KEY, at).await.unwrap().unwrap().object().unwrap()), expect);
            assert_eq!(show(cache.list_key(at, "/r/things/b/0").await.unwrap().part()), "");
        }
    }
    assert!(matches!(lagging.list_key_without_fallback(KEY).await, Err(CacheError::TooLarge { .. })));
    assert!(matches!(unready.get(KEY, ReadAt::NotOlderThan(now + 1)).await, Err(CacheError::TooLarge { .. })));
    store.compact(now).await.unwrap();
    assert!(matches!(lagging.list_key(ReadAt::Exact(past), KEY).await, Err(CacheError::Expired { .. })));
}

#[tokio::test(start_paused = true)]
async fn snapshot_in_use_is_freed_behind_window() {
    let store = Memory::new();
    let window = WindowLimits { min_changes: 1, max_changes: 1, ..WindowLimits::default() };
    let cache = cache_with(store.clone(), CacheOptions { window, ..options() }).await;
    let first = put(&*store, "a/x", "l f 0").await;
    let replaced = Arc::downgrade(cache.latest().get("/r/things/a/x").unwrap().object().unwrap());
    for i in 1..6 {
        put(&*store, "a/x", &format!("l f {i}")).await;
        assert_eq!(show(&cache.read(ReadAt::Exact(first)).await.unwrap()), "a/x=0");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(replaced.strong_count(), 0);
}

#[tokio::test(start_paused = true)]
async fn small_lists_do_not_wait_for_large_parts() {
    let (store, _) = filled().await;
    let cache = cache_with(store, options()).await;
    let all_but_a_mebibyte = (cache.part_reads.available_permits() - (1 << 20)) as u32;
    let _reading = cache.part_reads.acquire_many(all_but_a_mebibyte).await.unwrap();
    let read = tokio::time::timeout(Duration::from_secs(60), cache.read_from_store(None, None));
    assert!(!read.await.expect("no wait").unwrap().part().is_empty());
}
