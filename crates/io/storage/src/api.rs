//! The storage trait: etcd semantics, independent of the engine.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use bytes::Bytes;

use crate::{
    Error,
    key_groups::{GroupOf, KeyGroups},
    restores::RestoreGate,
};

/// A point in the store's history. Each write transaction creates one revision; revisions increase monotonically and
/// are never reused.
pub type Revision = u64;

/// A stored key-value pair.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyValue {
    /// The key, such as `/registry/pods/default/web`.
    pub key: Arc<str>,
    /// The value's bytes.
    pub value: Bytes,
    /// The revision that created the key.
    pub create_revision: Revision,
    /// The revision that last wrote it.
    pub mod_revision: Revision,
}

/// A store's condition, for metrics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoreStatus {
    /// Whether the embedded store has a fault, or no etcd member answers.
    pub is_failing: bool,
    /// The free space on the store's disk in bytes, if it is local.
    pub free_bytes: Option<u64>,
    /// Whether the store's file system has no size, and so no free space to report.
    pub has_unsized_disk: bool,
    /// The memory that bounds the store, if it is local.
    pub memory: Option<StoreMemory>,
    /// Why the embedded store refuses to grow, and what to do about it.
    pub full: Option<String>,
    /// The address of each etcd member, and whether it passed its last probe.
    pub members: Vec<(String, bool)>,
    /// A sentence with each etcd member's cluster and revision, if they are not all of one cluster.
    pub disagreement: Option<String>,
}

/// The memory that bounds an embedded store, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoreMemory {
    /// What counts against the bound.
    pub used: u64,
    /// Where growth is refused.
    pub bound: u64,
    /// Where the process would be killed.
    pub limit: u64,
}

/// A current key with what another store needs to take it over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exported {
    /// The key.
    pub key: Arc<str>,
    /// The value as it is stored.
    pub value: Bytes,
    /// The revision that last wrote it.
    pub revision: Revision,
    /// The remaining time to live, if the key expires.
    pub ttl: Option<Duration>,
}

/// The precondition of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expect {
    /// The key does not exist.
    Absent,
    /// The key was last written at this revision.
    Revision(Revision),
}

/// A range of keys: all that start with `prefix`, in order.
#[derive(Clone, Debug, Default)]
pub struct Range {
    /// The key prefix. On a remote store it should end in `/`, since kine before v0.16.3 would add one.
    pub prefix: String,
    /// The inclusive lower bound on keys.
    pub start: Option<String>,
    /// The maximum number of keys, or 0 for no limit.
    pub limit: usize,
    /// The revision to read at, or `None` for the latest.
    pub at: Option<Revision>,
}

impl Range {
    /// Returns a range of one key, which is `key` if that exists: other keys with this prefix sort after it.
    pub(crate) fn starting_with(key: &str, at: Revision) -> Range {
        Range { prefix: key.to_owned(), start: None, limit: 1, at: Some(at) }
    }
}

/// Returns the smallest string greater than all that start with `prefix`, or `None` if there is none.
pub(crate) fn beyond(prefix: &str) -> Option<String> {
    let mut beyond = prefix.to_owned();
    while let Some(last) = beyond.pop() {
        // Use a range to get the next character, since it skips the surrogate gap.
        if let Some(next) = (last..=char::MAX).nth(1) {
            beyond.push(next);
            return Some(beyond);
        }
    }
    None
}

/// The result of a range read.
#[derive(Clone, Debug, Default)]
pub struct RangeResult {
    /// The keys, in order.
    pub items: Vec<KeyValue>,
    /// The number of keys in the range beyond the limit.
    pub remaining: usize,
    /// The store's revision at the time of the read, even for historical reads.
    pub revision: Revision,
}

impl RangeResult {
    /// Drops the keys from `end` on.
    pub(crate) fn before(mut self, end: Option<&str>) -> Self {
        if let Some(first) = end.and_then(|end| self.items.iter().position(|kv| *kv.key >= *end)) {
            self.items.truncate(first);
            self.remaining = 0;
        }
        self
    }

    /// Returns the item with this key.
    pub(crate) fn into_value_of(self, key: &str) -> Option<KeyValue> {
        self.items.into_iter().find(|item| *item.key == *key)
    }
}

/// The result of [`Store::summarize`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RangeSummary {
    /// The number of keys.
    pub keys: usize,
    /// The revision that last wrote one of them, or 0 if none was written after the given revision.
    pub newest: Revision,
    /// The store's revision at the time of the read.
    pub revision: Revision,
}

/// A change to one key.
#[derive(Clone, Debug)]
pub struct Event {
    /// The revision of the change.
    pub revision: Revision,
    /// The key.
    pub key: Arc<str>,
    /// The new value, or `None` for a delete.
    pub value: Option<Bytes>,
    /// The previous value, or `None` if the key is new or the value was compacted. It may also be left out for a sink
    /// that does not want it ([`Sink::wants_previous`]).
    pub previous: Option<KeyValue>,
    /// The revision that created the key.
    pub create_revision: Revision,
}

