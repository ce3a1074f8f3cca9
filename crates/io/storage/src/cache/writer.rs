//! The cache's single writer, which decodes and publishes events from the store.

use std::{
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    sync::{Arc, atomic::AtomicBool},
    thread,
    time::Instant,
};

use apimachinery::compatibility;
use bytes::Bytes;
use platform::capacity;
use tokio::sync::{Notify, watch};

use super::{
    CacheOptions,
    change::Change,
    compression::Backlog,
    encodings::{FormBudget, FormId},
    metrics::{Counters, Latencies},
    object::{Broken, CacheEntry, Decode, DecodeError, Decoded, Object, ReadFailure},
    past::PastSnapshots,
    snapshot::{Snapshot, Tree},
    sync::{AtomicU64, Mutex, Ordering, RwLock},
    window::{Log, Window, remove_duplicates},
};
use crate::{Epoch, Error, Event, KeyValue, Revision, Sink};

/// The maximum number of tasks woken on the store's own thread.
const FEW: usize = 16;
/// The most changes that are inserted while readers wait. More go into a copy of the tree, which costs more in all.
const IN_PLACE: usize = 16;
/// The fewest values that are worth a thread of their own to decode.
const DECODE_SHARE: usize = 250;
/// The same for a watch's events, in bytes. etcd sends a backlog in fragments that hold only dozens of large values.
const DECODE_SHARE_BYTES: usize = 512 << 10;

/// The key of each event, and its decoded value unless it is a deletion.
type Entries = Vec<(Arc<str>, Option<CacheEntry>)>;

/// Returns how many of so many values one thread decodes.
pub(super) fn decode_share(values: usize) -> usize {
    values.div_ceil((values / DECODE_SHARE).clamp(1, capacity::cpus()))
}

/// The state of a cache's connection to its store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// The initial list has not completed, or the one that follows [`Shared::invalidate`].
    Starting,
    /// Fed by a watch.
    Live,
    /// A snapshot exists, but receives no updates.
    Detached,
    /// Permanently stopped.
    Stopped,
}

/// State shared by the cache's components.
pub(super) struct Shared {
    pub(super) prefix: String,
    pub(super) decode: Arc<dyn Decode>,
    pub(super) decodes_concurrently: AtomicBool,
    pub(super) detects_inconsistency: AtomicBool,
    /// Whether a read has waited long for a revision, and none has been served promptly since.
    pub(super) is_lagging: AtomicBool,
    pub(super) options: CacheOptions,
    /// The latest snapshot. Its changes are in the window by the time its revision is visible.
    latest: RwLock<Snapshot>,
    /// The latest snapshot's revision.
    revision: AtomicU64,
    /// The revision of the last list.
    pub(super) listed_at: AtomicU64,
    pub(super) window: Window,
    pub(super) past: PastSnapshots,
    /// Notified when `latest` advances. Only reads waiting for a revision listen.
    pub(super) fresh: Notify,
    pub(super) phase: watch::Sender<Phase>,
    /// Whether lists wait for the load in progress, instead of reading a second copy of the objects from the store.
    pub(super) lists_await_load: watch::Sender<bool>,
    pub(super) forms: FormBudget,
    pub(super) backlog: Backlog,
    pub(super) counters: Counters,
    pub(super) latencies: Option<Box<Latencies>>,
    /// Updated logs awaiting a bulk wakeup.
    to_wake: Mutex<Vec<Arc<Log>>>,
    many: Notify,
    /// The store's epoch that the latest snapshot belongs to.
    epoch: Mutex<Epoch>,
    /// The lock held while publishing. The number distinguishes the current feed from replaced ones.
    writer: Mutex<u64>,
}

impl Shared {
    pub(super) fn new(prefix: String, decode: Arc<dyn Decode>, options: CacheOptions) -> Self {
        let tree = Arc::new(Tree::new(&options.indexed, options.labels_from));
        Shared {
            prefix,
            decode,
            decodes_concurrently: AtomicBool::new(false),
            detects_inconsistency: AtomicBool::new(false),
            is_lagging: AtomicBool::new(false),
            latest: RwLock::new(Snapshot::new(0, tree)),
            revision: AtomicU64::new(0),
            listed_at: AtomicU64::new(0),
            window: Window::new(0, options.window),
            past: PastSnapshots::default(),
            fresh: Notify::new(),
            phase: watch::Sender::new(Phase::Starting),
            lists_await_load: watch::Sender::new(false),
            forms: FormBudget::new(options.form_bytes),
            backlog: Backlog::default(),
            counters: Counters::default(),
            latencies: compatibility::Change::LatencyMetrics.applies().then(Box::default),
            to_wake: Mutex::default(),
            many: Notify::new(),
            epoch: Mutex::default(),
            writer: Mutex::new(0),
            options,
        }
    }

