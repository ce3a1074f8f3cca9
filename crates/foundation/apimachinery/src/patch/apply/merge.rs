//! Merges an applied configuration into the live object. Unmentioned fields are kept and shared, not copied.

use std::collections::{HashMap, HashSet};

use super::{
    element::display,
    items::item_key,
    types::{Atom, ListAtom, MapAtom, Type},
    validate::scalar_problem,
};
use crate::{Map, Str, Value, schema::ListType};

/// Merges `config`, which has been validated, into `live`. Errors use upstream's messages.
pub(super) fn merge(live: &Value, config: &Value, ty: Type<'_>) -> Result<Value, String> {
    Ok(merge_value(live, config, ty)?.value)
}

struct Merged {
    value: Value,
    /// Whether it equals the live value. Comparing at each level instead would be quadratic in the depth.
    is_unchanged: bool,
}

fn merge_value(live: &Value, config: &Value, ty: Type<'_>) -> Result<Merged, String> {
    let replaced = |value: Value| Ok(Merged { is_unchanged: value == *live, value });
    match ty.atom(Some(config)) {
        Atom::Scalar(scalar) => match (scalar_problem(scalar, live), scalar_problem(scalar, config)) {
            (Some(l), Some(r)) => Err(format!("errors:\n  lhs: {l}\n  rhs: {r}")),
            _ => replaced(config.clone()),
        },
        Atom::List(list) => {
            let (before, wanted) = (live.as_array().unwrap_or_default(), config.as_array().unwrap_or_default());
            if *list.list_type == ListType::Atomic || (before.is_empty() && wanted.is_empty()) {
                replaced(config.clone())
            } else if have_same_keys(before, wanted, &list) {
                merge_pairs(before, wanted, list.items)
            } else {
                replaced(merge_items(before, wanted, &list)?.into())
            }
        }
        Atom::Map(map) => {
            let none = Map::new();
            let (before, wanted) = (live.as_object().unwrap_or(&none), config.as_object().unwrap_or(&none));
            if map.atomic || (before.is_empty() && wanted.is_empty()) {
                return replaced(config.clone());
            }
            let value = Value::Object(merge_members(before, wanted, &map)?);
            Ok(Merged { is_unchanged: value.is_identical(live), value })
        }
    }
}

/// The result shares its storage with `live` if nothing changes.
fn merge_members(live: &Map, config: &Map, map: &MapAtom<'_>) -> Result<Map, String> {
    let mut out = live.clone();
    let mut new: Vec<(Str, Value)> = Vec::new();
    let (mut types, mut live_value) = (map.in_order(), live.in_order());
    for (name, value) in config {
        let before = live_value(name);
        if before.is_some_and(|before| before.is_identical(value)) {
            continue;
        }
        let Some((ty, _)) = types.member(name) else { continue };
        let Some(before) = before else {
            new.push((name.clone(), value.clone()));
            continue;
        };
        let merged = merge_value(before, value, ty)
            .map_err(|e| if e.starts_with("errors:") { e } else { format!(".{name}{e}") })?;
        if !merged.is_unchanged {
            *out.entry(name) = merged.value;
        }
    }
    if !new.is_empty() {
        out.extend(new);
    }
    Ok(out)
}

/// Returns whether two lists plainly have the same keys in the same order, as when an applier repeats itself.
fn have_same_keys(live: &[Value], config: &[Value], list: &ListAtom<'_>) -> bool {
    let ListType::Map(names) = list.list_type else { return false };
    let is_same = |a: Option<&Value>, b: Option<&Value>| matches!(a, Some(Value::String(_) | Value::Int(_))) && a == b;
    live.len() == config.len()
        && live.iter().zip(config).all(|(a, b)| names.iter().all(|name| is_same(a.get(name), b.get(name))))
}

fn merge_pairs(live: &[Value], config: &[Value], ty: Type<'_>) -> Result<Merged, String> {
    let (mut items, mut is_unchanged) = (Vec::with_capacity(live.len()), true);
    for (live, config) in live.iter().zip(config) {
        let merged = merge_value(live, config, ty)?;
        is_unchanged &= merged.is_unchanged;
        items.push(merged.value);
    }
    Ok(Merged { value: items.into(), is_unchanged })
}

struct Indexed<'v> {
    keys: Vec<Str>,
    /// The item for each key; `None` if the key is duplicated.
    by_key: HashMap<Str, Option<&'v Value>>,
}

fn index<'v>(items: &'v [Value], list: &ListAtom<'_>, duplicates: bool) -> Result<Indexed<'v>, String> {
    let mut indexed = Indexed { keys: Vec::with_capacity(items.len()), by_key: HashMap::with_capacity(items.len()) };
    for (i, item) in items.iter().enumerate() {
        let key = item_key(list, i, item).map_err(|e| format!(": element {i}: {e}"))?;
        match indexed.by_key.entry(key.clone()) {
            std::collections::hash_map::Entry::Vacant(free) => drop(free.insert(Some(item))),
            std::collections::hash_map::Entry::Occupied(mut taken) => {
                if !duplicates {
                    return Err(format!(": duplicate entries for key {}", display(&key)));
                }
                taken.insert(None);
            }
        }
        indexed.keys.push(key);
    }
    Ok(indexed)
}

/// Merges associative lists. The configuration's items keep its order; other live items stay before the item they
/// preceded, as far as the two orders agree.
fn merge_items(live: &[Value], config: &[Value], list: &ListAtom<'_>) -> Result<Vec<Value>, String> {
    let wanted = index(config, list, false)?;
    let before = index(live, list, true)?;
    let mut shared = wanted.keys.iter().filter(|k| before.by_key.contains_key(*k)).peekable();
    let mut merged: HashSet<&Str> = HashSet::new();
    let mut out = Vec::with_capacity(live.len().max(config.len()));
    // An item duplicated in the live list is replaced by the configuration's rather than merged.
    let combine = |key: &Str| {
        let theirs = wanted.by_key[key];
        match (before.by_key.get(key), theirs) {
            (Some(Some(mine)), Some(theirs)) => merge_value(mine, theirs, list.items).map(|item| Some(item.value)),
            _ => Ok(theirs.cloned()),
        }
    };
    let (mut l, mut r) = (0, 0);
    while l < live.len() || r < config.len() {
        if l < live.len() && r < config.len() {
            let key = &before.keys[l];
            if *key == wanted.keys[r] {
                merged.insert(&wanted.keys[r]);
                out.extend(combine(key)?);
                (l, r) = (l + 1, r + 1);
                shared.next();
                continue;
            }
            if wanted.by_key.contains_key(key) && shared.peek().is_some_and(|next| *next != key) {
                l += 1; // shared, but not next in order
                continue;
            }
        }
        if l < live.len() {
            let key = &before.keys[l];
            if !wanted.by_key.contains_key(key) {
                out.push(live[l].clone());
                l += 1;
                continue;
            }
            if merged.contains(key) {
                l += 1;
            }
        }
        if r < config.len() {
            let key = &wanted.keys[r];
            merged.insert(key);
            out.extend(combine(key)?);
            r += 1;
            if shared.peek().is_some_and(|next| *next == key) {
                shared.next();
            }
        }
    }
    Ok(out)
}
