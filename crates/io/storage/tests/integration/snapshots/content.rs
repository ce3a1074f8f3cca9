//! What a snapshot holds, in each form that a restore accepts.

use std::{
    collections::BTreeMap,
    fs, io,
    ops::ControlFlow,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, SystemTime},
};

use aws_lc_rs::digest::{SHA256, digest};
use bytes::Bytes;
use proptest::prelude::*;
use storage::{
    Error, Expect, Range, Store,
    conformance::{Recorder, create},
    embedded::{
        Embedded, EmbeddedOptions, FileSystem, OpenFile, Restored, UnsyncedFiles, is_damaged, repair, restore_into,
        salvage_snapshot, scan_snapshot, verify,
    },
};

use super::{HOUR, scratch};

/// A file system that claims to share blocks, so that forks are database files on any disk.
struct Cloning;

impl FileSystem for Cloning {
    fn share(&self, from: &Path, to: &Path) -> io::Result<bool> {
        fs::copy(from, to).map(|_| true)
    }
    fn open(&self, path: &Path) -> io::Result<Box<dyn OpenFile>> {
        UnsyncedFiles.open(path)
    }
    fn create(&self, path: &Path) -> io::Result<Box<dyn OpenFile>> {
        UnsyncedFiles.create(path)
    }
    fn len(&self, path: &Path) -> io::Result<Option<u64>> {
        UnsyncedFiles.len(path)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        UnsyncedFiles.rename(from, to)
    }
    fn remove(&self, path: &Path) -> io::Result<()> {
        UnsyncedFiles.remove(path)
    }
    fn make_dir(&self, dir: &Path) -> io::Result<bool> {
        UnsyncedFiles.make_dir(dir)
    }
    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        UnsyncedFiles.sync_dir(dir)
    }
    fn used(&self, path: &Path) -> io::Result<u64> {
        UnsyncedFiles.used(path)
    }
    fn free(&self, dir: &Path) -> io::Result<u64> {
        UnsyncedFiles.free(dir)
    }
}

fn open(dir: &Path, from_snapshot: Option<&Path>, wall_clock: Option<SystemTime>) -> Arc<Embedded> {
    let (from_snapshot, files) = (from_snapshot.map(Path::to_owned), Arc::new(Cloning));
    Embedded::open(dir, EmbeddedOptions { from_snapshot, wall_clock, files, ..EmbeddedOptions::default() }).unwrap()
}

fn backup_of(snapshot: &Path) -> Vec<u8> {
    let mut archive = tar::Builder::new(Vec::new());
    let snapshot = fs::read(snapshot).unwrap();
    for (name, content) in [("manifest.json", &b"{}"[..]), ("pki/ca.key", &[1; 700]), ("store.snapshot", &snapshot)] {
        let mut header = tar::Header::new_ustar();
        header.set_size(content.len() as u64);
        archive.append_data(&mut header, name, content).unwrap();
    }
    archive.into_inner().unwrap()
}

/// Saves a store as a stream, as a shared fork, as form 1 with a checksum, and as backups of both forms.
async fn save(store: &Embedded, dir: &Path) -> [PathBuf; 5] {
    let files = ["stream", "fork", "form1", "stream.tar", "form1.tar"].map(|name| dir.join(name));
    let [stream, fork, form1, new_backup, old_backup] = &files;
    store.snapshot(stream.clone()).await.unwrap();
    assert!(store.fork(fork.clone()).await.unwrap().shared);
    let bytes = fs::read(fork).unwrap();
    let summed = &bytes[..bytes.len() - 32];
    fs::write(form1, [summed, digest(&SHA256, summed).as_ref()].concat()).unwrap();
    fs::write(new_backup, backup_of(stream)).unwrap();
    fs::write(old_backup, backup_of(form1)).unwrap();
    files
}

/// Each key's value and its TTL rounded to hours, or `None` if the value is damaged.
type Keys = BTreeMap<Arc<str>, Option<(Bytes, Option<u64>)>>;

