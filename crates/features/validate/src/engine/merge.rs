//! What `kubectl apply` does before it sends a document: it drops nulls, and merges with the object that exists.

use std::collections::{HashMap, HashSet};

use apimachinery::{
    Map, Value,
    schema::{Schema, Shape},
    value::Content,
};

/// Returns the JSON merge patch that applies `new` to the `live` object. What was `last` applied and is now absent is
/// removed, and what others have set stays. Without a schema, as for a custom resource, lists are replaced whole.
pub(super) fn patch(schema: Option<&Schema>, last: &Value, new: &Value, live: &Value) -> Value {
    difference(live, &merged(schema, false, Versions { last, new, live }))
}

/// Returns a value without its null members, as it is sent where there is nothing for them to remove.
pub(super) fn without_nulls(value: &Value) -> Value {
    if has_nulls(value) { pruned(value) } else { value.clone() }
}

fn has_nulls(value: &Value) -> bool {
    match value {
        Value::Object(members) => members.values().any(|member| member.is_null() || has_nulls(member)),
        Value::Array(items) => items.iter().any(has_nulls),
        _ => false,
    }
}

fn pruned(value: &Value) -> Value {
    match value {
        Value::Object(members) => {
            let members = members.iter().filter(|(_, member)| !member.is_null());
            Map::from_sorted(members.map(|(name, member)| (name.clone(), pruned(member))).collect()).into()
        }
        Value::Array(items) => items.iter().map(pruned).collect(),
        _ => value.clone(),
    }
}

#[derive(Clone, Copy)]
struct Versions<'a> {
    last: &'a Value,
    new: &'a Value,
    live: &'a Value,
}

fn merged(schema: Option<&Schema>, retains_keys: bool, versions: Versions<'_>) -> Value {
    let strategy = schema.and_then(|schema| schema.patch.as_deref());
    let retains_keys = retains_keys || strategy.is_some_and(|strategy| strategy.retain_keys);
    let shape = schema.map(|schema| &schema.resolve().shape);
    match (versions.new, versions.live, shape, strategy) {
        (.., Some(strategy)) if strategy.replace => without_nulls(versions.new),
        (Value::Object(new), Value::Object(live), ..) => {
            let is_kept = |name: &str| !retains_keys && versions.last.get(name).is_none() && !new.contains_key(name);
            let kept = live.iter().filter(|(name, _)| is_kept(name)).cloned();
            let own = new.iter().filter(|(_, value)| !value.is_null()).map(|(name, new)| {
                let schema = schema.and_then(Schema::as_object).and_then(|object| object.field(name));
                let [last, live] = [versions.last, versions.live].map(|side| side.get(name).unwrap_or(&Value::Null));
                (name.clone(), merged(schema.map(|field| &field.schema), false, Versions { last, new, live }))
            });
            kept.chain(own).collect::<Map>().into()
        }
        (Value::Array(_), Value::Array(_), Some(Shape::List(items)), Some(strategy)) if strategy.merge => {
            merged_list(items, strategy.merge_key.as_deref(), retains_keys, versions)
        }
        _ => without_nulls(versions.new),
    }
}

fn merged_list(schema: &Schema, key: Option<&str>, retains_keys: bool, versions: Versions<'_>) -> Value {
    let [last, new, live] = [versions.last, versions.new, versions.live].map(|list| keyed(list, key));
    let [in_last, in_live] = [&last, &live].map(|list| list.iter().map(|(key, item)| (key, *item)));
    let (in_last, in_live): (HashMap<_, _>, HashMap<_, _>) = (in_last.collect(), in_live.collect());
    let in_new: HashSet<_> = new.iter().map(|(key, _)| key).collect();
    let mut own = new.iter().map(|(key, new)| {
        let [last, live] = [&in_last, &in_live].map(|side| side.get(key).copied().unwrap_or(&Value::Null));
        merged(Some(schema), retains_keys, Versions { last, new, live })
    });
    // Items that others have added keep their places.
    let mut items = Vec::new();
    for (key, item) in &live {
        match (in_new.contains(key), in_last.contains_key(key)) {
            (true, _) => items.extend(own.next()),
            (false, false) => items.push((*item).clone()),
            (false, true) => {}
        }
    }
    items.into_iter().chain(own).collect()
}

/// Returns a list's items, each with its merge key and the number of earlier items that have the same.
fn keyed<'a>(list: &'a Value, key: Option<&str>) -> Vec<((Content<'a>, usize), &'a Value)> {
    let mut counts: HashMap<Content<'a>, usize> = HashMap::new();
    let with_key = |item: &'a Value| {
        let key = key.map_or(item, |key| item.get(key).unwrap_or(&Value::Null));
        let count = counts.entry(Content(key)).or_default();
        *count += 1;
        ((Content(key), *count), item)
    };
    list.as_array().unwrap_or_default().iter().map(with_key).collect()
}

/// Returns the JSON merge patch from one value to another.
pub(super) fn difference(from: &Value, to: &Value) -> Value {
    let (Value::Object(from), Value::Object(to)) = (from, to) else { return to.clone() };
    let removed = from.keys().filter(|name| !to.contains_key(name)).map(|name| (name.clone(), Value::Null));
    let changed = to.iter().filter(|(name, value)| from.get(name) != Some(value));
    let changed =
        changed.map(|(name, value)| (name.clone(), difference(from.get(name).unwrap_or(&Value::Null), value)));
    removed.chain(changed).collect::<Map>().into()
}
