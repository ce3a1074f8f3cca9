//! Verifies and restores arbitrary snapshots of every form. The first byte chooses. Checksums and compression are added
//! here, since the fuzzer will not guess them.
#![no_main]

mod database;
#[path = "../../crates/io/storage/src/embedded/format.rs"]
#[allow(dead_code)] // what the server alone calls
mod format;

use std::{collections::BTreeMap, ops::ControlFlow, sync::Arc};

use aws_lc_rs::digest::{SHA256, digest};
use database::take;
use libfuzzer_sys::fuzz_target;
use storage::{
    Error, Expect, Revision, Store as _,
    embedded::{self, Embedded, EmbeddedOptions, UnsyncedFiles},
};
use tempfile::NamedTempFile;

/// The current keys, each with its value unless that is damaged.
type Keys = BTreeMap<String, Option<Vec<u8>>>;

fuzz_target!(init: embedded::silence_handled_panics(), |bytes: &[u8]| match bytes {
    [0, rest @ ..] => drop(stream(&mut rest.to_vec())),
    [1, edits @ ..] => damaged(&database::damaged(edits), edits),
    [2, edits @ ..] => damaged(&fork(database::damaged(edits)), edits),
    [3, rest @ ..] => {
        let (block, body) = rest.split_at(rest.len().min(96));
        read(&saved(&sealed(body, block.to_vec())));
    }
    _ => {}
});

/// Takes a revision and an uncompressed stream. If they are verified, they have the keys that a plain reading finds, also
/// after they are rewritten, and a store starts from them.
fn stream(mut bytes: &mut [u8]) -> Option<()> {
    let revision = u64::from_le_bytes(take(&mut bytes)?);
    let expected = seal_rows(bytes);
    let body = [&b"redb records, zstd\n"[..], &zstd::bulk::compress(bytes, 1).expect("a frame")].concat();
    let file = saved(&sealed(&body, trailer(2, [body.len() as u64, revision, 3, bytes.len() as u64])));
    let keys = read(&file)?;
    assert_eq!(Some(&keys), expected.as_ref());
    let mut rewritten = Vec::new();
    embedded::roll_forward(file.path(), &|_| Ok(()), &mut rewritten).expect("a verified snapshot");
    assert_eq!(read(&saved(&rewritten)), expected);

    let (dir, from_snapshot) = (tempfile::tempdir().expect("a directory"), Some(file.path().into()));
    let options = EmbeddedOptions {
        from_snapshot,
        key_prefix: String::new(),
        files: Arc::new(UnsyncedFiles),
        ..Default::default()
    };
    tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime").block_on(async {
        let store = Embedded::open(dir.path(), options).expect("a verified snapshot");
        let key = (0..).map(|n| format!("/{n}")).find(|key| !keys.contains_key(key)).expect("a new key");
        let written = store.put(&key, "value".into(), Expect::Absent, None).await.expect("a write");
        assert!(i64::try_from(written).is_ok(), "clients cannot read revision {written}");
        store.close().await;
    });
    Some(())
}

/// Corrects the checksums of a stream's records, and returns the keys that they leave.
fn seal_rows(mut bytes: &mut [u8]) -> Option<Keys> {
    for _ in 0..u64::from_le_bytes(take(&mut bytes)?) {
        let name = u32::from_le_bytes(take(&mut bytes)?);
        bytes.split_off_mut(..name as usize + 8)?;
    }
    let mut keys = Keys::new();
    while let revision @ 1.. = u64::from_le_bytes(take(&mut bytes)?) {
        let record = database::seal_record(revision, &mut bytes)?;
        if record.delete {
            keys.remove(record.key);
            continue;
        }
        let value = match u32::from_le_bytes(take(&mut bytes)?) {
            u32::MAX => None,
            length => Some(bytes.split_off_mut(..length as usize)?.to_vec()),
        };
        // As in etcd, a key without a revision of creation does not exist.
        match record.create_revision {
            0 => keys.remove(record.key),
            _ => keys.insert(record.key.into(), value),
        };
    }
    Some(keys)
}

/// A damaged database is refused, or has all its keys and no wrong value.
fn damaged(snapshot: &[u8], edits: &[u8]) {
    let Some(keys) = read(&saved(snapshot)) else { return assert!(edits.len() >= 4) };
    assert!(keys.keys().cloned().eq(database::keys().map(|(_, key)| key)), "{} keys are left", keys.len());
    assert!(keys.iter().all(|(key, value)| value.as_ref().is_none_or(|value| value == key.as_bytes())));
}

/// Completes a fork that shares its blocks with the store, and so has no checksum.
fn fork(database: Vec<u8>) -> Vec<u8> {
    let block = sealed(&[], trailer(1, [database.len() as u64, 13, 3, 0]));
    [&database, &block[..512], &[0; 32]].concat()
}

fn trailer(form: u8, numbers: [u64; 4]) -> Vec<u8> {
    let mut block = format!("kube-apiserver snapshot, form {form}\n").into_bytes();
    block.resize(64, 0);
    [&block, numbers.map(u64::to_le_bytes).as_flattened()].concat()
}

fn sealed(body: &[u8], mut trailer: Vec<u8>) -> Vec<u8> {
    trailer.resize(508, 0);
    let summed = [body, &trailer, &crc32fast::hash(&trailer).to_le_bytes()].concat();
    [&summed, digest(&SHA256, &summed).as_ref()].concat()
}

fn saved(bytes: &[u8]) -> NamedTempFile {
    let mut file = NamedTempFile::new().expect("a file");
    std::io::Write::write_all(&mut file, bytes).expect("disk space");
    file
}

/// Returns the keys of a snapshot that passes verification.
fn read(file: &NamedTempFile) -> Option<Keys> {
    embedded::verify(file.path()).ok()?;
    let (mut keys, size) = (Keys::new(), file.as_file().metadata().expect("a file").len());
    let salvaged = embedded::salvage_snapshot(file.path(), 0..size, &mut |found| {
        keys.insert(found.key.to_string(), Some(found.value.to_vec()));
        ControlFlow::Continue(())
    });
    keys.extend(salvaged.ok()?.damaged.iter().map(|key| (key.to_string(), None)));
    Some(keys)
}
