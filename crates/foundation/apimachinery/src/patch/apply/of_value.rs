//! Computes the set of all fields present in a value.

use super::{
    element::field_key,
    field_set::{FieldSet, leaf, node},
    items::{item_key, repeated_keys},
    types::{Atom, ListAtom, MapAtom, Type},
};
use crate::{Map, Str, Value, schema::ListType};

/// Returns the field set of a configuration or object: its leaves, list items, map keys, and declared members that are
/// null or `{}`.
pub(super) fn field_set(value: &Value, ty: Type<'_>) -> FieldSet {
    match fields(value, ty).1 {
        below if below.is_empty() => FieldSet::new(),
        below => FieldSet(Map::from_entries(below)),
    }
}

/// Returns whether the value is itself a leaf field, and its child nodes.
fn fields(value: &Value, ty: Type<'_>) -> (bool, Vec<(Str, Value)>) {
    match ty.atom(Some(value)) {
        Atom::Scalar(_) => (true, Vec::new()),
        Atom::List(ListAtom { list_type: ListType::Atomic, .. }) => (true, Vec::new()),
        Atom::Map(map) if map.atomic => (true, Vec::new()),
        Atom::List(list) => (false, value.as_array().map_or_else(Vec::new, |items| of_items(items, &list))),
        Atom::Map(map) => (false, value.as_object().map_or_else(Vec::new, |members| of_members(members, &map))),
    }
}

fn of_members(members: &Map, map: &MapAtom<'_>) -> Vec<(Str, Value)> {
    let mut out = Vec::with_capacity(members.len() + 1); // with the membership marker
    let mut types = map.in_order();
    for (name, value) in members {
        let Some((ty, named)) = types.member(name) else { continue };
        let (leaf, below) = fields(value, ty);
        let blank = value.is_null() || value.as_object().is_some_and(Map::is_empty);
        if let Some(node) = node(leaf || blank || !named, below) {
            out.push((field_key(name), node));
        }
    }
    out
}

fn of_items(items: &[Value], list: &ListAtom<'_>) -> Vec<(Str, Value)> {
    let keys: Vec<Option<Str>> = items.iter().enumerate().map(|(i, v)| item_key(list, i, v).ok()).collect();
    let repeated = repeated_keys(keys.iter().flatten());
    let mut out: Vec<(Str, Value)> = Vec::with_capacity(items.len() + 1);
    for (item, key) in items.iter().zip(&keys) {
        let Some(key) = key else { continue };
        if repeated.contains(key) {
            // A duplicated item is owned as a whole, without its children.
            out.push((key.clone(), leaf()));
            continue;
        }
        let (_, below) = fields(item, list.items);
        if let Some(node) = node(true, below) {
            out.push((key.clone(), node));
        }
    }
    out
}
