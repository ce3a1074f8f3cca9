//! The window: recent changes in order, shared by all watchers.
//!
//! A watcher holds a position, not a queue. Watchers of one key, namespace, field value or label read a side log of
//! only those changes, so other changes neither wake them nor make them fall behind. A side log exists only while it
//! has readers.

use std::{
    collections::{HashMap, HashSet, VecDeque},
    sync::Arc,
    task::Context,
    time::{Duration, Instant},
};

use platform::capacity;

use super::{
    budget::{self, Share},
    change::Change,
    index::Term,
    object::CacheEntry,
    sync::{AtomicUsize, Ordering, RwLock},
    term_map::TermMap,
    unsent,
    wakers::WaitList,
};
use crate::Revision;

/// The number of recent changes that keep their encoded frames, with the least memory.
const HOT: usize = 256;
/// The size limit for those frames, in bytes per form.
const HOT_BYTES: usize = 4 << 20;
/// The size of objects at which a watcher's batch ends, in bytes. A stalled watcher keeps its batch alive.
pub(super) const BATCH_BYTES: usize = 256 << 10;

/// Limits on the history that the window retains.
#[derive(Clone, Copy, Debug)]
pub struct WindowLimits {
    /// The number of changes kept regardless of age (still subject to `max_bytes`, except for the last).
    pub min_changes: usize,
    /// The maximum number of changes.
    pub max_changes: usize,
    /// The maximum size of objects retained only by the window, in bytes.
    pub max_bytes: usize,
    /// Changes beyond `min_changes` are dropped at this age.
    pub max_age: Duration,
}

impl Default for WindowLimits {
    fn default() -> Self {
        WindowLimits {
            min_changes: 100,
            max_changes: 100 * 1024,
            max_bytes: capacity::by_memory(32 << 20),
            max_age: Duration::from_secs(180),
        }
    }
}

/// Which changes a log holds.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Scope {
    All,
    /// Keys directly below this prefix, which ends in `/`.
    Parent(Arc<str>),
    Key(Arc<str>),
    /// The term holds before or after the change, and the key is directly below the prefix, unless that is empty.
    Term(Arc<str>, Term),
}

impl Scope {
    /// Returns whether an entry is in this scope.
    pub(super) fn admits(&self, key: &str, entry: Option<&CacheEntry>) -> bool {
        match self {
            Scope::All => true,
            Scope::Parent(parent) => parent_of(key) == &**parent,
            Scope::Key(k) => key == &**k,
            Scope::Term(parent, term) => {
                (parent.is_empty() || parent_of(key) == &**parent)
                    && entry.and_then(CacheEntry::object).is_some_and(|object| term.holds(object))
            }
        }
    }

    /// Returns the scope of a term in all namespaces.
    pub(super) fn anywhere(term: Term) -> Self {
        Scope::Term(Arc::default(), term)
    }

    /// Returns the scopes of a change's key, its parent and these fields, each once.
    pub(super) fn all_of(change: &Change, fields: &[usize]) -> Vec<Scope> {
        let mut scopes = vec![Scope::Parent(parent_of(&change.key).into()), Scope::Key(change.key.clone())];
        for object in [&change.previous, &change.current].into_iter().flatten().filter_map(CacheEntry::object) {
            for field in fields {
                let scope = Scope::anywhere(Term::Field(*field, object.field(*field).into()));
                if !scopes.contains(&scope) {
                    scopes.push(scope);
                }
            }
        }
        scopes
    }

    /// Returns whether a change begins or ends in this scope.
    pub(super) fn admits_change(&self, change: &Change) -> bool {
        self.admits(&change.key, change.current.as_ref()) || self.admits(&change.key, change.previous.as_ref())
    }
}

/// Returns the key up to and including its last `/`.
pub(super) fn parent_of(key: &str) -> &str {
    &key[..key.rfind('/').map_or(0, |i| i + 1)]
}

/// The changes of one scope and the tasks waiting for more.
pub(super) struct Log {
    pub(super) scope: Scope,
    changes: RwLock<Changes>,
    pub(super) waiters: WaitList,
    /// The number of watchers reading this log. Modified only under the window's lock.
    users: AtomicUsize,
}

/// The initial position, high enough that a log can be backfilled.
const FIRST_POSITION: u64 = 1 << 48;

