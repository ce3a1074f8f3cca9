//! Watches external objects: the initial state from a list, then the keeper's changes as the selection sees them.

use std::{panic::AssertUnwindSafe, pin::Pin, sync::Arc, time::Duration};

use apimachinery::{Value, meta::status::Status, request::Verb};
use futures_util::{StreamExt as _, stream, stream::BoxStream};
use registry::external::{Event, External};
use storage::cache::{EventType, Object, Start, WatchEvent, WatchOptions};
use tokio::time::{Instant, Sleep, sleep};

use super::{
    Selector,
    list::{check_version, find, query_of},
};
use crate::{
    handlers::{Target, list_options::Selection, transform::View},
    response::deadline_exceeded,
};

/// How long a watcher may stay behind changes that it does not select, as in the watch cache.
const BOOKMARK_INTERVAL: Duration = Duration::from_secs(60);
/// How long the keeper has to start a watch, whose request has no deadline.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// The events of a watch. An error is the last.
pub(in crate::handlers) struct Events {
    /// The initial events that remain, until an event after them is asked for.
    initial: Option<std::vec::IntoIter<WatchEvent>>,
    changes: BoxStream<'static, Result<WatchEvent, Status>>,
}

impl Events {
    pub(in crate::handlers) async fn next(&mut self) -> Option<Result<WatchEvent, Status>> {
        if let Some(event) = self.initial.as_mut().and_then(Iterator::next) {
            return Some(Ok(event));
        }
        self.initial = None;
        self.changes.next().await
    }

    pub(in crate::handlers) fn is_in_initial_state(&self) -> bool {
        self.initial.is_some()
    }
}

/// Opens a watch.
pub(in crate::handlers) async fn open(
    external: &dyn External,
    (target, view): (&Target, &View),
    selection: &Arc<Selection>,
    (start, options): (Start, WatchOptions),
) -> Result<Events, Status> {
    let timeout = options.timeout.unwrap_or(Duration::MAX);
    let (selector, end) = (Selector::of(target, view, selection), Box::pin(sleep(timeout)));
    let started = async {
        let (objects, after) = initial_state(external, target, &selector, start).await?;
        Ok::<_, Status>((objects, after, external.watch(after).await?))
    };
    let started = tokio::time::timeout(timeout.min(START_TIMEOUT), started).await;
    let (objects, after, source) = started.map_err(|_| deadline_exceeded())??;
    let bookmarks = options.bookmarks;
    let listed = (bookmarks && options.initial_events_end)
        .then_some(WatchEvent::Bookmark { revision: after, initial_events_end: true });
    let initial = objects.into_iter().map(|object| event(EventType::Added, object)).chain(listed);
    let changes = Changes { source, selector, bookmarks, unsent: None, due: Box::pin(sleep(BOOKMARK_INTERVAL)), end };
    let changes = stream::unfold(changes, |mut changes| async move { Some((changes.next().await?, changes)) });
    // The response has begun, so the pipeline no longer catches a panic.
    let changes = AssertUnwindSafe(changes).catch_unwind();
    let changes = changes.map(|next| next.unwrap_or_else(|_| Err(Status::internal_error("the backend panicked"))));
    Ok(Events { initial: Some(initial.collect::<Vec<_>>().into_iter()), changes: changes.boxed() })
}

/// Returns the objects that a watch starts with, and the version that its changes follow.
async fn initial_state(
    external: &dyn External,
    target: &Target,
    selector: &Selector,
    start: Start,
) -> Result<(Vec<Arc<Object>>, u64), Status> {
    let mut query = query_of(&target.request);
    match start {
        Start::After(version) => Ok((Vec::new(), version)),
        _ if !target.entry.row.verbs.contains(Verb::List) => match target.request.query.flag("sendInitialEvents") {
            true => Err(Status::bad_request("sendInitialEvents is not supported: the resource cannot be listed")),
            false => Ok((Vec::new(), 0)),
        },
        Start::Now => {
            query.limit = Some(1);
            Ok((Vec::new(), external.list(query).await?.version))
        }
        Start::Initial(at) => {
            let found = find(external, &target.request, selector, query).await?;
            Ok((found.objects, check_version(at, found.version)?))
        }
    }
}

fn event(kind: EventType, object: Arc<Object>) -> WatchEvent {
    WatchEvent::Object { kind, object, change: None }
}

/// The part of a watch that follows its initial state.
struct Changes {
    source: BoxStream<'static, Result<Event<Value>, Status>>,
    selector: Selector,
    /// Whether the client takes bookmarks.
    bookmarks: bool,
    /// The version that the watch has reached, if the client has not seen it.
    unsent: Option<u64>,
    /// The earliest time for a bookmark with that version.
    due: Pin<Box<Sleep>>,
    end: Pin<Box<Sleep>>,
}

impl Changes {
    async fn next(&mut self) -> Option<Result<WatchEvent, Status>> {
        loop {
            let change = tokio::select! {
                biased;
                () = &mut self.end => return self.bookmark().map(Ok),
                () = &mut self.due, if self.unsent.is_some() => return self.bookmark().map(Ok),
                change = self.source.next() => change?,
            };
            let seen = match change {
                Ok(change) => self.seen(change).await,
                Err(status) => Err(status),
            };
            if let Some(seen) = seen.transpose() {
                self.unsent = None;
                return Some(seen);
            }
            tokio::task::coop::consume_budget().await;
        }
    }

    fn bookmark(&mut self) -> Option<WatchEvent> {
        self.due.as_mut().reset(Instant::now() + BOOKMARK_INTERVAL);
        self.unsent.take().map(|revision| WatchEvent::Bookmark { revision, initial_events_end: false })
    }

    /// Returns the event for a change. An object that enters the selection is added, and one that leaves it is deleted.
    async fn seen(&mut self, change: Event<Value>) -> Result<Option<WatchEvent>, Status> {
        let (selector, lister) = (&self.selector, &self.selector.lister);
        let (old, new, version) = match change {
            Event::Added(new) => (None, Some(new), 0),
            Event::Modified { old, new } => (Some(old), Some(new), 0),
            Event::Deleted { old, version } => (Some(old), None, version),
            Event::Bookmark(revision) => {
                return Ok(self.bookmarks.then_some(WatchEvent::Bookmark { revision, initial_events_end: false }));
            }
        };
        let new = new.map(|new| lister.object_of(&new)).transpose()?;
        let version = new.as_ref().map_or(version, |new| new.revision());
        let departed = old.map(|mut old| {
            old.set(&["metadata", "resourceVersion"], version.to_string());
            lister.object_of(&old)
        });
        let mut selected = [departed.transpose()?, new];
        for slot in &mut selected {
            if let Some(object) = slot
                && !selector.selects(object).await?
            {
                *slot = None;
            }
        }
        self.unsent = self.bookmarks.then_some(version);
        Ok(match selected {
            [None, None] => None,
            [None, Some(new)] => Some(event(EventType::Added, new)),
            [Some(_), Some(new)] => Some(event(EventType::Modified, new)),
            [Some(old), None] => Some(event(EventType::Deleted, old)),
        })
    }
}
