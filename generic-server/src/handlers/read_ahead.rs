//! Sends a watch's events to a conversion webhook in batches: its initial state, a replay of history, or a burst.

use std::{collections::VecDeque, sync::Arc};

use apimachinery::meta::status::Status;
use futures_util::future::poll_immediate;
use registry::Lister;
use storage::cache::{EventType, WatchEvent};

use super::{collection::Feed, converted::known_match, list_options::Selection, transform::View};

/// How far a watch reads ahead, in events and in the bytes of their objects.
const MAX_EVENTS: usize = 400;
const MAX_BYTES: usize = 3 << 20;

/// A result of [`Feed::next`].
type Next = Option<Result<WatchEvent, Option<Status>>>;

/// A feed, and what has been taken from it but not yet sent.
pub(super) struct ReadAhead {
    pub(super) feed: Feed,
    queue: VecDeque<Next>,
}

impl ReadAhead {
    pub(super) fn new(feed: Feed) -> Self {
        ReadAhead { feed, queue: VecDeque::new() }
    }

    pub(super) async fn next(&mut self) -> Next {
        match self.queue.pop_front() {
            Some(next) => next,
            None => self.feed.next().await,
        }
    }

    /// Converts the objects of the event just read, and of those that are ready behind it.
    pub(super) async fn convert_with(
        &mut self,
        event: &WatchEvent,
        lister: &Arc<Lister>,
        view: &View,
        selection: Option<&Selection>,
    ) {
        let Some(version) = view.webhook_version() else { return };
        if !self.queue.is_empty() || lister.stores_only(version) {
            return;
        }
        self.fill().await;
        let known = selection.map(|selection| known_match(lister, version, selection));
        let mut objects = Vec::new();
        for event in std::iter::once(event).chain(self.queue.iter().flatten().flatten()) {
            let WatchEvent::Object { kind, object, .. } = event else { continue };
            if known.as_ref().is_none_or(|known| known(object) != Some(false)) {
                objects.push(object.clone());
            }
            if let (EventType::Modified, Some(known), Some(previous)) = (kind, &known, event.previous())
                && known(previous).is_none()
            {
                objects.push(previous.clone());
            }
        }
        objects.retain(|object| !lister.has_converted(version, object));
        objects.sort_unstable_by_key(|object| object.serial());
        objects.dedup_by_key(|object| object.serial());
        if objects.len() > 1 {
            view.prepare(lister, objects).await;
        }
    }

    /// Takes the events that are ready, without waiting for more.
    async fn fill(&mut self) {
        let mut bytes = 0;
        while self.queue.len() < MAX_EVENTS && bytes < MAX_BYTES {
            let Some(next) = poll_immediate(self.feed.next()).await else { break };
            if let Some(Ok(WatchEvent::Object { object, .. })) = &next {
                bytes += object.json_len();
            }
            let is_last = !matches!(next, Some(Ok(_)));
            self.queue.push_back(next);
            if is_last {
                break;
            }
        }
    }
}