struct Changes {
    list: VecDeque<Arc<Change>>,
    /// The position of the first change in `list`.
    first: u64,
    /// The revision after which this log has every change still in the window.
    since: Revision,
    /// Whether a window reset has ended this log.
    ended: bool,
}

/// The result of reading at a watcher's position.
pub(super) enum Found {
    /// The number of changes read. 0 means the watcher must wait.
    Read(usize),
    /// The position has fallen out of the window.
    Behind,
    /// The window was reset.
    Ended,
}

impl Log {
    fn new(scope: Scope, since: Revision) -> Self {
        let changes = Changes { list: VecDeque::new(), first: FIRST_POSITION, since, ended: false };
        Log { scope, changes: RwLock::new(changes), waiters: WaitList::default(), users: AtomicUsize::new(0) }
    }

    /// Reads a batch of up to `limit` changes from `position`, and the rest of the last one's revision, and advances
    /// the position.
    fn read(&self, position: &mut u64, limit: usize, into: &mut VecDeque<Arc<Change>>) -> Found {
        let changes = self.changes.read();
        if *position < changes.first {
            return if changes.ended { Found::Ended } else { Found::Behind };
        }
        let from = (*position - changes.first) as usize;
        let before = into.len();
        let mut later = changes.list.range(from.min(changes.list.len())..);
        let mut bytes = 0;
        for change in later.by_ref().take(limit) {
            into.push_back(change.clone());
            bytes += change.weight() + change.frame_size();
            if bytes >= BATCH_BYTES {
                break;
            }
        }
        let last = into.back().map(|change| change.revision);
        into.extend(later.take_while(|change| Some(change.revision) == last).cloned());
        let read = into.len() - before;
        *position += read as u64;
        if read == 0 && changes.ended { Found::Ended } else { Found::Read(read) }
    }

    /// Returns the position of the first change after `revision`.
    fn position_after(&self, revision: Revision) -> u64 {
        let changes = self.changes.read();
        changes.first + changes.list.partition_point(|c| c.revision <= revision) as u64
    }

    /// Backfills a side log with the changes in `main` after `revision`.
    fn complete(&self, main: &Changes, revision: Revision) {
        let mut changes = self.changes.write();
        // Later changes are appended as they arrive.
        let revision = main.list.back().map_or(main.since, |newest| newest.revision).min(revision);
        if revision >= changes.since {
            return;
        }
        let range = |revision| main.list.partition_point(|c| c.revision <= revision);
        let missing = main.list.range(range(revision)..range(changes.since));
        for change in missing.rev().filter(|c| self.scope.admits_change(c)) {
            changes.list.push_front(change.clone());
            changes.first -= 1;
        }
        changes.since = revision;
    }

    /// Appends a change, unless it is the last one already. Returns whether it did.
    fn append(&self, change: &Arc<Change>) -> bool {
        let list = &mut self.changes.write().list;
        let is_new = !list.back().is_some_and(|last| Arc::ptr_eq(last, change));
        if is_new {
            list.push_back(change.clone());
        }
        is_new
    }

    /// Drops changes up to `revision`.
    fn trim(&self, revision: Revision) {
        let mut changes = self.changes.write();
        while changes.list.front().is_some_and(|c| c.revision <= revision) {
            changes.list.pop_front();
            changes.first += 1;
        }
    }

    fn end(&self) {
        let mut changes = self.changes.write();
        changes.first += changes.list.len() as u64;
        changes.list.clear();
        changes.ended = true;
    }
}

/// Keeps only the first occurrence of each log.
pub(super) fn remove_duplicates(logs: &mut Vec<Arc<Log>>) {
    if logs.len() > 1 {
        let mut seen = HashSet::with_capacity(logs.len());
        logs.retain(|log| seen.insert(Arc::as_ptr(log)));
    }
}

/// The currently active logs.
struct Logs {
    main: Arc<Log>,
    by_parent: HashMap<Arc<str>, Arc<Log>>,
    by_key: HashMap<Arc<str>, Arc<Log>>,
    by_term: HashMap<Arc<str>, TermMap<Arc<Log>>>,
    /// The revision after which all changes are retained.
    floor: Revision,
    /// The total [`Change::weight`] of `main`.
    weight: Share,
    /// The number of recent changes that keep their frames, and the size of those frames.
    hot: usize,
    hot_bytes: usize,
    /// The revision after which a watch may start, if the store has the history. Watchers from before a relist cannot
    /// know what they were not told.
    origin: Revision,
}

