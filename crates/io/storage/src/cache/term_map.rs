//! A map from terms, in which an object finds those that it satisfies at a cost that their number does not raise.

use std::{collections::HashMap, hash::Hash};

use apimachinery::Str;

use super::{index::Term, object::Object};

/// Values by a field or a label's key, and then by what it must be equal to.
type Nested<K, V> = HashMap<K, HashMap<Str, V>>;

pub(super) struct TermMap<V> {
    fields: Nested<usize, V>,
    labels: Nested<Str, V>,
}

impl<V> Default for TermMap<V> {
    fn default() -> Self {
        TermMap { fields: HashMap::new(), labels: HashMap::new() }
    }
}

impl<V> TermMap<V> {
    pub(super) fn is_empty(&self) -> bool {
        self.fields.is_empty() && self.labels.is_empty()
    }

    pub(super) fn get(&self, term: &Term) -> Option<&V> {
        match term {
            Term::Field(field, value) => self.fields.get(field)?.get(value),
            Term::Label(key, value) => self.labels.get(key)?.get(value),
        }
    }

    pub(super) fn insert(&mut self, term: Term, new: V) {
        match term {
            Term::Field(field, value) => self.fields.entry(field).or_default().insert(value, new),
            Term::Label(key, value) => self.labels.entry(key).or_default().insert(value, new),
        };
    }

    pub(super) fn remove(&mut self, term: &Term) {
        match term {
            Term::Field(field, value) => remove(&mut self.fields, field, value),
            Term::Label(key, value) => remove(&mut self.labels, key, value),
        }
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &V> {
        self.fields.values().flat_map(HashMap::values).chain(self.of_labels())
    }

    pub(super) fn of_labels(&self) -> impl Iterator<Item = &V> {
        self.labels.values().flat_map(HashMap::values)
    }

    /// Returns the values of the terms that an object satisfies.
    pub(super) fn satisfied_by<'a>(&'a self, object: &'a Object) -> impl Iterator<Item = &'a V> {
        let fields = self.fields.iter().filter_map(|(field, values)| values.get(object.field(*field)));
        let labels = (!self.labels.is_empty()).then(|| object.labels().iter()).into_iter().flatten();
        fields.chain(labels.filter_map(|(key, value)| self.labels.get(key)?.get(value)))
    }
}

fn remove<K: Eq + Hash, V>(map: &mut Nested<K, V>, key: &K, value: &Str) {
    if let Some(values) = map.get_mut(key) {
        values.remove(value);
        if values.is_empty() {
            map.remove(key);
        }
    }
}
