//! The periodic comparison with the store, in virtual time.

use std::sync::atomic::Ordering::SeqCst;

use proptest::prelude::*;
use tokio::time::sleep;

use super::{remote::*, *};
use crate::{
    Guarantees, Range, RangeResult,
    cache::key_scan::{KeyScan, MAX_PAGE_BYTES, PAGE},
};

async fn checked_cache(store: &Arc<Remote>) -> Arc<Cache> {
    let cache = cache_with(store.clone(), CacheOptions { page: PAGE, ..options() }).await;
    cache.detect_inconsistency();
    cache
}

/// Waits for a check, and returns its status.
async fn next_check(cache: &Cache) -> &'static str {
    let before = cache.consistency_checks();
    for _ in 0..2 * CHECK_INTERVAL.as_secs() {
        sleep(Duration::from_secs(1)).await;
        if let Some((status, _)) = cache.consistency_checks().into_iter().find(|count| !before.contains(count)) {
            return status;
        }
    }
    "none"
}

async fn is_equal(store: &Remote, cache: &Cache) -> bool {
    let stored = store.memory.range(Range { prefix: PREFIX.into(), ..Range::default() }).await.unwrap().items;
    let cached = cache.synced().unwrap();
    let cached = cached.range("", None).map(|entry| (entry.key(), entry.revision()));
    cached.eq(stored.iter().map(|kv| (&kv.key, kv.mod_revision)))
}

/// Each write has a key, a value or a deletion, and whether its event is lost.
async fn check_after(writes: Vec<(u8, Option<&str>, bool)>) {
    let store = Remote::new();
    let cache = checked_cache(&store).await;
    for (key, value, is_lost) in writes {
        let name = format!("n/{key}");
        if value.is_none() {
            put(&*store, &name, "l f doomed").await;
        }
        store.hold();
        match value {
            Some(value) => put(&*store, &name, value).await,
            None => delete(&*store, &name).await,
        };
        if is_lost {
            store.lose_held();
        }
        store.release();
    }
    store.request_progress(PREFIX).await.unwrap();
    let watcher = cache.watch(Start::Now, all()).await.unwrap();
    let differs = !is_equal(&store, &cache).await;
    assert_eq!(next_check(&cache).await, if differs { "failure" } else { "success" });
    assert_eq!(watcher.is_void(), differs);
    assert_eq!(next_check(&cache).await, "success");
    assert!(is_equal(&store, &cache).await && !store.epoch().is_over());
    assert_eq!(cache.metrics().lists, 1 + u64::from(differs));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn only_a_cache_that_differs_is_reloaded(
        writes in prop::collection::vec(
            (0..4_u8, prop::sample::select(vec![Some("l f text"), Some("!"), None]), prop::bool::weighted(0.25)),
            0..10,
        )
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        runtime.block_on(check_after(writes));
    }
}

#[tokio::test(start_paused = true)]
async fn lag_compaction_and_outages_are_no_difference() {
    let store = Remote::new();
    put(&*store, "n/a", "l f 1").await;
    let cache = checked_cache(&store).await;
    store.hold();
    let unseen = put(&*store, "n/a", "l f 2").await;
    assert_eq!(next_check(&cache).await, "success");
    store.compact(unseen).await.unwrap();
    assert_eq!(next_check(&cache).await, "error");
    store.release();

    let elsewhere = store.put("/r/others/a", "1".into(), Expect::Absent, None).await.unwrap();
    store.compact(elsewhere).await.unwrap();
    assert_eq!(next_check(&cache).await, "success");
    store.refuse_ranges(true);
    assert_eq!(next_check(&cache).await, "error");
    assert_eq!(cache.metrics().lists, 1);
}

#[tokio::test(start_paused = true)]
async fn check_costs_one_request_per_page() {
    let store = Remote::new();
    for n in 0..=PAGE {
        put(&*store.memory, &format!("n/{n:05}"), "l f 1").await;
    }
    let cache = cache_with(store.clone(), CacheOptions { page: PAGE, ..options() }).await;
    assert_eq!(next_check(&cache).await, "none", "without the gate");
    cache.detect_inconsistency();
    assert_eq!(next_check(&cache).await, "success");
    sleep(CHECK_INTERVAL - Duration::from_secs(2)).await;
    assert_eq!(store.key_ranges.lock().len(), 2);
    assert_eq!(store.questions.each_ref().map(|count| count.load(SeqCst)), [0; 3]);

    store.hold();
    put(&*store, &format!("n/{PAGE:05}"), "l f 2").await;
    store.lose_held();
    store.release();
    store.request_progress(PREFIX).await.unwrap();
    assert_eq!(next_check(&cache).await, "failure", "on the last page");
}

