//! Changes from before the window, read from the store's history. A watch can therefore start wherever a list can: at
//! any revision that is not compacted, also one from another server or from before a restart.
//!
//! History is read in chunks of bounded size, one at a time. All watchers that are waiting for a part of a chunk share
//! it, so thousands that resume together cost a few passes over the history. A chunk is indexed by scope, so a watcher
//! examines only the changes that concern it.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
    time::{Duration, Instant},
};

use tokio::{
    sync::{Semaphore, watch},
    task::spawn_blocking,
    time::{sleep, timeout},
};

use super::{
    budget::{self, Share},
    change::Change,
    object::CacheEntry,
    window::{BATCH_BYTES, Scope},
    writer::Shared,
};
use crate::{Epoch, Error, Event, Range, Revision, Sink, Store, compressed::unpacked_size};

/// How often the store is asked whether the history is complete.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
/// How long a watcher waits for a chunk.
const LOAD_TIMEOUT: Duration = Duration::from_secs(30);
/// The number of chunks kept. Each is limited to half of the window's size.
const CHUNKS: usize = 2;
/// How long a chunk is kept at most.
const CHUNK_LIFETIME: Duration = Duration::from_secs(30);

/// The chunks of history that were read last.
pub(super) struct History {
    chunks: watch::Sender<VecDeque<Chunk>>,
    turn: Semaphore,
}

/// All changes after one revision up to another.
struct Chunk {
    after: Revision,
    upto: Revision,
    epoch: Epoch,
    changes: Vec<Arc<Change>>,
    /// The indexed selectable fields.
    fields: Vec<usize>,
    /// The changes of each key, namespace and value of an indexed field.
    by_scope: HashMap<Scope, Vec<Arc<Change>>>,
    _memory: Share,
}

impl Chunk {
    fn new(
        after: Revision,
        upto: Revision,
        epoch: Epoch,
        changes: Vec<Arc<Change>>,
        fields: Vec<usize>,
        memory: Share,
    ) -> Self {
        let mut by_scope = HashMap::<_, Vec<_>>::new();
        for change in &changes {
            for scope in Scope::all_of(change, &fields) {
                by_scope.entry(scope).or_insert_with(|| Vec::with_capacity(1)).push(change.clone());
            }
        }
        Chunk { after, upto, epoch, changes, fields, by_scope, _memory: memory }
    }

    /// Returns changes that include all of those in a scope.
    fn candidates(&self, scope: &Scope) -> &[Arc<Change>] {
        match scope {
            Scope::All => &self.changes,
            Scope::Term(parent, term) if !parent.is_empty() || !term.is_among(&self.fields) => &self.changes,
            scope => self.by_scope.get(scope).map_or(&[], Vec::as_slice),
        }
    }

    fn continues(&self, revision: Revision) -> bool {
        (self.after..self.upto).contains(&revision) && !self.epoch.is_over()
    }
}

impl History {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(History { chunks: watch::Sender::new(VecDeque::new()), turn: Semaphore::new(1) })
    }

    /// Reads the changes in `scope` after a revision, if they are loaded, examining up to `limit` revisions or one
    /// batch of bytes. Returns the revision up to which they are complete.
    pub(super) fn read(
        &self,
        scope: &Scope,
        after: Revision,
        limit: usize,
        into: &mut VecDeque<Arc<Change>>,
    ) -> Option<Revision> {
        let chunks = self.chunks.borrow();
        let chunk = chunks.iter().find(|chunk| chunk.continues(after))?;
        let changes = chunk.candidates(scope);
        let later = &changes[changes.partition_point(|change| change.revision <= after)..];
        let mut bytes = 0;
        for (examined, revision) in later.chunk_by(|a, b| a.revision == b.revision).enumerate() {
            for change in revision.iter().filter(|change| scope.admits_change(change)) {
                bytes += change.weight() + change.frame_size();
                into.push_back(change.clone());
            }
            if examined + 1 >= limit || bytes >= BATCH_BYTES {
                return Some(revision[0].revision);
            }
        }
        Some(chunk.upto)
    }

    /// Loads the changes that follow `after`, which precedes the window.
    ///
    /// # Errors
    /// [`Error::Compacted`] if they are gone or cannot be told in full. After any other, a later attempt may succeed.
    pub(super) async fn load(
        self: &Arc<Self>,
        store: &dyn Store,
        shared: &Arc<Shared>,
        after: Revision,
    ) -> Result<(), Error> {
        let mut chunks = self.chunks.subscribe();
        let load = async {
            let _turn = tokio::select! {
                biased;
                _ = chunks.wait_for(|chunks| chunks.iter().any(|chunk| chunk.continues(after))) => return Ok(()),
                turn = self.turn.acquire() => turn,
            };
            self.keep(read_chunk(store, shared, after).await?);
            Ok(())
        };
        timeout(LOAD_TIMEOUT, load).await.unwrap_or_else(|_| Err(Error::Timeout("reading past changes".into())))
    }

    fn keep(self: &Arc<Self>, chunk: Chunk) {
        let (range, history) = ((chunk.after, chunk.upto), Arc::downgrade(self));
        self.chunks.send_modify(|chunks| {
            chunks.push_front(chunk);
            chunks.truncate(CHUNKS);
        });
        tokio::spawn(async move {
            sleep(CHUNK_LIFETIME).await;
            if let Some(history) = history.upgrade() {
                history.chunks.send_modify(|chunks| chunks.retain(|chunk| (chunk.after, chunk.upto) != range));
            }
        });
    }
}

