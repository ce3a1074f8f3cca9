//! Computes the differences between two objects of the same type.

use std::collections::HashMap;

use super::{
    element::field_key,
    field_set::{FieldSet, next_pair, node},
    items::{item_key, item_keys},
    types::{Atom, ListAtom, MapAtom, Type},
    validate::scalar_problem,
    whole::whole_node,
};
use crate::{Map, Str, Value, schema::ListType, stacks::make_room};

/// Three disjoint field sets.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Comparison {
    /// In the old object only.
    pub(super) removed: FieldSet,
    /// In both, with different values.
    pub(super) modified: FieldSet,
    /// In the new object only.
    pub(super) added: FieldSet,
}

/// Compares two objects. Fails with upstream's message if a list's items cannot be keyed.
pub(super) fn compare(old: &Value, new: &Value, ty: Type<'_>) -> Result<Comparison, String> {
    let mut walk = Walk { error: None };
    let found = walk.value(Some(old), Some(new), ty);
    match walk.error {
        Some(e) => Err(e),
        None => Ok(Comparison {
            removed: FieldSet(Map::from_entries(found.removed.below)),
            modified: FieldSet(Map::from_entries(found.modified.below)),
            added: FieldSet(Map::from_entries(found.added.below)),
        }),
    }
}

/// One of the three sets at a path: whether it contains the path itself, and the child nodes.
#[derive(Default)]
struct Part {
    member: bool,
    below: Vec<(Str, Value)>,
    /// The finished node, if only one side has a value.
    whole: Option<Value>,
}

#[derive(Default)]
struct Found {
    removed: Part,
    modified: Part,
    added: Part,
}

impl Part {
    #[inline(always)] // two of the three are usually empty
    fn push(&mut self, key: &Key<'_>, inner: Part) {
        if let Some(node) = inner.whole.or_else(|| node(inner.member, inner.below)) {
            make_room(&mut self.below);
            self.below.push((key.text(), node));
        }
    }
}

impl Found {
    fn is_empty(&self) -> bool {
        [&self.removed, &self.modified, &self.added].iter().all(|p| !p.member && p.below.is_empty())
    }

    fn push(&mut self, key: &Key<'_>, inner: Found) {
        self.removed.push(key, inner.removed);
        self.modified.push(key, inner.modified);
        self.added.push(key, inner.added);
    }

    /// Merges the results of two interpretations of the same path.
    fn merge(&mut self, other: Found) {
        for (mine, theirs) in
            [(&mut self.removed, other.removed), (&mut self.modified, other.modified), (&mut self.added, other.added)]
        {
            mine.member |= theirs.member;
            if mine.below.is_empty() {
                mine.below = theirs.below;
            } else if !theirs.below.is_empty() {
                let both = FieldSet(Map::from_entries(std::mem::take(&mut mine.below)))
                    .union(&FieldSet(Map::from_entries(theirs.below)));
                mine.below = both.0.into_entries();
            }
        }
    }
}

/// A path element that is serialized only if something under it differs.
enum Key<'k> {
    Field(&'k str),
    Item(Str),
}

impl Key<'_> {
    fn text(&self) -> Str {
        match self {
            Key::Field(name) => field_key(name),
            Key::Item(key) => key.clone(),
        }
    }
}

struct Walk {
    error: Option<String>,
}

impl Walk {
    /// Compares the values at one path; at least one must be present.
    fn value(&mut self, old: Option<&Value>, new: Option<&Value>, ty: Type<'_>) -> Found {
        let mut found = Found::default();
        match (old, new) {
            (None, None) => {}
            (None, Some(new)) => found.added = self.whole(new, ty),
            (Some(old), None) => found.removed = self.whole(old, ty),
            (Some(old @ (Value::Array(_) | Value::Object(_))), Some(new)) if old.is_identical(new) => {}
            (Some(old), Some(new)) => {
                let after = ty.atom(Some(new));
                // A value that changed kind is compared as both kinds.
                let before = ty.is_open().then(|| ty.atom(Some(old))).filter(|before| !before.same_kind(&after));
                let other = before.map(|before| self.atom(old, new, before));
                found = self.atom(old, new, after);
                if let Some(other) = other {
                    found.merge(other);
                }
            }
        }
        found
    }

    /// Returns all fields of a value that only one side has.
    fn whole(&mut self, value: &Value, ty: Type<'_>) -> Part {
        Part { member: true, below: Vec::new(), whole: self.noting(whole_node(value, ty)) }
    }

    /// Compares two values as the given atom.
    fn atom(&mut self, old: &Value, new: &Value, atom: Atom<'_>) -> Found {
        let (mut found, none) = (Found::default(), Map::new());
        match atom {
            Atom::Scalar(scalar) => match (scalar_problem(scalar, old), scalar_problem(scalar, new)) {
                (Some(a), Some(b)) => _ = self.error.get_or_insert(format!("lhs: {a}, rhs: {b}")),
                _ => found.modified.member = !old.json_eq(new),
            },
            Atom::List(list) => {
                let (a, b) = (old.as_array().unwrap_or_default(), new.as_array().unwrap_or_default());
                match *list.list_type == ListType::Atomic || (a.is_empty() && b.is_empty()) {
                    true => found.modified.member = !old.json_eq(new),
                    false => self.items(a, b, &list, &mut found),
                }
            }
            Atom::Map(map) => {
                let (a, b) = (old.as_object().unwrap_or(&none), new.as_object().unwrap_or(&none));
                match map.atomic || (a.is_empty() && b.is_empty()) {
                    true => found.modified.member = !old.json_eq(new),
                    false => self.members(a, b, &map, &mut found),
                }
            }
        }
        found
    }

