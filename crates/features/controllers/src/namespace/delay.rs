//! Decides when to start emptying a deleted namespace.
//!
//! `kubectl delete -f` deletes a manifest in its order, usually the namespace first, and fails if an object is already
//! gone. It relies on the five seconds that upstream waits. Differs: the wait starts again while the content shrinks,
//! so that long manifests work too, and it ends when nothing that a manifest could name is left.
//!
//! Those five seconds also let other servers notice the deletion, and finish the creations that they have admitted. So
//! they are kept in full beside other replicas, and beside aggregated servers with objects in namespaces.

use std::{collections::HashMap, time::Duration};

use apimachinery::{Str, json::scan};
use parking_lot::Mutex;
use storage::cache::CacheEntry;
use tokio::time::Instant;

use crate::{kinds::StoredKind, root_ca, service_accounts};

/// How long the content must stay the same.
const QUIET: Duration = Duration::from_secs(5);
/// The longest delay, however steadily the content shrinks. kubectl deletes about 3,000 objects in this time.
const LONGEST: Duration = Duration::from_secs(600);
/// How often the content is counted during the delay.
pub(super) const POLL: Duration = Duration::from_millis(250);
/// How long a count of the objects on other servers is reused. It costs a discovery, and a list of each resource.
const REMOTE_POLL: Duration = Duration::from_secs(2);

/// The delays of the terminating namespaces.
pub(super) struct Delays {
    /// Whether no other server shares the store.
    single: bool,
    by_name: Mutex<HashMap<Str, Delay>>,
}

/// What aggregated servers have in a namespace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct RemoteContent {
    pub(super) objects: usize,
    /// Whether any of them may keep objects in namespaces, and so may be creating one.
    pub(super) may_grow: bool,
}

struct Delay {
    uid: Str,
    began: Instant,
    /// The lowest count of objects so far, and when it was first seen.
    lowest: (usize, Instant),
    is_over: bool,
    /// The last count of objects on other servers, and when it was made.
    remote: Option<(RemoteContent, Instant)>,
}

impl Delays {
    pub(super) fn new(single: bool) -> Self {
        Delays { single, by_name: Mutex::default() }
    }

    /// Returns whether a namespace's delay has already ended.
    pub(super) fn is_over(&self, name: &str, uid: &str) -> bool {
        self.by_name.lock().get(name).is_some_and(|delay| delay.is_over && delay.uid == uid)
    }

    /// Records how many objects a namespace has, and returns whether that ends its delay.
    pub(super) fn observe(&self, (name, uid): (&Str, &str), local: usize, remote: RemoteContent, now: Instant) -> bool {
        let count = local + remote.objects;
        let shortest = if self.single && !remote.may_grow { Duration::ZERO } else { QUIET };
        let new = || Delay { uid: uid.into(), began: now, lowest: (count, now), is_over: false, remote: None };
        let mut by_name = self.by_name.lock();
        let delay = by_name.entry(name.clone()).or_insert_with(new);
        if delay.uid != uid {
            *delay = new();
        }
        if count < delay.lowest.0 {
            delay.lowest = (count, now);
        }
        let (waited, quiet) = (now - delay.began, now - delay.lowest.1);
        delay.is_over |= waited >= shortest && (count == 0 || quiet >= QUIET || waited >= LONGEST);
        delay.is_over
    }

    /// Returns the number of a namespace's objects on other servers, if they were counted recently.
    pub(super) fn recent_remote(&self, name: &str, uid: &str, now: Instant) -> Option<RemoteContent> {
        let (count, at) = self.by_name.lock().get(name).filter(|delay| delay.uid == uid)?.remote?;
        (now - at < REMOTE_POLL).then_some(count)
    }

    /// Records that count for a namespace that has been observed.
    pub(super) fn note_remote(&self, name: &str, count: RemoteContent, now: Instant) {
        if let Some(delay) = self.by_name.lock().get_mut(name) {
            delay.remote = Some((count, now));
        }
    }

    /// Drops the delay of a namespace that is no longer terminating.
    pub(super) fn forget(&self, name: &str) {
        self.by_name.lock().remove(name);
    }
}