/// Reads the changes after a revision, until the chunk is full or reaches the window.
async fn read_chunk(store: &dyn Store, shared: &Arc<Shared>, after: Revision) -> Result<Chunk, Error> {
    let (epoch, floor) = (shared.epoch(), shared.window.floor());
    let lost = Error::Compacted { oldest: floor };
    if after >= floor || after < epoch.start() || floor == Revision::MAX {
        return Err(lost);
    }
    // An old etcd reports progress while it prepares a large backlog, so it is not asked before events that are known.
    let known = match store.delivered_revision() {
        Some(_) => 0,
        None => {
            let latest = shared.latest();
            spawn_blocking(move || latest.range("", None).map(CacheEntry::revision).max())
                .await
                .ok()
                .flatten()
                .unwrap_or(0)
        }
    };
    let (events, memory, end) = replay(store, shared, after, known, floor).await?;
    let last = events.last().map_or(after, |event| event.revision);
    // An old etcd can report progress ahead of its events, so they are checked against the states at both ends.
    let is_doubtful = matches!(end, End::Progress) && store.delivered_revision().is_none();
    if is_doubtful {
        let count = async |at| {
            let range = Range { prefix: shared.prefix.clone(), start: None, limit: 1, at: Some(at) };
            store.range(range).await.map(|found| found.items.len() + found.remaining)
        };
        let (before, then) = tokio::try_join!(count(after), count(floor))?;
        let created = events.iter().filter(|event| event.previous.is_none()).count();
        let deleted = events.iter().filter(|event| event.value.is_none()).count();
        if before + created != then + deleted {
            return Err(lost);
        }
    }
    let (shared, upto) = (shared.clone(), if matches!(end, End::Full) { last } else { floor });
    let decoding = spawn_blocking(move || {
        let is_missed = |entry: &CacheEntry| entry.revision() > last && entry.revision() <= floor;
        if is_doubtful && shared.latest().range("", None).any(is_missed) {
            return None;
        }
        if shared.latest().is_freed() {
            return None;
        }
        let changes = changes_of(&shared, events)?;
        Some(Chunk::new(after, upto, epoch, changes, shared.options.indexed.clone(), memory))
    });
    let chunk = decoding.await.map_err(|error| Error::Unavailable(format!("the decoding task failed: {error}")))?;
    chunk.ok_or(lost)
}

/// Decodes events, and each version of an object only once.
fn changes_of(shared: &Shared, events: Vec<Event>) -> Option<Vec<Arc<Change>>> {
    let mut latest = HashMap::new();
    let mut changes = Vec::with_capacity(events.len());
    for event in events {
        let decoded = latest.remove(&event.key).flatten();
        let change = change_of(shared, event, decoded)?;
        latest.insert(change.key.clone(), change.current.clone());
        changes.push(Arc::new(change.with_one_frame()));
    }
    Some(changes)
}

