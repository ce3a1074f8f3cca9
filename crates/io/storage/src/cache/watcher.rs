//! A single watch: the optional initial state, then filtered changes interleaved with bookmarks.

use std::{
    collections::VecDeque,
    future::Future,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use apimachinery::Str;
use futures_util::Stream;
use tokio::time::{Instant, Sleep};
use tokio_util::task::AbortOnDropHandle;

use super::{
    change::{Change, EventType, Filter, WatchEvent},
    index::Term,
    object::{CacheEntry, Object},
    reader::{Cache, CacheError, ReadAt},
    snapshot::Snapshot,
    unsent::Unsent,
    window::{self, Found, Seat},
    writer::Phase,
};
use crate::{Epoch, Error, Revision};

/// The number of changes per batch.
const BATCH: usize = 64;
/// The number of batches without a match before yielding.
const TURN: usize = 16;
/// How many times a watch from the current state retries after a concurrent relist.
const RETRIES: u32 = 3;
/// How long before the deadline the last bookmark is sent (same as upstream).
const BEFORE_THE_END: Duration = Duration::from_secs(2);

/// The part of a resource that a watch covers. Changes outside it, or outside a term of the filter, do not wake the watcher.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The whole resource.
    All,
    /// One namespace.
    Namespace(Str),
    /// One object by name (and namespace, if the resource has them).
    Object {
        /// Its namespace.
        namespace: Option<Str>,
        /// Its name.
        name: Str,
    },
}

/// The starting point of a watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// Starts with the changes after this revision.
    After(Revision),
    /// Starts with future changes (sendInitialEvents=false without a resourceVersion).
    Now,
    /// Starts with ADDED events, in key order, for all selected objects that this read would return, followed by later
    /// changes.
    Initial(ReadAt),
}

/// Options for a watch.
#[derive(Clone)]
pub struct WatchOptions {
    /// The part of the resource to watch.
    pub scope: Scope,
    /// The filter for objects in the scope. It need not recheck the scope.
    pub filter: Arc<dyn Filter>,
    /// Whether to send bookmarks.
    pub bookmarks: bool,
    /// Whether a bookmark marks the end of the initial events (watch-list).
    pub initial_events_end: bool,
    /// The watch timeout.
    pub timeout: Option<Duration>,
}

/// The reason a watch ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WatchEnd {
    /// The watcher was too slow and fell out of the window (upstream closes the connection; the next watch may get a
    /// 410).
    #[error("the watcher is too slow: its next event has left the watch cache")]
    Lagged,
    /// The cache had to relist or lost its feed (upstream closes the connection; a watch from an earlier revision gets a 410).
    #[error("the watch cache was reinitialized")]
    Relisted,
    /// The resource is gone or the server is stopping.
    #[error("the watch cache is stopped")]
    Stopped,
}

/// A stream of events. It ends with `None` after its timeout, or after one error.
///
/// An idle watcher costs a few hundred bytes, since events are shared and read on demand.
pub struct Watcher {
    cache: Arc<Cache>,
    filter: Arc<dyn Filter>,
    seat: Seat,
    epoch: Epoch,
    /// The revision up to which changes are skipped.
    after: Revision,
    /// The revision up to which changes have been read.
    last: Revision,
    /// The cache's revision when the watch began. The age of changes up to it is no latency.
    begun_at: Revision,
    /// Whether the watcher began with past state or changes, and has not reached the present. Until it has, it
    /// continues from the store if the window moves past it.
    is_catching_up: bool,
    /// Whether the watcher has yet to look for a narrower log.
    may_narrow: bool,
    /// The read of the store's history that the watcher waits for. It is a task because other watchers share it, and a
    /// stalled client would stop polling it.
    loading: Option<AbortOnDropHandle<Result<(), Error>>>,
    initial: Option<Box<Initial>>,
    batch: VecDeque<Arc<Change>>,
    bookmarks: bool,
    bookmark_due: bool,
    deadline: Option<Instant>,
    /// The timer for the next bookmark or the deadline, or `None` if there is neither.
    timer: Option<Pin<Box<Sleep>>>,
    ended: bool,
}

/// The initial state that remains to be sent.
struct Initial {
    objects: Unsent,
    end_bookmark: bool,
}

