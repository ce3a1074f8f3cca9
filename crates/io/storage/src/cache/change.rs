//! Changes shared by all watchers, and the events they produce under a selector.

use std::{
    sync::{Arc, OnceLock},
    time::Instant,
};

use bytes::{BufMut, Bytes, BytesMut};

use super::{
    encodings::FormId,
    index::Term,
    object::{CacheEntry, Object},
    sync::Mutex,
};
use crate::Revision;

/// The type of a watch event about an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum EventType {
    /// The object is new to the watcher.
    Added,
    /// The object changed.
    Modified,
    /// The object is gone, or no longer selected.
    Deleted,
}

impl EventType {
    /// Returns the wire name.
    pub fn as_str(self) -> &'static str {
        match self {
            EventType::Added => "ADDED",
            EventType::Modified => "MODIFIED",
            EventType::Deleted => "DELETED",
        }
    }
}

/// An object predicate for label and field selectors. Must be pure; called frequently.
pub trait Filter: Send + Sync + 'static {
    /// Returns whether the object is selected.
    fn matches(&self, object: &Object) -> bool;

    /// Returns terms that all selected objects satisfy. They find objects in an index, and spare a watcher other changes.
    fn terms(&self) -> Vec<Term> {
        Vec::new()
    }
}

/// Selects everything.
pub struct Everything;

impl Filter for Everything {
    fn matches(&self, _: &Object) -> bool {
        true
    }
}

impl Filter for Term {
    fn matches(&self, object: &Object) -> bool {
        self.holds(object)
    }

    fn terms(&self) -> Vec<Term> {
        vec![self.clone()]
    }
}

impl<F: Fn(&Object) -> bool + Send + Sync + 'static> Filter for F {
    fn matches(&self, object: &Object) -> bool {
        self(object)
    }
}

/// The memory that a change and its previous object take besides the JSON, in bytes. For a lease, it is two fifths.
const OVERHEAD: usize = 512;

type Frames = Vec<(FormId, EventType, Bytes)>;

/// One change of one key.
pub struct Change {
    pub(super) revision: Revision,
    pub(super) at: Instant,
    pub(super) key: Arc<str>,
    pub(super) current: Option<CacheEntry>,
    pub(super) previous: Option<CacheEntry>,
    /// The previous object at this change's revision, as sent in DELETED events.
    departed: OnceLock<Arc<Object>>,
    /// Encoded watch frames, shared by watchers that use the same form. `None` once the change is no longer hot.
    frames: Mutex<Option<Frames>>,
    /// The most frames that it keeps.
    max_frames: usize,
}

impl Change {
    pub(super) fn new(
        revision: Revision,
        at: Instant,
        key: Arc<str>,
        current: Option<CacheEntry>,
        previous: Option<CacheEntry>,
    ) -> Self {
        Change {
            revision,
            at,
            key,
            current,
            previous,
            departed: OnceLock::new(),
            frames: Mutex::new(Some(Vec::new())),
            max_frames: usize::MAX,
        }
    }

    /// Keeps only the first frame, for a change that is never cooled.
    pub(super) fn with_one_frame(self) -> Self {
        Change { max_frames: 1, ..self }
    }

    /// Returns the event for a watcher that filters by `selects`. Entering the selection is ADDED; leaving it is
    /// DELETED, with the last selected state at the new revision. Undecodable values are never selected.
    pub(super) fn seen_by(&self, selects: impl Fn(&Object) -> bool) -> Option<(EventType, Arc<Object>)> {
        let object =
            |entry: &Option<CacheEntry>| entry.as_ref().and_then(CacheEntry::object).filter(|o| selects(o)).cloned();
        match (object(&self.previous), object(&self.current)) {
            (None, None) => None,
            (None, Some(new)) => Some((EventType::Added, new)),
            (Some(_), Some(new)) => Some((EventType::Modified, new)),
            (Some(old), None) => Some((EventType::Deleted, self.departed(&old))),
        }
    }

    fn departed(&self, old: &Object) -> Arc<Object> {
        self.departed.get_or_init(|| Arc::new(old.at_revision(self.revision))).clone()
    }

    /// Returns the watch frame in a given form, encoded once for all watchers while the change is hot. Errors are not
    /// cached.
    pub(super) fn frame<E>(
        &self,
        form: FormId,
        kind: EventType,
        encode: impl FnOnce() -> Result<Bytes, E>,
    ) -> Result<Bytes, E> {
        // Hold the lock while encoding, since concurrent callers want the same frame.
        let mut frames = self.frames.lock();
        if let Some((_, _, frame)) = frames.iter().flatten().find(|(f, k, _)| (*f, *k) == (form, kind)) {
            return Ok(frame.clone());
        }
        let Some(frames) = frames.as_mut().filter(|frames| frames.len() < self.max_frames) else {
            drop(frames);
            return encode();
        };
        let frame = encode()?;
        frames.push((form, kind, frame.clone()));
        Ok(frame)
    }

    /// Drops the encoded frames. The few watchers that are this far behind re-encode them.
    pub(super) fn cool(&self) {
        *self.frames.lock() = None;
    }

