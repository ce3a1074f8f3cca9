//! Foreign fields: those that another release stored, and that the server's own release lacks.
//!
//! Clients, admission and strategies see an object without them. A write puts them back, so that a start as another
//! version loses nothing.

use std::collections::{HashMap, VecDeque};

use super::{schema, variant};
use crate::{
    Str, Value, json,
    schema::{ListType, Schema, Shape, stored::is_normalized},
};

/// Returns the release of a type that differs between releases, or of a collection of one.
pub fn release_of(of: &Schema) -> Option<u32> {
    match &of.shape {
        Shape::Ref(id) => variant(*id).map(|(_, release)| release),
        Shape::List(inner) | Shape::Map(inner) => release_of(inner),
        _ => None,
    }
}

/// Returns a type with the fields of all releases.
pub fn widened(of: &Schema) -> &Schema {
    match of.shape {
        Shape::Ref(id) => variant(id).map_or(of, |(all, _)| schema(all)),
        _ => of,
    }
}

/// Returns a value without its foreign fields, or `None` if it has none.
pub fn without(of: &Schema, value: &Value) -> Option<Value> {
    without_in(of, of, value)
}

/// `all` is what the same place holds in all releases together. It is another type if a later release replaced `of`.
fn without_in(of: &Schema, all: &Schema, value: &Value) -> Option<Value> {
    release_of(of)?;
    if is_normalized(of.resolve(), value) {
        return None;
    }
    let mut rest = None;
    if let Shape::List(items) = &of.shape {
        for (index, item) in value.as_array()?.iter().enumerate() {
            if let Some(item) = without_in(items, item_type(all).unwrap_or(items), item) {
                rest.get_or_insert_with(|| value.clone()).as_array_mut()?[index] = item;
            }
        }
        return rest;
    }
    for (name, member) in value.as_object()? {
        let wide = member_type(widened(all), name);
        match member_type(of, name).map(|of| without_in(of, wide.unwrap_or(of), member)) {
            Some(Some(member)) => rest.get_or_insert_with(|| value.clone()).make_object().insert(name.clone(), member),
            None if wide.is_some() => rest.get_or_insert_with(|| value.clone()).make_object().remove(name),
            _ => None,
        };
    }
    rest
}

/// Copies the foreign fields of `old` to `new`, wherever `new` still has the object that held them.
pub fn carry_over(of: &Schema, new: &mut Value, old: &Value) {
    carry_over_in(of, of, new, old);
}

/// `all` is as in [`without_in`].
fn carry_over_in(of: &Schema, all: &Schema, new: &mut Value, old: &Value) {
    if release_of(of).is_none() {
        return;
    }
    if let Shape::List(items) = &of.shape {
        let wide = item_type(all).unwrap_or(items);
        let mut earlier = HashMap::<_, VecDeque<_>>::new();
        for item in old.as_array().unwrap_or_default() {
            let visible = without_in(items, wide, item);
            earlier.entry(identity(of, visible.as_ref().unwrap_or(item))).or_default().push_back(item);
        }
        for item in new.as_array_mut().into_iter().flatten() {
            if let Some(old) = earlier.get_mut(&identity(of, item)).and_then(VecDeque::pop_front) {
                carry_over_in(items, wide, item, old);
            }
        }
        return;
    }
    let (Some(new), Some(old)) = (new.as_object_mut(), old.as_object()) else { return };
    for (name, old) in old {
        let wide = member_type(widened(all), name);
        match member_type(of, name) {
            Some(of) => new.get_mut(name).into_iter().for_each(|new| carry_over_in(of, wide.unwrap_or(of), new, old)),
            None if wide.is_some() => drop(new.insert(name.clone(), old.clone())),
            None => {}
        }
    }
}

fn member_type<'a>(of: &'a Schema, name: &str) -> Option<&'a Schema> {
    match &of.shape {
        Shape::Map(values) => Some(values),
        _ => Some(&of.as_object()?.field(name)?.schema),
    }
}

fn item_type(of: &Schema) -> Option<&Schema> {
    match &of.shape {
        Shape::List(items) => Some(items),
        _ => None,
    }
}

/// Returns what tells an item from the others in its list: its keys, its name or path, or else all of it.
fn identity(list: &Schema, item: &Value) -> Vec<u8> {
    let of_key = |key: &Str| item.get(key).cloned().unwrap_or_default();
    match &list.list_type {
        ListType::Map(keys) => json::encode(&keys.iter().map(of_key).collect::<Value>()),
        _ => json::encode(item.get("name").or_else(|| item.get("path")).unwrap_or(item)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::builtin::{by_name, in_release};

    #[test]
    fn foreign_fields_follow_their_items() {
        let spec = |release| Schema::of(Shape::Ref(in_release(by_name("core.v1.PodSpec").expect("a type"), release)));
        let volumes = |text: &str| json::decode(format!(r#"{{"volumes":[{text}]}}"#).as_bytes()).expect("JSON");
        let old = volumes(r#"{"name":"a","emptyDir":{"mode":1}},{"name":"b","emptyDir":{"mode":2}}"#);
        assert_eq!(without(&spec(37), &old), None);
        assert_eq!(without(&spec(36), &old), Some(volumes(r#"{"name":"a","emptyDir":{}},{"name":"b","emptyDir":{}}"#)));
        let mut new = volumes(r#"{"name":"b","emptyDir":{"medium":"M"}},{"name":"c","emptyDir":{}},{"name":"a"}"#);
        carry_over(&spec(36), &mut new, &old);
        let kept = r#"{"name":"b","emptyDir":{"medium":"M","mode":2}},{"name":"c","emptyDir":{}},{"name":"a"}"#;
        assert_eq!(new, volumes(kept));
    }

    #[test]
    fn the_fields_of_a_later_type_are_foreign() {
        let id = by_name("resource.v1.DeviceCounterConsumption").expect("a type");
        let of = Schema::of(Shape::Ref(in_release(id, 37)));
        let counters = |more: &str| {
            let text = format!(r#"{{"counterSet":"s","counters":{{"c":{{"value":"1"{more}}}}}}}"#);
            json::decode(text.as_bytes()).expect("JSON")
        };
        let old = counters(r#","valueFrom":{"capacityName":"n"}"#);
        let mut new = counters("");
        assert_eq!(without(&of, &old).as_ref(), Some(&new));
        carry_over(&of, &mut new, &old);
        assert_eq!(new, old);
    }
}