impl Cache {
    /// Opens a watch. Fails with [`CacheError::Expired`] if history since [`Start::After`] is gone, and with
    /// [`CacheError::NotReady`] if the cache has no feed. A revision that the cache has not reached is not an error, and
    /// the watch is silent until then, unless a remote store has not reached it either.
    #[boxed::future]
    pub async fn watch(self: &Arc<Self>, start: Start, options: WatchOptions) -> Result<Watcher, CacheError> {
        let scope = self.window_scope(options.scope, &*options.filter);
        let (snapshot, after, seat, epoch) = self.take_seat(start, scope).await?;
        self.shared.counters.watchers.add(1);
        let has_initial = matches!(start, Start::Initial(_));
        let is_before_window = after < seat.from;
        let is_catching_up = has_initial || is_before_window;
        let mut watcher = Watcher {
            cache: self.clone(),
            filter: options.filter,
            seat,
            epoch,
            after,
            last: after,
            begun_at: self.shared.revision(),
            is_catching_up,
            may_narrow: true,
            loading: None,
            initial: None,
            batch: VecDeque::new(),
            bookmarks: options.bookmarks,
            bookmark_due: false,
            deadline: options.timeout.map(|timeout| Instant::now() + timeout),
            timer: None,
            ended: false,
        };
        if has_initial {
            let objects = Unsent::new(select(&snapshot, &watcher.seat.log.scope, &*watcher.filter).await);
            let end_bookmark = options.initial_events_end && options.bookmarks;
            watcher.initial = Some(Box::new(Initial { objects, end_bookmark }));
        }
        // It would keep every object of the resource while the store is read.
        drop(snapshot);
        if is_before_window && matches!(start, Start::After(_)) {
            Box::pin(self.begin_history(after)).await?;
        }
        watcher.set_timer();
        Ok(watcher)
    }

    async fn take_seat(
        &self,
        start: Start,
        scope: window::Scope,
    ) -> Result<(Snapshot, Revision, Seat, Epoch), CacheError> {
        let read_at = match start {
            Start::After(_) | Start::Now => ReadAt::Any,
            Start::Initial(at) => at,
        };
        // The caller's revision is from before any restore that happens during the waits below.
        let (mut tries, asked_in) = (0, self.shared.epoch());
        loop {
            self.fed().await?;
            let epoch = self.shared.epoch();
            if let Start::After(revision) = start {
                self.reach(revision).await?;
            }
            let snapshot = self.read_cached(read_at).await?;
            let after = match start {
                Start::After(revision) => revision,
                // As upstream, it needs only the store's revision, and is silent until the cache has passed that.
                Start::Now if !self.is_current() => {
                    self.asking.revision(&*self.store).await.map_err(CacheError::Store)?.max(snapshot.revision())
                }
                Start::Now | Start::Initial(_) => snapshot.revision(),
            };
            match self.shared.window.join(scope.clone(), after) {
                // The watchers may have been ended while this one waited for the store.
                Ok(seat) if asked_in.is_over() || epoch.is_over() || self.phase() == Phase::Detached => {
                    self.shared.window.leave(&seat);
                    return Err(CacheError::NotReady);
                }
                Ok(seat) => return Ok((snapshot, after, seat, epoch)),
                Err(Revision::MAX) => return Err(CacheError::Stopped),
                // The cache relisted after the read, so retry.
                Err(_) if !matches!(start, Start::After(_)) && tries < RETRIES => tries += 1,
                Err(oldest) => return Err(CacheError::Expired { asked: after, oldest }),
            }
        }
    }

    /// Waits up to the read timeout for the cache to have a feed.
    async fn fed(&self) -> Result<(), CacheError> {
        if !self.is_live() {
            let mut phase = self.shared.phase.subscribe();
            let settled = phase.wait_for(|phase| matches!(phase, Phase::Live | Phase::Stopped));
            let _ = tokio::time::timeout(self.shared.options.patience, settled).await;
        }
        match self.phase() {
            Phase::Live => Ok(()),
            Phase::Stopped => Err(CacheError::Stopped),
            Phase::Starting | Phase::Detached => Err(CacheError::NotReady),
        }
    }

    /// Returns the term whose log a watcher reads: the first of an indexed field, or else the first.
    fn term_of(&self, filter: &dyn Filter) -> Option<Term> {
        filter.terms().into_iter().min_by_key(|term| !term.is_among(&self.shared.options.indexed))
    }

    /// Returns the scope in which a watcher begins.
    fn window_scope(&self, scope: Scope, filter: &dyn Filter) -> window::Scope {
        let prefix = &self.shared.prefix;
        match scope {
            // Thousands of kubelets resume together, and the store's history is indexed for them.
            Scope::All => match self.term_of(filter) {
                Some(term @ Term::Field(..)) => window::Scope::anywhere(term),
                _ => window::Scope::All,
            },
            Scope::Namespace(namespace) => window::Scope::Parent(format!("{prefix}{namespace}/").into()),
            Scope::Object { namespace: Some(namespace), name } => {
                window::Scope::Key(format!("{prefix}{namespace}/{name}").into())
            }
            Scope::Object { namespace: None, name } => window::Scope::Key(format!("{prefix}{name}").into()),
        }
    }
}