    fn members(&mut self, old: &Map, new: &Map, map: &MapAtom<'_>, found: &mut Found) {
        let (mut a, mut b) = (old.iter(), new.iter());
        let mut types = map.in_order();
        while let Some((name, va, vb)) = next_pair(&mut a, &mut b) {
            if let (Some(x), Some(y)) = (va, vb)
                && x.is_identical(y)
            {
                continue;
            }
            let Some((ty, _)) = types.member(name) else { continue };
            match (va, vb) {
                // All members of a create.
                (None, Some(new)) if let Some(node) = self.noting(whole_node(new, ty)) => {
                    found.added.below.reserve_exact(b.len() + 2); // with the membership marker
                    found.added.below.push((field_key(name), node));
                }
                _ => found.push(&Key::Field(name), self.value(va, vb, ty)),
            }
        }
    }

    fn items(&mut self, old: &[Value], new: &[Value], list: &ListAtom<'_>, found: &mut Found) {
        if old.len() == new.len() {
            if old.iter().zip(new).all(|(a, b)| a.json_eq(b)) {
                return;
            }
            // Most updates do not reorder list items.
            if new.len() <= FEW && old.iter().zip(new).all(|(a, b)| same_item(list, a, b)) && all_distinct(list, new) {
                return self.paired(old, new, list, found);
            }
        }
        let (Some(a), Some(b)) = (self.noting(item_keys(list, old)), self.noting(item_keys(list, new))) else { return };
        let mut groups: Vec<(Str, Vec<&Value>, Vec<&Value>)> = Vec::with_capacity(a.len().max(b.len()));
        let mut places: HashMap<Str, usize> = HashMap::with_capacity(a.len().max(b.len()));
        for (is_new, keys, items) in [(false, a, old), (true, b, new)] {
            for (key, item) in keys.into_iter().zip(items) {
                let place = *places.entry(key.clone()).or_insert_with(|| {
                    groups.push((key, Vec::new(), Vec::new()));
                    groups.len() - 1
                });
                let group = &mut groups[place];
                if is_new { group.2.push(item) } else { group.1.push(item) }
            }
        }
        for (key, before, after) in groups {
            let inner = self.group(&before, &after, list);
            found.push(&Key::Item(key), inner);
        }
    }

    /// Compares lists whose items are at matching indices.
    fn paired(&mut self, old: &[Value], new: &[Value], list: &ListAtom<'_>, found: &mut Found) {
        for (i, (a, b)) in old.iter().zip(new).enumerate() {
            let inner = self.value(Some(a), Some(b), list.items);
            if inner.is_empty() {
                continue;
            }
            match item_key(list, i, b) {
                Ok(key) => found.push(&Key::Item(key), inner),
                Err(e) => drop(self.error.get_or_insert(format!("element {i}: {e}"))),
            }
        }
    }

    /// Compares the items with one key. Duplicates are treated as a single value.
    fn group(&mut self, before: &[&Value], after: &[&Value], list: &ListAtom<'_>) -> Found {
        let mut found = Found::default();
        match (before, after) {
            ([] | [_], [] | [_]) => return self.value(before.first().copied(), after.first().copied(), list.items),
            ([_, _, ..], [_, _, ..]) => {
                let same = before.len() == after.len() && before.iter().zip(after).all(|(a, b)| a.json_eq(b));
                found.modified.member = !same;
            }
            ([_, _, ..], _) => {
                if let Some(only) = after.first() {
                    found = self.value(None, Some(only), list.items);
                }
                found.removed.member = true;
            }
            (_, _) => {
                if let Some(only) = before.first() {
                    found = self.value(Some(only), None, list.items);
                }
                found.added.member = true;
            }
        }
        found
    }

    /// Keeps the first error.
    fn noting<T>(&mut self, result: Result<T, String>) -> Option<T> {
        result.map_err(|error| _ = self.error.get_or_insert(error)).ok()
    }
}

/// The maximum length of lists that are compared pairwise before serializing their keys.
const FEW: usize = 16;

/// Returns whether two items have the same key, without considering defaults.
fn same_item(list: &ListAtom<'_>, a: &Value, b: &Value) -> bool {
    match list.list_type {
        ListType::Atomic => false,
        ListType::Set => a == b,
        ListType::Map(names) => match (a, b) {
            (Value::Object(a), Value::Object(b)) => names.iter().all(|n| a.get(n).is_some_and(|v| b.get(n) == Some(v))),
            _ => false,
        },
    }
}

fn all_distinct(list: &ListAtom<'_>, items: &[Value]) -> bool {
    items.iter().enumerate().all(|(i, a)| !items[..i].iter().any(|b| same_item(list, a, b)))
}
