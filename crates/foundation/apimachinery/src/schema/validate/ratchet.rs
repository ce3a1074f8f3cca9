//! Matches old values to new ones for ratcheting.

use std::collections::HashMap;

use super::lists::Identity;
use crate::{
    Str, Value,
    schema::{ListType, Schema, Shape},
};

/// An old value and the schema that correlates its parts with new ones.
#[derive(Clone, Copy)]
pub(super) struct Old<'a> {
    pub(super) value: &'a Value,
    pub(super) schema: &'a Schema,
}

/// The old items that correspond to the new items of a list.
pub(super) struct OldItems<'a> {
    items: Vec<Option<&'a Value>>,
    schema: Option<&'a Schema>,
}

impl<'a> OldItems<'a> {
    pub(super) fn get(&self, index: usize) -> Option<Old<'a>> {
        let value = (*self.items.get(index)?)?;
        Some(Old { value, schema: self.schema? })
    }
}

impl ListType {
    /// Returns the old item that corresponds to each new one: in a map list, the first with the same keys. The result
    /// is empty for other lists.
    pub fn correlate<'a>(&self, old: &'a [Value], new: &[Value]) -> Vec<Option<&'a Value>> {
        let ListType::Map(keys) = self else { return Vec::new() };
        // For the usual list, hashing would cost more than it saves.
        if let ([key], ..=16) = (&keys[..], old.len()) {
            let known: Vec<_> = old.iter().map(|item| Identity::of_scalar(item.get(key)?)).collect();
            let find = |item: &Value| {
                let wanted = Identity::of_scalar(item.get(key)?)?;
                old.get(known.iter().position(|own| own.as_ref() == Some(&wanted))?)
            };
            return new.iter().map(find).collect();
        }
        let by_key: HashMap<_, _> = old.iter().rev().filter_map(|item| Some((key_of(item, keys)?, item))).collect();
        new.iter().map(|item| by_key.get(&key_of(item, keys)?).copied()).collect()
    }
}

/// Returns what identifies a map list item. One whose keys are not all scalars corresponds to no other.
fn key_of<'a>(item: &'a Value, keys: &[Str]) -> Option<Vec<Identity<'a>>> {
    keys.iter().map(|key| Identity::of_scalar(item.get(key)?)).collect()
}

impl<'a> Old<'a> {
    /// Returns a member's old value. Unspecified members have none.
    pub(super) fn member(self, name: &str) -> Option<Self> {
        Some(Old { value: self.value.get(name)?, schema: self.child(name)? })
    }

    /// Correlates old items with new ones by key. Items of unkeyed lists are not correlated.
    pub(super) fn items(self, new: &[Value]) -> OldItems<'a> {
        let schema = match &self.schema.shape {
            Shape::List(items) => Some(&**items),
            _ => None,
        };
        let items = self.schema.list_type.correlate(self.value.as_array().unwrap_or_default(), new);
        OldItems { items, schema }
    }

    /// Returns whether the value is unchanged, ignoring order in keyed lists. An object with unspecified members always
    /// counts as changed, because upstream cannot correlate them.
    pub(super) fn equals(self, new: &Value) -> bool {
        match (self.value, new) {
            (Value::Object(old), Value::Object(members)) => {
                old.len() == members.len()
                    && members.iter().all(|(name, value)| self.member(name).is_some_and(|old| old.equals(value)))
            }
            (Value::Array(old), Value::Array(new)) if matches!(self.schema.list_type, ListType::Map(_)) => {
                let items = self.items(new);
                old.len() == new.len()
                    && new.iter().enumerate().all(|(i, v)| items.get(i).is_some_and(|old| old.equals(v)))
            }
            (old, new) => old == new,
        }
    }

    fn child(self, name: &str) -> Option<&'a Schema> {
        match &self.schema.shape {
            Shape::Object(object) => object.field(name).map(|f| &f.schema).or(object.additional.as_deref()),
            Shape::Map(values) => Some(values),
            _ => None,
        }
    }
}
