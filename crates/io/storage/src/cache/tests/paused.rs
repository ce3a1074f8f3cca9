//! Tests of what a watcher keeps in memory while nobody polls it.

use super::*;

/// Options with which an object is outdated by the write after its replacement.
fn short_window() -> CacheOptions {
    let mut options = options();
    (options.window.min_changes, options.window.max_changes) = (1, 1);
    options
}

#[tokio::test]
async fn paused_watcher_holds_only_unsent_objects() {
    const OBJECTS: [(&str, &str); 5] =
        [("a/1", "red f x"), ("a/2", "red f x"), ("a/3", "blue g x"), ("b/1", "blue f x"), ("b/2", "red g x")];
    let is_red = |object: &Object| object.labels().get("l") == Some("red");
    let cases = [
        (all(), "a/2 a/3 b/1 b/2"),
        (WatchOptions { scope: Scope::Namespace("a".into()), ..all() }, "a/2 a/3"),
        (by_field("f"), "a/2 b/1"),
        (WatchOptions { scope: Scope::Object { namespace: Some("a".into()), name: "1".into() }, ..all() }, ""),
        (WatchOptions { filter: Arc::new(is_red), ..all() }, "a/2 b/2"),
    ];
    for (options, unsent) in cases {
        let store = Memory::new();
        let cache = cache_with(store.clone(), short_window()).await;
        let write_all = async || {
            for (name, value) in OBJECTS {
                put(&*store, name, value).await;
            }
        };
        write_all().await;
        let old: Vec<_> = cache.latest().range("", None).filter_map(CacheEntry::object).map(Arc::downgrade).collect();
        let mut watcher = cache.watch(Start::Initial(ReadAt::Any), options).await.unwrap();
        watcher.next().await.unwrap().unwrap();
        write_all().await;
        write_all().await;
        let held: Vec<_> = old.iter().filter_map(|it| Some(it.upgrade()?.key()[PREFIX.len()..].to_owned())).collect();
        assert_eq!(held.join(" "), unsent);
    }
}

#[tokio::test]
async fn paused_watcher_is_evicted_beyond_the_budget() {
    let count = platform::capacity::by_memory(100);
    let store = Memory::new();
    let cache = Cache::start(store.clone(), PREFIX.into(), Arc::new(Large(vec![0; 1 << 20].into())), short_window());
    let write_all = async || {
        for i in 0..count {
            put(&*store, &format!("a/{i}"), "").await;
        }
    };
    write_all().await;
    let mut older = cache.watch(Start::Initial(ReadAt::Latest), all()).await.unwrap();
    let held = cache.latest().range("", None).find_map(CacheEntry::object).map(Arc::downgrade).unwrap();
    write_all().await;
    let mut newer = cache.watch(Start::Initial(ReadAt::Latest), all()).await.unwrap();
    let freed = async {
        while held.strong_count() > 0 {
            write_all().await;
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), freed).await.unwrap();
    assert_eq!(older.next().await.unwrap().unwrap_err(), WatchEnd::Lagged);
    assert!(older.is_in_initial_state() && older.next().await.is_none());
    for _ in 0..count {
        assert!(matches!(newer.next().await, Some(Ok(WatchEvent::Object { change: None, .. }))));
    }
}