/// Returns `None` for an event whose previous state is lost, which no watcher could be told about.
fn change_of(shared: &Shared, event: Event, decoded: Option<CacheEntry>) -> Option<Change> {
    let Event { revision, key, value, previous, create_revision } = event;
    let previous =
        previous.map(|kv| decoded.filter(|it| it.revision() == kv.mod_revision).unwrap_or_else(|| shared.entry_of(kv)));
    let current = value.map(|value| shared.entry(key.clone(), &value, revision, create_revision));
    match (&current, &previous) {
        (None, None) | (None | Some(CacheEntry::Object(_)), Some(CacheEntry::Broken(_))) => None,
        (Some(_), None) if create_revision != revision => None,
        // A later change of it would reach a watcher that never heard of it, as after a key rotation.
        (Some(CacheEntry::Broken(_)), None)
            if shared.latest().get(&key).map(CacheEntry::revision) != Some(revision) =>
        {
            None
        }
        _ => Some(Change::new(revision, Instant::now(), key, current, previous)),
    }
}

/// Collects the events after a revision. Unless it is `after` or earlier, there is one at `known`.
async fn replay(
    store: &dyn Store,
    shared: &Shared,
    after: Revision,
    known: Revision,
    upto: Revision,
) -> Result<(Vec<Event>, Share, End), Error> {
    let limits = shared.options.window;
    let state = watch::Sender::new(Replayed::default());
    let sink = Arc::new(Replay { upto, max_changes: limits.max_changes / 2, max_bytes: limits.max_bytes / 2, state });
    let mut state = sink.state.subscribe();
    let _watch = store.watch(&shared.prefix, after, sink.clone()).await?;
    while !sink.is_done() {
        let last = state.borrow().events.last().map_or(after, |event| event.revision);
        if last >= known {
            store.request_progress(&shared.prefix).await?;
        }
        let _ = timeout(PROGRESS_INTERVAL, state.wait_for(|state| state.end.is_some())).await;
    }
    let replayed = sink.state.send_replace(Replayed { end: Some(Err(Error::Closed)), ..Replayed::default() });
    Ok((replayed.events, replayed.memory, replayed.end.expect("the sink is done")?))
}

/// Collects a watch's events up to a revision.
struct Replay {
    upto: Revision,
    max_changes: usize,
    max_bytes: usize,
    state: watch::Sender<Replayed>,
}

struct Replayed {
    events: Vec<Event>,
    memory: Share,
    end: Option<Result<End, Error>>,
}

impl Default for Replayed {
    fn default() -> Self {
        Replayed { events: Vec::new(), memory: budget::HISTORY.share(0), end: None }
    }
}

/// What ended a replay.
enum End {
    /// An event at or after the last revision.
    Event,
    /// The store's word that there are no more events.
    Progress,
    /// The limits of a chunk.
    Full,
}

impl Replay {
    fn end(&self, end: Result<End, Error>) {
        self.state.send_modify(|state| {
            state.end.get_or_insert(end);
        });
    }
}

/// Estimates the bytes that an event takes in a chunk: both versions of its object, and one frame.
fn memory_of(event: &Event) -> usize {
    let previous = event.previous.as_ref().map_or(0, |previous| unpacked_size(&previous.value));
    previous + event.value.as_ref().map_or(previous, |value| 2 * unpacked_size(value))
}

impl Sink for Replay {
    fn apply(&self, events: &[Event]) {
        self.state.send_modify(|state| {
            for events in events.chunk_by(|a, b| a.revision == b.revision) {
                if state.end.is_some() {
                    return;
                }
                if events[0].revision <= self.upto {
                    state.memory.add(events.iter().map(memory_of).sum());
                    state.events.extend_from_slice(events);
                }
                if events[0].revision >= self.upto {
                    state.end = Some(Ok(End::Event));
                } else if state.events.len() >= self.max_changes
                    || state.memory.bytes() >= self.max_bytes
                    || state.memory.is_exhausted()
                {
                    state.end = Some(Ok(End::Full));
                }
            }
        });
    }

    fn progress(&self, revision: Revision) {
        if revision >= self.upto {
            self.end(Ok(End::Progress));
        }
    }

    fn closed(&self, error: Error) {
        self.end(Err(error));
    }

    fn is_done(&self) -> bool {
        self.state.borrow().end.is_some()
    }
}
