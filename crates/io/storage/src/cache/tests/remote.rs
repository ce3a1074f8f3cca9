//! A simulated remote store: it cannot report its delivered revision, may lag, and loses watches.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use async_trait::async_trait;
use parking_lot::Mutex;

use super::*;
use crate::{Epoch, Error, Event, Guarantees, KeyValue, MemberReader, Range, RangeResult, Sink, Watch};

pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(300);

pub(super) struct Remote {
    pub(super) memory: Arc<Memory>,
    guarantees: Guarantees,
    link: Arc<Mutex<Link>>,
    epoch: Mutex<Epoch>,
    refuse_ranges: AtomicBool,
    refuse_watches: AtomicBool,
    pub(super) ranges_panic: AtomicBool,
    /// Whether progress requests get no answer, as behind etcd's gRPC proxy.
    pub(super) drops_progress: AtomicBool,
    /// The bytes in the values of each range of keys.
    pub(super) key_ranges: Mutex<Vec<usize>>,
    /// The keys in those ranges, including the ones beyond their limits.
    pub(super) visited_keys: AtomicUsize,
    /// The first one answers ranges of keys.
    pub(super) members: Mutex<Vec<Condition>>,
    /// The numbers of revision requests, progress requests and gets.
    pub(super) questions: [AtomicUsize; 3],
}

/// The state of one member.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Condition {
    Intact,
    Lacks(&'static str),
    Down,
}

impl Condition {
    fn answer(self, mut page: RangeResult) -> Result<RangeResult, Error> {
        match self {
            Condition::Intact => {}
            Condition::Lacks(name) => page.items.retain(|kv| !kv.key.ends_with(name)),
            Condition::Down => return Err(Error::Unavailable("down".into())),
        }
        Ok(page)
    }
}

struct Member(Arc<Memory>, Condition);

#[async_trait]
impl MemberReader for Member {
    fn address(&self) -> &'static str {
        "member"
    }

    async fn range_keys_before(&self, range: Range, end: Option<&str>) -> Result<RangeResult, Error> {
        self.1.answer(self.0.range(range).await?.before(end))
    }
}

#[derive(Default)]
struct Link {
    holding: bool,
    held: Vec<(Arc<dyn Sink>, Vec<Event>)>,
    sinks: Vec<Arc<dyn Sink>>,
}

/// A sink that forwards or holds back the memory store's events.
struct Relay {
    link: Arc<Mutex<Link>>,
    to: Arc<dyn Sink>,
}

impl Sink for Relay {
    fn apply(&self, events: &[Event]) {
        let mut link = self.link.lock();
        if link.holding {
            link.held.push((self.to.clone(), events.to_vec()));
        } else {
            self.to.apply(events);
        }
    }

    fn progress(&self, revision: Revision) {
        if !self.link.lock().holding {
            self.to.progress(revision);
        }
    }

    fn closed(&self, error: Error) {
        self.to.closed(error);
    }
}

impl Remote {
    pub(super) fn new() -> Arc<Remote> {
        Remote::with(Guarantees::ETCD)
    }

    pub(super) fn with(guarantees: Guarantees) -> Arc<Remote> {
        Arc::new(Remote {
            guarantees,
            memory: Memory::new(),
            link: Arc::default(),
            epoch: Mutex::new(Epoch::starting_at(0)),
            refuse_ranges: AtomicBool::new(false),
            refuse_watches: AtomicBool::new(false),
            ranges_panic: AtomicBool::new(false),
            drops_progress: AtomicBool::new(false),
            key_ranges: Mutex::default(),
            visited_keys: AtomicUsize::new(0),
            members: Mutex::new(vec![Condition::Intact]),
            questions: Default::default(),
        })
    }

    /// Delivers nothing until [`Remote::release`].
    pub(super) fn hold(&self) {
        self.link.lock().holding = true;
    }

    pub(super) fn release(&self) {
        let mut link = self.link.lock();
        link.holding = false;
        link.held.drain(..).for_each(|(sink, events)| sink.apply(&events));
    }

    pub(super) fn lose_held(&self) {
        self.link.lock().held.clear();
    }

    /// Ends all watches, discarding held events.
    pub(super) fn cut(&self, error: Error) {
        let mut link = self.link.lock();
        link.held.clear();
        link.holding = false;
        link.sinks.drain(..).for_each(|sink| sink.closed(error.clone()));
    }

    /// Ends the epoch, and begins one at this revision.
    pub(super) fn rewind(&self, start: Revision) {
        std::mem::replace(&mut *self.epoch.lock(), Epoch::starting_at(start)).end();
    }

