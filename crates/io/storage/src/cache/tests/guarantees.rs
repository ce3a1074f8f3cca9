//! The cache on a store that guarantees less than etcd, in virtual time.

use futures_util::future::join_all;
use tokio::time::sleep;

use super::{consistency::lose_write, remote::Remote, *};
use crate::{Error, Guarantees};

#[tokio::test(start_paused = true)]
async fn stale_revision_answers_no_other_get() {
    let store = Remote::with(Guarantees::KINE);
    let cache = cache_with(store.clone(), options()).await;
    store.hold();
    put(&*store, "n/a", "l f 1").await;
    let keys = ["absent", "absent", "a"].map(|name| format!("{PREFIX}n/{name}"));
    let found = join_all(keys.iter().map(|key| cache.get(key, ReadAt::Latest))).await;
    assert!(matches!(found[..], [Ok(None), Ok(None), Ok(Some(_))]));
}

#[tokio::test(start_paused = true)]
async fn stale_revision_expires_no_watch() {
    let store = Remote::with(Guarantees::KINE);
    let cache = cache_with(store.clone(), options()).await;
    let elsewhere = store.put("/r/others/a", "1".into(), Expect::Absent, None).await.unwrap();
    assert!(cache.watch(Start::After(elsewhere), all()).await.is_ok());
    assert!(matches!(cache.watch(Start::After(elsewhere + 1), all()).await, Err(CacheError::Expired { .. })));
}

#[tokio::test(start_paused = true)]
async fn write_missed_by_a_new_watch_is_found() {
    let store = Remote::with(Guarantees::KINE);
    let cache = cache_with(store.clone(), options()).await;
    for (end, commit_seconds) in [(Error::Compacted { oldest: 0 }, 1), (Error::Unavailable("lost".into()), 10)] {
        store.cut(end);
        sleep(Duration::from_secs(commit_seconds)).await;
        lose_write(&store, &format!("n/{commit_seconds}")).await;
        let watcher = cache.watch(Start::Now, all()).await.unwrap();
        sleep(Duration::from_secs(60)).await;
        assert!(watcher.is_void());
    }
    assert_eq!(show(&cache.synced().unwrap()), "n/1=lost n/10=lost");
    assert_eq!(cache.metrics().lists, 4);
}
