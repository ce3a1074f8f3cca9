//! The journal's size, and zeros in it.

use std::fs;

use bytes::Bytes;
use storage::{Expect, Store, conformance::create};

use super::{BLOCK, JOURNALS, NOTE, content, image, lay_out, open, refusal};
use crate::scratch;

const SEGMENT: usize = 4 << 20;

#[tokio::test(flavor = "multi_thread")]
async fn no_series_outgrows_the_journal() {
    let long_key = format!("/{}", "k".repeat(4000));
    // The first two lie on either side of a segment's size. In the last, the records make the size.
    for (key, size, count) in [("/a", 1_398_000, 3), ("/a", 1_398_100, 3), (&*long_key, 0, 1100)] {
        let folder = scratch::folder();
        let (dir, killed) = (folder.path().join("store"), folder.path().join("killed"));
        let store = open(&dir).unwrap();
        let before = create(&*store, "/before", "1").await;
        let value = Bytes::from(vec![7; size]);
        let revisions = store.put_series(key, value.clone(), vec![value; count - 1], Expect::Absent).await.unwrap();
        assert!(revisions.into_iter().eq(before + 1..=before + count as u64));
        create(&*store, "/after", "2").await;
        // A large frame starts a checkpoint, which must end before the files are copied.
        drop(store.read_snapshot().await.unwrap());
        create(&*store, "/last", "3").await;
        let (files, expect) = (image(&dir), content(&store).await);
        store.close().await;
        assert_eq!((JOURNALS.map(|name| files[name].len()), expect.len()), ([SEGMENT; 2], 4));
        lay_out(&files, &killed);
        let store = open(&killed).unwrap();
        assert!(content(&store).await == expect);
        store.close().await;
    }
}

/// Encodes a frame as release 0724b831 did, with these values of one new key.
fn old_frame(store: &[u8], segment: u64, first: u64, key: &str, values: &[Vec<u8>]) -> Vec<u8> {
    let mut frame = [&0x4a62_756b_u32.to_le_bytes()[..], &[0; 8], &(values.len() as u32).to_le_bytes(), store].concat();
    frame.extend([segment, first, first - 1, 1].iter().flat_map(|number| number.to_le_bytes()));
    for (revision, value) in (first..).zip(values) {
        let previous = if revision == first { 0 } else { revision - 1 };
        let len = (value.len() as u32).to_le_bytes();
        let mut record = [&[0][..], &first.to_le_bytes(), &previous.to_le_bytes(), &len, key.as_bytes()].concat();
        let mut sum = crc32fast::Hasher::new_with_initial(revision as u32);
        sum.update(&record);
        record.extend(sum.finalize().to_le_bytes());
        let len = (record.len() as u32).to_le_bytes();
        frame.extend([&len[..], &record, &crc32fast::hash(value).to_le_bytes(), value].concat());
    }
    let len = frame.len();
    frame[8..12].copy_from_slice(&(len as u32).to_le_bytes());
    let sum = crc32fast::hash(&frame[8..]);
    frame[4..8].copy_from_slice(&sum.to_le_bytes());
    frame.resize(len.next_multiple_of(BLOCK), 0);
    frame
}

#[tokio::test(flavor = "multi_thread")]
async fn segment_that_a_release_extended_opens_whole() {
    let folder = scratch::folder();
    let (dir, old) = (folder.path().join("store"), folder.path().join("old"));
    let store = open(&dir).unwrap();
    let first = create(&*store, "/before", "1").await + 1;
    let mut files = image(&dir);
    store.close().await;
    files.remove(NOTE);
    let values = [1, 2, 3].map(|byte| vec![byte; 1_450_000]);
    let frame = old_frame(&files[JOURNALS[0]][16..24], 2, first, "/large", &values);
    // A kill during the write leaves only a part.
    for (len, expect) in [(frame.len(), Some((first + 2, &values[2][..]))), (SEGMENT + 1000, None)] {
        files.insert(JOURNALS[1].into(), frame[..len].to_vec());
        lay_out(&files, &old);
        for _ in 0..2 {
            let store = open(&old).unwrap();
            let found = content(&store).await;
            assert!(found.get("/large").map(|(revision, value)| (*revision, &value[..])) == expect);
            assert!(found.contains_key("/before"));
            store.close().await;
            assert_eq!(fs::metadata(old.join(JOURNALS[1])).unwrap().len(), SEGMENT as u64);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn zeros_never_hide_acknowledged_writes() {
    let folder = scratch::folder();
    let (dir, bad) = (folder.path().join("store"), folder.path().join("bad"));
    let store = open(&dir).unwrap();
    let early_note = fs::read(dir.join(NOTE)).unwrap();
    for n in 0..4 {
        create(&*store, &format!("/{n}"), "v").await;
    }
    let good = image(&dir);
    store.close().await;
    let zeroed = |names: &[&str], blocks: std::ops::Range<usize>| {
        let mut files = good.clone();
        names.iter().for_each(|name| files.get_mut(*name).unwrap()[blocks.start * BLOCK..blocks.end * BLOCK].fill(0));
        files
    };
    for (names, blocks, after) in [(&JOURNALS[..], 0..1024, 1), (&JOURNALS[..1], 0..1024, 1), (&JOURNALS[..1], 3..4, 4)]
    {
        lay_out(&zeroed(names, blocks), &bad);
        // A refused start must not make the next one succeed.
        for _ in 0..2 {
            let (why, missing) = (refusal(&bad), format!("revision 5 were acknowledged, and those after {after} are"));
            assert!(why.contains(JOURNALS[0]) && why.contains(&missing), "{why}");
        }
    }
    // After a power loss, the note is behind.
    let mut files = zeroed(&JOURNALS, 0..1024);
    files.insert(NOTE.into(), early_note);
    lay_out(&files, &bad);
    assert!(refusal(&bad).contains("was overwritten with zeros"));

    // Earlier releases kept no note, and left an unused segment zero.
    let mut files = zeroed(&JOURNALS[1..], 0..1024);
    files.remove(NOTE);
    lay_out(&files, &bad);
    for _ in 0..2 {
        let store = open(&bad).unwrap();
        assert_eq!(content(&store).await.len(), 4);
        store.close().await;
    }
}
