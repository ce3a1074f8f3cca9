//! Applies what a function did to an object's metadata, of which its type may hold only a part.

use std::collections::HashSet;

use apimachinery::{Map, Value, codec::json, meta::field_error::FieldError};

const MAPS: [&str; 2] = ["labels", "annotations"];
const LISTS: [&str; 2] = ["finalizers", "ownerReferences"];
/// The members that only a function that builds the metadata anew leaves out.
const IDENTITY: [&str; 5] = ["name", "namespace", "uid", "creationTimestamp", "generation"];

/// The kind of function that returned an object.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Author {
    Conversion,
    Defaulting,
    /// A function that changes the object on request.
    Edit,
}

/// Returns the `source` metadata with a function's changes. `held` computes what the function would have `returned`
/// without changing anything.
///
/// # Errors
/// The function changed a member that belongs to the server.
pub(super) fn merged(
    source: Option<&Value>,
    returned: Option<&Value>,
    held: impl FnOnce() -> Option<Value>,
    author: Author,
) -> Result<Value, FieldError> {
    let mut metadata = source.cloned().unwrap_or_else(Value::object);
    let Some(returned) = returned.filter(|returned| **returned != metadata) else { return Ok(metadata) };
    let held = held().unwrap_or_default();
    let lacks = |name: &str| given(&held, name).is_some() && given(returned, name).is_none();
    // Metadata that was built anew says nothing about what it lacks.
    let is_new = IDENTITY.into_iter().any(lacks);
    for (name, _) in returned.as_object().into_iter().flatten() {
        let is_placeholder = author == Author::Conversion && (is_new || given(&held, name).is_none());
        let is_own = !MAPS.contains(&name.as_str()) && !LISTS.contains(&name.as_str());
        let is_changed = |value| Some(value) != metadata.get(name) && Some(value) != held.get(name);
        if is_own && !is_placeholder && given(returned, name).is_some_and(is_changed) {
            return Err(unchangeable(name));
        }
    }
    if author != Author::Conversion && !is_new && lacks("deletionTimestamp") {
        return Err(unchangeable("deletionTimestamp"));
    }
    for name in MAPS.into_iter().chain(LISTS).filter(|name| returned.get(name) != held.get(name)) {
        let sides = [metadata.get(name), held.get(name).filter(|_| !is_new), returned.get(name)];
        let value = if MAPS.contains(&name) { merged_map(sides) } else { merged_list(sides) };
        match Value::Null.semantic_eq(&value) {
            true => drop(metadata.remove_at(&[name])),
            false => metadata.set(&[name], value),
        }
    }
    Ok(metadata)
}

fn given<'v>(metadata: &'v Value, name: &str) -> Option<&'v Value> {
    metadata.get(name).filter(|value| !value.is_null() && value.as_str() != Some("") && value.as_i64() != Some(0))
}

fn unchangeable(name: &str) -> FieldError {
    let why = "the server's own function changed it, but can change only labels, annotations, finalizers and owners";
    FieldError::internal(format_args!("metadata.{name}"), why)
}

fn merged_map(sides: [Option<&Value>; 3]) -> Value {
    let [mut all, held, returned]: [Map; 3] =
        sides.map(|side| side.and_then(Value::as_object).cloned().unwrap_or_default());
    all.retain(|key, _| !held.contains_key(key) && !returned.contains_key(key));
    all.extend(returned.into_entries());
    Value::Object(all)
}

/// Merges finalizers, or owners by their uids.
fn merged_list(sides: [Option<&Value>; 3]) -> Value {
    let [all, held, returned] = sides.map(|side| side.and_then(Value::as_array).unwrap_or_default());
    let key = |item: &Value| json::encode(item.get("uid").unwrap_or(item));
    let known: HashSet<_> = held.iter().chain(returned).map(key).collect();
    let mut seen = HashSet::new();
    let unseen = all.iter().filter(|item| !known.contains(&key(item)));
    unseen.chain(returned.iter().filter(|item| seen.insert(key(item)))).cloned().collect()
}

/// Keeps the finalizers that pass a test.
pub(super) fn retain_finalizers(object: &mut Value, keep: impl Fn(&str) -> bool) {
    let Some(mut finalizers) = object.remove_at(&["metadata", "finalizers"]) else { return };
    if let Some(names) = finalizers.as_array_mut() {
        names.retain(|name| name.as_str().is_some_and(&keep));
    }
    if finalizers.as_array().is_some_and(|names| !names.is_empty()) {
        object.set(&["metadata", "finalizers"], finalizers);
    }
}

/// Makes a field what it is in another object, which may be absent.
pub(super) fn copy(object: &mut Value, from: &Value, path: &[&str]) {
    match from.at(path) {
        Some(value) => object.set(path, value.clone()),
        None => drop(object.remove_at(path)),
    }
}