#[tokio::test(start_paused = true)]
async fn pages_are_bounded_by_bytes() {
    let store = Remote::new();
    // The average size says nothing about a page.
    for n in 0..1000 {
        let size = if (500..520).contains(&n) { 1 << 20 } else { 1 };
        put(&*store.memory, &format!("n/{n:03}"), &format!("l f {}", "x".repeat(size))).await;
    }
    let cache = checked_cache(&store).await;
    assert_eq!(next_check(&cache).await, "success");
    let pages = store.key_ranges.lock();
    assert!(pages.len() == 3 && pages.iter().all(|bytes| *bytes <= MAX_PAGE_BYTES), "{pages:?}");
    assert_eq!(store.visited_keys.load(SeqCst), 1000, "each key once");
}

/// Each set of stored keys is compared with a cache that takes two pages.
#[tokio::test(start_paused = true)]
async fn scan_finds_a_difference_at_any_page_boundary() {
    let store = Remote::new();
    let large = format!("l f {}", "x".repeat(MAX_PAGE_BYTES / 6 + 1));
    for n in [1, 2, 3, 4, 5, 7, 8] {
        put(&*store.memory, &format!("n/{n}"), &large).await;
    }
    let cached = checked_cache(&store).await.synced().unwrap();
    for n in [0, 6, 9] {
        put(&*store.memory, &format!("n/{n}"), "l f 1").await;
    }
    let all = store.memory.range(Range { prefix: PREFIX.into(), ..Range::default() }).await.unwrap().items;
    for stored in 0..1 << all.len() {
        let read = |range: Range, end: Option<String>| {
            let items = all.iter().enumerate().filter(|(n, _)| stored >> n & 1 == 1).map(|(_, kv)| kv.clone());
            let items = items.filter(|kv| Some(&*kv.key) >= range.start.as_deref()).collect();
            let mut page = RangeResult { items, ..RangeResult::default() }.before(end.as_deref());
            page.remaining = page.items.len().saturating_sub(range.limit);
            page.items.truncate(range.limit);
            std::future::ready(Ok(page))
        };
        let bounded = KeyScan::run(PREFIX, &cached, Guarantees::ETCD, read).await.unwrap();
        let unbounded = KeyScan::run(PREFIX, &cached, Guarantees::KINE, read).await.unwrap();
        assert_eq!(bounded.difference.is_none(), stored == 0b01_1011_1110, "{stored:b}");
        assert_eq!(bounded.digest, unbounded.digest, "{stored:b}");
    }
}

pub(super) async fn lose_write(store: &Remote, name: &str) {
    store.hold();
    put(store, name, "l f lost").await;
    store.lose_held();
    store.release();
    store.request_progress(PREFIX).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn reload_needs_members_that_agree() {
    use Condition::{Down, Intact, Lacks};
    for (members, is_event_lost, reloads) in [
        ([Lacks("b"), Intact, Intact], false, false),
        ([Lacks("b"), Lacks("b"), Intact], false, false),
        ([Lacks("b"), Lacks("c"), Down], false, false),
        ([Lacks("b"), Down, Down], false, false),
        ([Intact, Intact, Lacks("b")], true, false),
        ([Intact, Intact, Down], true, true),
        ([Intact, Intact, Intact], true, true),
    ] {
        let store = Remote::new();
        put(&*store, "n/b", "l f 1").await;
        put(&*store, "n/c", "l f 1").await;
        let cache = checked_cache(&store).await;
        *store.members.lock() = members.into();
        if is_event_lost {
            lose_write(&store, "n/a").await;
        }
        let watcher = cache.watch(Start::Now, all()).await.unwrap();
        assert_eq!(next_check(&cache).await, "failure", "{members:?}");
        assert_eq!(watcher.is_void(), reloads, "{members:?}");

        *store.members.lock() = vec![Intact; 3];
        next_check(&cache).await;
        assert_eq!(next_check(&cache).await, "success", "{members:?}");
        assert_eq!(watcher.is_void(), is_event_lost, "{members:?}");
    }
}
