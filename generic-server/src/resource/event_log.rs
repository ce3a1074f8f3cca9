//! The recent changes of a backend's objects, from which its watches are served.

use std::{collections::VecDeque, sync::Arc};

use apimachinery::meta::status::Status;
use futures_util::{Stream, stream};
use registry::external::Event;
use tokio::sync::watch;

/// The last changes of a resource, in memory, for [`Backend::watch`](super::Backend::watch).
///
/// All watches read the one log, so a slow client holds up no write and costs no memory. If it falls out of the log, its
/// watch expires, and it lists again. Watches end when the log is dropped.
pub struct EventLog<T> {
    window: watch::Sender<Window<T>>,
    capacity: usize,
}

struct Window<T> {
    /// The version after which all changes are known.
    start: u64,
    /// The changes, by ascending version.
    events: VecDeque<(u64, Arc<Event<T>>)>,
    /// How often the log has started over.
    epoch: u64,
}

impl<T> Window<T> {
    fn last(&self) -> u64 {
        self.events.back().map_or(self.start, |(version, _)| *version)
    }

    fn first_after(&self, after: u64) -> Option<(u64, Arc<Event<T>>)> {
        self.events.get(self.events.partition_point(|(version, _)| *version <= after)).cloned()
    }

    fn check(&self, after: u64, epoch: u64) -> Result<(), Status> {
        match epoch == self.epoch && (self.start..=self.last()).contains(&after) {
            true => Ok(()),
            false => Err(Status::expired(format!("the changes after version {after} are not known"))),
        }
    }
}

impl<T: Clone + Send + Sync + 'static> EventLog<T> {
    /// Creates a log that keeps `capacity` changes, and at least one. `version` is that of the last write so far, or 0.
    pub fn new(version: u64, capacity: usize) -> Self {
        let window = Window { start: version, events: VecDeque::new(), epoch: 0 };
        EventLog { window: watch::Sender::new(window), capacity: capacity.max(1) }
    }

    /// Records a committed write, given the object before and after it. With neither, it is a bookmark: the version has
    /// advanced without a change to this resource.
    ///
    /// Call this under the lock that orders the writes, before a list can return `version`. Versions may have gaps. A
    /// change that comes out of order expires all watches, since they may have passed it.
    pub fn record(&self, version: u64, old: Option<T>, new: Option<T>) {
        let event = match (old, new) {
            (None, Some(new)) => Event::Added(new),
            (Some(old), Some(new)) => Event::Modified { old, new },
            (Some(old), None) => Event::Deleted { old, version },
            (None, None) => Event::Bookmark(version),
        };
        self.window.send_modify(|window| {
            let last = window.last();
            if version <= last {
                if !matches!(event, Event::Bookmark(_)) {
                    tracing::warn!(version, last, "a change was recorded out of order, expiring all watches");
                    *window = Window { start: last, events: VecDeque::new(), epoch: window.epoch + 1 };
                }
                return;
            }
            // Any later event says as much as a bookmark, so bookmarks do not fill the log.
            if window.events.back().is_some_and(|(_, event)| matches!(**event, Event::Bookmark(_))) {
                window.events.pop_back();
            }
            window.events.push_back((version, Arc::new(event)));
            if window.events.len() > self.capacity
                && let Some((dropped, _)) = window.events.pop_front()
            {
                window.start = dropped;
            }
        });
    }

    /// Streams every change after a version.
    ///
    /// # Errors
    /// 410, here or in the stream, if some of them are no longer known, or if the version has not been reached.
    pub fn watch(&self, after: u64) -> Result<impl Stream<Item = Result<Event<T>, Status>> + Send + use<T>, Status> {
        let receiver = self.window.subscribe();
        let epoch = receiver.borrow().epoch;
        receiver.borrow().check(after, epoch)?;
        Ok(stream::try_unfold((receiver, after), move |(mut receiver, after)| async move {
            let next = match receiver.wait_for(|window| window.last() > after || window.epoch != epoch).await {
                Ok(window) => window.check(after, epoch).map(|()| window.first_after(after))?,
                Err(_) => None,
            };
            Ok::<_, Status>(next.map(|(version, event)| (Arc::unwrap_or_clone(event), (receiver, version))))
        }))
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt as _, StreamExt as _};

    use super::*;

    /// Returns a function that describes the events which a watch has ready.
    fn watching(log: &EventLog<u8>, after: u64) -> impl FnMut() -> String + use<> {
        let mut events = log.watch(after).expect("a known version").boxed().fuse();
        move || {
            let ready = std::iter::from_fn(|| events.next().now_or_never().flatten());
            let texts =
                ready.map(|next| next.map_or_else(|status| status.code.to_string(), |event| format!("{event:?}")));
            texts.collect::<Vec<_>>().join(" ")
        }
    }

    #[test]
    fn watches_resume_until_they_expire() {
        let log = EventLog::new(5, 2);
        let (mut quick, mut slow) = (watching(&log, 5), watching(&log, 5));
        assert_eq!(quick(), "");
        log.record(7, None, Some(1));
        (7..=20).for_each(|version| log.record(version, None, None));
        assert_eq!(quick(), "Added(1) Bookmark(20)");
        log.record(21, Some(1), Some(2));
        log.record(22, Some(2), None);
        let rest = "Modified { old: 1, new: 2 } Deleted { old: 2, version: 22 }";
        assert_eq!([quick(), watching(&log, 7)(), slow()], [rest, rest, "410"]);
        assert!(log.watch(6).is_err() && log.watch(23).is_err());
        log.record(22, None, Some(3));
        assert_eq!([quick(), watching(&log, 22)()], ["410", ""]);
    }
}
