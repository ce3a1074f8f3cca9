//! Clears the objects and lists that an applier used to fill and now sets to null.
//!
//! A merge reads null as an object or list without members, so pruning alone would leave an empty one behind. Differs:
//! v1.36.2 leaves it. Later releases make null of whatever pruning empties, even of an applied `{}`.

use super::{
    element::field_key,
    field_set::{FieldSet, is_member, node},
    items::item_key,
    types::{Atom, Type},
};
use crate::{Map, Str, Value, schema::ListType};

/// Returns the granular objects and lists that a configuration sets to null.
pub(super) fn null_fields(config: &Value, ty: Type<'_>) -> FieldSet {
    FieldSet(Map::from_entries(nulls_below(config, ty)))
}

fn nulls_below(value: &Value, ty: Type<'_>) -> Vec<(Str, Value)> {
    match (ty.atom(Some(value)), value) {
        (atom, _) if !is_granular(atom) => Vec::new(),
        (Atom::Map(map), Value::Object(members)) => {
            let of_member = |(name, member): &(Str, Value)| {
                let (ty, _) = map.member(name)?;
                let nulls = node(member.is_null() && is_granular(ty.atom(None)), nulls_below(member, ty))?;
                Some((field_key(name), nulls))
            };
            members.iter().filter_map(of_member).collect()
        }
        (Atom::List(list), Value::Array(items)) => {
            let of_item = |(i, item): (usize, &Value)| {
                let nulls = node(false, nulls_below(item, list.items))?;
                Some((item_key(&list, i, item).ok()?, nulls))
            };
            items.iter().enumerate().filter_map(of_item).collect()
        }
        _ => Vec::new(),
    }
}

fn is_granular(atom: Atom<'_>) -> bool {
    match atom {
        Atom::Scalar(_) => false,
        Atom::List(list) => *list.list_type != ListType::Atomic,
        Atom::Map(map) => !map.atomic,
    }
}

/// The nodes of two field sets at one path.
#[derive(Clone, Copy)]
pub(super) struct Clearing<'a> {
    /// The result of [`null_fields`].
    pub(super) nulls: &'a Map,
    /// The fields that pruning has removed.
    pub(super) removed: &'a Map,
}

impl Clearing<'_> {
    /// Returns a pruned value with the nulls in place.
    pub(super) fn clear(self, value: &Value, ty: Type<'_>) -> Value {
        let is_null = is_member(self.nulls);
        match (ty.atom(Some(value)), value) {
            (Atom::Map(_), Value::Object(members)) if is_null && members.is_empty() => Value::Null,
            (Atom::List(_), Value::Array(items)) if is_null && items.is_empty() => Value::Null,
            (Atom::Map(map), Value::Object(members)) => {
                let cleared = |(name, member): &(Str, Value)| match self.child(&field_key(name)).zip(map.member(name)) {
                    Some((child, (ty, _))) => (name.clone(), child.clear(member, ty)),
                    None => (name.clone(), member.clone()),
                };
                Value::Object(members.iter().map(cleared).collect())
            }
            (Atom::List(list), Value::Array(items)) => {
                let cleared = |(i, item): (usize, &Value)| {
                    let child = item_key(&list, i, item).ok().and_then(|key| self.child(&key));
                    child.map_or_else(|| item.clone(), |child| child.clear(item, list.items))
                };
                items.iter().enumerate().map(cleared).collect()
            }
            _ => value.clone(),
        }
    }

    /// Descends to a path element, if it leads to a null and pruning has removed something below it.
    fn child(self, key: &str) -> Option<Self> {
        Some(Clearing { nulls: self.nulls.get(key)?.as_object()?, removed: self.removed.get(key)?.as_object()? })
    }
}
