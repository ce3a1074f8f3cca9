//! The bound counts what the objects would take uncompressed, also while the process holds less.

use std::{collections::BTreeMap, path::Path, sync::Arc};

use bytes::Bytes;
use platform::memory::ProcessMemory;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use storage::{
    Error, Expect, Revision, Store,
    embedded::{Embedded, EmbeddedOptions, restore_into},
};

const MIB: u64 = 1 << 20;
const SCHEMAS: &str = "/schemas/";

/// Opens a store in a process that uses `USED` MiB of a limit of `LIMIT` MiB, whatever it holds.
fn open<const USED: u64, const LIMIT: u64>(dir: &Path) -> Arc<Embedded> {
    let options = EmbeddedOptions {
        memory: Some(|| Some(ProcessMemory { limit: LIMIT * MIB, resident: USED * MIB, heap: Some(USED * MIB) })),
        schema_prefix: Some(SCHEMAS.into()),
        ..EmbeddedOptions::default()
    };
    Embedded::open(&dir.join("data"), options).unwrap()
}

/// Returns a directory whose files take no memory.
fn on_disk() -> tempfile::TempDir {
    tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap()
}

async fn set(store: &Embedded, key: &str, value: Vec<u8>) -> Result<Revision, Error> {
    let current = store.get(key).await.unwrap().0;
    let expect = current.map_or(Expect::Absent, |current| Expect::Revision(current.mod_revision));
    store.put(key, Bytes::from(value), expect, None).await
}

async fn delete(store: &Embedded, key: &str) {
    store.delete(key, store.get(key).await.unwrap().0.unwrap().mod_revision).await.unwrap();
}

fn json(size: usize) -> Vec<u8> {
    vec![b'{'; size]
}

fn assert_refused<T: std::fmt::Debug>(outcome: Result<T, Error>, cause: &str) {
    let is_advised = |why: &str| why.contains(cause) && why.contains("give the server more memory");
    assert!(matches!(&outcome, Err(Error::NoSpace(why)) if is_advised(why)), "{outcome:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn estimate_follows_writes_and_restarts() {
    let folder = on_disk();
    let mut store = open::<0, 1024>(folder.path());
    let mut sizes = BTreeMap::new();
    let mut rng = StdRng::seed_from_u64(1);
    for step in 1..=120 {
        let key = format!("{}{}", ["/objects/", SCHEMAS][rng.random_range(0..2)], rng.random_range(0..8));
        if rng.random_bool(0.3) && sizes.remove(&key).is_some() {
            delete(&store, &key).await;
        } else {
            let size = rng.random_range(1..50_000);
            set(&store, &key, json(size)).await.unwrap();
            sizes.insert(key, size as u64);
        }
        if step % 40 == 0 {
            store.close().await;
            store = open::<0, 1024>(folder.path());
        }

        // These are the manual's figures. A key's record adds less than 100 bytes to its value.
        let documented = |record: u64| -> u64 {
            let memory = |(key, size): (&String, &u64)| {
                if key.starts_with(SCHEMAS) {
                    (size + record) * 12 + (128 << 10)
                } else {
                    (size + record) * 6 / 5 + 1536
                }
            };
            sizes.iter().map(memory).sum()
        };
        let used = store.status().memory.unwrap().used;
        assert!((documented(0)..=documented(100)).contains(&used), "step {step}: {used}");
    }
    store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn estimate_judges_only_growth() {
    let folder = on_disk();
    let store = open::<0, 1024>(folder.path());
    for n in 0..20 {
        set(&store, &format!("/objects/{n}"), json(1_000_000)).await.unwrap();
    }
    store.close().await;

    // The objects are compressed, or no cache has loaded them. The two figures do not add up.
    let store = open::<20, 48>(folder.path());
    set(&store, "/objects/small", json(100)).await.unwrap();
    store.close().await;

    // The estimate exceeds even the limit.
    let store = open::<4, 21>(folder.path());
    assert_refused(set(&store, "/objects/new", json(100)).await, "uncompressed");
    assert_refused(set(&store, "/objects/small", json(10_000)).await, "uncompressed");
    set(&store, "/objects/small", json(200)).await.unwrap();
    set(&store, "/objects/0", json(1_000_000)).await.unwrap();
    for n in 0..10 {
        delete(&store, &format!("/objects/{n}")).await;
    }
    assert!(store.status().memory.is_some_and(|memory| memory.used < memory.bound));
    set(&store, "/objects/new", json(100)).await.unwrap();
    store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_needs_room_for_what_differs() {
    // The process has 14 MiB to spare. Eight values take 9 MiB in a cache, and 8 more if they are decrypted.
    for (first_byte, changed, fits) in [(b'{', 8, true), (b'{', 16, false), (b'k', 8, false)] {
        let folder = on_disk();
        let snapshot = folder.path().join("snapshot");
        let store = open::<0, 1024>(folder.path());
        for n in 0..16 {
            set(&store, &format!("/objects/{n}"), vec![first_byte; 1_000_000]).await.unwrap();
        }
        store.snapshot(snapshot.clone()).await.unwrap();
        for n in 0..changed {
            set(&store, &format!("/objects/{n}"), vec![b'x'; 1_000_000]).await.unwrap();
        }
        store.close().await;

        let store = open::<70, 96>(folder.path());
        let before = store.revision().await.unwrap();
        let restored = restore_into(&store, snapshot).await;
        if fits {
            assert_eq!(restored.unwrap().written, changed);
        } else {
            assert_refused(restored, "do not fit");
            assert_eq!(store.revision().await.unwrap(), before);
        }
        store.close().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_of_fewer_bytes_can_be_growth() {
    let folder = on_disk();
    let snapshot = folder.path().join("snapshot");
    let store = open::<0, 1024>(folder.path());
    set(&store, "/schemas/a", json(900_000)).await.unwrap();
    store.snapshot(snapshot.clone()).await.unwrap();
    delete(&store, "/schemas/a").await;
    set(&store, "/objects/a", json(1_000_000)).await.unwrap();
    store.close().await;

    // The reserve would hold the schema, but the bound does not.
    let store = open::<63, 96>(folder.path());
    assert_refused(restore_into(&store, snapshot).await, "has reached");
    store.close().await;
}
