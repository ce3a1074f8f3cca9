//! Compresses the objects of a large cache against their neighbors, off the write path.
//!
//! Similar objects, such as the pods of one owner, have similar names, so they are neighbors in key order. That finds a
//! base without a table of contents. Objects in different namespaces never share one.

use std::{sync::Arc, time::Duration};

use tokio::{sync::Notify, task::spawn_blocking};

use super::{
    delta,
    object::{CacheEntry, Object},
    reader::Cache,
    snapshot::Snapshot,
    sync::Mutex,
    text::{Base, Compressed},
    window::parent_of,
    writer::Shared,
};
use crate::{Revision, usage};

/// The size of a cache's JSON from which its objects are compressed, in bytes.
pub(super) const LARGE: usize = 4 << 20;
/// How long an object stays whole, at least. Its watchers have read it by then, and one that changes often is never
/// compressed.
pub(super) const AGE: Duration = Duration::from_secs(15);
/// The number of newer objects that the search for a neighbor passes.
const REACH: usize = 16;

/// The objects of a cache that wait for compression.
#[derive(Default)]
pub(super) struct Backlog {
    /// Their keys, or `None` if any object may be waiting.
    keys: Mutex<Option<Vec<Arc<str>>>>,
    added: Notify,
    hurried: Notify,
}

impl Backlog {
    /// Adds written keys, given the number of objects and the size of their JSON after the write.
    pub(super) fn add(&self, written: impl Iterator<Item = Arc<str>>, (objects, bytes): (usize, usize)) {
        let mut keys = self.keys.lock();
        match &mut *keys {
            Some(keys) if bytes >= LARGE && keys.len() < objects => keys.extend(written),
            keys => *keys = None,
        }
        drop(keys);
        if bytes >= LARGE {
            self.added.notify_one();
        }
    }

    /// Adds all objects of a new list.
    pub(super) fn add_all(&self, bytes: usize) {
        self.add(std::iter::empty(), (0, bytes));
    }
}

impl Cache {
    /// Compresses recent objects without waiting for them to age. For a reader of very many objects, whose next read
    /// gains from [`Object::offer_form`].
    pub fn compress_soon(&self) {
        self.shared.backlog.hurried.notify_one();
    }
}

/// Compresses objects as they age. Does not wake up while the cache is small or unchanged.
pub(super) async fn run(shared: &Arc<Shared>) {
    if !shared.decode.may_compress() {
        return std::future::pending().await;
    }
    loop {
        shared.backlog.added.notified().await;
        let before = shared.revision();
        let is_hurried = tokio::select! {
            () = shared.backlog.hurried.notified() => true,
            () = usage::MEMORY_IS_SHORT.notified() => true,
            () = tokio::time::sleep(AGE) => false,
        };
        let (shared, upto) = (shared.clone(), if is_hurried { shared.revision() } else { before });
        // It is fine if a runtime that is shutting down skips this.
        let _ = spawn_blocking(move || compress_backlog(&shared, upto)).await;
    }
}

/// Compresses the waiting objects that were written up to a revision.
fn compress_backlog(shared: &Shared, upto: Revision) {
    let keys = shared.backlog.keys.lock().replace(Vec::new());
    let (snapshot, mut later) = (shared.latest(), Vec::new());
    let visit = |entry: &CacheEntry| match entry.object().filter(|object| object.text.is_new()) {
        Some(object) if object.revision() > upto => later.push(object.key().clone()),
        Some(object) => compress_in(&snapshot, object),
        None => {}
    };
    match keys {
        Some(mut keys) => {
            keys.sort_unstable();
            keys.dedup();
            keys.iter().filter_map(|key| snapshot.get(key)).for_each(visit);
        }
        None => snapshot.range("", None).for_each(visit),
    }
    if !later.is_empty() {
        shared.backlog.add(later.into_iter(), (snapshot.len(), snapshot.tree().bytes()));
    }
}

fn compress_in(snapshot: &Snapshot, object: &Object) {
    let key = object.key();
    compress(object, neighbor(object, snapshot.before(key)), || neighbor(object, snapshot.range("", Some(key))));
}

/// Compresses an object that has just been read from the store, after these entries in key order.
pub(super) fn compress_after(earlier: &[CacheEntry], object: &Object) {
    compress(object, neighbor(object, earlier.iter().rev()), || None);
}

/// Returns the first of these entries that has had its own turn, within the object's namespace.
fn neighbor<'a>(object: &Object, entries: impl Iterator<Item = &'a CacheEntry>) -> Option<&'a Object> {
    let parent = parent_of(object.key());
    let near = entries.take(REACH).take_while(|entry| parent_of(entry.key()) == parent);
    near.filter_map(CacheEntry::object).find(|other| !other.text.is_new()).map(|other| &**other)
}

/// Compresses an object against the base of a neighbor, or against its predecessor itself, if that halves its size.
fn compress<'a>(object: &Object, before: Option<&Object>, after: impl FnOnce() -> Option<&'a Object>) {
    let json = object.json();
    // A delta of this size is not worth a search for a smaller one.
    let small = json.len() / 8;
    // A small object must not keep a large one alive.
    let encode = |base: &[u8], limit| (base.len() <= 2 * json.len()).then(|| delta::encode(base, &json, limit))?;
    let against =
        |(base, _): (Arc<Base>, usize), limit| encode(&base.json, limit).map(|delta| Compressed::new(base, delta));
    let size = |best: &Option<Compressed>| best.as_ref().map_or(json.len(), Compressed::len);

    let first = before.and_then(|before| before.text.base());
    let mut best = first.clone().and_then(|base| against(base, json.len() / 2));
    if size(&best) > small {
        let is_other = |(base, _): &(Arc<_>, _)| first.as_ref().is_none_or(|(first, _)| !Arc::ptr_eq(first, base));
        let second = after().and_then(|after| after.text.base()).filter(is_other);
        best = second.and_then(|base| against(base, size(&best).min(json.len() / 2))).or(best);
    }
    // If both are far from the bases but close to each other, they begin a new group.
    if let Some(before) = before.filter(|_| size(&best) > small && first.is_none_or(|(_, delta)| delta > small)) {
        let base = before.json();
        if let Some(delta) = encode(&base, (size(&best) / 2).min(size(&best) - small)) {
            best = Some(Compressed::new(before.text.make_base(base), delta));
        }
    }
    object.text.finish_compression(best);
}