/// Counts the objects of a kind that a client may be about to delete. An unknown number counts as one.
pub(super) fn count(kind: &StoredKind, namespace: &str) -> usize {
    let Ok(snapshot) = kind.lister.cache().synced() else { return 1 };
    let prefix = kind.lister.namespace_prefix(namespace);
    let objects = snapshot.range(&prefix, None).filter_map(CacheEntry::object).filter(|object| {
        let is_generated = kind.group.is_empty()
            && match (kind.plural.as_str(), object.name()) {
                ("configmaps", root_ca::NAME) => !has_second_manager(&object.json()),
                ("serviceaccounts", service_accounts::NAME) => !is_adopted(&object.json()),
                _ => false,
            };
        !is_generated && !has_metadata(&object.json(), "deletionTimestamp")
    });
    // Events expire by themselves, which must not prolong the delay.
    objects.take(if kind.plural == "events" { 1 } else { usize::MAX }).count()
}

/// Returns whether a client has written to a default service account, whose controller sets only its name. Managers
/// alone do not tell: only a server-side apply adds the first one to an existing object.
fn is_adopted(account: &[u8]) -> bool {
    let has_content = scan::names(account).iter().any(|name| !matches!(&**name, "apiVersion" | "kind" | "metadata"));
    let written = ["annotations", "finalizers", "labels", "managedFields", "ownerReferences"];
    has_content || written.iter().any(|field| has_metadata(account, field))
}

/// Returns whether a client has written to an object beside its controller.
fn has_second_manager(object: &[u8]) -> bool {
    scan::field(object, &["metadata", "managedFields"]).is_some_and(|managers| scan::items(managers).count() > 1)
}

fn has_metadata(object: &[u8], field: &str) -> bool {
    scan::field(object, &["metadata", field]).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NO_SERVERS: RemoteContent = RemoteContent { objects: 0, may_grow: false };

    /// Returns the second at which the delay ends, given the count at each second.
    fn end(single: bool, count: impl Fn(usize) -> usize) -> Option<usize> {
        let (delays, name, start) = (Delays::new(single), Str::from("team"), Instant::now());
        let at = |second: usize| start + Duration::from_secs(second as u64);
        (0..1000).find(|&second| delays.observe((&name, "uid"), count(second), NO_SERVERS, at(second)))
    }

    #[test]
    fn delay_follows_the_content() {
        assert_eq!(end(true, |_| 0), Some(0));
        assert_eq!(end(false, |_| 0), Some(5));
        assert_eq!(end(true, |_| 3), Some(5));
        assert_eq!(end(false, |_| 3), Some(5));
        assert_eq!(end(true, |second| 20_usize.saturating_sub(second)), Some(20));
        assert_eq!(end(true, |second| 20_usize.saturating_sub(second).max(10)), Some(15));
        assert_eq!(end(true, |second| 1000 - second), Some(600));
    }

    #[test]
    fn aggregated_servers_get_the_full_delay() {
        let delays = Delays::new(true);
        let name = Str::from("team");
        let start = Instant::now();
        let empty = RemoteContent { objects: 0, may_grow: true };
        let is_over = |waited| delays.observe((&name, "uid"), 0, empty, start + waited);
        assert_eq!([Duration::ZERO, POLL, QUIET].map(is_over), [false, false, true]);
    }

    #[test]
    fn remote_count_expires() {
        let (delays, name, now) = (Delays::new(true), Str::from("team"), Instant::now());
        let remote = RemoteContent { objects: 3, may_grow: true };
        delays.observe((&name, "uid"), 0, remote, now);
        delays.note_remote("team", remote, now);
        assert_eq!(delays.recent_remote("team", "uid", now + POLL), Some(remote));
        assert_eq!(delays.recent_remote("team", "uid", now + REMOTE_POLL), None);
        assert_eq!(delays.recent_remote("team", "other", now), None);
    }

    #[test]
    fn recreated_namespace_waits_again() {
        let (delays, name, now) = (Delays::new(true), Str::from("team"), Instant::now());
        assert!(delays.observe((&name, "old"), 0, NO_SERVERS, now));
        assert!(delays.is_over("team", "old") && !delays.is_over("team", "new"));
        assert!(!delays.observe((&name, "new"), 1, NO_SERVERS, now + LONGEST));
    }
}
