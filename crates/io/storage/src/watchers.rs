//! Tracks open watches and their prefixes for stores that notify their sinks directly.

use std::{
    collections::BTreeMap,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use crate::{Error, Event, Revision, Sink, Watch};

/// A liveness flag shared between the owner's [`Watch`] and the entry here.
#[derive(Clone, Debug)]
pub(crate) struct Alive(Arc<AtomicBool>);

impl Alive {
    /// Creates a flag and the [`Watch`] that clears it on drop.
    pub(crate) fn new() -> (Alive, Watch) {
        let alive = Alive(Arc::new(AtomicBool::new(true)));
        let cancel = alive.clone();
        (alive, Watch::new(move || cancel.end()))
    }

    pub(crate) fn get(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    fn end(&self) {
        self.0.store(false, Ordering::Release);
    }
}

/// One open watch.
pub(crate) struct Watcher {
    pub(crate) sink: Arc<dyn Sink>,
    pub(crate) alive: Alive,
    /// The revision up to which changes are skipped, because they precede the watch or were already delivered.
    pub(crate) after: Revision,
}

impl Watcher {
    /// Delivers events to the sink. A sink that panics is closed without affecting others.
    pub(crate) fn feed(&self, events: &[Event]) {
        let events = &events[events.partition_point(|event| event.revision <= self.after)..];
        if !events.is_empty() {
            self.call(|sink| sink.apply(events));
        }
    }

    /// Delivers the events up to a revision.
    pub(crate) fn feed_until(&self, events: &[Event], revision: Revision) {
        self.feed(&events[..events.partition_point(|event| event.revision <= revision)]);
    }

    /// Notifies the sink that it has received all changes up to `revision`.
    pub(crate) fn progress(&self, revision: Revision) {
        self.call(|sink| sink.progress(revision.max(self.after)));
    }

    /// Notifies the sink that the watch has ended.
    pub(crate) fn close(&self, error: Error) {
        self.call(|sink| sink.closed(error));
    }

    fn call(&self, act: impl FnOnce(&dyn Sink)) {
        if self.alive.get() && catch_unwind(AssertUnwindSafe(|| act(&*self.sink))).is_err() {
            tracing::error!("watch handler panicked, closing the watch; please report this bug");
            self.alive.end();
            // Notify the sink so that its owner can restart. If that panics too, nothing more can be done.
            let _ = catch_unwind(AssertUnwindSafe(|| self.sink.panicked()));
        }
    }
}

/// All open watches by prefix.
#[derive(Default)]
pub(crate) struct Watchers {
    by_prefix: BTreeMap<String, Vec<Watcher>>,
    /// Number of watchers added since the last sweep.
    added: usize,
    /// The watchers that want previous values.
    want_previous: Vec<Alive>,
}

impl Watchers {
    pub(crate) fn add(&mut self, prefix: String, watcher: Watcher) {
        // There may be thousands of watchers, one per resource, so sweeps are amortized over insertions.
        self.added += 1;
        if self.added > self.by_prefix.len() / 4 {
            self.sweep();
            self.added = 0;
        }
        if watcher.sink.wants_previous() {
            self.want_previous.push(watcher.alive.clone());
        }
        self.by_prefix.entry(prefix).or_default().push(watcher);
    }

    /// Returns whether any open watch wants previous values.
    pub(crate) fn want_previous(&mut self) -> bool {
        self.want_previous.retain(Alive::get);
        !self.want_previous.is_empty()
    }

    /// Delivers events, given in ascending revision order, to every matching watch.
    pub(crate) fn feed(&mut self, events: &[Event]) {
        let mut wanted: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for (at, event) in events.iter().enumerate() {
            self.prefixes_of(&event.key, |prefix| wanted.entry(prefix).or_default().push(at));
        }
        let mut dead = false;
        for (prefix, indexes) in wanted {
            let picked: Vec<Event>;
            let events = if indexes.len() == events.len() {
                events
            } else {
                picked = indexes.into_iter().map(|at| events[at].clone()).collect();
                &picked
            };
            // Newest first: a replaced cache still answers the requests in flight, and must not show them a write that
            // later requests would miss in its successor.
            for watcher in self.by_prefix.get(prefix).into_iter().flatten().rev() {
                watcher.feed(events);
                dead |= !watcher.alive.get();
            }
        }
        if dead {
            self.sweep();
        }
    }

    /// Notifies every watch that it has received all changes up to `revision`.
    pub(crate) fn progress(&mut self, revision: Revision) {
        for watcher in self.by_prefix.values().flatten() {
            watcher.progress(revision);
        }
    }

    /// Closes every watch.
    pub(crate) fn close(&mut self, error: &Error) {
        for watcher in std::mem::take(&mut self.by_prefix).into_values().flatten() {
            watcher.close(error.clone());
        }
    }

    /// Calls `found` with each watched prefix of `key`.
    fn prefixes_of<'a>(&'a self, key: &str, mut found: impl FnMut(&'a str)) {
        // The greatest watched prefix not above the key is either a prefix of the key, or limits the next candidate to
        // the prefix the two share.
        let mut bound = key;
        let mut inclusive = true;
        loop {
            use std::ops::Bound::{Excluded, Included, Unbounded};
            let upper = if inclusive { Included(bound) } else { Excluded(bound) };
            let Some((prefix, _)) = self.by_prefix.range::<str, _>((Unbounded, upper)).next_back() else { return };
            if key.starts_with(prefix.as_str()) {
                found(prefix);
                (bound, inclusive) = (&key[..prefix.len()], false);
            } else {
                let shared = key.bytes().zip(prefix.bytes()).take_while(|(a, b)| a == b).count();
                bound = &key[..(0..=shared).rev().find(|at| key.is_char_boundary(*at)).unwrap_or(0)];
                inclusive = true;
            }
        }
    }

    fn sweep(&mut self) {
        self.want_previous.retain(Alive::get);
        self.by_prefix.retain(|_, watchers| {
            watchers.retain(|watcher| watcher.alive.get());
            !watchers.is_empty()
        });
    }
}

#[cfg(test)]
mod tests {

    use parking_lot::Mutex;

    use super::*;

    #[derive(Default)]
    struct Keys(Mutex<Vec<String>>);

    impl Sink for Keys {
        fn apply(&self, events: &[Event]) {
            if events.iter().any(|event| &*event.key == "/boom") {
                panic!("a sink's own fault");
            }
            self.0.lock().extend(events.iter().map(|event| event.key.to_string()));
        }
        fn progress(&self, revision: Revision) {
            self.0.lock().push(format!("progress {revision}"));
        }
        fn closed(&self, error: Error) {
            self.0.lock().push(error.to_string());
        }
    }

    fn event(revision: Revision, key: &str) -> Event {
        Event { revision, key: key.into(), value: None, previous: None, create_revision: revision }
    }

    fn open(watchers: &mut Watchers, prefix: &str, after: Revision) -> (Arc<Keys>, Watch) {
        let (alive, watch) = Alive::new();
        let sink = Arc::new(Keys::default());
        watchers.add(prefix.into(), Watcher { sink: sink.clone(), alive, after });
        (sink, watch)
    }

    #[test]
    fn every_watched_prefix_of_a_key_is_found() {
        let check = |prefixes: &[&str], key: &str, expect: &[&str]| {
            let mut watchers = Watchers::default();
            for prefix in prefixes {
                watchers.by_prefix.entry((*prefix).into()).or_default();
            }
            let mut found = Vec::new();
            watchers.prefixes_of(key, |prefix| found.push(prefix.to_string()));
            assert_eq!(found, expect, "{prefixes:?} {key}");
        };
        check(&["", "/a", "/a/b", "/a/c", "/b"], "/a/b/x", &["/a/b", "/a", ""]);
        check(&["/a/b", "/a/bb", "/a/b/y"], "/a/b/x", &["/a/b"]);
        check(&["/pods/", "/podtemplates/"], "/pods", &[]);
        check(&["é", "è"], "éa", &["é"]);
        check(&["/a/zz"], "/b", &[]);
    }

    #[test]
    fn a_watch_gets_its_prefix_after_its_revision_and_ends_when_dropped() {
        let mut watchers = Watchers::default();
        let (all, _keep) = open(&mut watchers, "/", 0);
        let (some, _keep) = open(&mut watchers, "/a/", 5);
        let (gone, watch) = open(&mut watchers, "/a/", 0);
        drop(watch);
        watchers.feed(&[event(5, "/a/1"), event(6, "/b/1"), event(7, "/a/2")]);
        watchers.progress(7);
        assert_eq!(*all.0.lock(), ["/a/1", "/b/1", "/a/2", "progress 7"]);
        assert_eq!(*some.0.lock(), ["/a/2", "progress 7"]);
        assert!(gone.0.lock().is_empty());
    }

    #[test]
    fn previous_values_are_wanted_while_a_watch_does() {
        let mut watchers = Watchers::default();
        assert!(!watchers.want_previous());
        let (_, watch) = open(&mut watchers, "/", 0);
        assert!(watchers.want_previous());
        drop(watch);
        assert!(!watchers.want_previous());
    }

    #[test]
    fn a_sink_that_panics_is_ended_alone() {
        let mut watchers = Watchers::default();
        let (all, _keep) = open(&mut watchers, "/", 0);
        let (other, _keep) = open(&mut watchers, "/a", 0);
        watchers.feed(&[event(1, "/boom"), event(2, "/a")]);
        watchers.feed(&[event(3, "/a")]);
        assert_eq!(*all.0.lock(), ["the store is unavailable: the watch panicked"]);
        assert_eq!(*other.0.lock(), ["/a", "/a"]);
    }
}
