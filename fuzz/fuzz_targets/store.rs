//! Reads arbitrary bytes as a frame of the journal, as pages of the database, or as a key and value of the etcd server.
//! The first byte chooses. Checksums are corrected here, since the fuzzer will not guess them.
#![no_main]
#![allow(dead_code)] // what the server alone calls

mod database;
#[path = "../../crates/io/storage/src/embedded/format.rs"]
mod format;
#[path = "../../crates/io/storage/src/embedded/frame.rs"]
mod frame;
#[path = "../../crates/io/etcd-server/src/key.rs"]
mod key;
#[path = "../../crates/io/storage/src/embedded/memtable.rs"]
mod memtable;
#[path = "../../crates/io/storage/src/embedded/pages.rs"]
mod pages;
#[path = "../../crates/io/etcd-server/src/record.rs"]
mod record;

/// Stands for the count of disk space, which reads no input.
mod disk_space {
    pub fn footprint(_: &crate::format::Record<'_>) -> u64 {
        0
    }
}

use std::io::{self, Read as _};

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use pages::{PAGE, Page, Pages, Widths, u64_at};
use storage::{Error, Revision, embedded::OpenFile};
use twox_hash::XxHash3_128;

fuzz_target!(|bytes: &[u8]| match bytes {
    [0, frame @ ..] => drop(journal_frame(frame.to_vec())),
    [1, edits @ ..] => damaged_pages(edits),
    [2, pages @ ..] => drop(log_of(&sealed_pages(pages))),
    [3, stored @ ..] => etcd(&Bytes::copy_from_slice(stored)),
    _ => {}
});

/// A frame that is read survives being written again.
fn journal_frame(mut bytes: Vec<u8>) -> Option<()> {
    let (mut revision, mut rest) = (u64_at(&bytes, 32)?, bytes.get_mut(56..)?);
    while let Some(record) = database::seal_record(revision, &mut rest) {
        if !record.delete && rest.split_off_mut(..4 + record.value_len as usize).is_none() {
            break;
        }
        revision = revision.wrapping_add(1);
    }
    let length = u64_at(&bytes, 8)? as u32 as usize;
    let sum = crc32fast::hash(bytes.get(8..length).unwrap_or_default());
    bytes[4..8].copy_from_slice(&sum.to_le_bytes());
    let (read, mut written) = (frame::decode(frame::store_of(&bytes)?, &bytes.into())?, Vec::new());
    frame::encode(&read.head, read.entries.iter(), &mut written);
    let again = frame::decode(read.head.store, &written.into()).expect("a frame");
    assert_eq!(format!("{:?}", (again.head, again.entries)), format!("{:?}", (read.head, read.entries)));
    Some(())
}

/// Pages that pass for intact hold what the engine wrote.
fn damaged_pages(edits: &[u8]) {
    let Some(log) = log_of(&database::damaged(edits)) else { return assert!(edits.len() >= 4) };
    let key = |(revision, record): &(u64, Vec<u8>)| {
        (*revision, format::Record::decode(*revision, record).expect("a record").key.to_owned())
    };
    assert!(log.iter().map(key).eq(database::keys()));
}

/// Builds a file from the first 256 bytes of a header, a catalog and three pages of a table. Sixteen bytes of 0xf0 + N
/// stand for the checksum of the later page N.
fn sealed_pages(starts: &[u8]) -> Vec<u8> {
    let mut file = vec![0; 5 * PAGE];
    for (page, start) in file.chunks_mut(PAGE).zip(starts.chunks(256)) {
        page[..start.len()].copy_from_slice(start);
    }
    for number in (1..5).rev() {
        let widths = if number == 1 { Widths::CATALOG } else { Widths::HISTORY };
        let page = Page { offset: 0, bytes: file[number * PAGE..][..PAGE].to_vec(), widths, is_intact: false };
        let sum = XxHash3_128::oneshot(page.used().and_then(|used| page.bytes.get(..used)).unwrap_or_default());
        for earlier in file.chunks_mut(PAGE).take(number) {
            if let Some(at) = earlier[..256].windows(16).position(|bytes| bytes == [0xf0 + number as u8; 16]) {
                earlier[at..at + 16].copy_from_slice(&sum.to_le_bytes());
            }
        }
    }
    let sum = XxHash3_128::oneshot(&file[64..176]);
    file[176..192].copy_from_slice(&sum.to_le_bytes());
    file
}

/// A file that is only read.
#[derive(Debug)]
struct InMemory(Vec<u8>);

impl OpenFile for InMemory {
    fn len(&self) -> io::Result<u64> {
        Ok(self.0.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.0.get(offset as usize..).unwrap_or_default().read_exact(out)
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, _: u64, _: &[u8]) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }
}

/// Returns the records of the log by revision, or `None` if a page on the way to them is damaged.
fn log_of(bytes: &[u8]) -> Option<Vec<(u64, Vec<u8>)>> {
    let pages = Pages::of(Box::new(InMemory(bytes.to_vec()))).expect("memory");
    let [catalog, _] = pages.header().expect("a read within the file").catalogs()?;
    let tree = *pages.tables(catalog).expect("reads within the file")?.get("log")?;
    let (mut log, mut is_intact) = (Vec::new(), true);
    let mut visit = |page: Page, _| {
        is_intact &= page.is_intact;
        log.extend(page.entries().filter_map(|(key, value)| Some((u64_at(key, 0)?, page.bytes[value].to_vec()))));
    };
    pages.walk(tree, &mut visit).expect("reads within the file");
    is_intact.then_some(log)
}

fn etcd(stored: &Bytes) {
    assert_eq!(key::parse_store_key(&key::store_key(stored)), Some(key::StoreKey::Key(stored.clone())));
    let _ = key::parse_store_key(&String::from_utf8_lossy(stored));
    if let Some((version, value)) = record::Version::decode(0, stored) {
        assert_eq!(version.encode(&value), stored);
    }
}
