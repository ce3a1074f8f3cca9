//! Carries a change over from an object that lacks some data to the whole object.

use std::collections::{BTreeSet, HashMap, HashSet};

use super::{
    element::field_key,
    field_set::{FieldSet, is_member},
    items::item_key,
    managers::{Managers, Operation},
    reconcile::with_named_members,
    types::{Atom, ListAtom, MapAtom, Type},
};
use crate::{
    Map, Str, Value,
    schema::{ListType, Schema},
};

/// Returns `whole` with the changes between `before` and `after`, which came through a version that cannot hold all of
/// it. All three are in one version. What only `whole` has is kept, unless its applier has just moved to another version.
pub fn rebase(before: &Value, after: &Value, whole: &Value, schema: &Schema) -> Value {
    let ty = Type::root(schema);
    let released = released(after, whole, ty);
    let sides = Sides { before: Some(before), after: Some(after), whole: Some(whole) };
    sides.merged(ty, Some(&released.0).filter(|set| !set.is_empty())).unwrap_or_default()
}

/// Returns the fields that were applied in the object's version only by managers that now use another.
fn released(after: &Value, whole: &Value, ty: Type<'_>) -> FieldSet {
    let version = whole.str_at(&["apiVersion"]).unwrap_or_default();
    let managers = |object: &Value| Managers::stored(object.at(&["metadata", "managedFields"])).unwrap_or_default().0;
    let (staying, elsewhere): (Vec<_>, Vec<_>) = managers(after).into_iter().partition(|e| e.version == version);
    let elsewhere: HashSet<_> = elsewhere.iter().map(|entry| entry.identity()).collect();
    let moved = managers(whole).into_iter().filter(|entry| {
        entry.operation == Operation::Apply && entry.version == version && elsewhere.contains(&entry.identity())
    });
    let moved = FieldSet::union_of(moved.map(|entry| entry.set).collect());
    if moved.is_empty() {
        return moved;
    }
    let staying = FieldSet::union_of(staying.into_iter().map(|entry| entry.set).collect());
    with_named_members(&moved, ty).difference(&with_named_members(&staying, ty))
}

/// One field in the three objects.
#[derive(Clone, Copy)]
struct Sides<'v> {
    before: Option<&'v Value>,
    after: Option<&'v Value>,
    whole: Option<&'v Value>,
}

impl<'v> Sides<'v> {
    /// `released` is the field's node in the set of those that are not kept.
    fn merged(self, ty: Type<'_>, released: Option<&Map>) -> Option<Value> {
        let Sides { before, after, whole } = self;
        if whole == before {
            return after.cloned();
        }
        if after == before && released.is_none() {
            return whole.cloned();
        }
        match (ty.atom(after), after, whole) {
            (Atom::Map(map), Some(Value::Object(_)), Some(Value::Object(_))) if !map.atomic => {
                Some(self.members(&map, released))
            }
            (Atom::List(list), Some(Value::Array(_)), Some(Value::Array(_))) if *list.list_type != ListType::Atomic => {
                Some(self.items(&list, released))
            }
            _ if after != before || released.is_some_and(is_member) => after.cloned(),
            _ => whole.cloned(),
        }
    }

    fn members(self, map: &MapAtom<'_>, released: Option<&Map>) -> Value {
        let all = [self.after, self.whole].into_iter().flatten().filter_map(Value::as_object);
        let names: BTreeSet<&Str> = all.flat_map(|members| members.keys()).collect();
        let member = |name: &Str| {
            let [before, after, whole] = [self.before, self.after, self.whole].map(|side| side?.get(name));
            let released = released.and_then(|set| set.get(&field_key(name))?.as_object());
            Some((name.clone(), Sides { before, after, whole }.merged(map.member(name)?.0, released)?))
        };
        Value::Object(names.into_iter().filter_map(member).collect())
    }

    /// Merges items by key. Those that only the whole object has come last.
    fn items(self, list: &ListAtom<'_>, released: Option<&Map>) -> Value {
        let keyed = |side: Option<&'v Value>| -> Vec<(Str, &'v Value)> {
            let items = side.and_then(Value::as_array).unwrap_or_default().iter().enumerate();
            items.map(|(i, item)| (item_key(list, i, item).unwrap_or_default(), item)).collect()
        };
        let sides = [self.before, self.after, self.whole].map(keyed);
        let [before, after, whole] = sides.clone().map(HashMap::<Str, &Value>::from_iter);
        let sent = sides[1].iter().map(|(key, item)| (key, Some(*item)));
        let others = sides[2].iter().filter(|(key, _)| !after.contains_key(key)).map(|(key, _)| (key, None));
        let item = |(key, after): (&Str, Option<&'v Value>)| {
            let sides = Sides { before: before.get(key).copied(), after, whole: whole.get(key).copied() };
            sides.merged(list.items, released.and_then(|set| set.get(key)?.as_object()))
        };
        sent.chain(others).filter_map(item).collect()
    }
}