impl Logs {
    fn new(floor: Revision) -> Self {
        Logs {
            main: Arc::new(Log::new(Scope::All, floor)),
            by_parent: HashMap::new(),
            by_key: HashMap::new(),
            by_term: HashMap::new(),
            floor,
            weight: budget::WINDOWS.share(0),
            hot: 0,
            hot_bytes: 0,
            origin: floor,
        }
    }

    fn has_side_logs(&self) -> bool {
        !(self.by_parent.is_empty() && self.by_key.is_empty() && self.by_term.is_empty())
    }

    fn side_log(&self, scope: &Scope) -> Option<&Arc<Log>> {
        match scope {
            Scope::All => Some(&self.main),
            Scope::Parent(parent) => self.by_parent.get(parent),
            Scope::Key(key) => self.by_key.get(key),
            Scope::Term(parent, term) => self.by_term.get(parent)?.get(term),
        }
    }

    fn insert(&mut self, log: Arc<Log>) {
        match log.scope.clone() {
            Scope::All => self.main = log,
            Scope::Parent(parent) => drop(self.by_parent.insert(parent, log)),
            Scope::Key(key) => drop(self.by_key.insert(key, log)),
            Scope::Term(parent, term) => self.by_term.entry(parent).or_default().insert(term, log),
        }
    }

    fn remove(&mut self, scope: &Scope) {
        match scope {
            Scope::All => {}
            Scope::Parent(parent) => drop(self.by_parent.remove(parent)),
            Scope::Key(key) => drop(self.by_key.remove(key)),
            Scope::Term(parent, term) => {
                if let Some(terms) = self.by_term.get_mut(parent) {
                    terms.remove(term);
                    if terms.is_empty() {
                        self.by_term.remove(parent);
                    }
                }
            }
        }
    }

    fn all(&self) -> impl Iterator<Item = &Arc<Log>> {
        let terms = self.by_term.values().flat_map(TermMap::values);
        std::iter::once(&self.main).chain(self.by_parent.values()).chain(self.by_key.values()).chain(terms)
    }

    /// Returns the logs of the terms that are watched where this key is.
    fn terms_at(&self, key: &str) -> impl Iterator<Item = &TermMap<Arc<Log>>> {
        let parent = parent_of(key);
        self.by_term.get("").into_iter().chain(self.by_term.get(parent).filter(|_| !parent.is_empty()))
    }

    /// Visits the side logs that a change belongs to. A log may be visited twice.
    fn each_side_log(&self, change: &Change, mut visit: impl FnMut(&Arc<Log>)) {
        self.by_parent.get(parent_of(&change.key)).into_iter().for_each(&mut visit);
        self.by_key.get(&change.key).into_iter().for_each(&mut visit);
        for terms in self.terms_at(&change.key) {
            for object in [&change.previous, &change.current].into_iter().flatten().filter_map(CacheEntry::object) {
                terms.satisfied_by(object).for_each(&mut visit);
            }
        }
    }
}

impl Seat {
    /// Returns whether a window reset has ended this seat's log.
    pub(super) fn has_ended(&self) -> bool {
        self.log.changes.read().ended
    }

    /// Reads up to `limit` changes, without waiting.
    pub(super) fn read(&mut self, limit: usize, into: &mut VecDeque<Arc<Change>>) -> Found {
        self.log.read(&mut self.position, limit, into)
    }

    /// Reads changes. If there are none, the task is woken by the next one.
    pub(super) fn read_or_wait(
        &mut self,
        limit: usize,
        into: &mut VecDeque<Arc<Change>>,
        cx: &mut Context<'_>,
    ) -> Found {
        self.log.waiters.register(self.slot, cx.waker());
        // Read after registering, since earlier changes did not wake this task.
        self.read(limit, into)
    }
}

/// The window of one cache. Appended to from one place (the cache's writer), read by all watchers.
pub(super) struct Window {
    logs: RwLock<Logs>,
    limits: WindowLimits,
}

/// A reader's position in a log. Release it with [`Window::leave`].
pub(super) struct Seat {
    pub(super) log: Arc<Log>,
    /// The revision after which the log continues. The reader gets any changes up to it from the store.
    pub(super) from: Revision,
    position: u64,
    slot: usize,
}

impl Window {
    pub(super) fn new(floor: Revision, limits: WindowLimits) -> Self {
        Window { logs: RwLock::new(Logs::new(floor)), limits }
    }

