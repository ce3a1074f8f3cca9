//! Validates that items are unique in lists whose `x-kubernetes-list-type` is set or map.

use std::hash::Hash;

use crate::{
    Map, Str, Value, json,
    meta::{
        FieldError,
        field_error::{collect, is_full},
    },
    schema::{ListType, Schema, Shape},
    value::{Path, Seen},
};

/// Validates the set and map lists of a custom resource.
pub fn validate_lists(schema: &Schema, value: &Value, at: &Path<'_>) -> Vec<FieldError> {
    let mut errors = Vec::new();
    walk(schema, value, at, &mut errors);
    errors
}

fn walk(schema: &Schema, value: &Value, at: &Path<'_>, errors: &mut Vec<FieldError>) {
    if schema.plain || is_full(errors) {
        return;
    }
    match (&schema.shape, value) {
        (_, Value::Array(array)) => {
            errors.extend(list_errors(&schema.list_type, array, at));
            if let Shape::List(items) = &schema.shape {
                array.iter().enumerate().for_each(|(i, item)| walk(items, item, &at.index(i), errors));
            }
        }
        (Shape::Object(object), Value::Object(members)) => {
            if let Some(values) = &object.additional {
                let others = members.iter().filter(|(name, _)| object.field(name).is_none());
                others.for_each(|(name, value)| walk(values, value, &at.key(name), errors));
            }
            for (name, value) in members.iter().filter(|(_, value)| matches!(value, Value::Array(_) | Value::Object(_)))
            {
                if let Some(field) = object.field(name) {
                    walk(&field.schema, value, &at.field(name), errors);
                }
            }
        }
        (Shape::Map(values), Value::Object(members)) => {
            members.iter().for_each(|(name, value)| walk(values, value, &at.key(name), errors));
        }
        _ => {}
    }
}

/// Validates one list against its list type.
pub(crate) fn list_errors(list_type: &ListType, array: &[Value], at: &Path<'_>) -> Vec<FieldError> {
    match list_type {
        ListType::Atomic => Vec::new(),
        ListType::Set => collect(duplicates(array).map(|i| FieldError::duplicate(at.index(i), &array[i]))),
        ListType::Map(keys) => {
            if let Some(i) = array.iter().position(|item| !matches!(item, Value::Object(_) | Value::Null)) {
                let why = "must be an object for an array of list-type map";
                return vec![FieldError::invalid(at.index(i), &array[i], why)];
            }
            let identity = |item| match &keys[..] {
                [key] => Value::get(item, key).map(Identity::of),
                _ => Some(Identity::Json(json::encode(&key_map(item, keys)))),
            };
            let repeated = second_occurrences(array.iter().map(identity));
            collect(repeated.map(|i| FieldError::duplicate(at.index(i), key_map(&array[i], keys))))
        }
    }
}

fn key_map(item: &Value, keys: &[Str]) -> Value {
    let members = keys.iter().filter_map(|key| Some((key.clone(), item.get(key)?.clone())));
    Value::Object(members.collect::<Map>())
}

/// Returns the index at which each repeated value occurs for the second time.
pub(super) fn duplicates(array: &[Value]) -> impl Iterator<Item = usize> {
    second_occurrences(array.iter().map(Identity::of))
}

fn second_occurrences<T: Eq + Hash>(items: impl ExactSizeIterator<Item = T>) -> impl Iterator<Item = usize> {
    let items: Vec<T> = if items.len() < 2 { Vec::new() } else { items.collect() };
    let (mut once, mut twice) = (Seen::default(), Seen::default());
    let seconds: Vec<usize> =
        (0..items.len()).filter(|&i| !once.insert(&items[i]) && twice.insert(&items[i])).collect();
    seconds.into_iter()
}

/// What upstream tells items apart by. As scalars, `1` and `1.0` differ.
#[derive(PartialEq, Eq, Hash)]
pub(super) enum Identity<'a> {
    Bool(bool),
    Int(i64),
    /// The bits of a float.
    Float(u64),
    String(&'a str),
    /// The encoding of any other value.
    Json(Vec<u8>),
}

impl<'a> Identity<'a> {
    fn of(value: &'a Value) -> Self {
        Identity::of_scalar(value).unwrap_or_else(|| Identity::Json(json::encode(value)))
    }

    /// Returns `None` for null, lists and objects.
    pub(super) fn of_scalar(value: &'a Value) -> Option<Self> {
        match value {
            Value::Bool(b) => Some(Identity::Bool(*b)),
            Value::Int(i) => Some(Identity::Int(*i)),
            Value::Float(f) => Some(Identity::Float((f + 0.0).to_bits())), // the sum is never -0
            Value::String(text) => Some(Identity::String(text.as_str())),
            Value::Null | Value::Array(_) | Value::Object(_) => None,
        }
    }
}
