//! Finds the owned fields that only another release knows.
//!
//! Their values survive every write (see [`foreign`]), and an applier cannot name them. So it keeps owning them, and an
//! apply under the release that has them can still remove them.

use super::{
    field_set::{FieldSet, children, node},
    items::item_key,
    types::{Atom, Type},
};
use crate::{
    Map, Str, Value,
    schema::{Schema, builtin::foreign},
};

/// Returns the fields of a set that the schema's release hides, where `object` has the part that holds them.
pub(super) fn hidden_fields(set: &FieldSet, object: &Value, schema: &Schema) -> FieldSet {
    if foreign::release_of(schema).is_none() {
        return FieldSet::new();
    }
    FieldSet(Map::from_entries(below(&set.0, object, Type::root(schema), Type::root(foreign::widened(schema)))))
}

/// `own` is the value's type in this release, and `all` has the fields of all releases.
fn below(set: &Map, value: &Value, own: Type<'_>, all: Type<'_>) -> Vec<(Str, Value)> {
    match (own.atom(Some(value)), all.atom(Some(value)), value) {
        (Atom::Map(own), Atom::Map(all), Value::Object(members)) => {
            let of_member = |(key, set): (&Str, &Map)| {
                let name = key.strip_prefix("f:")?;
                let (all, is_declared) = all.member(name)?;
                let hidden = match own.member(name) {
                    Some((own, is_own)) if is_own == is_declared => {
                        node(false, below(set, members.get(name)?, own, all))?
                    }
                    _ => Value::Object(set.clone()),
                };
                Some((key.clone(), hidden))
            };
            children(set).filter_map(of_member).collect()
        }
        (Atom::List(own), Atom::List(all), Value::Array(items)) => {
            let of_item = |(i, item): (usize, &Value)| {
                let key = item_key(&own, i, item).ok()?;
                let hidden = node(false, below(set.get(&key)?.as_object()?, item, own.items, all.items))?;
                Some((key, hidden))
            };
            items.iter().enumerate().filter_map(of_item).collect()
        }
        _ => Vec::new(),
    }
}