    /// Installs a newly listed state and ends all watchers, since they cannot know what happened in between.
    pub(super) fn replace(&self, snapshot: Snapshot) {
        let mut feed = self.writer.lock();
        if *self.phase.borrow() == Phase::Stopped {
            return;
        }
        *feed += 1;
        let ended = match self.revision() {
            0 => self.window.begin(snapshot.revision()),
            _ => self.window.reset(snapshot.revision()),
        };
        let bytes = snapshot.tree().bytes();
        self.listed_at.store(snapshot.revision(), Ordering::SeqCst);
        self.publish(snapshot);
        self.backlog.add_all(bytes);
        self.wake(ended);
    }

    /// Returns the store's epoch that the latest snapshot belongs to. If it is over, the snapshot is void.
    pub(super) fn epoch(&self) -> Epoch {
        self.epoch.lock().clone()
    }

    /// Records the epoch of the snapshot that was just installed.
    pub(super) fn set_epoch(&self, epoch: Epoch) {
        *self.epoch.lock() = epoch;
    }

    /// Ends all watchers and stops serving until the next list, because the cached state cannot be trusted.
    pub(super) fn invalidate(&self) {
        self.invalidate_locked(&mut self.writer.lock());
    }

    fn invalidate_locked(&self, feed: &mut u64) {
        if *self.phase.borrow() == Phase::Stopped {
            return;
        }
        *feed += 1;
        self.enter(Phase::Starting);
        // The bulk wakeup task may have panicked.
        self.wake_now(&self.window.reset(self.revision()));
    }

    /// Ends all watchers, so that their clients can resume on a server that has a feed.
    pub(super) fn interrupt(&self) {
        let _feed = self.writer.lock();
        self.wake(self.window.interrupt());
    }

    /// Creates a feed for a new store watch. Earlier feeds are ignored from now on.
    pub(super) fn feed(self: &Arc<Self>) -> Arc<Feed> {
        let mut feed = self.writer.lock();
        *feed += 1;
        Arc::new(Feed { number: *feed, shared: self.clone(), closed: watch::Sender::new(None) })
    }

    /// Ends all watchers and reads.
    pub(super) fn stop(&self) {
        let mut feed = self.writer.lock();
        *feed += 1;
        self.phase.send_replace(Phase::Stopped);
        // The bulk wakeup task no longer runs.
        self.wake_now(&self.window.reset(Revision::MAX));
        self.wake_now(&std::mem::take(&mut *self.to_wake.lock()));
    }

    /// Frees the objects of a stopped cache, which an old resource table or a paused watch may hold for long.
    pub(super) fn free(&self) {
        self.publish(Snapshot::freed(self.revision()));
        self.past.clear();
    }

    /// Decodes a stored value. An undecodable value becomes a broken entry.
    pub(super) fn entry(
        &self,
        key: Arc<str>,
        value: &Bytes,
        revision: Revision,
        create_revision: Revision,
    ) -> CacheEntry {
        let decoded = caught(|| self.decode.decode(&key, value, revision));
        self.entry_from(decoded, key, value, revision, create_revision)
    }

    /// Like [`Shared::entry`], for the value of a watch event.
    fn entry_of_event(&self, key: Arc<str>, value: &Bytes, event: &Event) -> CacheEntry {
        let previous = || {
            let previous = self.latest.read().get(&key)?.object()?.clone();
            Some(previous.json())
        };
        let (decoded, protobuf) = match caught(|| self.decode.decode_event(&key, value, event.revision, &previous)) {
            Ok((decoded, protobuf)) => (Ok(decoded), protobuf),
            Err(error) => (Err(error), None),
        };
        let entry = self.entry_from(decoded, key, value, event.revision, event.create_revision);
        if let (Some(object), Some(protobuf)) = (entry.object(), protobuf) {
            self.forms.keep_recent(object, FormId::PROTOBUF, &protobuf);
        }
        entry
    }

    fn entry_from(
        &self,
        decoded: Result<Decoded, DecodeError>,
        key: Arc<str>,
        value: &Bytes,
        revision: Revision,
        create_revision: Revision,
    ) -> CacheEntry {
        match decoded {
            Ok(decoded) => {
                let namespaced = self.options.namespaced;
                CacheEntry::Object(Arc::new(Object::new(key, revision, create_revision, namespaced, decoded)))
            }
            Err(error) => {
                self.counters.broken.add(1);
                let failure = ReadFailure::of(value);
                CacheEntry::Broken(Arc::new(Broken { key, revision, create_revision, error, failure }))
            }
        }
    }

