//! The keys that a list examines. The cache has them in one snapshot. If it lacks their revision, they are read from the
//! store in parts of bounded size, and only as far as the list needs them.

use std::sync::{Arc, Weak};

use parking_lot::{Mutex, MutexGuard};
use tokio::{task::spawn_blocking, time::Instant};

use super::{
    budget::{self, Share},
    comparison::Listed,
    compression,
    object::{CacheEntry, Object},
    reader::{Cache, CacheError},
    reflector::decode,
    snapshot::{Snapshot, Tree},
};
use crate::{Epoch, Error, KeyValue, Range, RangeResult, Revision, compressed::unpacked_size};

/// The most stored bytes in a part. Parts aim for half of it, since etcd sends a larger one in vain.
const MAX_PART_BYTES: usize = 8 << 20;
/// The expected bytes of the parts that the lists of one resource read from the store at a time.
pub(super) const READING_BYTES: usize = 2 * MAX_PART_BYTES;
/// The least that a part counts towards those. It bounds the memory of parts that are larger than expected.
const SMALL_PART_BYTES: usize = 1 << 20;
/// The most keys in the first part, whose sizes are not known yet.
const FIRST_PART: usize = 500;

/// The share of each finished list, and the last object that it has decoded. The response frees that object when it
/// has been sent, or has timed out.
static UNSENT: Mutex<Vec<(Weak<Object>, Share)>> = Mutex::new(Vec::new());

/// Releases the shares of the lists that have been sent, and returns the others.
fn release_sent() -> MutexGuard<'static, Vec<(Weak<Object>, Share)>> {
    let mut unsent = UNSENT.lock();
    unsent.retain(|(last, _)| last.strong_count() > 0);
    unsent
}

/// A list's keys at one revision, in consecutive parts.
pub struct Listing {
    part: Snapshot,
    scan: Option<Box<Scan>>,
}

/// The progress of a list that reads the store.
struct Scan {
    next: Range,
    remaining: usize,
    epoch: Epoch,
    /// The current part's objects that are not shared with the cache, in key order.
    decoded: Vec<Arc<Object>>,
    /// The memory of those, and of the ones that were kept from earlier parts.
    memory: Share,
    last_kept: Weak<Object>,
}

impl Listing {
    pub(super) fn cached(snapshot: Snapshot) -> Self {
        Listing { part: snapshot, scan: None }
    }

    /// Returns the current part. It may also have keys that were not asked for.
    pub fn part(&self) -> &Snapshot {
        &self.part
    }

    /// Returns the number of keys in later parts.
    pub fn remaining(&self) -> usize {
        self.scan.as_ref().map_or(0, |scan| scan.remaining)
    }

    /// Declares which objects of the current part the caller keeps, in key order. Those that are not the cache's count
    /// against a budget until they are freed.
    pub fn keep(&mut self, kept: &[Arc<Object>]) {
        let Some(scan) = &mut self.scan else { return };
        for object in scan.decoded.drain(..) {
            if kept.binary_search_by_key(&object.key(), |kept| kept.key()).is_ok() {
                scan.last_kept = Arc::downgrade(&object);
            } else {
                scan.memory.release(object.memory());
            }
        }
    }

    /// Returns whether the list must give up, because others have used up that budget. A list that is alone never has to.
    pub fn is_over_budget(&self) -> bool {
        self.scan.as_ref().is_some_and(|scan| {
            drop(release_sent());
            scan.memory.is_crowded_out()
        })
    }
}

impl Drop for Scan {
    fn drop(&mut self) {
        let memory = std::mem::replace(&mut self.memory, budget::LISTS.share(0));
        release_sent().push((self.last_kept.clone(), memory));
    }
}

/// Returns how many keys to ask for, if they are like these.
fn keys_per_part(keys: usize, bytes: usize) -> usize {
    (MAX_PART_BYTES / 2 / (bytes / keys.max(1)).max(1)).max(1)
}

