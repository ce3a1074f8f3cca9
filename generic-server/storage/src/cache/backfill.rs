//! Extends the window back from the cache's first list, with the store's history. A client that has listed on another
//! server, or before this one started, can then watch here. All watchers share the result, within the window's limits.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use tokio::{sync::watch, task::spawn_blocking, time::timeout};

use super::{change::Change, object::CacheEntry, writer::Shared};
use crate::{Error, Event, Range, Revision, Sink, Store};

/// How often the store is asked whether the history is complete.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
/// How long the store may take to replay its history.
const REPLAY_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs one backfill at a time, since the next may then be unnecessary.
#[derive(Default)]
pub(super) struct Backfill {
    /// The revision below which history is known to be compacted or too large.
    limit: tokio::sync::Mutex<Revision>,
}

impl Backfill {
    /// Makes the window reach back to `after`, if the store has that history and the window has room for it.
    ///
    /// # Errors
    /// The store did not answer, so a later attempt may succeed.
    pub(super) async fn extend(&self, store: &dyn Store, shared: &Arc<Shared>, after: Revision) -> Result<(), Error> {
        let mut limit = self.limit.lock().await;
        let floor = shared.window.floor();
        if after >= floor || after < shared.epoch().start().max(*limit) || !shared.window.is_extensible() {
            return Ok(());
        }
        let read = timeout(REPLAY_TIMEOUT, history(store, shared, after, floor)).await;
        match read.unwrap_or_else(|_| Err(Error::Timeout("reading past changes".into()))) {
            Ok(changes) => {
                if !changes.is_some_and(|changes| shared.window.prepend(floor, after, changes)) {
                    *limit = after + 1;
                }
            }
            Err(Error::Compacted { oldest }) => *limit = oldest.max(after + 1),
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

/// Reads the changes after `after` up to `upto`. Returns `None` if they are too many or cannot be told in full.
async fn history(
    store: &dyn Store,
    shared: &Arc<Shared>,
    after: Revision,
    upto: Revision,
) -> Result<Option<Vec<Arc<Change>>>, Error> {
    let count = async |at| {
        let found = store.range(Range { prefix: shared.prefix.clone(), start: None, limit: 1, at: Some(at) }).await?;
        Ok::<_, Error>(found.items.len() + found.remaining)
    };
    let (before, then) = tokio::try_join!(count(after), count(upto))?;
    let Some(events) = replay(store, shared, after, upto).await? else { return Ok(None) };
    let shared = shared.clone();
    let decoding = spawn_blocking(move || {
        // An old etcd can report progress ahead of its events, so they are checked against the states at both ends.
        let created = events.iter().filter(|event| event.previous.is_none()).count();
        let deleted = events.iter().filter(|event| event.value.is_none()).count();
        let last = events.last().map_or(after, |event| event.revision);
        let latest = shared.latest();
        let is_missed = |entry: &CacheEntry| entry.revision() > last && entry.revision() <= upto;
        if before + created != then + deleted || latest.range("", None).any(is_missed) {
            return None;
        }
        events.into_iter().map(|event| change_of(&shared, event)).collect()
    });
    decoding.await.map_err(|error| Error::Unavailable(format!("the decoding task failed: {error}")))
}

/// Returns `None` for an event whose previous state is lost, which no watcher could be told about.
fn change_of(shared: &Shared, event: Event) -> Option<Arc<Change>> {
    let Event { revision, key, value, previous, create_revision } = event;
    let previous = previous.map(|kv| shared.entry_of(kv));
    let current = value.map(|value| shared.entry(key.clone(), &value, revision, create_revision));
    match (&current, &previous) {
        (None, None | Some(CacheEntry::Broken(_))) => None,
        (Some(_), None) if create_revision != revision => None,
        _ => Some(Arc::new(Change::new(revision, Instant::now(), key, current, previous))),
    }
}

async fn replay(
    store: &dyn Store,
    shared: &Shared,
    after: Revision,
    upto: Revision,
) -> Result<Option<Vec<Event>>, Error> {
    let limits = shared.options.window;
    let state = watch::Sender::new(Replayed::default());
    // Each change counts with both of its values, where the window counts one.
    let sink = Arc::new(Replay { upto, max_changes: limits.max_changes, max_bytes: 2 * limits.max_bytes, state });
    let mut state = sink.state.subscribe();
    let _watch = store.watch(&shared.prefix, after, sink.clone()).await?;
    loop {
        store.request_progress(&shared.prefix).await?;
        if timeout(PROGRESS_INTERVAL, state.wait_for(|state| state.end.is_some())).await.is_ok() {
            break;
        }
    }
    let Replayed { events, end, .. } =
        sink.state.send_replace(Replayed { end: Some(End::Complete), ..Replayed::default() });
    match end {
        Some(End::Complete) => Ok(Some(events)),
        Some(End::Failed(error)) => Err(error),
        Some(End::TooLarge) | None => Ok(None),
    }
}

/// Collects a watch's events up to a revision.
struct Replay {
    upto: Revision,
    max_changes: usize,
    max_bytes: usize,
    state: watch::Sender<Replayed>,
}

#[derive(Default)]
struct Replayed {
    events: Vec<Event>,
    bytes: usize,
    end: Option<End>,
}

enum End {
    Complete,
    TooLarge,
    Failed(Error),
}

impl Replay {
    fn end(&self, end: End) {
        self.state.send_modify(|state| {
            state.end.get_or_insert(end);
        });
    }
}

impl Sink for Replay {
    fn apply(&self, events: &[Event]) {
        self.state.send_modify(|state| {
            for event in events.iter().take_while(|event| event.revision <= self.upto) {
                if state.end.is_some() {
                    return;
                }
                let values = [event.value.as_ref(), event.previous.as_ref().map(|previous| &previous.value)];
                state.bytes += values.into_iter().flatten().map(|value| value.len()).sum::<usize>();
                state.events.push(event.clone());
                if state.events.len() > self.max_changes || state.bytes > self.max_bytes {
                    state.end = Some(End::TooLarge);
                }
            }
        });
        self.progress(events.last().map_or(0, |event| event.revision));
    }

    fn progress(&self, revision: Revision) {
        if revision >= self.upto {
            self.end(End::Complete);
        }
    }

    fn closed(&self, error: Error) {
        self.end(End::Failed(error));
    }
}