    /// Returns the bytes retained only by the window: the previous object and its copy for DELETED events.
    pub(super) fn weight(&self) -> usize {
        let copies = if self.current.is_some() { 1 } else { 2 };
        self.previous.as_ref().map_or(0, |previous| copies * previous.size() + OVERHEAD)
    }

    /// Returns the approximate frame size, in bytes.
    pub(super) fn frame_size(&self) -> usize {
        self.current.as_ref().or(self.previous.as_ref()).map_or(0, CacheEntry::size)
    }
}

/// An event delivered to a watcher.
#[derive(Clone)]
pub enum WatchEvent {
    /// An event for an object.
    Object {
        /// The event type.
        kind: EventType,
        /// The object to send. Its revision is the event's resourceVersion.
        object: Arc<Object>,
        /// The underlying change, which holds the shared frames, or `None` for the initial state.
        change: Option<Arc<Change>>,
    },
    /// All selected changes up to this revision have been delivered.
    Bookmark {
        /// The revision.
        revision: Revision,
        /// Whether it ends the initial events (annotation `k8s.io/initial-events-end`).
        initial_events_end: bool,
    },
}

impl WatchEvent {
    /// Returns the event's resourceVersion.
    pub fn revision(&self) -> Revision {
        match self {
            WatchEvent::Object { object, .. } => object.revision(),
            WatchEvent::Bookmark { revision, .. } => *revision,
        }
    }

    /// Returns whether this DELETED event is for an object that still exists, but has become unreadable.
    pub fn is_unreadable(&self) -> bool {
        let WatchEvent::Object { change: Some(change), .. } = self else { return false };
        matches!(change.current, Some(CacheEntry::Broken(_)))
    }

    /// Returns the previous state of a modified object.
    pub fn previous(&self) -> Option<&Arc<Object>> {
        match self {
            WatchEvent::Object { change: Some(change), .. } => change.previous.as_ref().and_then(CacheEntry::object),
            WatchEvent::Object { .. } | WatchEvent::Bookmark { .. } => None,
        }
    }

    /// Adapts the event to whether the object was visible `before` and is visible `now`, for selections that a
    /// [`Filter`] cannot express. Returns `None` if the watcher sees no event.
    pub fn entering_or_leaving(self, before: bool, now: bool) -> Option<WatchEvent> {
        let WatchEvent::Object { kind: EventType::Modified, object, change } = self else { return now.then_some(self) };
        let (kind, object) = match (before, now) {
            (false, false) => return None,
            (true, true) => (EventType::Modified, object),
            (false, true) => (EventType::Added, object),
            (true, false) => {
                let change = change.as_ref()?;
                let previous = change.previous.as_ref().and_then(CacheEntry::object)?;
                (EventType::Deleted, change.departed(previous))
            }
        };
        Some(WatchEvent::Object { kind, object, change })
    }

    /// Returns the JSON frame `{"type":…,"object":…}` plus a newline, encoded once for all watchers. The server builds
    /// bookmark objects in `bookmark`, which receives the revision and whether it ends the initial events.
    pub fn json_frame(&self, bookmark: impl FnOnce(Revision, bool) -> Bytes) -> Bytes {
        match self {
            WatchEvent::Bookmark { revision, initial_events_end } => {
                json_frame("BOOKMARK", &bookmark(*revision, *initial_events_end))
            }
            WatchEvent::Object { kind, object, change } => {
                let encode = || Ok::<_, !>(json_frame(kind.as_str(), &object.json()));
                let frame = match change {
                    Some(change) => change.frame(FormId::JSON, *kind, encode),
                    None => encode(),
                };
                match frame {
                    Ok(frame) => frame,
                    Err(never) => match never {},
                }
            }
        }
    }

    /// Returns the frame in another form, or `None` for a bookmark. Calls `encode` with the type and object unless
    /// another watcher has cached the frame.
    pub fn frame<E>(
        &self,
        form: FormId,
        encode: impl FnOnce(EventType, &Arc<Object>) -> Result<Bytes, E>,
    ) -> Option<Result<Bytes, E>> {
        match self {
            WatchEvent::Bookmark { .. } => None,
            WatchEvent::Object { kind, object, change: Some(change) } => {
                Some(change.frame(form, *kind, || encode(*kind, object)))
            }
            WatchEvent::Object { kind, object, change: None } => Some(encode(*kind, object)),
        }
    }
}

fn json_frame(kind: &str, object: &[u8]) -> Bytes {
    let mut frame = BytesMut::with_capacity(object.len() + kind.len() + 24);
    frame.put_slice(br#"{"type":""#);
    frame.put_slice(kind.as_bytes());
    frame.put_slice(br#"","object":"#);
    frame.put_slice(object);
    frame.put_slice(b"}\n");
    frame.freeze()
}

impl std::fmt::Debug for WatchEvent {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            WatchEvent::Object { kind, object, .. } => write!(f, "{} {object:?}", kind.as_str()),
            WatchEvent::Bookmark { revision, initial_events_end: true } => write!(f, "BOOKMARK {revision} (initial)"),
            WatchEvent::Bookmark { revision, .. } => write!(f, "BOOKMARK {revision}"),
        }
    }
}