    pub(super) fn refuse_ranges(&self, refuse: bool) {
        self.refuse_ranges.store(refuse, Ordering::SeqCst);
    }

    pub(super) fn refuse_watches(&self, refuse: bool) {
        self.refuse_watches.store(refuse, Ordering::SeqCst);
    }
}

#[async_trait]
impl Store for Remote {
    async fn put(&self, key: &str, value: Bytes, expect: Expect, ttl: Option<Duration>) -> Result<Revision, Error> {
        self.memory.put(key, value, expect, ttl).await
    }

    async fn delete(&self, key: &str, expected: Revision) -> Result<Revision, Error> {
        self.memory.delete(key, expected).await
    }

    async fn get(&self, key: &str) -> Result<(Option<KeyValue>, Revision), Error> {
        self.questions[2].fetch_add(1, Ordering::SeqCst);
        tokio::task::yield_now().await;
        let (found, revision) = self.memory.get(key).await?;
        let is_stale = found.is_none() && !self.guarantees.current_revisions;
        Ok((found, if is_stale { 0 } else { revision }))
    }

    async fn get_at(&self, key: &str, at: Revision) -> Result<Option<KeyValue>, Error> {
        self.memory.get_at(key, at).await
    }

    async fn range(&self, range: Range) -> Result<RangeResult, Error> {
        assert!(!self.ranges_panic.load(Ordering::SeqCst), "injected");
        assert!(range.prefix.ends_with('/'), "kine takes every range for a directory");
        if self.refuse_ranges.load(Ordering::SeqCst) {
            return Err(Error::Unavailable("refused".into()));
        }
        self.memory.range(range).await
    }

    async fn range_keys_before(&self, range: Range, end: Option<&str>) -> Result<RangeResult, Error> {
        assert!(end.is_none() || self.guarantees.any_ranges, "kine takes every range for a directory");
        let mut page = self.range(Range { limit: 0, ..range }).await?.before(end);
        self.visited_keys.fetch_add(page.items.len(), Ordering::SeqCst);
        page.remaining = page.items.len().saturating_sub(range.limit);
        page.items.truncate(range.limit);
        self.key_ranges.lock().push(page.items.iter().map(|kv| kv.value.len()).sum());
        self.members.lock()[0].answer(page)
    }

    async fn member_readers(&self) -> Result<Vec<Box<dyn MemberReader>>, Error> {
        let reader = |condition: &Condition| Box::new(Member(self.memory.clone(), *condition)) as Box<dyn MemberReader>;
        Ok(self.members.lock().iter().map(reader).collect())
    }

    fn guarantees(&self) -> Guarantees {
        self.guarantees
    }

    fn cache_check_interval(&self) -> Option<Duration> {
        Some(CHECK_INTERVAL)
    }

    async fn count(&self, prefix: &str) -> Result<usize, Error> {
        self.memory.count(prefix).await
    }

    async fn watch(&self, prefix: &str, after: Revision, sink: Arc<dyn Sink>) -> Result<Watch, Error> {
        if self.refuse_watches.load(Ordering::SeqCst) {
            return Err(Error::Unavailable("refused".into()));
        }
        let relay = Arc::new(Relay { link: self.link.clone(), to: sink.clone() });
        let watch = self.memory.watch(prefix, after, relay).await?;
        self.link.lock().sinks.push(sink);
        Ok(watch)
    }

    async fn revision(&self) -> Result<Revision, Error> {
        self.questions[0].fetch_add(1, Ordering::SeqCst);
        tokio::time::sleep(Duration::from_millis(5)).await;
        if self.guarantees.current_revisions { self.memory.revision().await } else { Ok(0) }
    }

    async fn request_progress(&self, prefix: &str) -> Result<(), Error> {
        self.questions[1].fetch_add(1, Ordering::SeqCst);
        if self.answers_progress() { self.memory.request_progress(prefix).await } else { Ok(()) }
    }

    fn answers_progress(&self) -> bool {
        !self.drops_progress.load(Ordering::SeqCst)
    }

    fn epoch(&self) -> Epoch {
        self.epoch.lock().clone()
    }

    async fn compact(&self, revision: Revision) -> Result<(), Error> {
        self.memory.compact(revision).await
    }

    async fn compacted_revision(&self) -> Result<Revision, Error> {
        self.memory.compacted_revision().await
    }

    async fn health(&self) -> Result<(), Error> {
        self.memory.health().await
    }

    async fn size(&self) -> Result<u64, Error> {
        self.memory.size().await
    }

    async fn close(&self) {
        self.memory.close().await;
    }
}
