//! Carries what the encoder knows of a value to the one who reads it back, so that it is not parsed again.
//!
//! A write is known only by its exact bytes, and the reader gets just what it would have found in them. A write that is
//! displaced merely has to be parsed.
//!
//! The table holds no write alive. A write lasts as long as its bytes do, so that of a failed or cancelled request goes
//! with the request. Only committed protobuf is kept beyond that, since etcd sends its event after the response.

use std::{
    collections::{HashMap, VecDeque},
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

use apimachinery::codec::protobuf;
use bytes::Bytes;
use parking_lot::Mutex;

use super::{seal, summary::Summary};

/// The most committed writes of a resource that wait for their events, and their size in bytes.
const MAX_WRITES: usize = 1024;
const MAX_BYTES: usize = 16 << 20;
/// How long a committed write waits. A cache that lists again skips some events for good.
const MAX_AGE: Duration = Duration::from_secs(10);

/// What the encoder knows of a value.
pub(super) enum Known {
    /// The summary of sealed JSON.
    Summary(Summary),
    /// The sealed JSON that protobuf decodes to.
    Json(Bytes),
}

/// One resource's writes that have not been read back.
#[derive(Default)]
pub(super) struct OwnWrites(Mutex<Table>);

#[derive(Default)]
struct Table {
    by_checksum: HashMap<u32, Weak<Write>>,
    /// Oldest first. Events arrive in nearly this order.
    committed: VecDeque<Committed>,
    committed_bytes: usize,
}

struct Write {
    stored: Vec<u8>,
    known: Mutex<Option<Known>>,
}

struct Committed {
    write: Arc<Write>,
    bytes: usize,
    at: Instant,
}

/// The owner of the bytes that the store gets.
struct Owner(Arc<Write>);

impl AsRef<[u8]> for Owner {
    fn as_ref(&self) -> &[u8] {
        &self.0.stored
    }
}

impl OwnWrites {
    /// Notes sealed JSON, and returns it for the store.
    pub(super) fn add_json(&self, sealed: Vec<u8>, summary: Option<Summary>) -> Bytes {
        Bytes::from_owner(Owner(self.add(sealed, summary.map(Known::Summary))))
    }

    /// Notes protobuf that is about to be stored, and the sealed JSON that it decodes to.
    pub(super) fn add_protobuf(&self, protobuf: Vec<u8>, json: Bytes) -> PendingWrite<'_> {
        let bytes = protobuf.len() + json.len();
        PendingWrite { writes: self, write: self.add(protobuf, Some(Known::Json(json))), bytes, is_committed: false }
    }

    fn add(&self, stored: Vec<u8>, known: Option<Known>) -> Arc<Write> {
        let checksum = checksum(&stored);
        let write = Arc::new(Write { stored, known: Mutex::new(known) });
        let writes = &mut self.0.lock().by_checksum;
        if writes.len() == writes.capacity() {
            // Those of failed writes were never taken.
            writes.retain(|_, write| write.strong_count() > 0);
        }
        writes.insert(checksum, Arc::downgrade(&write));
        write
    }

    /// Forgets the write of exactly these bytes, and returns what was known of it.
    pub(super) fn take(&self, stored: &[u8]) -> Option<Known> {
        let checksum = checksum(stored);
        let write = self.0.lock().by_checksum.remove(&checksum)?.upgrade()?;
        let known = write.known.lock().take_if(|_| write.stored == stored)?;
        if matches!(known, Known::Json(_)) {
            let mut table = self.0.lock();
            if let Some(index) = table.committed.iter().position(|it| Arc::ptr_eq(&it.write, &write)) {
                table.release(index);
            }
        }
        Some(known)
    }
}

impl Table {
    fn release(&mut self, index: usize) {
        if let Some(Committed { write, bytes, .. }) = self.committed.remove(index) {
            self.committed_bytes -= bytes;
            // The embedded store may keep the bytes for much longer.
            write.known.lock().take();
        }
    }
}

