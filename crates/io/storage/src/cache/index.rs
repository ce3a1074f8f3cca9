//! Indexes objects by field or label value. The index is a persistent set of hashes and keys, so every snapshot has its
//! own.
//!
//! An index row is a term's hash plus the object's key: 24 bytes regardless of the value's length, in key order within
//! a value. Hash collisions are left to the reader, which has the object available.

use std::{
    hash::{BuildHasher, RandomState},
    sync::{Arc, LazyLock},
};

use apimachinery::Str;
use imbl::OrdSet;

use super::object::Object;

/// A selector's equality constraint, which an index may be able to resolve.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Term {
    /// The selectable field at this index has this value.
    Field(usize, Str),
    /// The label has this value.
    Label(Str, Str),
}

impl Term {
    /// Returns whether an object satisfies the term.
    pub fn holds(&self, object: &Object) -> bool {
        match self {
            Term::Field(field, value) => object.field(*field) == value,
            Term::Label(key, value) => object.labels().get(key) == Some(value.as_str()),
        }
    }

    /// Returns whether the term is about one of these fields.
    pub(super) fn is_among(&self, fields: &[usize]) -> bool {
        matches!(self, Term::Field(field, _) if fields.contains(field))
    }

    fn hash(&self) -> u64 {
        match self {
            Term::Field(field, value) => hash_of_field(*field, value),
            Term::Label(key, value) => hash_of_label(key, value),
        }
    }
}

/// A randomly keyed hasher, so that clients cannot slow down reads with collisions.
static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);

fn hash_of_field(field: usize, value: &str) -> u64 {
    HASHER.hash_one((field, value))
}

fn hash_of_label(key: &str, value: &str) -> u64 {
    HASHER.hash_one((key, value))
}

type Row = (u64, Arc<str>);

/// The index rows of a resource's objects.
#[derive(Clone, Default)]
pub(super) struct Index(OrdSet<Row>);

impl Index {
    /// Builds an index of these objects. Much faster than adding them one by one, because rows are inserted in order.
    pub(super) fn of<'a>(
        objects: impl Iterator<Item = &'a Arc<Object>>,
        hashes: impl Fn(&Object, &mut Vec<u64>),
    ) -> Self {
        let (mut rows, mut found) = (Vec::<Row>::new(), Vec::new());
        for object in objects {
            hashes(object, &mut found);
            rows.extend(found.drain(..).map(|hash| (hash, object.key().clone())));
        }
        rows.sort_unstable();
        Index(rows.into_iter().collect())
    }

    pub(super) fn add(&mut self, hash: u64, key: &Arc<str>) {
        self.0.insert((hash, key.clone()));
    }

    pub(super) fn remove(&mut self, hash: u64, key: &Arc<str>) {
        self.0.remove(&(hash, key.clone()));
    }

    /// Returns a term's keys in order, beginning at `start`.
    pub(super) fn keys<'a>(&'a self, term: &Term, start: &str) -> impl Iterator<Item = &'a Arc<str>> + use<'a> {
        let hash = term.hash();
        let rows = self.0.range::<_, Row>((hash, start.into())..);
        rows.take_while(move |(row, _)| *row == hash).map(|(_, key)| key)
    }
}

/// Appends the hashes of an object's indexed fields.
pub(super) fn field_hashes(object: &Object, fields: &[usize], into: &mut Vec<u64>) {
    into.extend(fields.iter().filter_map(|field| Some(hash_of_field(*field, object.fields().get(*field)?))));
}

/// Appends the hashes of an object's labels.
pub(super) fn label_hashes(object: &Object, into: &mut Vec<u64>) {
    into.extend(object.labels().iter().map(|(key, value)| hash_of_label(key, value)));
}
