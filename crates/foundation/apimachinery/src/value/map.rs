//! `Map`: the fields of an object, sorted by key and copied on write.

use std::{fmt, sync::Arc};

use super::{
    Memo, Str, Value,
    deferred::{Deferred, Source},
    entries::Entries,
    name::{self, order},
};

/// An object's fields, sorted by key. Clones share storage.
///
/// Insertion is O(n); use [`Map::from_entries`] or [`Map::extend`] to build or merge many members.
#[derive(Clone)]
pub struct Map(Members);

#[derive(Clone)]
enum Members {
    /// The members; `None` saves the allocation for an empty map.
    Parsed(Option<Arc<Entries>>),
    /// An unmodified part of a stored object.
    Deferred(Arc<Deferred>),
}

impl Map {
    /// Creates an empty map, which allocates nothing.
    pub fn new() -> Self {
        Map(Members::Parsed(None))
    }

    /// Creates a map that is parsed when it is first read.
    pub(crate) fn deferred(source: impl Source + 'static) -> Self {
        Map(Members::Deferred(Arc::new(Deferred::new(source))))
    }

    /// Builds a map from unordered entries. The last duplicate key wins, as in Go's decoder.
    pub fn from_entries(entries: Vec<(Str, Value)>) -> Self {
        Map::from_sorted(Map::sorted(entries))
    }

    /// Sorts entries by key, and keeps the last of each key.
    pub(crate) fn sorted(mut entries: Vec<(Str, Value)>) -> Vec<(Str, Value)> {
        if !entries.is_sorted_by(|a, b| order(&a.0, &b.0).is_lt()) {
            entries.sort_by(|a, b| order(&a.0, &b.0)); // stable: duplicate keys keep their order
            entries.dedup_by(|later, kept| {
                let is_duplicate = later.0 == kept.0;
                if is_duplicate {
                    kept.1 = later.1.take();
                }
                is_duplicate
            });
        }
        entries
    }

    /// Builds a map from entries with sorted, unique keys.
    pub fn from_sorted(entries: Vec<(Str, Value)>) -> Self {
        debug_assert!(entries.is_sorted_by(|a, b| a.0 < b.0), "sorted by key");
        Map(Members::Parsed((!entries.is_empty()).then(|| Arc::new(Entries::new(entries)))))
    }

    #[inline]
    fn parsed(&self) -> Option<&Entries> {
        match &self.0 {
            Members::Parsed(entries) => entries.as_deref(),
            Members::Deferred(deferred) => Some(deferred.members()),
        }
    }

    #[inline]
    fn entries(&self) -> &[(Str, Value)] {
        self.parsed().map_or(&[], |entries| &entries.list)
    }

    /// Returns the entries for modification, unsharing them first.
    fn entries_mut(&mut self) -> &mut Entries {
        if let Members::Deferred(deferred) = &self.0 {
            self.0 = Members::Parsed(Some(Arc::new(deferred.members().clone())));
        }
        let Members::Parsed(entries) = &mut self.0 else { unreachable!("parsed above") };
        let entries = Arc::make_mut(entries.get_or_insert_default());
        entries.memo = Memo::default();
        entries
    }

    /// Returns the memo, unless the map is deferred or was never allocated.
    #[inline]
    pub(crate) fn memo(&self) -> Option<&Memo> {
        match &self.0 {
            Members::Parsed(entries) => Some(&entries.as_ref()?.memo),
            Members::Deferred(_) => None,
        }
    }

    /// Returns the text of an unmodified part of a stored object.
    #[inline]
    pub(crate) fn source(&self) -> Option<&dyn Source> {
        match &self.0 {
            Members::Deferred(deferred) => Some(&deferred.source),
            Members::Parsed(_) => None,
        }
    }

    /// Returns whether this is an unmodified part of an object from [`decode_stored`](crate::schema::decode_stored),
    /// and so has all its defaults.
    pub fn is_stored(&self) -> bool {
        self.source().is_some_and(|source| source.sent().is_none())
    }

    /// Returns the text that an unmodified [raw extension](crate::schema::raw) was sent as. `==` ignores it.
    pub fn sent_text(&self) -> Option<&str> {
        self.source()?.sent()
    }

