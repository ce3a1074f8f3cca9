//! Watches that start before the window.

use super::{remote::Remote, *};

/// Starts a cache whose window keeps four changes, and whose chunks of history have two.
async fn small_cache(store: Arc<dyn Store>) -> Arc<Cache> {
    let window = WindowLimits { min_changes: 4, max_changes: 4, ..WindowLimits::default() };
    cache_with(store, CacheOptions { window, ..options() }).await
}

/// Updates `a/x` a number of times, and returns the events.
async fn update(store: &dyn Store, values: std::ops::Range<usize>) -> Vec<String> {
    let mut events = Vec::new();
    for value in values {
        events.push(format!("M a/x={value}@{}", put(store, "a/x", &format!("l f {value}")).await));
    }
    events
}

#[tokio::test(start_paused = true)]
async fn watch_resumes_before_the_window() {
    for store in [Memory::new() as Arc<dyn Store>, Remote::new()] {
        let cache = small_cache(store.clone()).await;
        let start = put(&*store, "a/x", "l f 0").await;
        let mut expected = update(&*store, 1..20).await;
        cache.read(ReadAt::Latest).await.unwrap();
        assert!(start > cache.listed_at() && cache.is_before_window(start));
        assert!(!cache.is_before_window(cache.revision()));
        let mut watcher = cache.watch(Start::After(start), all()).await.unwrap();
        // The window moves past the watcher's seat before it gets there.
        expected.extend(update(&*store, 20..40).await);
        assert_eq!(catch_up(&mut watcher).await, expected);
        let live = update(&*store, 40..41).await;
        assert_eq!(drain(&mut watcher), live);
        assert_eq!((cache.metrics().window_changes, cache.metrics().lagged), (4, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn history_is_decoded_and_encoded_once() {
    let store = Memory::new();
    let cache = small_cache(store.clone()).await;
    let start = put(&*store, "a/x", "l f 0").await;
    update(&*store, 1..20).await;
    let mut encodings = 0;
    for _ in 0..3 {
        let mut watcher = cache.watch(Start::After(start), all()).await.unwrap();
        let (first, second) = (watcher.next().await.unwrap().unwrap(), watcher.next().await.unwrap().unwrap());
        let encode = |_, object: &Arc<Object>| {
            encodings += 1;
            assert!(Arc::ptr_eq(object, second.previous().unwrap()));
            Ok::<_, ()>(Bytes::from("frame"))
        };
        assert_eq!(first.frame(FormId::JSON, encode), Some(Ok("frame".into())));
    }
    assert_eq!(encodings, 1);
}

#[tokio::test(start_paused = true)]
async fn stalled_watcher_keeps_few_objects() {
    for max_changes in [8, 100] {
        let store = Memory::new();
        let window = WindowLimits { min_changes: 4, max_changes, ..WindowLimits::default() };
        let cache = cache_with(store.clone(), CacheOptions { window, ..options() }).await;
        let value = format!("l f {}", "x".repeat(200_000));
        let start = put(&*store, "a/x", &value).await;
        for _ in 0..12 {
            put(&*store, "a/x", &value).await;
        }
        let mut watcher = cache.watch(Start::After(start), all()).await.unwrap();
        watcher.next().await.unwrap().unwrap();
        assert_eq!(watcher.buffered(), 0, "with a window of {max_changes}");
        assert_eq!(catch_up(&mut watcher).await.len(), 11);
    }
}

#[tokio::test(start_paused = true)]
async fn slow_watch_list_misses_nothing() {
    let store = Memory::new();
    let cache = small_cache(store.clone()).await;
    let start = put(&*store, "a/x", "l f 0").await;
    let mut watcher = cache.watch(Start::Initial(ReadAt::Latest), all()).await.unwrap();
    let expected = [vec![format!("A a/x=0@{start}")], update(&*store, 1..20).await].concat();
    assert_eq!(catch_up(&mut watcher).await, expected);
    update(&*store, 20..40).await;
    assert_eq!(catch_up(&mut watcher).await, ["Lagged", "end"], "once it is current, it has to keep up");
}

#[tokio::test(start_paused = true)]
async fn unreadable_creation_expires_history() {
    let store = Memory::new();
    let cache = small_cache(store.clone()).await;
    let start = put(&*store, "a/x", "l f 0").await;
    put(&*store, "a/y", "unreadable").await;
    update(&*store, 1..20).await;
    put(&*store, "a/y", "l f 1").await;
    assert!(matches!(cache.watch(Start::After(start), all()).await, Err(CacheError::Expired { .. })));
}

#[tokio::test(start_paused = true)]
async fn compaction_expires_history() {
    let store = Memory::new();
    let cache = small_cache(store.clone()).await;
    let start = put(&*store, "a/x", "l f 0").await;
    let expected = update(&*store, 1..20).await;
    let mut watcher = cache.watch(Start::After(start), all()).await.unwrap();
    store.compact(start + 10).await.unwrap();
    assert_eq!(catch_up(&mut watcher).await, [&expected[0], &expected[1], "Lagged", "end"]);
    assert!(matches!(cache.watch(Start::After(start + 2), all()).await, Err(CacheError::Expired { .. })));
}

#[tokio::test(start_paused = true)]
async fn history_respects_the_scope() {
    let store = Memory::new();
    let cache = small_cache(store.clone()).await;
    let start = put(&*store, "a/x", "l f 0").await;
    let added = put(&*store, "b/y", "l f 1").await;
    update(&*store, 1..10).await;
    let deleted = delete(&*store, "b/y").await;
    update(&*store, 10..20).await;
    let in_b = WatchOptions { scope: Scope::Namespace("b".into()), ..all() };
    let mut watcher = cache.watch(Start::After(start), in_b).await.unwrap();
    assert_eq!(catch_up(&mut watcher).await, [format!("A b/y=1@{added}"), format!("D b/y=1@{deleted}")]);
}

#[tokio::test(start_paused = true)]
async fn history_follows_fields_and_keys() {
    for indexed in [vec![0], vec![]] {
        let store = Memory::new();
        let window = WindowLimits { min_changes: 4, max_changes: 4, ..WindowLimits::default() };
        let cache = cache_with(store.clone(), CacheOptions { window, indexed, ..options() }).await;
        let start = put(&*store, "b/y", "l f 0").await;
        let entered = put(&*store, "b/y", "l g 1").await;
        update(&*store, 1..10).await;
        let stayed = put(&*store, "b/y", "l g 2").await;
        let left = put(&*store, "b/y", "l f 3").await;
        update(&*store, 10..20).await;
        let events = async |scope, options| {
            catch_up(&mut cache.watch(Start::After(start), WatchOptions { scope, ..options }).await.unwrap()).await
        };
        for scope in [Scope::All, Scope::Namespace("b".into())] {
            assert_eq!(
                events(scope, by_field("g")).await,
                [format!("A b/y=1@{entered}"), format!("M b/y=2@{stayed}"), format!("D b/y=2@{left}")]
            );
        }
        assert!(events(Scope::Namespace("a".into()), by_field("g")).await.is_empty());
        assert_eq!(
            events(Scope::Object { namespace: Some("b".into()), name: "y".into() }, all()).await,
            [format!("M b/y=1@{entered}"), format!("M b/y=2@{stayed}"), format!("M b/y=3@{left}")]
        );
    }
}

#[tokio::test(start_paused = true)]
async fn start_before_a_new_resource_is_expired() {
    let store = Memory::new();
    let before = store.put("/other", "x".into(), crate::Expect::Absent, None).await.unwrap();
    store.delete("/other", before).await.unwrap();
    let cache = small_cache(store.clone()).await;
    put(&*store, "a/x", "l f 0").await;
    assert!(matches!(cache.watch(Start::After(before), all()).await, Err(CacheError::Expired { .. })));
}