    /// Calls [`Shared::entry`] for a result of a range read.
    pub(super) fn entry_of(&self, kv: KeyValue) -> CacheEntry {
        self.entry(kv.key, &kv.value, kv.mod_revision, kv.create_revision)
    }

    /// Moves to another phase, unless the cache is stopped.
    pub(super) fn enter(&self, next: Phase) {
        self.phase.send_if_modified(|phase| {
            let moves = !matches!(phase, Phase::Stopped);
            if moves {
                *phase = next;
            }
            moves
        });
    }

    /// Returns the latest snapshot.
    pub(super) fn latest(&self) -> Snapshot {
        self.latest.read().clone()
    }

    /// Returns the latest snapshot's revision. Faster than [`Shared::latest`], and does not share the writer's tree.
    pub(super) fn revision(&self) -> Revision {
        self.revision.load(Ordering::SeqCst)
    }

    fn apply(self: &Arc<Self>, events: &[Event]) {
        // A feed that starts where a list ended may repeat changes already in the list.
        let known = self.revision();
        let events = &events[events.partition_point(|event| event.revision <= known)..];
        let Some(newest) = events.last().map(|event| event.revision) else { return };
        let entries = self.decode_batch(events);
        let now = Instant::now();
        let mut copy = (events.len() > super::sync::few(IN_PLACE)).then(|| self.latest());
        let (changes, mut latest);
        if let Some(copy) = &mut copy {
            changes = insert(copy, events, entries, now);
            latest = self.latest.write();
            // The old tree is freed after the lock is released.
            std::mem::swap(&mut *latest, copy);
        } else {
            latest = self.latest.write();
            changes = insert(&mut latest, events, entries, now);
        }
        let is_broken = |entry: &Option<CacheEntry>| matches!(entry, Some(CacheEntry::Broken(_)));
        let lost = changes.iter().any(|change| is_broken(&change.previous) && !is_broken(&change.current));
        // When an unreadable object is deleted or replaced, it is unknown which watchers had it, so all must relist.
        let news = if lost { self.window.reset(newest) } else { self.window.append(&changes) };
        self.revision.store(newest, Ordering::SeqCst);
        let volume = (latest.len(), latest.tree().bytes());
        drop(latest);
        self.window.evict(now);
        self.backlog.add(changes.iter().map(|change| change.key.clone()), volume);
        self.counters.changes.add(changes.len());
        self.fresh.notify_waiters();
        self.wake(news);
    }

    /// Decodes the events in order, on several threads if they are many or large and the cache may.
    fn decode_batch(self: &Arc<Self>, events: &[Event]) -> Entries {
        if !self.decodes_concurrently.load(Ordering::Relaxed) {
            return self.decode_all(events);
        }
        let bytes: usize = events.iter().filter_map(|event| event.value.as_ref()).map(Bytes::len).sum();
        let by_size = events.len().div_ceil((bytes / DECODE_SHARE_BYTES).clamp(1, capacity::cpus()));
        let (own, rest) = events.split_at(decode_share(events.len()).min(by_size));
        let start = |part: &[Event]| {
            let (shared, part) = (self.clone(), part.to_vec());
            server_local::spawn(thread::Builder::new().name("watch-decode".into()), move || shared.decode_all(&part))
        };
        let helpers: Vec<_> = rest.chunks(own.len()).map(|part| (part, start(part))).collect();
        let mut entries = self.decode_all(own);
        for (part, helper) in helpers {
            // The system may have no thread to spare.
            entries.extend(helper.ok().and_then(|helper| helper.join().ok()).unwrap_or_else(|| self.decode_all(part)));
        }
        entries
    }

    /// Decodes the events into entries, reusing existing keys so that versions share one copy.
    fn decode_all(&self, events: &[Event]) -> Entries {
        let keys: Vec<Arc<str>> = {
            let latest = self.latest.read();
            events.iter().map(|event| latest.tree().shared_key(&event.key)).collect()
        };
        let entry = |(event, key): (&Event, Arc<str>)| {
            let entry = event.value.as_ref().map(|value| self.entry_of_event(key.clone(), value, event));
            (key, entry)
        };
        events.iter().zip(keys).map(entry).collect()
    }

    fn publish(&self, snapshot: Snapshot) {
        let revision = snapshot.revision();
        let old = std::mem::replace(&mut *self.latest.write(), snapshot);
        self.revision.store(revision, Ordering::SeqCst);
        drop(old);
        self.fresh.notify_waiters();
    }