fn checksum(stored: &[u8]) -> u32 {
    if stored.starts_with(protobuf::MAGIC) { crc32fast::hash(stored) } else { seal::checksum(stored) }
}

/// Protobuf that the store has not confirmed. If this is dropped, its JSON is freed, whoever still holds its bytes.
pub(in crate::store) struct PendingWrite<'a> {
    writes: &'a OwnWrites,
    write: Arc<Write>,
    /// The size of both encodings.
    bytes: usize,
    is_committed: bool,
}

impl PendingWrite<'_> {
    /// Returns the value for the store.
    pub(in crate::store) fn value(&self) -> Bytes {
        Bytes::from_owner(Owner(self.write.clone()))
    }

    /// Keeps the write until its event arrives, unless it has arrived.
    pub(in crate::store) fn commit(mut self) {
        let mut table = self.writes.0.lock();
        if self.write.known.lock().is_none() {
            return;
        }
        let now = Instant::now();
        self.is_committed = true;
        table.committed_bytes += self.bytes;
        table.committed.push_back(Committed { write: self.write.clone(), bytes: self.bytes, at: now });
        while table.committed.len() > MAX_WRITES
            || table.committed_bytes > MAX_BYTES
            || table.committed.front().is_some_and(|oldest| now - oldest.at > MAX_AGE)
        {
            table.release(0);
        }
    }
}

impl Drop for PendingWrite<'_> {
    fn drop(&mut self) {
        if !self.is_committed {
            self.write.known.lock().take();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(number: usize) -> Vec<u8> {
        [protobuf::MAGIC, &number.to_be_bytes()[..]].concat()
    }

    #[test]
    fn summary_goes_with_its_bytes() {
        let (writes, json) = (OwnWrites::default(), br#"{"metadata":{"name":"a"}}"#);
        let add = || writes.add_json(json.to_vec(), Summary::of_json(&[], json).ok());
        let _stored = add();
        assert!(writes.take(br#"{"metadata":{"name":"b"}}"#).is_none());
        let _stored = add();
        assert!(matches!(writes.take(json), Some(Known::Summary(it)) if it.metadata_end == json.len() - 2));
        drop(add());
        assert!(writes.take(json).is_none());
    }

    #[test]
    fn table_sheds_only_failed_writes() {
        let writes = OwnWrites::default();
        let add = |number: usize| {
            let mut json = format!(r#"{{"metadata":{{"name":"{number}"}}}}"#).into_bytes();
            let summary = Summary::of_json(&[], &json).ok();
            seal::Seal::new(&[]).append(&mut json);
            writes.add_json(json, summary)
        };
        (0..1000).map(add).for_each(drop);
        (0..1000).for_each(|number| drop(writes.add_protobuf(message(number), Bytes::new())));
        assert!(writes.0.lock().by_checksum.len() < 10);
        let stored: Vec<Bytes> = (0..1000).map(add).collect();
        assert!(stored.iter().all(|value| writes.take(value).is_some()));
    }

    #[test]
    fn event_may_precede_or_follow_commit() {
        let writes = OwnWrites::default();
        let is_taken = |number, json| matches!(writes.take(&message(number)), Some(Known::Json(it)) if it == json);
        let early = writes.add_protobuf(message(1), "1".into());
        writes.add_protobuf(message(2), "2".into()).commit();
        assert!(is_taken(1, "1") && is_taken(2, "2") && !is_taken(2, "2"));
        early.commit();
        let table = writes.0.lock();
        assert_eq!((table.by_checksum.len(), table.committed.len(), table.committed_bytes), (0, 0, 0));
    }

    #[test]
    fn oldest_writes_are_displaced() {
        for (count, json) in [(MAX_WRITES + 1, Bytes::new()), (2, vec![0; MAX_BYTES / 2].into())] {
            let writes = OwnWrites::default();
            (0..count).for_each(|number| writes.add_protobuf(message(number), json.clone()).commit());
            assert!(writes.take(&message(0)).is_none() && writes.take(&message(1)).is_some());
        }
    }
}