/// The receiver of a watch's events.
///
/// Called in revision order, never concurrently. The embedded store calls it after the commit and before acknowledging
/// the write, so every sink has every acknowledged write. It must be fast and must not block.
pub trait Sink: Send + Sync + 'static {
    /// Receives changes, oldest first. All changes of one revision arrive in one call.
    fn apply(&self, events: &[Event]);

    /// Signals that all changes under the watch's prefix up to `revision` have been delivered.
    fn progress(&self, revision: Revision);

    /// Signals that the watch has ended for good, with the reason ([`Error::Compacted`], [`Error::Unavailable`], …).
    fn closed(&self, error: Error);

    /// Signals that the watch has ended with a panic, perhaps in the middle of [`Sink::apply`].
    fn panicked(&self) {
        self.closed(Error::Unavailable("the watch panicked".into()));
    }

    /// Returns whether the sink wants no more changes, so that a store may stop reading past ones for it.
    fn is_done(&self) -> bool {
        false
    }

    /// Returns whether the sink needs [`Event::previous`], which may cost a read from disk for each change. The answer
    /// must not change. Without it, the `create_revision` of a delete may be 0.
    fn wants_previous(&self) -> bool {
        true
    }
}

/// Keeps a watch open; dropping it ends the watch.
pub struct Watch(Option<Box<dyn FnOnce() + Send + Sync>>);

impl Watch {
    /// Creates a handle that calls `cancel` to end the watch.
    pub fn new(cancel: impl FnOnce() + Send + Sync + 'static) -> Self {
        Watch(Some(Box::new(cancel)))
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        if let Some(cancel) = self.0.take() {
            cancel();
        }
    }
}

