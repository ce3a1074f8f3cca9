//! Faults of upstream's validation rules, which a declaration can ask for.
//!
//! A set looks converted values up among its raw JSON items, so `1.0` does not find `1`, and objects cannot be looked up
//! at all. An optional `oldSelf` loses its schema, so an object with undeclared members cannot be compared with it.
//!
//! Differs: upstream's comparisons look only one way, so a repeated item can stand for a missing one, and an unknown or
//! null member for any other. Here different values are never equal.

use std::{collections::HashSet, sync::Arc};

use apimachinery::{Value as Json, compatibility::Change, meta::go_text::go_type, schema::ListType};

use super::{
    Error, Result, Value,
    data::{Data, from_json},
    same_part,
};
use crate::types::decl::{Decl, DeclKind};

impl Decl {
    /// Declares the content of an optional `oldSelf` as upstream sees it.
    pub fn untyped() -> Decl {
        let mut decl = Decl::dynamic();
        decl.is_faulty = true;
        decl
    }

    /// Returns a copy whose sets behave as upstream's, or `None` if that changes nothing.
    pub fn with_upstream_sets(&self) -> Option<Decl> {
        use DeclKind::{List, Map, Object};
        let (kind, is_faulty) = match &self.kind {
            List(items) => {
                let has_numbers = matches!(items.kind, DeclKind::Double) && !Change::CELSetsByValue.applies();
                let is_faulty = self.list_type == ListType::Set && (items.is_container() || has_numbers);
                (items.with_upstream_sets().map(Arc::new).map(List), is_faulty)
            }
            Map(values) => (values.with_upstream_sets().map(Arc::new).map(Map), false),
            Object(fields) => {
                let mut changed = None;
                for (i, field) in fields.iter().enumerate() {
                    if let Some(decl) = field.decl.with_upstream_sets() {
                        changed.get_or_insert_with(|| fields.clone())[i].decl = Arc::new(decl);
                    }
                }
                (changed.map(Object), false)
            }
            _ => return None,
        };
        let kind = kind.or_else(|| is_faulty.then(|| self.kind.clone()))?;
        let mut decl = self.clone();
        (decl.kind, decl.is_faulty) = (kind, is_faulty);
        Some(decl)
    }

    fn is_container(&self) -> bool {
        matches!(self.kind, DeclKind::List(_) | DeclKind::Map(_) | DeclKind::Object(_))
    }

    /// Returns whether this is a set that fails to find its own items.
    pub(super) fn has_raw_items(&self) -> bool {
        self.is_faulty && matches!(self.kind, DeclKind::List(_))
    }
}

/// An item as the key of a Go map.
#[derive(PartialEq, Eq, Hash)]
enum RawKey {
    Int(i64),
    Float(u64),
    Other,
}

impl RawKey {
    fn of(item: &Json) -> Result<RawKey> {
        match item {
            Json::Int(i) => Ok(RawKey::Int(*i)),
            Json::Float(f) => Ok(RawKey::Float(f.to_bits())),
            Json::Array(_) | Json::Object(_) if Change::CELSetsByValue.applies() => {
                Err(Error::new("listSet operations are only supported on lists of scalar values"))
            }
            Json::Array(_) | Json::Object(_) => {
                Err(Error::Failed(format!("internal error: runtime error: hash of unhashable type {}", go_type(item))))
            }
            _ => Ok(RawKey::Other),
        }
    }
}

fn raw_keys(items: &[Json]) -> Result<HashSet<RawKey>> {
    items.iter().map(RawKey::of).collect()
}

fn raw_items(list: &Value) -> Option<Vec<Json>> {
    let raw = |item: Result| match item {
        Ok(Value::Int(i)) => Json::Int(i),
        Ok(Value::Double(d)) => Json::Float(d),
        Ok(Value::Data(data)) => data.json,
        _ => Json::Null,
    };
    Some(list.items()?.map(raw).collect())
}

impl Data {
    /// Compares a set with a list of its size.
    pub(super) fn same_raw_items(&self, other: &Value) -> Option<Result<bool>> {
        let (mine, theirs) = (self.json.as_array()?, raw_items(other)?);
        Some(raw_keys(mine).and_then(|mine| Ok(mine == raw_keys(&theirs)?)))
    }

    /// Appends a list's items to a set, unless it finds them there.
    pub(super) fn raw_union(&self, other: &Value) -> Option<Result> {
        let (mut merged, theirs) = (self.json.as_array()?.to_vec(), raw_items(other)?);
        Some(raw_keys(&merged).and_then(|mut known| {
            for item in theirs {
                if known.insert(RawKey::of(&item)?) {
                    merged.push(item);
                }
            }
            from_json(&Json::Array(Arc::new(merged)), &self.decl)
        }))
    }

    /// Compares an object with an untyped one of its size. Upstream takes the members in any order, and stops at the
    /// first that differs or fails. Here a difference goes before a failure.
    pub(super) fn same_as_untyped(&self, other: &Data) -> Option<Result<bool>> {
        let mut outcome = Ok(true);
        for (key, mine) in self.json.as_object()?.iter() {
            let same = match (self.decl.field_of(key), other.json.get(key)) {
                (None, _) if self.decl.hidden.binary_search(key).is_err() => Err(Error::no_overload()),
                // A null counts as absent only where there is a schema.
                _ if mine.is_null() => Ok(false),
                (Some(field), Some(theirs)) => same_part(from_json(mine, &field.decl), from_json(theirs, &other.decl)),
                (_, theirs) => Ok(theirs == Some(mine)),
            };
            if same == Ok(false) {
                return Some(same);
            }
            outcome = outcome.and(same);
        }
        Some(outcome)
    }
}
