//! Removes fields from an object.

use super::{
    element::field_key,
    field_set::{FieldSet, has_children, is_member},
    items::item_key,
    types::{Atom, ListAtom, MapAtom, Type},
};
use crate::{Map, Value, schema::ListType};

/// Returns the object without the set's fields. Objects and lists that become empty are made null.
/// Differs: v1.36.0 to v1.36.2 keep them, which upstream withdrew as a regression.
pub(super) fn remove(value: &Value, fields: &FieldSet, ty: Type<'_>) -> Value {
    if fields.is_empty() { value.clone() } else { remove_inside(value, &fields.0, ty) }
}

fn remove_value(value: &Value, fields: &Map, ty: Type<'_>) -> Value {
    let left = remove_inside(value, fields, ty);
    let is_empty = left.as_object().is_some_and(Map::is_empty) || left.as_array().is_some_and(<[_]>::is_empty);
    if is_empty { Value::Null } else { left }
}

fn remove_inside(value: &Value, fields: &Map, ty: Type<'_>) -> Value {
    match (ty.atom(Some(value)), value) {
        (Atom::List(list), Value::Array(items)) if *list.list_type != ListType::Atomic => {
            remove_items(items, fields, &list)
        }
        (Atom::Map(map), Value::Object(members)) if !map.atomic => remove_members(members, fields, &map),
        // Removing fields inside an atomic value clears all of it.
        (Atom::List(_), Value::Array(_)) => Value::Array(Default::default()),
        (Atom::Map(_), Value::Object(_)) => Value::object(),
        _ => value.clone(),
    }
}

fn remove_items(items: &[Value], fields: &Map, list: &ListAtom<'_>) -> Value {
    let mut left = Vec::with_capacity(items.len());
    for (i, item) in items.iter().enumerate() {
        let node = item_key(list, i, item).ok().and_then(|key| fields.get(&key)).and_then(Value::as_object);
        match node {
            Some(node) if is_member(node) => {}
            Some(node) if has_children(node) => left.push(remove_value(item, node, list.items)),
            _ => left.push(item.clone()),
        }
    }
    left.into_iter().collect()
}

fn remove_members(members: &Map, fields: &Map, map: &MapAtom<'_>) -> Value {
    let left = members.iter().filter_map(|(name, value)| {
        let value = match fields.get(&field_key(name)).and_then(Value::as_object) {
            Some(node) if is_member(node) => return None,
            Some(node) if let Some((ty, _)) = map.member(name) => remove_value(value, node, ty),
            _ => value.clone(),
        };
        Some((name.clone(), value))
    });
    Value::Object(Map::from_sorted(left.collect()))
}