    /// Appends changes, oldest first. Returns the updated logs, some of them repeatedly; wake their waiters once the
    /// changes are visible to readers.
    pub(super) fn append(&self, changes: &[Arc<Change>]) -> Vec<Arc<Log>> {
        let mut news = Vec::new();
        let mut guard = self.logs.write();
        let logs = &mut *guard;
        if logs.has_side_logs() {
            for change in changes {
                logs.each_side_log(change, |log| {
                    if log.append(change) {
                        news.push(log.clone());
                    }
                });
            }
        }
        news.push(logs.main.clone());
        let (most, most_bytes) = (capacity::by_memory(HOT), capacity::by_memory(HOT_BYTES));
        let mut main = logs.main.changes.write();
        for change in changes {
            logs.weight.add(change.weight());
            main.list.push_back(change.clone());
            (logs.hot, logs.hot_bytes) = (logs.hot + 1, logs.hot_bytes + change.frame_size());
            while logs.hot > most || (logs.hot > 1 && logs.hot_bytes > most_bytes) {
                let coolest = &main.list[main.list.len() - logs.hot];
                coolest.cool();
                (logs.hot, logs.hot_bytes) = (logs.hot - 1, logs.hot_bytes - coolest.frame_size());
            }
        }
        news
    }

    /// Evicts the changes over the age or size limits.
    pub(super) fn evict(&self, now: Instant) {
        let dropped = self.drop_excess(&mut self.logs.write(), now);
        let mut bytes = 0;
        // Free these outside the lock.
        for change in dropped {
            if let Some(CacheEntry::Object(replaced)) = &change.previous {
                replaced.set_outdated();
                bytes += replaced.memory();
            }
        }
        unsent::note_outdated(bytes);
    }

    /// Returns whether [`Self::age`] would evict anything.
    pub(super) fn has_aged(&self, now: Instant) -> bool {
        let logs = self.logs.read();
        let main = logs.main.changes.read();
        self.excess(&main.list, &logs.weight, now).is_some()
    }

    /// Evicts expired changes even though no new ones have arrived.
    pub(super) fn age(&self, now: Instant) {
        self.evict(now);
        let logs = self.logs.read();
        let mut main = logs.main.changes.write();
        let len = main.list.len();
        main.list.shrink_to(2 * len);
    }

    /// Removes changes over the age or size limits.
    fn drop_excess(&self, logs: &mut Logs, now: Instant) -> Vec<Arc<Change>> {
        let mut dropped = Vec::new();
        {
            let mut main = logs.main.changes.write();
            while let Some(oldest) = self.excess(&main.list, &logs.weight, now) {
                while main.list.front().is_some_and(|c| c.revision <= oldest) {
                    let Some(change) = main.list.pop_front() else { break };
                    main.first += 1;
                    logs.weight.release(change.weight());
                    if logs.hot > main.list.len() {
                        (logs.hot, logs.hot_bytes) = (logs.hot - 1, logs.hot_bytes - change.frame_size());
                    }
                    dropped.push(change);
                }
                logs.floor = main.list.front().map_or(oldest, |next| next.revision - 1).max(logs.floor);
            }
        }
        if logs.has_side_logs() {
            for change in &dropped {
                logs.each_side_log(change, |log| log.trim(change.revision));
            }
        }
        dropped
    }

    /// Returns the revision of the oldest change if it must be evicted.
    fn excess(&self, list: &VecDeque<Arc<Change>>, weight: &Share, now: Instant) -> Option<Revision> {
        let (oldest, newest) = (list.front()?, list.back()?);
        let aged = || now.saturating_duration_since(oldest.at) > self.limits.max_age;
        let too_many = list.len() > self.limits.max_changes
            || ((weight.bytes() > self.limits.max_bytes || weight.is_excessive()) && list.len() > 1)
            || (list.len() > self.limits.min_changes && aged());
        // Keep the changes of the newest revision together.
        (too_many && oldest.revision < newest.revision).then_some(oldest.revision)
    }