/// A revisioned key-value store.
#[async_trait]
pub trait Store: Send + Sync + 'static {
    /// Writes a key if `expect` holds, and returns the new revision. With `ttl`, the key expires that long after this
    /// write (a later write resets it). Fails with [`Error::Conflict`], which carries the current value.
    ///
    /// A write that fails with [`Error::Timeout`] may have been applied, or may be applied later. etcd can also apply
    /// the write that exhausts its quota, and report [`Error::NoSpace`] for it.
    async fn put(&self, key: &str, value: Bytes, expect: Expect, ttl: Option<Duration>) -> Result<Revision, Error>;

    /// Writes a key like [`Store::put`], then once more for each value in `then`. Each value gets its own revision, and
    /// watches see them all. Returns the revisions in order. Backends use a single commit if they can; otherwise writes
    /// after the first may fail independently, and fewer revisions are returned.
    async fn put_series(
        &self,
        key: &str,
        value: Bytes,
        then: Vec<Bytes>,
        expect: Expect,
    ) -> Result<Vec<Revision>, Error> {
        let mut revision = self.put(key, value, expect, None).await?;
        let mut revisions = vec![revision];
        for value in then {
            let Ok(next) = self.put(key, value, Expect::Revision(revision), None).await else { break };
            revisions.push(next);
            revision = next;
        }
        Ok(revisions)
    }

    /// Deletes a key last written at `expected`; returns the revision of the delete.
    async fn delete(&self, key: &str, expected: Revision) -> Result<Revision, Error>;

    /// Reads a key, and the store's revision.
    async fn get(&self, key: &str) -> Result<(Option<KeyValue>, Revision), Error>;

    /// Reads a key as it was at a revision. Fails like [`Store::range`].
    async fn get_at(&self, key: &str, at: Revision) -> Result<Option<KeyValue>, Error> {
        Ok(self.range(Range::starting_with(key, at)).await?.into_value_of(key))
    }

    /// Reads a range. Fails with [`Error::Compacted`] or [`Error::FutureRevision`].
    async fn range(&self, range: Range) -> Result<RangeResult, Error>;

    /// Like [`Store::range`], but may stop early, so that the values take at most about `max_bytes`. It returns at least
    /// one key if there is one, and counts those that it leaves out as remaining.
    async fn range_within(&self, range: Range, _max_bytes: usize) -> Result<RangeResult, Error> {
        self.range(range).await
    }

    /// Like [`Store::range`], but may leave the values empty or encrypted.
    async fn range_keys(&self, range: Range) -> Result<RangeResult, Error> {
        self.range(range).await
    }

    /// Like [`Store::range_keys`], without the keys from `end` on. They may still count as remaining. An `end` needs
    /// [any ranges](crate::Guarantees::any_ranges).
    async fn range_keys_before(&self, range: Range, end: Option<&str>) -> Result<RangeResult, Error> {
        Ok(self.range_keys(range).await?.before(end))
    }

    /// Returns the revision that was current at a time, which must not be in the future. Fails with
    /// [`Error::Compacted`] if it is no longer retained, or [`Error::NoTimes`] if the store does not record write
    /// times.
    async fn revision_at(&self, _time: SystemTime) -> Result<Revision, Error> {
        Err(Error::NoTimes)
    }

    /// Returns the last revision of the commit that wrote a revision. A restore is one commit of many revisions, and the
    /// states between them were never current. After a compaction, the result may be later than that.
    async fn end_of_commit(&self, revision: Revision) -> Result<Revision, Error> {
        Ok(revision)
    }

    /// Returns the number of keys that start with `prefix`.
    async fn count(&self, prefix: &str) -> Result<usize, Error>;

    /// Starts to keep the sizes of groups of keys, unless it has begun: the first call defines the groups. Returns `None`
    /// if the store cannot.
    async fn key_groups(&self, _group_of: GroupOf) -> Result<Option<Arc<KeyGroups>>, Error> {
        Ok(None)
    }

    /// Feeds `sink` every change after revision `after` to keys that start with `prefix`, in order and exactly once.
    /// Fails with [`Error::Compacted`] if that history is gone.
    async fn watch(&self, prefix: &str, after: Revision, sink: Arc<dyn Sink>) -> Result<Watch, Error>;

    /// Returns the store's revision from a quorum read.
    async fn revision(&self) -> Result<Revision, Error>;

    /// Returns the revision delivered to every sink, if the store knows it locally (as the embedded one does).
    /// Consistent reads then need not wait. While there is one, gets and ranges must show no write that a sink lacks.
    fn delivered_revision(&self) -> Option<Revision> {
        None
    }

    /// Returns what the store guarantees. A remote store knows that once it has answered a request.
    fn guarantees(&self) -> crate::Guarantees {
        crate::Guarantees::LOCAL
    }

    /// Returns the gate that restores pass, if the store can be restored while it is open.
    fn restore_gate(&self) -> Option<RestoreGate> {
        None
    }

    /// Requests a prompt [`Sink::progress`] on the watches of this prefix (etcd's RequestProgress).
    async fn request_progress(&self, prefix: &str) -> Result<(), Error>;

    /// Returns whether the store has ever answered a progress request. etcd's gRPC proxy drops them, and a cache that
    /// waits in vain behind it may well be current.
    fn answers_progress(&self) -> bool {
        false
    }

    /// Returns whether [`Store::range`] uses etcd's `RangeStream`.
    fn streams_ranges(&self) -> bool {
        false
    }

    /// Returns whether [`Store::request_progress`] would take many messages for a watch that is complete up to `after`.
    fn is_progress_costly(&self, _after: Revision) -> bool {
        false
    }

    /// Summarizes the keys that start with `prefix` in one quorum read, without their values. Returns `None` if the
    /// store cannot.
    async fn summarize(&self, _prefix: &str, _after: Revision) -> Result<Option<RangeSummary>, Error> {
        Ok(None)
    }

    /// Returns how often a watch cache should be compared with the store, if the store's watches can lose events.
    fn cache_check_interval(&self) -> Option<Duration> {
        None
    }

    /// Returns the current epoch. Revisions from different epochs cannot be compared.
    fn epoch(&self) -> crate::Epoch {
        crate::Epoch::default()
    }

    /// Returns whether rewriting a key with the same value would change its stored form (an old encryption key). If so,
    /// even a no-op update must be written.
    async fn is_stale(&self, _key: &str) -> Result<bool, Error> {
        Ok(false)
    }

    /// Returns whether a value that was read earlier may have become unreadable without a write, because the encryption
    /// keys were replaced.
    fn has_new_keys(&self) -> bool {
        false
    }

    /// Returns whether the store refuses every write. Work that only writes need not begin then.
    fn is_read_only(&self) -> bool {
        false
    }

    /// Discards history before `revision`. Keys keep their last value at or before it.
    async fn compact(&self, revision: Revision) -> Result<(), Error>;

    /// Returns the oldest readable revision.
    async fn compacted_revision(&self) -> Result<Revision, Error>;

    /// Returns the newest compaction that the store knows of without asking, or 0. A remote store may be further.
    fn known_compaction(&self) -> Revision {
        0
    }

    /// Checks that the store is responsive, which a full one is. The error is meant for the operator.
    async fn health(&self) -> Result<(), Error>;

    /// Returns what the store already knows about its condition, without waiting.
    fn status(&self) -> StoreStatus {
        StoreStatus::default()
    }

    /// Waits until the store fails permanently, and returns the reason. Recovery requires a process restart.
    async fn failed(&self) -> Error {
        std::future::pending().await
    }

    /// Returns the size on disk, in bytes.
    async fn size(&self) -> Result<u64, Error>;

    /// Probes the members of etcd that the flags do not list, and returns their addresses. Returns `None` if the store
    /// does not name its members.
    async fn unlisted_members(&self) -> Result<Option<Vec<(String, crate::MemberHealth)>>, Error> {
        Ok(None)
    }

    /// Returns a reader for each member that has its own copy of the data, including those that cannot be reached.
    async fn member_readers(&self) -> Result<Vec<Box<dyn crate::MemberReader>>, Error> {
        Ok(Vec::new())
    }

    /// Returns the alarms that etcd has raised, such as that of its quota. Other stores have none.
    async fn alarms(&self) -> Result<Vec<String>, Error> {
        Ok(Vec::new())
    }

    /// Returns the size in bytes at which the store refuses writes, if it tells. etcd does since 3.6.
    async fn quota(&self) -> Result<Option<u64>, Error> {
        Ok(None)
    }

    /// Stops accepting writes, finishes those in progress, and closes watches.
    async fn close(&self);
}
