//! A store that serves around damaged values.

use std::{fs, path::Path, time::Duration};

use bytes::Bytes;
use storage::{
    Error, Expect, Store,
    conformance::{Recorder, create},
    embedded::is_damaged,
};

use super::{BLOCK, DATABASE, content, open};
use crate::scratch;

/// Changes each place of a database file that has this text.
fn damage(dir: &Path, text: &str, change: impl Fn(&mut [u8], usize)) {
    let mut bytes = fs::read(dir.join(DATABASE)).unwrap();
    let places: Vec<usize> = memchr::memmem::find_iter(&bytes, text).collect();
    assert!(!places.is_empty());
    places.into_iter().for_each(|at| change(&mut bytes, at));
    fs::write(dir.join(DATABASE), bytes).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_values_cost_only_themselves() {
    let folder = scratch::folder();
    let store = open(folder.path()).unwrap();
    let past = create(&*store, "/past", "QQQQ then").await;
    let hit = create(&*store, "/hit", "QQQQ now").await;
    store.put("/past", Bytes::from("fine"), Expect::Revision(past), None).await.unwrap();
    store.close().await;
    damage(folder.path(), "QQQQ", |bytes, at| bytes[at] ^= 1);

    let store = open(folder.path()).unwrap();
    assert!(matches!(store.get("/hit").await, Err(Error::Corrupt(_))), "placeholders must be asked for");
    store.tolerate_damage();
    store.defragment().await.unwrap();
    let found = store.damaged_values().await.unwrap();
    let found: Vec<_> = found.iter().map(|value| (&*value.key, value.revision, value.is_current)).collect();
    assert_eq!(found, [("/past", past, false), ("/hit", hit, true)]);
    let all = content(&store).await;
    assert!(is_damaged(&all["/hit"].1) && all["/past"].1 == "fine");
    assert!(matches!(store.export("/hit"), Err(Error::Corrupt(_))), "a placeholder is never migrated");
    let taken = store.put("/hit", Bytes::new(), Expect::Absent, None).await;
    assert!(matches!(taken, Err(Error::Conflict { current: Some(current) }) if is_damaged(&current.value)));

    let recorder = Recorder::new();
    let _watch = store.watch("/", 1, recorder.clone()).await.unwrap();
    let deleted = store.delete("/hit", hit).await.unwrap();
    let seen = recorder.wait(|seen| seen.events.len() == 4).await;
    let damaged = seen.events.iter().map(|event| {
        (event.value.as_deref().map(is_damaged), event.previous.as_ref().map(|previous| is_damaged(&previous.value)))
    });
    assert!(damaged.eq([(Some(true), None), (Some(true), None), (Some(false), Some(true)), (None, Some(true))]));
    store.compact(deleted).await.unwrap();
    store.close().await;
    let store = open(folder.path()).unwrap();
    assert_eq!(store.damaged_values().await.unwrap(), []);
    store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn checkpoints_get_past_a_malformed_page() {
    let folder = scratch::folder();
    let store = open(folder.path()).unwrap();
    for n in 0..40 {
        create(&*store, &format!("/{n:02}"), &format!("<{n}>").repeat(100)).await;
    }
    store.close().await;
    // The first value of a leaf now ends far beyond it.
    damage(folder.path(), "<10>", |bytes, at| bytes[at / BLOCK * BLOCK + 6] = 1);
    let store = open(folder.path()).unwrap();
    store.tolerate_damage();
    let damaged = store.damaged_values().await.unwrap();
    assert!((1..10).contains(&damaged.len()), "{damaged:?}");
    for value in &damaged {
        store.compact(store.delete(&value.key, value.revision).await.unwrap()).await.unwrap();
    }
    let dropped = async {
        while !store.damaged_values().await.is_ok_and(|left| left.is_empty()) || store.health().await.is_err() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), dropped).await.unwrap();
    assert_eq!(content(&store).await.len(), 40 - damaged.len());
    store.close().await;
}