    /// Returns the member's index.
    fn position(&self, key: &str) -> Option<usize> {
        self.parsed()?.position(key)
    }

    /// Returns the member `key`.
    pub fn get(&self, key: &str) -> Option<&Value> {
        match &self.0 {
            Members::Parsed(entries) => entries.as_ref()?.get(key),
            Members::Deferred(deferred) => deferred.get(key),
        }
    }

    /// Returns the member `key` mutably. A miss does not unshare the map.
    pub fn get_mut(&mut self, key: &str) -> Option<&mut Value> {
        let i = self.position(key)?;
        Some(&mut self.entries_mut().list[i].1)
    }

    /// Returns whether the map contains `key`.
    pub fn contains_key(&self, key: &str) -> bool {
        self.get(key).is_some()
    }

    /// Returns the member `key` mutably, inserting `null` if absent.
    pub fn entry(&mut self, key: &str) -> &mut Value {
        match self.position(key) {
            Some(i) => &mut self.entries_mut().list[i].1,
            None => self.entries_mut().add(key.into(), Value::Null),
        }
    }

    /// Sets a member and returns its previous value.
    pub fn insert(&mut self, key: impl Into<Str>, value: impl Into<Value>) -> Option<Value> {
        self.set(key.into(), value.into())
    }

    fn set(&mut self, key: Str, value: Value) -> Option<Value> {
        if let Some(member) = self.get_mut(&key) {
            return Some(std::mem::replace(member, value));
        }
        self.entries_mut().add(key, value);
        None
    }

    /// Removes a member. A miss does not unshare the map.
    pub fn remove(&mut self, key: &str) -> Option<Value> {
        let i = self.position(key)?;
        Some(self.entries_mut().list.remove(i).1)
    }

    /// Retains the members for which `keep` holds. Copies nothing if none is removed.
    pub fn retain(&mut self, mut keep: impl FnMut(&str, &Value) -> bool) {
        if self.entries().iter().any(|(k, v)| !keep(k, v)) {
            self.entries_mut().list.retain(|(k, v)| keep(k, v));
        }
    }

    /// Sets many members in O(n log n).
    pub fn extend(&mut self, more: impl IntoIterator<Item = (Str, Value)>) {
        self.append(more.into_iter().collect());
    }

    fn append(&mut self, mut more: Vec<(Str, Value)>) {
        let entries = &mut self.entries_mut().list;
        let mut all = Vec::with_capacity(entries.len() + more.len());
        all.append(entries);
        all.append(&mut more);
        *entries = Map::sorted(all);
    }

    /// Returns the number of members.
    pub fn len(&self) -> usize {
        self.source().and_then(Source::members).unwrap_or_else(|| self.entries().len())
    }

    /// Returns whether the map is empty.
    pub fn is_empty(&self) -> bool {
        !self.is_stored() && self.entries().is_empty()
    }

    /// Iterates over the members in key order.
    pub fn iter(&self) -> std::slice::Iter<'_, (Str, Value)> {
        self.entries().iter()
    }

    /// Iterates over the members, with mutable values.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = (&Str, &mut Value)> {
        self.entries_mut().list.iter_mut().map(|(k, v)| (&*k, v))
    }

    /// Iterates over the keys in order.
    pub fn keys(&self) -> impl Iterator<Item = &Str> {
        self.entries().iter().map(|(k, _)| k)
    }

    /// Iterates over the values in key order.
    pub fn values(&self) -> impl Iterator<Item = &Value> {
        self.entries().iter().map(|(_, v)| v)
    }

    /// Returns a function like [`Map::get`], which is faster for keys that come in the map's order.
    pub(crate) fn in_order<'a>(&'a self) -> impl FnMut(&str) -> Option<&'a Value> {
        let (entries, mut next) = (self.entries(), 0);
        move |key| {
            let is_next = entries.get(next).is_some_and(|(own, _)| name::is_same(own, key));
            let at = if is_next { next } else { self.position(key)? };
            next = at + 1;
            Some(&entries[at].1)
        }
    }

    /// Returns whether two maps share an allocation, which implies equality.
    pub fn shares(&self, other: &Map) -> bool {
        match (&self.0, &other.0) {
            (Members::Parsed(Some(a)), Members::Parsed(Some(b))) => Arc::ptr_eq(a, b),
            (Members::Parsed(None), Members::Parsed(None)) => true,
            (Members::Deferred(a), Members::Deferred(b)) => Arc::ptr_eq(a, b),
            _ => false,
        }
    }

    /// Returns the entries, copying only if the map is shared.
    pub fn into_entries(self) -> Vec<(Str, Value)> {
        match self.0 {
            Members::Parsed(entries) => entries.map(Arc::unwrap_or_clone).unwrap_or_default().list,
            Members::Deferred(deferred) => deferred.members().list.clone(),
        }
    }
}

