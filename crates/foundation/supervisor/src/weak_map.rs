//! Values that are shared while they are in use.

use std::{
    borrow::Borrow,
    collections::HashMap,
    hash::Hash,
    sync::{Arc, Weak},
};

use parking_lot::Mutex;

/// Shares one value for each key, for as long as anyone holds it.
pub struct WeakMap<K, V>(Mutex<HashMap<K, Weak<V>>>);

impl<K, V> Default for WeakMap<K, V> {
    fn default() -> Self {
        WeakMap(Mutex::default())
    }
}

impl<K: Eq + Hash, V> WeakMap<K, V> {
    /// Returns a key's value, if anyone holds it.
    pub fn get<Q: Eq + Hash + ?Sized>(&self, key: &Q) -> Option<Arc<V>>
    where
        K: Borrow<Q>,
    {
        self.0.lock().get(key).and_then(Weak::upgrade)
    }

    /// Returns a key's value, and creates it if nobody holds it.
    pub fn get_or_insert_with(&self, key: K, create: impl FnOnce() -> V) -> Arc<V> {
        let mut values = self.0.lock();
        if let Some(value) = values.get(&key).and_then(Weak::upgrade) {
            return value;
        }
        if values.len() == values.capacity() {
            values.retain(|_, value| value.strong_count() > 0);
            // Otherwise a map that stays nearly full would be swept at every insert.
            let held = values.len();
            values.reserve(held);
        }
        let value = Arc::new(create());
        values.insert(key, Arc::downgrade(&value));
        value
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn held_values_are_shared_and_the_others_are_forgotten() {
        let map = WeakMap::default();
        let held = map.get_or_insert_with(0, || "first");
        for key in 1..1000 {
            map.get_or_insert_with(key, || "dropped");
        }
        assert!(map.0.lock().capacity() < 10);
        assert_eq!(*map.get_or_insert_with(0, || "second"), "first");
        drop(held);
        assert_eq!(map.get(&0), None);
        assert_eq!(*map.get_or_insert_with(0, || "third"), "third");
    }
}