/// Ends a part before its compressed values would add more than [`MAX_PART_BYTES`], since the store bounds only their
/// stored size. No single value adds that much.
fn limit_inflation(part: &mut RangeResult) {
    let mut added = 0;
    let excess = part.items.iter().position(|kv| {
        added += unpacked_size(&kv.value) - kv.value.len();
        added > MAX_PART_BYTES
    });
    if let Some(kept) = excess {
        part.remaining += part.items.len() - kept;
        part.items.truncate(kept);
    }
}

impl Cache {
    /// Moves a listing of this cache on to its next part. Call it only while keys [remain](Listing::remaining).
    #[boxed::future]
    pub async fn advance(&self, listing: &mut Listing) -> Result<(), CacheError> {
        if let Some(scan) = &mut listing.scan {
            // The old part is not held while the new one waits for its turn.
            listing.part = Snapshot::new(listing.part.revision(), Arc::default());
            listing.part = self.read_part(scan, MAX_PART_BYTES).await?;
        }
        Ok(())
    }

    /// Reads the first part of a list from the store, at a revision or the current one.
    #[boxed::future]
    pub(super) async fn read_from_store(
        &self,
        at: Option<Revision>,
        listed: Option<Listed<'_>>,
    ) -> Result<Listing, CacheError> {
        let (prefix, start, limit) = listed.map_or((self.prefix(), None, 0), |it| (it.prefix, it.start, it.limit));
        let prefix = if prefix.starts_with(self.prefix()) { prefix } else { self.prefix() };
        let (objects, bytes) = self.volume();
        let most = keys_per_part(objects as usize, bytes as usize).min(FIRST_PART).min(self.shared.options.page);
        let limit = if limit == 0 { most } else { limit.min(most) };
        let mut scan = Box::new(Scan {
            next: Range { prefix: prefix.to_owned(), start: start.map(str::to_owned), limit, at },
            remaining: 0,
            epoch: self.store.epoch(),
            decoded: Vec::new(),
            memory: budget::LISTS.share(0),
            last_kept: Weak::new(),
        });
        self.shared.counters.store_reads.add(1);
        let part = if listed.is_some_and(|listed| listed.is_one_key) {
            self.read_key(&mut scan).await?
        } else {
            let room = self.room_for(&scan.next);
            self.read_part(&mut scan, room).await?
        };
        Ok(Listing { part, scan: Some(scan) })
    }

    /// Joins all parts in one indexed snapshot.
    pub(super) async fn join_parts(&self, listing: Listing) -> Result<Snapshot, CacheError> {
        if listing.scan.is_none() { Ok(listing.part) } else { self.read_rest(listing).await }
    }

    #[boxed::future]
    async fn read_rest(&self, mut listing: Listing) -> Result<Snapshot, CacheError> {
        let _turn = self.whole_reads.acquire().await.map_err(|_| CacheError::Stopped)?;
        let mut entries: Vec<_> = listing.part.range("", None).cloned().collect();
        while listing.remaining() > 0 {
            self.advance(&mut listing).await?;
            entries.extend(listing.part.range("", None).cloned());
        }
        let mut tree = Tree::new(&self.shared.options.indexed, self.shared.options.labels_from);
        let indexing = spawn_blocking(move || {
            entries.into_iter().for_each(|entry| tree.load(entry));
            tree.index();
            Snapshot::new(listing.part.revision(), Arc::new(tree))
        });
        indexing.await.map_err(|_| CacheError::Stopped)
    }

    /// Returns the likely bytes of a first part, judging by the cached objects, so that small lists need not take turns.
    fn room_for(&self, part: &Range) -> usize {
        let Ok(cached) = self.synced() else { return MAX_PART_BYTES };
        let objects = cached.range(&part.prefix, part.start.as_deref()).take(part.limit).filter_map(CacheEntry::object);
        (2 * objects.map(|object| object.json_len()).sum::<usize>()).clamp(SMALL_PART_BYTES, MAX_PART_BYTES)
    }