impl Default for Map {
    fn default() -> Self {
        Map::new()
    }
}

impl PartialEq for Map {
    fn eq(&self, other: &Map) -> bool {
        self.shares(other) || self.entries() == other.entries()
    }
}

impl fmt::Debug for Map {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Map").field(&self.entries()).finish()
    }
}

impl<'a> IntoIterator for &'a Map {
    type Item = &'a (Str, Value);
    type IntoIter = std::slice::Iter<'a, (Str, Value)>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl FromIterator<(Str, Value)> for Map {
    fn from_iter<I: IntoIterator<Item = (Str, Value)>>(iter: I) -> Self {
        Map::from_entries(iter.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::{name::FEW, *};

    fn map(entries: &[(&str, i64)]) -> Map {
        entries.iter().map(|(k, v)| (Str::from(*k), Value::Int(*v))).collect()
    }

    #[test]
    fn members_are_found_in_maps_of_any_size() {
        for size in [0, 1, FEW, FEW + 1, 100] {
            let m: Map = (0..size).map(|i| (Str::from(format!("k{i}")), Value::from(i as i64))).collect();
            for i in 0..size {
                assert_eq!(m.get(&format!("k{i}")), Some(&Value::from(i as i64)), "{size}");
            }
            assert!(["", "k", "k100", "j0", "l0"].iter().all(|key| m.get(key).is_none() && !m.contains_key(key)));
        }
    }

    #[test]
    fn lookups_agree_with_a_model_after_every_change() {
        let names: Vec<String> =
            (0..70u8).map(|i| char::from(b'0' + i).to_string().repeat(usize::from(i % 9))).collect();
        let (mut map, mut model) = (Map::new(), std::collections::BTreeMap::new());
        for step in 0..1000usize {
            let (name, value) = (names[(step * step / 7) % names.len()].as_str(), Value::from(step as i64));
            let _shared = (step % 2 == 0).then(|| map.clone());
            model.insert(name, value.clone());
            match step % 5 {
                0 => drop(map.insert(name, value)),
                1 => *map.entry(name) = value,
                2 => map.extend([(name.into(), value)]),
                _ => drop((map.remove(name), model.remove(name))),
            }
            assert!(names.iter().all(|name| map.get(name) == model.get(name.as_str())), "step {step}");
        }
    }

    #[test]
    fn a_value_takes_three_words() {
        assert_eq!(size_of::<Value>(), size_of::<Str>());
    }

    #[test]
    fn of_equal_keys_the_last_wins() {
        assert_eq!(map(&[("b", 1), ("a", 2), ("b", 3)]), map(&[("a", 2), ("b", 3)]));
        assert_eq!(map(&[("a", 1), ("a", 2)]), map(&[("a", 2)]));
    }

    #[test]
    fn writing_to_a_clone_leaves_the_original() {
        let one = map(&[("a", 1)]);
        let mut two = one.clone();
        assert!(two.shares(&one));
        two.insert("b", 2);
        assert_eq!(one, map(&[("a", 1)]));
        assert_eq!(two, map(&[("a", 1), ("b", 2)]));
    }

    #[test]
    fn extend_overrides() {
        let mut m = map(&[("a", 1), ("c", 3)]);
        m.extend([(Str::from("b"), Value::Int(2)), (Str::from("c"), Value::Int(4))]);
        assert_eq!(m, map(&[("a", 1), ("b", 2), ("c", 4)]));
    }
}