    /// Wakes the waiters of these logs: inline if there are few, otherwise through [`Shared::wake_many`], because the
    /// store is blocked.
    fn wake(&self, mut logs: Vec<Arc<Log>>) {
        remove_duplicates(&mut logs);
        let waiting: usize = logs.iter().map(|log| log.waiters.waiting()).sum();
        if waiting <= super::sync::few(FEW) {
            self.wake_now(&logs);
            return;
        }
        let mut to_wake = self.to_wake.lock();
        if to_wake.len() + logs.len() > to_wake.capacity() {
            remove_duplicates(&mut to_wake);
        }
        to_wake.extend(logs);
        drop(to_wake);
        self.many.notify_one();
    }

    /// Waits for a bulk wakeup and performs it off the store's thread. Returns the number of tasks woken.
    pub(super) async fn wake_many(&self) -> usize {
        self.many.notified().await;
        let logs = std::mem::take(&mut *self.to_wake.lock());
        self.wake_now(&logs)
    }

    fn wake_now(&self, logs: &[Arc<Log>]) -> usize {
        let woken = logs.iter().map(|log| log.waiters.wake()).sum();
        self.counters.wakeups.add(woken);
        woken
    }
}

/// Runs a decoder, and turns its panic into an error.
fn caught<T>(decode: impl FnOnce() -> Result<T, DecodeError>) -> Result<T, DecodeError> {
    catch_unwind(AssertUnwindSafe(decode)).unwrap_or_else(|_| Err(DecodeError("the decoder panicked".into())))
}

/// Advances a snapshot by events, and returns their changes.
fn insert(snapshot: &mut Snapshot, events: &[Event], entries: Entries, now: Instant) -> Vec<Arc<Change>> {
    let Some(newest) = events.last() else { return Vec::new() };
    let tree = snapshot.advance(newest.revision);
    let mut changes = Vec::with_capacity(events.len());
    for (event, (key, current)) in events.iter().zip(entries) {
        let previous = tree.set(&key, current.clone());
        if current.is_some() || previous.is_some() {
            changes.push(Arc::new(Change::new(event.revision, now, key, current, previous)));
        }
    }
    changes
}

/// The sink of one store watch.
pub(super) struct Feed {
    number: u64,
    shared: Arc<Shared>,
    closed: watch::Sender<Option<FeedEnd>>,
}

#[derive(Clone)]
enum FeedEnd {
    Closed(Error),
    Panicked,
}

impl Feed {
    /// Marks the cache as fed, unless the watch has ended already.
    pub(super) fn attach(&self) {
        let _feed = self.shared.writer.lock();
        match *self.closed.borrow() {
            None => self.shared.enter(Phase::Live),
            Some(FeedEnd::Closed(_)) => self.shared.enter(Phase::Detached),
            Some(FeedEnd::Panicked) => {}
        }
    }

    /// Waits until the watch ends and returns the reason. If the watch has panicked, so does the caller's task.
    pub(super) async fn closed(&self) -> Error {
        let mut closed = self.closed.subscribe();
        let end = closed.wait_for(Option::is_some).await.map(|end| end.clone());
        match end.ok().flatten() {
            Some(FeedEnd::Closed(error)) => error,
            Some(FeedEnd::Panicked) => resume_unwind(Box::new("its watch of the store panicked")),
            None => Error::Closed,
        }
    }
}

impl Sink for Feed {
    fn apply(&self, events: &[Event]) {
        let feed = self.shared.writer.lock();
        if *feed == self.number {
            self.shared.apply(events);
        }
    }

    fn progress(&self, revision: Revision) {
        let feed = self.shared.writer.lock();
        if *feed != self.number {
            return;
        }
        self.shared.counters.bookmarks.add(1);
        if revision > self.shared.revision() {
            self.shared.latest.write().advance(revision);
            self.shared.revision.store(revision, Ordering::SeqCst);
            self.shared.fresh.notify_waiters();
        }
    }

    fn closed(&self, error: Error) {
        let feed = self.shared.writer.lock();
        if *feed == self.number && !self.shared.epoch().is_over() {
            self.shared.enter(Phase::Detached);
        }
        if !matches!(*self.closed.borrow(), Some(FeedEnd::Panicked)) {
            self.closed.send_replace(Some(FeedEnd::Closed(error)));
        }
    }

    /// A batch may be half applied, so the cache stops serving before the embedded store acknowledges the write.
    fn panicked(&self) {
        let mut feed = self.shared.writer.lock();
        if *feed == self.number {
            self.shared.invalidate_locked(&mut feed);
        }
        self.closed.send_replace(Some(FeedEnd::Panicked));
    }

    /// The cache has them.
    fn wants_previous(&self) -> bool {
        false
    }
}
