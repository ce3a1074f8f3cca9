//! Strategic Merge Patch (`application/strategic-merge-patch+json`) for built-in types.
//!
//! Objects merge member by member. Lists are replaced unless their type declares `patchStrategy: merge`, in which case
//! they merge by key, or as sets if the items are scalars. Patch directives override this: `$patch` (replace, delete),
//! `$retainKeys`, `$deleteFromPrimitiveList/<list>`, `$setElementOrder/<list>`.

mod convert;
mod list;
mod lookup;
mod order;

use std::collections::HashSet;

pub(super) use convert::to_type;
use lookup::{field, list_field};

use super::{PatchError, budget::Budget, go_format, gofmt::go_format_verb_s};
use crate::{Map, Str, Value, go_text::go_type, schema::Schema};

const DIRECTIVE: &str = "$patch";
const RETAIN_KEYS: &str = "$retainKeys";
const DELETE_FROM_LIST: &str = "$deleteFromPrimitiveList";
const SET_ELEMENT_ORDER: &str = "$setElementOrder";

/// Merges `patch` into `original`, an object of type `schema`, and coerces the patched values to their field types as
/// upstream does (`2.0` becomes an integer).
///
/// Malformed directives yield 400, 422 or 500, as in upstream; a value of the wrong type yields
/// [`PatchError::Invalid`]. Unknown members are kept for the caller to prune and report.
pub fn apply(original: &Value, patch: &Value, schema: &Schema) -> Result<Value, PatchError> {
    let members = match patch {
        Value::Object(members) => members,
        Value::Null => return Ok(original.clone()),
        other => {
            return Err(PatchError::BadRequest(format!(
                "json: cannot unmarshal {} into Go value of type map[string]interface {{}}",
                crate::go_text::json_type_name(other)
            )));
        }
    };
    let current = original.as_object().cloned().unwrap_or_default();
    let mut merged = Value::Object(merge_object(current, members, schema, &mut Budget::default())?);
    to_type(&mut merged, Some(original), schema)
        .map_err(|detail| PatchError::Invalid { value: go_format(patch), detail })?;
    // The result is decoded as the original type, whatever type the patch declares.
    for key in ["apiVersion", "kind"] {
        if let Some(own) = original.get(key) {
            merged.make_object().insert(key, own.clone());
        }
    }
    Ok(merged)
}

fn merge_object(mut original: Map, patch: &Map, schema: &Schema, budget: &mut Budget) -> Result<Map, PatchError> {
    if let Some(directive) = patch.get(DIRECTIVE) {
        return match directive.as_str() {
            Some("replace") => {
                let mut whole = patch.clone();
                whole.remove(DIRECTIVE);
                Ok(whole)
            }
            Some("delete") => Ok(Map::new()),
            _ => Err(unknown_directive(directive, patch)),
        };
    }
    budget.charge_object(&original)?;
    retain_keys(&mut original, patch)?;
    let ordered = merge_ordered_lists(&mut original, patch, schema, budget)?;
    let mut change = Change { members: original, added: Vec::new(), removed: HashSet::new() };
    for (key, value) in patch.iter().filter(|(key, _)| key.starts_with(DELETE_FROM_LIST)) {
        delete_from_list(&mut change, key, value, schema, budget)?;
    }
    let mut change = Change { members: change.made(), added: Vec::new(), removed: HashSet::new() };
    for (key, value) in patch {
        let is_directive =
            key == RETAIN_KEYS || key.starts_with(SET_ELEMENT_ORDER) || key.starts_with(DELETE_FROM_LIST);
        if !is_directive && !ordered.contains(&key.as_str()) {
            merge_member(&mut change, key, value, schema, budget)?;
        }
    }
    Ok(change.made())
}

/// The members being patched. Additions and removals are batched at the end, since each would otherwise shift all other
/// members.
struct Change<'p> {
    members: Map,
    added: Vec<(Str, Value)>,
    removed: HashSet<&'p str>,
}

