//! Reads a resource's keys and their revisions in pages, and compares them with a snapshot.

use std::{
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
    iter,
    sync::Arc,
};

use tokio::task::spawn_blocking;

use super::{object::CacheEntry, snapshot::Snapshot};
use crate::{Error, Guarantees, KeyValue, Range, RangeResult};

/// The most keys in one request (same as upstream).
pub(super) const PAGE: usize = 10_000;
/// The most bytes in the values of those keys, which etcd loads although it does not send them.
pub(super) const MAX_PAGE_BYTES: usize = 8 << 20;
/// The assumed size of a value that the cache lacks or cannot decode.
const UNKNOWN_SIZE: usize = 256 << 10;

/// How a snapshot differs from the store.
#[derive(Debug, thiserror::Error)]
pub(super) enum Difference {
    #[error("the cache lacks {} at revision {}", .0.key, .0.mod_revision)]
    Write(KeyValue),
    #[error("the cache has {cached} keys, and the store has {stored}")]
    Count { cached: usize, stored: usize },
}

/// What a store, or one of its members, has at a snapshot's revision.
#[derive(Default)]
pub(super) struct KeyScan {
    /// A hash of all keys and their revisions, in any order.
    pub(super) digest: u64,
    /// The first difference from the snapshot.
    pub(super) difference: Option<Difference>,
}

impl KeyScan {
    /// Scans the keys under `prefix`, with one call of `read` for each page.
    ///
    /// To count them, etcd visits all keys of a range whatever its limit, and writes wait meanwhile. Each page therefore
    /// ends where the snapshot expects the next one, if the store allows that. The scan would otherwise be quadratic.
    pub(super) async fn run<F>(
        prefix: &str,
        cached: &Snapshot,
        guarantees: Guarantees,
        read: impl Fn(Range, Option<String>) -> F,
    ) -> Result<Self, Error>
    where
        F: Future<Output = Result<RangeResult, Error>>,
    {
        let mut scan = KeyScan::default();
        let mut stored = 0;
        let (mut start, mut last) = (None::<String>, None::<Arc<str>>);
        loop {
            let limit = page_size(cached, start.as_deref());
            let end = cached.range("", start.as_deref()).nth(limit).map(|next| next.key().to_string());
            let end = end.filter(|_| guarantees.any_ranges);
            let range = Range { prefix: prefix.to_owned(), start, limit, at: Some(cached.revision()) };
            let mut page = read(range, end.clone()).await?;
            // A gateway that drops the NUL may repeat the previous key.
            page.items.retain(|kv| Some(&kv.key) != last.as_ref());
            last = page.items.last().map(|kv| kv.key.clone());
            start = last.as_ref().filter(|_| page.remaining > 0).map(|key| format!("{key}\0")).or(end);
            stored += page.items.len();
            if last.is_some() {
                let cached = cached.clone();
                let extended = spawn_blocking(move || scan.with(page.items, &cached)).await;
                scan = supervisor::propagate(extended).ok_or(Error::Closed)?;
            }
            if start.is_none() {
                break;
            }
        }
        if stored != cached.len() {
            scan.difference.get_or_insert(Difference::Count { cached: cached.len(), stored });
        }
        Ok(scan)
    }

    /// Looks up each stored key, since an SQL gateway sorts them by its database's collation.
    fn with(mut self, page: Vec<KeyValue>, cached: &Snapshot) -> Self {
        for kv in page {
            self.digest ^= BuildHasherDefault::<DefaultHasher>::new().hash_one((&kv.key, kv.mod_revision));
            if cached.get(&kv.key).map(CacheEntry::revision) != Some(kv.mod_revision) {
                self.difference.get_or_insert(Difference::Write(kv));
            }
        }
        self
    }
}

/// Returns how many keys from `start` on fit into a page, judging by the cached objects.
fn page_size(cached: &Snapshot, start: Option<&str>) -> usize {
    let sizes = cached.range("", start).map(|entry| entry.object().map_or(UNKNOWN_SIZE, |object| object.json_len()));
    let mut bytes = 0;
    let fitting = sizes.chain(iter::repeat(UNKNOWN_SIZE)).take(PAGE).take_while(|size| {
        bytes += size;
        bytes <= MAX_PAGE_BYTES
    });
    // One key may be a repetition.
    fitting.count().max(2)
}