impl Watcher {
    /// Returns the next event, or `None` at the end.
    pub async fn next(&mut self) -> Option<Result<WatchEvent, WatchEnd>> {
        std::future::poll_fn(|cx| self.poll_event(cx)).await
    }

    /// Returns whether the store has gone back in time since the watch began. Its revisions are then void, and the
    /// client has to list again rather than resume.
    pub fn is_void(&self) -> bool {
        self.epoch.is_over()
    }

    /// Returns whether the watcher has not passed the end of its initial events. A client cannot resume from there.
    pub fn is_in_initial_state(&self) -> bool {
        self.initial.is_some()
    }

    #[cfg(test)]
    pub(super) fn is_loading(&self) -> bool {
        self.loading.is_some()
    }

    #[cfg(test)]
    pub(super) fn buffered(&self) -> usize {
        self.batch.len()
    }

    fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<WatchEvent, WatchEnd>>> {
        if self.ended {
            return Poll::Ready(None);
        }
        if let Some(next) = self.next_initial() {
            return Poll::Ready(Some(next));
        }
        for _ in 0..TURN {
            while let Some(change) = self.batch.pop_front() {
                if let Some(event) = self.event(change) {
                    return Poll::Ready(Some(Ok(event)));
                }
            }
            if self.poll_timer(cx) {
                self.ended = true;
                return Poll::Ready(None);
            }
            match self.read_more(cx) {
                More::Changes => {}
                More::Event(event) => return Poll::Ready(Some(Ok(event))),
                More::Nothing => return Poll::Pending,
                More::End(end) => {
                    self.ended = true;
                    return Poll::Ready(Some(Err(end)));
                }
            }
        }
        // Yield to other tasks after a long run without matches.
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Returns the next initial event, if any is left.
    fn next_initial(&mut self) -> Option<Result<WatchEvent, WatchEnd>> {
        let initial = self.initial.as_mut()?;
        if let Some(object) = initial.objects.next() {
            self.cache.shared.counters.initial_events.add(1);
            return Some(Ok(WatchEvent::Object { kind: EventType::Added, object, change: None }));
        }
        if initial.objects.is_evicted() {
            self.cache.shared.counters.lagged.add(1);
            self.ended = true;
            return Some(Err(WatchEnd::Lagged));
        }
        let bookmark =
            initial.end_bookmark.then_some(WatchEvent::Bookmark { revision: self.after, initial_events_end: true });
        self.initial = None;
        bookmark.map(Ok)
    }

    /// Converts a change to this watch's event, if any.
    fn event(&mut self, change: Arc<Change>) -> Option<WatchEvent> {
        if change.revision <= self.after {
            return None;
        }
        self.last = self.last.max(change.revision);
        let (kind, object) = change.seen_by(|object| self.filter.matches(object))?;
        if let Some(latencies) = self.cache.latencies().filter(|_| change.revision > self.begun_at) {
            latencies.dispatches.observe(change.at.elapsed());
        }
        Some(WatchEvent::Object { kind, object, change: Some(change) })
    }

    fn read_more(&mut self, cx: &mut Context<'_>) -> More {
        if self.last < self.seat.from {
            return self.read_history(cx);
        }
        // Read the revision first: if the log then has nothing more, everything up to it was delivered.
        let complete = (self.bookmark_due || self.may_narrow).then(|| self.cache.revision());
        match self.seat.read(BATCH, &mut self.batch) {
            Found::Read(0) => self.is_catching_up = false,
            found => return self.found(found),
        }
        if let Some(complete) = complete.filter(|_| self.may_narrow) {
            self.may_narrow = false;
            self.narrow(complete.max(self.last));
            return More::Changes;
        }
        if let Some(complete) = complete.filter(|complete| *complete >= self.after.max(self.last)) {
            self.bookmark_due = false;
            self.after = complete;
            return More::Event(WatchEvent::Bookmark { revision: complete, initial_events_end: false });
        }
        let found = self.seat.read_or_wait(BATCH, &mut self.batch, cx);
        self.found(found)
    }

    /// Moves to the log of the filter's term, having read the changes up to `complete`. To begin there would fill that
    /// log from the past, during which the cache's writer waits.
    fn narrow(&mut self, complete: Revision) {
        let parent = match &self.seat.log.scope {
            window::Scope::All => Arc::default(),
            window::Scope::Parent(parent) => parent.clone(),
            window::Scope::Key(_) | window::Scope::Term(..) => return,
        };
        let Some(term) = self.cache.term_of(&*self.filter) else { return };
        let window = &self.cache.shared.window;
        let Ok(mut seat) = window.join(window::Scope::Term(parent, term), complete) else { return };
        // A watcher that has been ended must learn of it, and one that the window has left behind meanwhile too.
        if !self.seat.has_ended() && seat.from == complete {
            std::mem::swap(&mut self.seat, &mut seat);
            self.last = complete;
        }
        window.leave(&seat);
    }

    /// Reads changes from before the seat.
    fn read_history(&mut self, cx: &mut Context<'_>) -> More {
        if self.seat.has_ended() {
            return self.found(Found::Ended);
        }
        if let Some(loading) = &mut self.loading {
            let Poll::Ready(loaded) = Pin::new(loading).poll(cx) else { return More::Nothing };
            self.loading = None;
            if !matches!(loaded, Ok(Ok(()))) {
                self.is_catching_up = false;
                return self.found(Found::Behind);
            }
        }
        match self.cache.history.read(&self.seat.log.scope, self.last, BATCH, &mut self.batch) {
            Some(complete) => {
                // A chunk that another watcher loaded later may reach into the seat's part of the log.
                self.batch.retain(|change| change.revision <= self.seat.from);
                self.last = complete.min(self.seat.from);
            }
            None => {
                let (cache, after) = (self.cache.clone(), self.last);
                let load = tokio::spawn(async move { cache.load_history(after).await });
                self.loading = Some(AbortOnDropHandle::new(load));
            }
        }
        More::Changes
    }

    fn found(&mut self, found: Found) -> More {
        let window = &self.cache.shared.window;
        match found {
            Found::Behind if self.is_catching_up && !self.epoch.is_over() => {
                let Ok(seat) = window.join(self.seat.log.scope.clone(), self.last) else {
                    return More::End(WatchEnd::Relisted);
                };
                window.leave(&std::mem::replace(&mut self.seat, seat));
                More::Changes
            }
            Found::Read(0) => More::Nothing,
            Found::Read(_) => More::Changes,
            Found::Behind => {
                self.cache.shared.counters.lagged.add(1);
                More::End(WatchEnd::Lagged)
            }
            Found::Ended if window.floor() == Revision::MAX => More::End(WatchEnd::Stopped),
            Found::Ended => More::End(WatchEnd::Relisted),
        }
    }

    /// Returns whether the deadline has passed, and flags a bookmark when one is due.
    fn poll_timer(&mut self, cx: &mut Context<'_>) -> bool {
        while let Some(timer) = &mut self.timer {
            if timer.as_mut().poll(cx).is_pending() {
                return false;
            }
            if self.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                return true;
            }
            self.bookmark_due = true;
            self.set_timer();
        }
        false
    }