impl<'p> Change<'p> {
    fn set(&mut self, key: &'p str, value: Value) {
        match self.members.get_mut(key) {
            Some(member) => *member = value,
            None => self.added.push((key.into(), value)),
        }
    }

    fn remove(&mut self, key: &'p str) {
        if self.members.contains_key(key) {
            self.removed.insert(key);
        }
    }

    fn made(mut self) -> Map {
        if !self.removed.is_empty() {
            self.members.retain(|key, _| !self.removed.contains(key));
        }
        if !self.added.is_empty() {
            self.members.extend(self.added);
        }
        self.members
    }
}

fn merge_member<'p>(
    change: &mut Change<'p>,
    key: &'p str,
    value: &Value,
    schema: &Schema,
    budget: &mut Budget,
) -> Result<(), PatchError> {
    let original = &mut change.members;
    let merged = match (original.get(key), value) {
        (_, Value::Null) => None,
        (Some(Value::Object(_)), Value::Object(patch)) => {
            let Some(Value::Object(before)) = take(original, key) else { unreachable!("looked at above") };
            let (inner, strategy) = field(schema, key)?;
            if strategy.is_some_and(|s| s.replace) {
                Some(value.clone())
            } else {
                Some(Value::Object(merge_object(before, patch, inner, budget)?))
            }
        }
        (Some(Value::Array(_)), Value::Array(patch)) => {
            let Some(before) = take(original, key) else { unreachable!("looked at above") };
            let (items, strategy) = list_field(schema, key)?;
            if lookup::merges(strategy) {
                let before = before.as_array().expect("looked at above");
                Some(list::merge(before, patch, items, lookup::merge_key(strategy), budget)?.into())
            } else {
                Some(value.clone())
            }
        }
        // If the original is absent or of another type, use the patch's value without directives and nulls.
        (Some(before), value) if same_scalar_type(before, value) => Some(value.clone()),
        _ => without_directives(value, true),
    };
    match merged {
        Some(value) => change.set(key, value),
        None => change.remove(key),
    }
    Ok(())
}

/// Takes a member's value without copying it, leaving the key in place.
fn take(members: &mut Map, key: &str) -> Option<Value> {
    members.get_mut(key).map(Value::take)
}

fn same_scalar_type(a: &Value, b: &Value) -> bool {
    std::mem::discriminant(a) == std::mem::discriminant(b) && !matches!(a, Value::Array(_) | Value::Object(_))
}

/// Applies `$retainKeys`: keeps only the listed members of the original, and rejects a patch that sets others.
fn retain_keys(original: &mut Map, patch: &Map) -> Result<(), PatchError> {
    let Some(directive) = patch.get(RETAIN_KEYS) else { return Ok(()) };
    let malformed = || PatchError::BadRequest("invalid patch format of retainKeys".into());
    let names = directive.as_array().ok_or_else(malformed)?;
    let mut names: Vec<&str> = names.iter().filter_map(Value::as_str).collect();
    names.sort_unstable();
    let listed = |key: &str| names.binary_search(&key).is_ok();
    for (key, value) in patch {
        let directive = key == RETAIN_KEYS || key.starts_with(DELETE_FROM_LIST) || key.starts_with(SET_ELEMENT_ORDER);
        if !directive && !value.is_null() && !listed(key) {
            return Err(malformed());
        }
    }
    original.retain(|key, _| listed(key));
    Ok(())
}

/// Applies each `$setElementOrder/<list>` together with the patch's list of that name. Returns the names of the lists
/// that are fully merged.
fn merge_ordered_lists<'p>(
    original: &mut Map,
    patch: &'p Map,
    schema: &Schema,
    budget: &mut Budget,
) -> Result<Vec<&'p str>, PatchError> {
    let mut done = Vec::new();
    for (key, directive) in patch {
        if !key.starts_with(SET_ELEMENT_ORDER) {
            continue;
        }
        let Value::Array(order) = directive else { return Err(bad_argument("[]interface {}", directive)) };
        let name = list_name(key, SET_ELEMENT_ORDER)
            .ok_or_else(|| PatchError::BadRequest("invalid patch format of setElementOrder list".into()))?;
        let before = original.get(name).map(as_list).transpose()?;
        let wanted = patch.get(name).map(as_list).transpose()?;
        let (items, strategy) = list_field(schema, name)?;
        let list = list::OrderedList { order, before, patch: wanted, items, strategy };
        if let Some(merged) = list.merge(budget)? {
            original.insert(name, Value::from(merged));
            done.push(name);
        }
    }
    Ok(done)
}