    /// Returns a seat in the log for `scope`, after `revision` or at the window's start. Fails with the oldest revision
    /// that a watch may start from.
    pub(super) fn join(&self, scope: Scope, revision: Revision) -> Result<Seat, Revision> {
        let mut logs = self.logs.write();
        if revision < logs.origin {
            return Err(logs.origin);
        }
        let revision = revision.max(logs.floor);
        let log = match logs.side_log(&scope) {
            Some(log) => log.clone(),
            None => {
                let log = Arc::new(Log::new(scope, Revision::MAX));
                logs.insert(log.clone());
                log
            }
        };
        if log.scope != Scope::All {
            log.complete(&logs.main.changes.read(), revision);
        }
        log.users.fetch_add(1, Ordering::Relaxed);
        let (position, slot) = (log.position_after(revision), log.waiters.join());
        Ok(Seat { log, from: revision, position, slot })
    }

    /// Releases a seat. A side log is removed when its last reader leaves.
    pub(super) fn leave(&self, seat: &Seat) {
        seat.log.waiters.leave(seat.slot);
        let mut logs = self.logs.write();
        let last = seat.log.users.fetch_sub(1, Ordering::Relaxed) == 1;
        let scope = &seat.log.scope;
        if last && logs.side_log(scope).is_some_and(|log| Arc::ptr_eq(log, &seat.log)) {
            logs.remove(scope);
        }
    }

    /// Returns the number of readers that a change to this entry would reach.
    pub(super) fn readers(&self, key: &str, entry: Option<&CacheEntry>) -> usize {
        let logs = self.logs.read();
        let users = |log: &Arc<Log>| log.users.load(Ordering::Relaxed);
        let by_term = logs.terms_at(key).map(|terms| match entry.and_then(CacheEntry::object) {
            Some(object) => terms.satisfied_by(object).map(users).sum::<usize>(),
            // A new object may have any label.
            None => terms.of_labels().map(users).sum(),
        });
        let by_key = [Some(&logs.main), logs.by_parent.get(parent_of(key)), logs.by_key.get(key)];
        by_key.into_iter().flatten().map(users).chain(by_term).sum()
    }

    /// Restarts the window after `floor`, ending all logs. The caller must wake the returned logs.
    pub(super) fn reset(&self, floor: Revision) -> Vec<Arc<Log>> {
        self.restart(|_| Logs::new(floor))
    }

    /// Like [`Window::reset`] for the cache's first list, before which watches may start.
    pub(super) fn begin(&self, floor: Revision) -> Vec<Arc<Log>> {
        self.restart(|_| Logs { origin: 0, ..Logs::new(floor) })
    }

    /// Ends all logs but keeps the changes, so that their watchers can resume. The caller must wake the returned logs.
    pub(super) fn interrupt(&self) -> Vec<Arc<Log>> {
        self.restart(|old| {
            let Logs { floor, hot, hot_bytes, origin, .. } = *old;
            let weight = budget::WINDOWS.share(old.weight.bytes());
            let logs = Logs { weight, hot, hot_bytes, origin, ..Logs::new(floor) };
            let changes = old.main.changes.read().list.clone();
            logs.main.changes.write().list = changes;
            logs
        })
    }

    fn restart(&self, next: impl FnOnce(&Logs) -> Logs) -> Vec<Arc<Log>> {
        let mut logs = self.logs.write();
        let next = next(&logs);
        let old = std::mem::replace(&mut *logs, next);
        old.all().for_each(|log| log.end());
        old.all().cloned().collect()
    }

    /// Returns the revision after which all changes are in the window.
    pub(super) fn floor(&self) -> Revision {
        self.logs.read().floor
    }

    /// Returns the changes after `after` up to `upto`, newest first, or `None` if some were evicted.
    pub(super) fn backwards(&self, after: Revision, upto: Revision) -> Option<Vec<Arc<Change>>> {
        let logs = self.logs.read();
        if after < logs.floor {
            return None;
        }
        let main = logs.main.changes.read();
        let newest_first = main.list.iter().rev();
        Some(newest_first.skip_while(|c| c.revision > upto).take_while(|c| c.revision > after).cloned().collect())
    }

    /// Returns the number of changes, the bytes retained, and the age of the oldest change.
    pub(super) fn size(&self, now: Instant) -> (usize, usize, Duration) {
        let logs = self.logs.read();
        let main = logs.main.changes.read();
        let age = main.list.front().map_or(Duration::ZERO, |c| now.saturating_duration_since(c.at));
        (main.list.len(), logs.weight.bytes(), age)
    }

    /// Returns the number of logs.
    #[cfg(test)]
    pub(super) fn logs(&self) -> usize {
        self.logs.read().all().count()
    }
}