    /// Reads the next part. It may exceed its `room`, since the cache lacks the sizes of objects that were deleted or
    /// replaced, and etcd would send a part that is refused in vain.
    async fn read_part(&self, scan: &mut Scan, room: usize) -> Result<Snapshot, CacheError> {
        let _turn = self.part_reads.acquire_many(room as u32).await.map_err(|_| CacheError::Stopped)?;
        let (begun, asked) = (Instant::now(), scan.next.at);
        let found = self.store.range_within(scan.next.clone(), MAX_PART_BYTES).await;
        if let Some(latencies) = &self.shared.latencies {
            latencies.lists[usize::from(self.store.streams_ranges())].observe(begun.elapsed());
        }
        let mut found = found.map_err(|error| CacheError::of_past(error, asked))?;
        limit_inflation(&mut found);
        let (keys, bytes) = (found.items.len(), found.items.iter().map(|kv| unpacked_size(&kv.value)).sum());
        let revision = *scan.next.at.get_or_insert(found.revision);
        scan.remaining = found.remaining;
        if let Some(last) = found.items.last() {
            scan.next.start = Some(format!("{}\0", last.key));
            // Parts grow, so that a selector that matches little needs few of them.
            scan.next.limit = keys_per_part(keys, bytes).min(2 * keys).min(self.shared.options.page);
        }
        self.part_of(found.items, revision, asked, scan).await
    }

    /// Reads a scan's only key with a get, as upstream does. kine before v0.16.3 takes every range for a directory.
    async fn read_key(&self, scan: &mut Scan) -> Result<Snapshot, CacheError> {
        let (key, asked) = (&scan.next.prefix, scan.next.at);
        let read = match asked {
            Some(at) => self.store.get_at(key, at).await.map(|found| (found, at)),
            None => self.store.get(key).await,
        };
        let (found, revision) = read.map_err(|error| CacheError::of_past(error, asked))?;
        self.part_of(found.into_iter().collect(), revision, asked, scan).await
    }

    /// Builds a part from the values of a revision, which the list may have `asked` for.
    async fn part_of(
        &self,
        values: Vec<KeyValue>,
        revision: Revision,
        asked: Option<Revision>,
        scan: &mut Scan,
    ) -> Result<Snapshot, CacheError> {
        self.shared.counters.store_objects.add(values.len());
        let tree = self.tree_of(values, scan).await?;
        // After a restore, the revision names another state than it did for the earlier parts.
        if scan.epoch.is_over() {
            let oldest = self.store.epoch().start();
            return Err(asked.map_or(CacheError::NotReady, |asked| CacheError::Expired { asked, oldest }));
        }
        Ok(Snapshot::new(revision, Arc::new(tree)))
    }

    /// Builds a part without indexes. Only the values that the cache lacks are decoded.
    async fn tree_of(&self, values: Vec<KeyValue>, scan: &mut Scan) -> Result<Tree, CacheError> {
        let (mut tree, mut unknown) = (Tree::default(), Vec::new());
        for kv in values {
            match self.cached_entry(&kv) {
                Some(entry) => tree.load(entry),
                None => unknown.push(kv),
            }
        }
        let compresses = scan.memory.bytes() >= compression::LARGE && self.shared.decode.may_compress();
        let entries = decode(&self.shared, None, unknown, compresses).await;
        let failed = |error| CacheError::Store(Error::Unavailable(format!("the decoding task failed: {error}")));
        scan.decoded.clear();
        for entry in entries.map_err(failed)?.into_iter().flatten() {
            if let CacheEntry::Object(object) = &entry {
                scan.memory.add(object.memory());
                scan.decoded.push(object.clone());
            }
            tree.load(entry);
        }
        Ok(tree)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::{Expect, Memory, Store, compressed::tests::pack};

    #[tokio::test]
    async fn parts_are_bounded_after_inflation() {
        let store: Arc<dyn Store> = Memory::new();
        let value = Bytes::from(pack(&vec![b'a'; 1 << 20]));
        for number in 0..20 {
            store.put(&format!("/r/{number}"), value.clone(), Expect::Absent, None).await.unwrap();
        }
        let mut part = store.range(Range { prefix: "/r/".into(), limit: 15, ..Range::default() }).await.unwrap();
        limit_inflation(&mut part);
        assert_eq!((part.items.len(), part.remaining), (8, 12));
    }
}
