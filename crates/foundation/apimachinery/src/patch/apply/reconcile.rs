//! Reconciles a manager's field set with the current schema: a subtree that has become atomic is owned as a whole. Also
//! extends a set with the named parent fields that it owns implicitly.

use std::sync::{Arc, LazyLock};

use super::{
    element::{Element, field_key},
    field_set::{FieldSet, children, has_children, is_member, leaf, node},
    types::{Atom, Type},
};
use crate::{Map, Str, Value, schema::ListType};

/// Reconciles a set with its type. Parts of a stored set that do not lead to a `changed` field may be left for the write
/// that changes one, which saves parsing them.
pub(super) fn reconcile(set: &FieldSet, ty: Type<'_>, changed: Option<&FieldSet>) -> FieldSet {
    match reconcile_children(&set.0, ty, changed.map(|changed| &changed.0)) {
        Some(children) => FieldSet(Map::from_entries(children)),
        None => set.clone(),
    }
}

/// Returns a node's reconciled children; `None` if unchanged.
fn reconcile_children(set: &Map, ty: Type<'_>, written: Option<&Map>) -> Option<Vec<(Str, Value)>> {
    let mut changed: Vec<(Str, Value)> = Vec::new();
    for (key, below) in children(set) {
        let written = match written.filter(|_| below.is_stored()).map(|written| written.get(key)) {
            Some(None) => continue,
            found => found.flatten().and_then(Value::as_object),
        };
        if has_children(below)
            && let Some(inner) = child_type(ty, key)
            && let Some(node) = reconcile_node(below, inner, written)
        {
            changed.push((key.clone(), node));
        }
    }
    if changed.is_empty() {
        return None;
    }
    let mut all: Vec<(Str, Value)> = children(set).map(|(k, v)| (k.clone(), Value::Object(v.clone()))).collect();
    for (key, node) in changed {
        if let Ok(i) = all.binary_search_by(|(k, _)| k.cmp(&key)) {
            all[i].1 = node;
        }
    }
    Some(all)
}

fn reconcile_node(set: &Map, ty: Type<'_>, written: Option<&Map>) -> Option<Value> {
    match ty.atom(None) {
        Atom::Scalar(_) => None,
        Atom::List(list) if *list.list_type == ListType::Atomic => Some(leaf()),
        Atom::Map(map) if map.is_deduced() || map.has_untyped_scalars() => None,
        Atom::Map(map) if map.atomic => Some(leaf()),
        _ => node(is_member(set), reconcile_children(set, ty, written)?),
    }
}

/// Returns the part of a set that a type can have.
pub(super) fn declared_fields(set: &FieldSet, ty: Type<'_>) -> FieldSet {
    FieldSet(Map::from_entries(declared(&set.0, ty)))
}

fn declared(set: &Map, ty: Type<'_>) -> Vec<(Str, Value)> {
    let kept = |(key, below): (&Str, &Map)| {
        let inner = declared(below, child_type(ty, key)?);
        Some((key.clone(), node(is_member(below), inner)?))
    };
    children(set).filter_map(kept).collect()
}

/// Returns the type of the child at a path element.
pub(super) fn child_type<'s>(ty: Type<'s>, key: &str) -> Option<Type<'s>> {
    static LIST: LazyLock<Value> = LazyLock::new(|| Value::Array(Arc::default()));
    match key.strip_prefix("f:") {
        Some(name) => match ty.atom(None) {
            Atom::Map(map) => map.member(name).map(|(ty, _)| ty),
            _ => None,
        },
        None => match ty.atom(Some(&LIST)) {
            Atom::List(list) => Some(list.items),
            _ => None,
        },
    }
}

/// Extends the set with every declared member that has descendants in it, so that such a member is removed with its
/// last descendant.
pub(super) fn with_named_members(set: &FieldSet, ty: Type<'_>) -> FieldSet {
    FieldSet(Map::from_entries(named(&set.0, ty)))
}

fn named(set: &Map, ty: Type<'_>) -> Vec<(Str, Value)> {
    let mut out = Vec::with_capacity(set.len());
    for (key, below) in children(set) {
        let named_member = match (key.strip_prefix("f:"), ty.atom(None)) {
            (Some(name), Atom::Map(map)) => map.member(name).is_some_and(|(_, named)| named),
            _ => false,
        };
        let inner = match child_type(ty, key) {
            Some(inner) => named(below, inner),
            None => children(below).map(|(k, v)| (k.clone(), Value::Object(v.clone()))).collect(),
        };
        if let Some(node) = node(is_member(below) || named_member, inner) {
            out.push((key.clone(), node));
        }
    }
    out
}

/// Serializes a path of member names.
pub(super) fn field_path(names: &[&str]) -> Vec<Str> {
    names.iter().map(|n| field_key(n)).collect()
}

/// Formats a path for clients: `.spec.containers[name="a"].image`.
pub(super) fn shown(path: &[Str]) -> String {
    path.iter()
        .map(|key| match Element::parse(key) {
            Ok(Some(element)) => element.to_string(),
            _ => key.to_string(),
        })
        .collect()
}
