//! Recognizes the protobuf that this server has just stored, when it comes back from the store's watch.
//!
//! A write is known only by its exact bytes, and only if they decode to the very JSON that they were made from. The cache
//! therefore gets what any other reader would find. A write that is displaced merely has to be decoded.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use bytes::Bytes;
use parking_lot::Mutex;

/// The most writes of a resource that wait for their events, and their size in bytes.
const MAX_WRITES: usize = 1024;
const MAX_BYTES: usize = 16 << 20;
/// How long a write waits. A cache that lists again skips some events for good.
const MAX_AGE: Duration = Duration::from_secs(10);

/// One resource's writes whose events have not arrived.
#[derive(Default)]
pub(in crate::store) struct OwnWrites(Mutex<Waiting>);

#[derive(Default)]
struct Waiting {
    /// Events arrive in nearly this order.
    oldest_first: VecDeque<Write>,
    bytes: usize,
}

struct Write {
    protobuf: Bytes,
    json: Bytes,
    at: Instant,
}

impl OwnWrites {
    /// Notes a value that is about to be stored, and the sealed JSON that it decodes to.
    pub(in crate::store) fn add(&self, protobuf: Bytes, json: Bytes) {
        let (mut waiting, now) = (self.0.lock(), Instant::now());
        waiting.bytes += protobuf.len() + json.len();
        waiting.oldest_first.push_back(Write { protobuf, json, at: now });
        while waiting.oldest_first.len() > MAX_WRITES
            || waiting.bytes > MAX_BYTES
            || waiting.oldest_first.front().is_some_and(|oldest| now - oldest.at > MAX_AGE)
        {
            waiting.remove(0);
        }
    }

    /// Forgets the write of exactly these bytes, and returns its JSON.
    pub(in crate::store) fn take(&self, stored: &[u8]) -> Option<Bytes> {
        let mut waiting = self.0.lock();
        let index = waiting.oldest_first.iter().position(|write| write.protobuf == stored)?;
        waiting.remove(index)
    }
}

impl Waiting {
    fn remove(&mut self, index: usize) -> Option<Bytes> {
        let Write { protobuf, json, .. } = self.oldest_first.remove(index)?;
        self.bytes -= protobuf.len() + json.len();
        Some(json)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn write_is_taken_once_by_its_bytes() {
        let writes = OwnWrites::default();
        writes.add("a".into(), "1".into());
        writes.add("b".into(), "2".into());
        assert_eq!(writes.take(b"ab"), None);
        assert_eq!(writes.take(b"b"), Some("2".into()));
        assert_eq!(writes.take(b"b"), None);
        assert_eq!(writes.take(b"a"), Some("1".into()));
        assert_eq!(writes.0.lock().bytes, 0);
    }

    #[test]
    fn oldest_writes_are_displaced() {
        for (count, json) in [(MAX_WRITES + 1, Bytes::new()), (2, vec![0; MAX_BYTES / 2].into())] {
            let writes = OwnWrites::default();
            (0..count).for_each(|n| writes.add(n.to_string().into(), json.clone()));
            assert!(writes.take(b"0").is_none() && writes.take(b"1").is_some());
        }
    }
}
