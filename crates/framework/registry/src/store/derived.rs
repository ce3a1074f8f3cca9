//! Values computed from each object of a resource, which follow its cache change by change.

use std::{collections::BTreeMap, sync::Arc};

use apimachinery::meta::status::Status;
use storage::cache::{CacheEntry, Object, Snapshot};

use super::Lister;

/// What a reader needs of the objects in one snapshot, such as their parsed form.
///
/// The reader moves it to the snapshot that it is about to act on, so the values are exactly as fresh as that snapshot.
/// Only the objects that differ are read again, also after a relist or a restore. The snapshot stays in memory until
/// the next update, so this suits resources that are small or change seldom.
pub struct Derived<T> {
    snapshot: Option<Snapshot>,
    values: BTreeMap<Arc<str>, Result<T, Status>>,
}

impl<T> Default for Derived<T> {
    fn default() -> Self {
        Derived { snapshot: None, values: BTreeMap::new() }
    }
}

impl<T> Derived<T> {
    /// Moves to another snapshot of the lister, newer or older. Returns whether any value was added, replaced or
    /// removed.
    ///
    /// `derive` receives each changed object with the previous value of its key, and returns `None` for an object that
    /// is of no interest. Its errors, and those of unreadable objects, are kept in place of values.
    pub fn update(
        &mut self,
        lister: &Lister,
        snapshot: &Snapshot,
        mut derive: impl FnMut(&Arc<Object>, Option<T>) -> Result<Option<T>, Status>,
    ) -> bool {
        // Without a snapshot, the values are those of an update that panicked.
        let older = self.snapshot.take();
        if older.is_none() {
            self.values.clear();
        }
        let mut changed = false;
        snapshot.changes_since(older.as_ref(), |old: Option<&CacheEntry>, new: Option<&CacheEntry>| {
            let previous = old.and_then(|old| self.values.remove(old.key()));
            changed |= previous.is_some();
            let Some(new) = new else { return };
            let value = lister.readable(new).and_then(|object| derive(object, previous.and_then(Result::ok)));
            if let Some(value) = value.transpose() {
                self.values.insert(new.key().clone(), value);
                changed = true;
            }
        });
        self.snapshot = Some(snapshot.clone());
        changed
    }

    /// Returns the value of a key, if it has one. An unreadable object is an error.
    pub(super) fn get(&self, key: &str) -> Option<Result<&T, Status>> {
        self.values.get(key).map(|value| value.as_ref().map_err(Status::clone))
    }

    /// Returns whether no key has a value or an error.
    pub(super) fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// Iterates over the values in key order. As with [`Lister::objects`], an unreadable object is an error.
    pub fn values(&self) -> impl Iterator<Item = Result<&T, Status>> {
        self.values.values().map(|value| value.as_ref().map_err(Status::clone))
    }

    /// Iterates in order over the keys that have a value or an error.
    pub fn keys(&self) -> impl Iterator<Item = &Arc<str>> {
        self.values.keys()
    }
}