fn keys(store: &Embedded) -> Keys {
    let read = |key: &str| match store.export(key) {
        Err(Error::Corrupt(_)) => None,
        found => found.unwrap().map(|found| (found.value, found.ttl.map(|ttl| (ttl + HOUR / 2).as_secs() / 3600))),
    };
    store.keys("/").into_iter().map(|key| (key.clone(), read(&key))).collect()
}

/// A key, and its value and TTL in hours unless it is deleted.
type Write = (u8, Option<(u8, Option<u64>)>);

async fn write(store: &Embedded, writes: &[Write]) {
    for (key, put) in writes {
        let key = format!("/{key}");
        let current = store.get(&key).await.unwrap().0.map(|found| found.mod_revision);
        if let Some((value, hours)) = put {
            let (expect, ttl) = (current.map_or(Expect::Absent, Expect::Revision), hours.map(|n| HOUR * n as u32));
            store.put(&key, vec![*value; 2500 * usize::from(*value)].into(), expect, ttl).await.unwrap();
        } else if let Some(current) = current {
            store.delete(&key, current).await.unwrap();
        }
    }
}

/// Checks that two hours later, a live restore over other writes and a new store both have what `writes` left.
async fn check_restores(writes: &[Write], others: &[Write], compacted: u64, form: usize) {
    let (folder, start) = (scratch::folder(), SystemTime::now());
    let (dir, later) = (folder.path(), Some(start + 2 * HOUR));
    let source = open(&dir.join("source"), None, Some(start));
    write(&source, writes).await;
    let newest = source.revision().await.unwrap();
    let oldest = compacted.min(newest);
    source.compact(oldest).await.unwrap();
    let file = save(&source, dir).await[form].clone();
    let age = |(key, found): (Arc<str>, Option<(Bytes, Option<u64>)>)| match found? {
        (_, Some(..2)) => None,
        (value, hours) => Some((key, Some((value, hours.map(|hours| hours - 2))))),
    };
    let expect: Keys = keys(&source).into_iter().filter_map(age).collect();

    let started = open(&dir.join("started"), Some(&file), later);
    assert_eq!(keys(&started), expect);
    for at in oldest..=newest {
        let range = || Range { prefix: "/".into(), at: Some(at), ..Range::default() };
        assert_eq!(started.range(range()).await.unwrap().items, source.range(range()).await.unwrap().items, "{at}");
    }
    assert_eq!(started.compacted_revision().await.unwrap(), oldest);
    assert_eq!(restore_into(&started, file.clone()).await.unwrap(), Restored::default());
    let live = open(&dir.join("live"), None, later);
    write(&live, others).await;
    restore_into(&live, file).await.unwrap();
    assert_eq!(keys(&live), expect);
    for store in [source, started, live] {
        store.close().await;
    }
}

fn writes() -> impl Strategy<Value = Vec<Write>> {
    let put = (0..3_u8, prop::sample::select(vec![None, Some(1), Some(5)]));
    prop::collection::vec((0..6_u8, prop::option::weighted(0.8, put)), 0..25)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if std::env::var_os("SOAK").is_some() { 500 } else { 10 }))]

    #[test]
    fn live_restore_equals_start(writes in writes(), others in writes(), compacted in 1..25_u64, form in 0..5_usize) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(check_restores(&writes, &others, compacted, form));
    }
}