    fn set_timer(&mut self) {
        let now = Instant::now();
        let bookmark = self.bookmarks.then(|| {
            let every = self.cache.shared.options.bookmark_every;
            // Add jitter so that watches opened together do not stay synchronized.
            let spread = every.mul_f64(rand::random::<f64>() / 4.0);
            let last = self.deadline.and_then(|d| d.checked_sub(BEFORE_THE_END)).filter(|last| *last > now);
            last.map_or(now + every + spread, |last| last.min(now + every + spread))
        });
        let Some(next) = [bookmark, self.deadline].into_iter().flatten().min() else { return };
        match &mut self.timer {
            Some(timer) => timer.as_mut().reset(next),
            none => *none = Some(Box::pin(tokio::time::sleep_until(next))),
        }
    }
}

/// The result of reading more changes.
enum More {
    Changes,
    Event(WatchEvent),
    Nothing,
    End(WatchEnd),
}

/// Returns the objects of a watch's initial events, in key order.
async fn select(snapshot: &Snapshot, scope: &window::Scope, filter: &dyn Filter) -> Vec<Arc<Object>> {
    let terms = filter.terms();
    let prefix = match scope {
        window::Scope::Key(key) => {
            let object = snapshot.get(key).and_then(CacheEntry::object);
            return object.into_iter().filter(|o| filter.matches(o)).cloned().collect();
        }
        window::Scope::Parent(parent) | window::Scope::Term(parent, _) => parent,
        window::Scope::All => "",
    };
    if let Some(found) = snapshot.by_terms(&terms, prefix, None) {
        let selected = found.into_iter().filter(|o| terms.iter().all(|term| term.holds(o)) && filter.matches(o));
        return selected.cloned().collect();
    }
    let mut selected = Vec::new();
    for (entry, examined) in snapshot.range(prefix, None).zip(1_usize..) {
        if scope.admits(entry.key(), Some(entry)) {
            selected.extend(entry.object().filter(|o| filter.matches(o)).cloned());
        }
        if examined.is_multiple_of(BATCH * TURN) {
            tokio::task::yield_now().await;
        }
    }
    selected.shrink_to_fit();
    selected
}

impl Stream for Watcher {
    type Item = Result<WatchEvent, WatchEnd>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut().poll_event(cx)
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        self.cache.shared.window.leave(&self.seat);
        self.cache.shared.counters.watchers.sub(1);
    }
}