/// Applies `$deleteFromPrimitiveList/<list>`, removing scalars from a list. A missing or non-list member is left
/// unchanged.
fn delete_from_list<'p>(
    change: &mut Change<'p>,
    key: &'p str,
    value: &Value,
    schema: &Schema,
    budget: &mut Budget,
) -> Result<(), PatchError> {
    let name = list_name(key, DELETE_FROM_LIST)
        .ok_or_else(|| PatchError::BadRequest("invalid patch format of primitive list".into()))?;
    match (change.members.get(name), value) {
        (Some(_), Value::Null) => change.remove(name),
        (Some(Value::Array(before)), Value::Array(doomed)) => {
            let (items, strategy) = list_field(schema, name)?;
            let left = list::delete(before, doomed, items, lookup::merge_key(strategy), budget)?;
            change.set(name, Value::from(left));
        }
        (Some(Value::Object(before)), Value::Object(patch)) => {
            let (inner, _) = field(schema, name)?;
            let merged = merge_object(before.clone(), patch, inner, budget)?;
            change.set(name, Value::Object(merged));
        }
        (Some(before), value) if same_scalar_type(before, value) => change.set(name, value.clone()),
        _ => {}
    }
    Ok(())
}

/// Returns the part of a directive's key after `prefix/`.
fn list_name<'k>(key: &'k str, prefix: &str) -> Option<&'k str> {
    key.strip_prefix(prefix)?.strip_prefix('/')
}

fn as_list(value: &Value) -> Result<&[Value], PatchError> {
    value.as_array().ok_or_else(|| bad_argument("[]interface {}", value))
}

/// Strips nested objects that carry `$patch`, and null members if `nulls` is set. Returns None if the value itself is
/// such an object.
fn without_directives(value: &Value, nulls: bool) -> Option<Value> {
    if is_plain(value, nulls) { Some(value.clone()) } else { stripped(value, nulls) }
}

fn stripped(value: &Value, nulls: bool) -> Option<Value> {
    match value {
        // Nulls go first, so a null directive is none.
        Value::Object(members) if members.get(DIRECTIVE).is_some_and(|d| !(nulls && d.is_null())) => None,
        Value::Object(members) => {
            let kept = members.iter().filter(|(_, v)| !(nulls && v.is_null()));
            Some(kept.filter_map(|(k, v)| Some((k.clone(), stripped(v, nulls)?))).collect::<Map>().into())
        }
        Value::Array(items) => Some(items.iter().filter_map(|v| stripped(v, nulls)).collect()),
        scalar => Some(scalar.clone()),
    }
}

fn is_plain(value: &Value, nulls: bool) -> bool {
    match value {
        Value::Object(members) => {
            !members.contains_key(DIRECTIVE) && members.values().all(|v| !(nulls && v.is_null()) && is_plain(v, nulls))
        }
        Value::Array(items) => items.iter().all(|v| is_plain(v, nulls)),
        _ => true,
    }
}

fn unknown_directive(directive: &Value, patch: &Map) -> PatchError {
    let map = go_format(&Value::Object(patch.clone()));
    PatchError::Internal(format!("unknown patch type: {} in map: {map}", go_format_verb_s(directive)))
}

fn bad_argument(expected: &str, found: &Value) -> PatchError {
    // Upstream formats the type with `%s`, which nil does not support.
    let found = if found.is_null() { "%!s(<nil>)" } else { go_type(found) };
    PatchError::Internal(format!("expected a {expected}, but received a {found}"))
}

#[cfg(test)]
mod tests;