/// Closes a store, and damages every block of its database that has `text`.
async fn damage(store: Arc<Embedded>, dir: &Path, text: &str, harm: fn(&mut [u8], usize)) {
    store.close().await;
    let mut bytes = fs::read(dir.join("store.redb")).unwrap();
    for block in bytes.chunks_mut(4096) {
        if let Some(at) = memchr::memmem::find(block, text.as_bytes()) {
            harm(block, at);
        }
    }
    fs::write(dir.join("store.redb"), bytes).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_value_is_carried_along() {
    let folder = scratch::folder();
    let (dir, data) = (folder.path(), folder.path().join("data"));
    let store = open(&data, None, None);
    create(&*store, "/hit", "a damaged value").await;
    let old = create(&*store, "/rewritten", "a damaged value").await;
    store.put("/rewritten", Bytes::from_static(b"fine"), Expect::Revision(old), None).await.unwrap();
    let (healthy, intact) = (dir.join("healthy"), keys(&store));
    store.snapshot(healthy.clone()).await.unwrap();
    let flip = |block: &mut [u8], _| {
        let places: Vec<_> = memchr::memmem::find_iter(block, "damaged").collect();
        places.into_iter().for_each(|at| block[at] ^= 1);
    };
    damage(store, &data, "damaged", flip).await;

    let store = open(&data, None, None);
    let expect = Keys::from([("/hit".into(), None), ("/rewritten".into(), Some(("fine".into(), None)))]);
    assert_eq!(store.read_snapshot().await.unwrap().damaged(), ["/hit".into()]);
    let files = save(&store, dir).await;
    for file in &files[..3] {
        let (part, mut visit) = (0..fs::metadata(file).unwrap().len(), |_: &_| ControlFlow::Continue(()));
        assert_eq!(salvage_snapshot(file, part.clone(), &mut visit).unwrap().damaged, ["/hit".into()]);
        assert!(matches!(scan_snapshot(file, part, &mut visit), Err(Error::Corrupt(_))));
        let live = open(&file.with_extension("live"), Some(&healthy), None);
        let recorder = Recorder::new();
        let _watch = live.watch("/", live.revision().await.unwrap(), recorder.clone()).await.unwrap();
        assert_eq!(restore_into(&live, file.clone()).await.unwrap(), Restored { written: 1, deleted: 0 });
        assert!(recorder.seen().events[0].value.as_deref().is_some_and(is_damaged));
        for restored in [live, open(&file.with_extension("started"), Some(file), None)] {
            assert_eq!(keys(&restored), expect, "{file:?}");
            assert_eq!(restored.read_snapshot().await.unwrap().damaged(), ["/hit".into()]);
            assert_eq!(restore_into(&restored, healthy.clone()).await.unwrap(), Restored { written: 1, deleted: 0 });
            assert_eq!(keys(&restored), intact);
            restored.close().await;
        }
    }
    store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn zeroed_page_costs_only_its_values() {
    let folder = scratch::folder();
    let data = folder.path().join("data");
    let store = open(&data, None, None);
    for n in 0..20 {
        create(&*store, &format!("/{n}"), &format!("value {n};").repeat(300)).await;
    }
    damage(store, &data, "value 7;", |block, _| block.fill(0)).await;
    let store = open(&data, None, None);
    assert_eq!(store.read_snapshot().await.unwrap().damaged(), ["/7".into()]);
    store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_fork_is_refused() {
    let folder = scratch::folder();
    let (store, fork) = (open(&folder.path().join("data"), None, None), folder.path().join("fork"));
    for key in ["/first-key", "/second-key"] {
        create(&*store, key, "value").await;
    }
    assert!(store.fork(fork.clone()).await.unwrap().shared);
    let (intact, expect) = (fs::read(&fork).unwrap(), keys(&store));
    let (mut hidden_record, mut other_commit) = (intact.clone(), intact.clone());
    for at in memchr::memmem::find_iter(&intact, "/second-key") {
        // The page's number of entries.
        hidden_record[at / 4096 * 4096 + 2] = 1;
    }
    fs::write(&fork, hidden_record).unwrap();
    assert!(matches!(verify(&fork), Err(Error::Corrupt(_))));

    // The previous commit has the same keys only if a checkpoint came just before the fork.
    other_commit[9] ^= 1;
    fs::write(&fork, other_commit).unwrap();
    assert!(matches!(restore_into(&store, fork.clone()).await, Ok(_) | Err(Error::Corrupt(_))));
    assert_eq!(keys(&store), expect);
    let options = EmbeddedOptions { from_snapshot: Some(fork), ..EmbeddedOptions::default() };
    match Embedded::open(&folder.path().join("new"), options) {
        Ok(started) => assert_eq!(keys(&started), expect),
        Err(error) => assert!(matches!(error, Error::Corrupt(_)), "{error}"),
    }
    store.close().await;
}

/// Returns whether a snapshot holds a text, compressed or not.
fn has(file: &Path, text: &str) -> bool {
    let mut bytes = fs::read(file).unwrap();
    if let Some(frame) = bytes.strip_prefix(b"redb records, zstd\n") {
        let mut content = Vec::new();
        io::copy(&mut zstd::Decoder::new(frame).unwrap().single_frame(), &mut content).unwrap();
        bytes = content;
    }
    memchr::memmem::find(&bytes, text.as_bytes()).is_some()
}

#[tokio::test(flavor = "multi_thread")]
async fn compacted_values_leave_no_trace() {
    let folder = scratch::folder();
    let store = open(&folder.path().join("data"), None, None);
    // A checkpoint removes fewer compacted records than these, so the snapshot finds some in the database.
    let writes = (0..9000).map(|n| (format!("/{}", n % 3).into(), Some(Bytes::from_static(b"plaintext"))));
    let last = [("/0", Some("encrypted")), ("/1", None), ("/2", Some("encrypted"))];
    let last = last.map(|(key, value)| (key.into(), value.map(Bytes::from)));
    store.write_all(writes.chain(last).collect()).await.unwrap();
    let (newest, file) = (store.revision().await.unwrap(), folder.path().join("fork"));
    store.scrub_forks();
    let (compacted, fork) = tokio::join!(store.compact(newest), store.fork(file.clone()));
    assert!(compacted.is_ok() && !fork.unwrap().shared);
    assert!(has(&file, "encrypted") && !has(&file, "plaintext"));
    let started = open(&folder.path().join("started"), Some(&file), None);
    assert_eq!(started.keys("/"), ["/0".into(), "/2".into()]);
    started.close().await;
    store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reader_outlasts_defragmentation() {
    let folder = scratch::folder();
    let store = open(&folder.path().join("data"), None, None);
    let value = |n: u32| Some(Bytes::from(format!("{n}: {}", "the same text ".repeat(400))));
    store.write_all((0..500).map(|n| (format!("/{n}").into(), value(n))).collect()).await.unwrap();
    let (mut snapshot, expect) = (store.read_snapshot().await.unwrap(), keys(&store));
    let mut bytes = snapshot.next_piece().unwrap().unwrap().to_vec();
    store.write_all(vec![("/499".into(), None)]).await.unwrap();
    tokio::time::timeout(Duration::from_secs(60), store.defragment()).await.unwrap().unwrap();
    super::rest(&mut snapshot, &mut bytes);
    assert_eq!(bytes.len() as u64, snapshot.size());
    assert!(bytes.len() < 500 * 5600 / 20, "{} bytes", bytes.len());
    let file = folder.path().join("snapshot");
    fs::write(&file, bytes).unwrap();
    let started = open(&folder.path().join("started"), Some(&file), None);
    assert!(keys(&started) == expect);
    started.close().await;
    store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn truncated_backup_is_called_a_backup() {
    let folder = scratch::folder();
    let (store, file) = (open(&folder.path().join("data"), None, None), folder.path().join("file"));
    store.snapshot(file.clone()).await.unwrap();
    store.close().await;
    let backup = backup_of(&file);
    for len in [512, 1024, 2000, 3072, 3500] {
        fs::write(&file, &backup[..len]).unwrap();
        let refused = verify(&file).unwrap_err().to_string();
        assert!(refused.contains("is a backup, but it is truncated"), "{len}: {refused}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn repair_takes_a_backup_with_expired_keys() {
    let folder = scratch::folder();
    let [data, file, backup, new] = ["data", "file", "backup", "new"].map(|name| folder.path().join(name));
    let store = open(&data, None, None);
    write(&store, &[(1, Some((1, None))), (2, Some((1, Some(1))))]).await;
    store.snapshot(file.clone()).await.unwrap();
    store.close().await;
    open(&backup, Some(&file), Some(SystemTime::now() + 2 * HOUR)).close().await;
    let report = repair(&data, &new, Some(&backup), &mut |_| {}).unwrap();
    assert!(report.lost.is_empty() && report.damaged.is_empty(), "{report:?}");
}
