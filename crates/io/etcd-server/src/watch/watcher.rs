//! A single watcher: its filters and its progress.

use bytes::Bytes;

use crate::{
    key::KeyRange,
    proto::{Event, WatchCreateRequest, watch_create_request::FilterType},
    window::is_delete,
};

/// A watcher's filters and progress.
pub(super) struct Watcher {
    pub(super) range: KeyRange,
    puts: bool,
    deletes: bool,
    previous: bool,
    /// Whether responses are fragmented.
    pub(super) fragments: bool,
    /// Whether progress notifications were requested.
    pub(super) progress: bool,
    /// Whether nothing has been sent since the last check.
    pub(super) quiet: bool,
    /// The first revision to deliver.
    pub(super) next: i64,
    /// Whether the watcher is behind the others on its stream.
    pub(super) lags: bool,
}

impl Watcher {
    /// Creates a watcher from a request, given the current revision.
    pub(super) fn new(request: &WatchCreateRequest, revision: i64) -> Watcher {
        // An empty key means the smallest possible key.
        let key = if request.key.is_empty() { Bytes::from_static(b"\0") } else { request.key.clone() };
        let without = |filter: FilterType| request.filters.contains(&(filter as i32));
        Watcher {
            range: KeyRange::of(&key, &request.range_end),
            puts: !without(FilterType::Noput),
            deletes: !without(FilterType::Nodelete),
            previous: request.prev_kv,
            fragments: request.fragment,
            progress: request.progress_notify,
            quiet: false,
            next: if request.start_revision == 0 { revision + 1 } else { request.start_revision },
            lags: false,
        }
    }

    /// Returns the event as this watcher receives it, or `None` if it does not match.
    pub(super) fn picks(&self, event: &Event) -> Option<Event> {
        let wanted = if is_delete(event) { self.deletes } else { self.puts };
        let key = event.kv.as_ref().map(|kv| &kv.key[..])?;
        if !wanted || !self.range.contains(key) {
            return None;
        }
        let prev_kv = event.prev_kv.clone().filter(|_| self.previous);
        Some(Event { r#type: event.r#type, kv: event.kv.clone(), prev_kv })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::{KeyValue, event::EventType};

    fn event(key: &'static str, r#type: EventType) -> Event {
        let kv = || Some(KeyValue { key: key.into(), ..KeyValue::default() });
        Event { r#type: r#type as i32, kv: kv(), prev_kv: kv() }
    }

    #[test]
    fn a_watcher_is_told_what_it_asked_for() {
        let request = WatchCreateRequest { key: "a".into(), range_end: "c".into(), ..WatchCreateRequest::default() };
        let check = |request: &WatchCreateRequest, expect: [bool; 3]| {
            let watcher = Watcher::new(request, 7);
            let events = [event("b", EventType::Put), event("b", EventType::Delete), event("c", EventType::Put)];
            assert_eq!(events.each_ref().map(|event| watcher.picks(event).is_some()), expect, "{request:?}");
            assert!(
                events.iter().filter_map(|event| watcher.picks(event)).all(|e| e.prev_kv.is_some() == request.prev_kv)
            );
        };
        check(&request, [true, true, false]);
        check(&WatchCreateRequest { prev_kv: true, ..request.clone() }, [true, true, false]);
        check(&WatchCreateRequest { filters: vec![0], ..request.clone() }, [false, true, false]);
        check(&WatchCreateRequest { filters: vec![1], ..request.clone() }, [true, false, false]);
        check(&WatchCreateRequest { filters: vec![0, 1], ..request.clone() }, [false; 3]);
        check(&WatchCreateRequest { key: "".into(), range_end: "\0".into(), ..request.clone() }, [true; 3]);
        check(&WatchCreateRequest { range_end: "".into(), ..request.clone() }, [false; 3]);
        assert_eq!(Watcher::new(&request, 7).next, 8);
        assert_eq!(Watcher::new(&WatchCreateRequest { start_revision: 3, ..request }, 7).next, 3);
    }
}
