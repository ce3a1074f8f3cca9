//! Caches that are stopped, and those that replace them.

use tokio::time::{Instant, sleep};

use super::*;
use crate::cache::{budget::Budget, lineage::PAGE_RELEASE};

const MIB: usize = 1 << 20;
const LONG: Duration = Duration::from_secs(100);

/// Returns a store with this many objects, and a lineage whose budget holds four of them.
async fn store_and_lineage(objects: usize) -> (Arc<Memory>, Arc<CacheLineage>) {
    let store = Memory::new();
    for n in 0..objects {
        put(&*store, &format!("a/{n}"), "").await;
    }
    (store, Arc::new(CacheLineage::within(Box::leak(Box::new(Budget::new(5 * MIB))))))
}

/// Starts a cache in which each object takes 1 MiB.
fn start(store: &Arc<Memory>, lineage: &Arc<CacheLineage>) -> Arc<Cache> {
    let options = CacheOptions { lineage: Some(lineage.clone()), ..options() };
    Cache::start(store.clone(), PREFIX.into(), Arc::new(Large(vec![b' '; MIB].into())), options)
}

#[tokio::test]
async fn stopping_frees_current_and_past_objects() {
    let (store, cache) = memory_and_cache().await;
    let key = format!("{PREFIX}a/x");
    let first = put(&*store, "a/x", "l f 1").await;
    put(&*store, "a/x", "l f 2").await;
    let mut objects = Vec::new();
    for at in [ReadAt::Exact(first), ReadAt::Latest] {
        objects.push(Arc::downgrade(cache.read(at).await.unwrap().get(&key).unwrap().object().unwrap()));
    }
    assert!(objects.iter().all(|object| object.strong_count() > 0));
    cache.stop();
    assert!(objects.iter().all(|object| object.strong_count() == 0));
}

#[tokio::test]
async fn freed_objects_are_never_absent() {
    let (store, cache) = memory_and_cache().await;
    let key = format!("{PREFIX}a/x");
    let revision = put(&*store, "a/x", "l f 1").await;
    // This is what a read meets that has checked the phase just before the stop.
    cache.shared.free();
    for at in [ReadAt::Any, ReadAt::Latest, ReadAt::NotOlderThan(revision), ReadAt::Exact(revision)] {
        assert!(matches!(cache.read(at).await, Err(CacheError::Stopped)), "{at:?}");
        assert!(!matches!(cache.get(&key, at).await, Ok(None)), "{at:?}");
    }
    assert!(matches!(cache.synced(), Err(CacheError::Stopped)));
    assert!(matches!(cache.peek(&key), (None, false)));
    assert!(matches!(cache.watch(Start::Initial(ReadAt::Any), all()).await, Err(CacheError::Stopped)));
}

#[tokio::test(start_paused = true)]
async fn small_successors_load_at_once() {
    let (store, lineage) = store_and_lineage(3).await;
    let begun = Instant::now();
    let mut old = start(&store, &lineage);
    old.ready().await.unwrap();
    // Each one must get back the budget of the last.
    for _ in 0..3 {
        let new = start(&store, &lineage);
        assert_eq!(new.read(ReadAt::Any).await.unwrap().len(), 3);
        old.stop();
        old = new;
        sleep(Duration::from_millis(1)).await;
    }
    assert!(begun.elapsed() < PAGE_RELEASE);
}

#[tokio::test(start_paused = true)]
async fn large_successor_loads_after_all_predecessors() {
    let (store, lineage) = store_and_lineage(8).await;
    let first = start(&store, &lineage);
    first.ready().await.unwrap();
    let second = start(&store, &lineage);
    tokio::task::yield_now().await;
    let third = start(&store, &lineage);
    let list = tokio::spawn({
        let third = third.clone();
        async move { third.read(ReadAt::Latest).await }
    });
    sleep(LONG).await;
    assert_eq!([&first, &second, &third].map(|cache| cache.volume().0), [8, 0, 0]);
    assert!(third.get(&format!("{PREFIX}a/0"), ReadAt::Latest).await.unwrap().is_some());

    first.stop();
    sleep(LONG).await;
    assert_eq!([&first, &second, &third].map(|cache| cache.volume().0), [0, 8, 0]);

    let stopped_at = Instant::now();
    second.stop();
    let listed = list.await.unwrap().unwrap();
    assert!(stopped_at.elapsed() >= PAGE_RELEASE);
    assert!(listed.len() == 8 && listed.shares(&third.latest()), "the list has read a copy of its own");
}
