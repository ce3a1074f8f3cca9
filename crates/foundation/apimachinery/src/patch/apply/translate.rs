//! Finds the fields of one version that hold the data of another version's fields.
//!
//! Upstream converts an object without the fields in question. Where conversions take only complete objects, this
//! module instead removes or alters those fields in ways that leave the object valid, and sees what the conversion
//! changes.

use std::collections::BTreeMap;

use super::{
    Versions,
    compare::compare,
    element::field_key,
    field_set::{FieldSet, children, has_children, is_member, leaf, node},
    items::item_key,
    reconcile::child_type,
    types::{Atom, Type},
};
use crate::{
    Map, Str, Value, json,
    schema::{self, Field, ListType, Schema},
    value::Path,
};

/// The most JSON that one translator converts. Fields that remain are taken to have the same path in both versions.
const MAX_PROBE_BYTES: usize = 32 << 20;
/// The number of ways in which [`altered`] changes a value.
const ALTERATIONS: usize = 4;
/// The step in a path that stands for every item of a list, or every key of a map.
const ANY: &str = "*";

/// A version's name and schema.
pub(super) type Version<'a> = (&'a str, &'a Schema);

/// Translates the field sets of one object from one version to another.
pub(super) struct Translator<'a> {
    versions: &'a dyn Versions,
    from: Version<'a>,
    to: Version<'a>,
    /// All fields of the object in the version `to`.
    present: FieldSet,
    /// The object in the version `from`, and converted back from there; none if it does not convert.
    object: Option<(Value, Value)>,
    /// The schema errors that the object has already.
    errors: usize,
    probes_left: usize,
    /// Whether probes may remove fields, besides altering them.
    removes: bool,
}

/// The fields that differ only in list items and map keys. They are probed together, so the number of probes depends on
/// the type, not on the data.
#[derive(Default)]
struct Group<'s> {
    field: Option<&'s Field>,
    /// Whether the parent is a declared field that can be absent.
    has_optional_parent: bool,
    /// Whether these are items or map values, whose own fields are in other groups.
    is_container: bool,
    /// The members that identify an item.
    keys: &'s [Str],
}

impl<'a> Translator<'a> {
    /// Prepares for an object in the version `to`.
    pub(super) fn new(versions: &'a dyn Versions, object: &Value, from: Version<'a>, to: Version<'a>) -> Self {
        let present = compare(&Value::object(), object, Type::root(to.1)).map(|found| found.added).unwrap_or_default();
        let probes_left = MAX_PROBE_BYTES / json::encode(object).len().max(32 << 10);
        let source = versions.convert(object, to.0, from.0).ok();
        let errors = source.as_ref().map_or(0, |source| schema::validate(from.1, source, &Path::ROOT).len());
        let object = source.and_then(|source| versions.convert(&source, from.0, to.0).ok().map(|back| (source, back)));
        Translator { versions, from, to, present, object, errors, probes_left, removes: true }
    }

    /// Makes later translations only alter fields, which finds fewer of those that depend on them.
    pub(super) fn stop_removing(&mut self) {
        self.removes = false;
    }

    /// Returns whether the object converts, and the translations so far had all the probes that they needed.
    pub(super) fn has_probed_all(&self) -> bool {
        self.object.is_some() && self.probes_left > 0
    }

    /// Returns the fields that depend on these fields of the version `from`.
    pub(super) fn translate(&mut self, fields: &FieldSet) -> FieldSet {
        let Some((source, _)) = self.object.as_ref().filter(|_| self.probes_left > 0) else {
            return fields.intersection(&self.present);
        };
        let mut groups = BTreeMap::new();
        collect(source, &fields.0, Type::root(self.from.1), &Group::default(), &mut Vec::new(), &mut groups);
        let mut found = Vec::new();
        for (path, group) in groups {
            if self.probes_left == 0 {
                found.push(fields.intersection(&self.present));
                break;
            }
            let probed = self.of_group(fields, &path, &group);
            found.push(probed.unwrap_or_else(|| fields.include(&[path]).intersection(&self.present)));
        }
        FieldSet::union_of(found)
    }

    /// Returns what depends on a group; none if no change to it converts.
    fn of_group(&mut self, fields: &FieldSet, path: &[Str], group: &Group<'_>) -> Option<FieldSet> {
        let is_required = self.versions.needs_whole_objects() && group.field.is_some_and(|field| field.required);
        let mut found = if is_required || !self.removes { None } else { self.probe(fields, path, &|_| None) };
        // Removing a field that has its default shows nothing.
        let is_known = |found: &Option<FieldSet>| found.as_ref().is_some_and(|found| !found.is_empty());
        if !is_known(&found) || group.field.is_some_and(|field| field.schema.default.is_some()) {
            let tries_all = found.is_none() && !self.versions.needs_whole_objects();
            for way in 0..ALTERATIONS {
                let Some(more) = self.probe(fields, path, &|value| Some(group.altered(value, way))) else { continue };
                // An altered key may be that of another item, which then seems to stay.
                // Without a removal, each part of a text may lead to a field of its own.
                let is_enough = !more.is_empty() && !group.is_container && !tries_all;
                found = Some(found.unwrap_or_default().union(&more));
                if is_enough {
                    break;
                }
            }
        }
        match found {
            Some(found) if group.is_container => {
                Some(FieldSet(Map::from_entries(outermost(&found.0, Type::root(self.to.1)))))
            }
            // An enum's tag can only go with the enum.
            None if group.has_optional_parent && self.removes => self.probe(fields, &path[..path.len() - 1], &|_| None),
            found => found,
        }
    }

    /// Edits the fields at a path, and returns what that changes after conversion; none if the edit is not valid.
    fn probe(&mut self, fields: &FieldSet, path: &[Str], edit: Edit<'_>) -> Option<FieldSet> {
        self.probes_left = self.probes_left.checked_sub(1)?;
        let (source, before) = self.object.as_ref()?;
        let probe = edited(source, &fields.0, Type::root(self.from.1), path, edit);
        let is_invalid = || schema::validate(self.from.1, &probe, &Path::ROOT).len() > self.errors;
        if probe == *source || self.versions.needs_whole_objects() && is_invalid() {
            return None;
        }
        let after = self.versions.convert(&probe, self.from.0, self.to.0).ok()?;
        let found = compare(before, &after, Type::root(self.to.1)).ok()?;
        Some(found.removed.union(&found.modified))
    }
}

/// Groups the members of a set that the value has. `parent` describes the value itself.
fn collect<'s>(
    value: &Value,
    set: &Map,
    ty: Type<'s>,
    parent: &Group<'s>,
    path: &mut Vec<Str>,
    groups: &mut BTreeMap<Vec<Str>, Group<'s>>,
) {
    let has_optional_parent = parent.field.is_some_and(|field| !field.required);
    for_each_child(value, set, ty, &mut |child| {
        if parent.keys.contains(&child.step) {
            return;
        }
        // A manager can own a map's key without any of the fields in its value.
        let is_struct = || matches!(child.ty.atom(Some(child.value)), Atom::Map(map) if !map.atomic);
        let is_container = has_children(child.set) || !child.keys.is_empty() || child.step == ANY && is_struct();
        let group = Group { field: child.field, has_optional_parent, is_container, keys: child.keys };
        path.push(child.step.clone());
        collect(child.value, child.set, child.ty, &group, path, groups);
        // A declared struct is owned through its fields.
        if is_member(child.set) && !(is_container && child.is_declared) {
            groups.entry(path.clone()).or_insert(group);
        }
        path.pop();
    });
}

/// A member or item of a value that has a node in a field set.
struct Child<'s, 'v> {
    /// The position among the members or items.
    index: usize,
    step: Str,
    value: &'v Value,
    set: &'v Map,
    ty: Type<'s>,
    field: Option<&'s Field>,
    is_declared: bool,
    keys: &'s [Str],
}

fn for_each_child<'s, 'v>(value: &'v Value, set: &'v Map, ty: Type<'s>, visit: &mut dyn FnMut(Child<'s, 'v>)) {
    match (ty.atom(Some(value)), value) {
        (Atom::Map(map), Value::Object(members)) if !map.atomic => {
            for (index, (name, value)) in members.iter().enumerate() {
                let below = set.get(&field_key(name)).and_then(Value::as_object);
                let (Some(set), Some((ty, is_declared))) = (below, map.member(name)) else { continue };
                let is_key = !is_declared && !map.is_struct() && !map.is_deduced();
                let step = if is_key { Str::new_static(ANY) } else { name.clone() };
                visit(Child { index, step, value, set, ty, field: map.field(name), is_declared, keys: &[] });
            }
        }
        (Atom::List(list), Value::Array(items)) if *list.list_type != ListType::Atomic => {
            let keys = if let ListType::Map(keys) = list.list_type { keys.as_slice() } else { &[] };
            for (index, value) in items.iter().enumerate() {
                let below = item_key(&list, index, value).ok().and_then(|key| set.get(&key)?.as_object());
                let Some(set) = below else { continue };
                let step = Str::new_static(ANY);
                visit(Child { index, step, value, set, ty: list.items, field: None, is_declared: false, keys });
            }
        }
        _ => {}
    }
}

/// Returns a field's replacement, or none to remove it.
type Edit<'e> = &'e dyn Fn(&Value) -> Option<Value>;

/// Returns the value with the set's fields at a path edited.
fn edited(value: &Value, set: &Map, ty: Type<'_>, path: &[Str], edit: Edit<'_>) -> Value {
    let Some((step, rest)) = path.split_first() else { return value.clone() };
    let mut edits = BTreeMap::new();
    for_each_child(value, set, ty, &mut |child| match rest {
        _ if child.step != *step => {}
        [] if child.is_declared || is_member(child.set) => drop(edits.insert(child.index, edit(child.value))),
        _ => drop(edits.insert(child.index, Some(edited(child.value, child.set, child.ty, rest, edit)))),
    });
    let mut new = |index: usize, value: &Value| edits.remove(&index).unwrap_or_else(|| Some(value.clone()));
    match value {
        Value::Object(members) => {
            let members = members.iter().enumerate().filter_map(|(i, (name, v))| Some((name.clone(), new(i, v)?)));
            Value::Object(members.collect())
        }
        Value::Array(items) => items.iter().enumerate().filter_map(|(i, item)| new(i, item)).collect(),
        scalar => scalar.clone(),
    }
}

impl Group<'_> {
    fn altered(&self, value: &Value, way: usize) -> Value {
        let Some(key) = self.keys.first() else { return altered(value, self.field.map(|field| &field.schema), way) };
        let mut item = value.clone();
        item.set(&[key.as_str()], altered(value.get(key).unwrap_or(&Value::Null), None, way));
        item
    }
}

/// Returns a value that is different, and likely to be as valid.
fn altered(value: &Value, schema: Option<&Schema>, way: usize) -> Value {
    if let Some(schema) = schema.filter(|schema| !schema.enumeration.is_empty()) {
        return schema.enumeration.iter().filter(|other| *other != value).nth(way).unwrap_or(value).clone();
    }
    let maximum = schema.and_then(|schema| schema.validation.as_ref()?.maximum).unwrap_or(f64::MAX);
    match (value, way) {
        (Value::Bool(yes), _) => Value::Bool(!yes),
        (Value::Int(n), 0) if (*n as f64) < maximum => Value::Int(n.saturating_add(1)),
        (Value::Int(n), 0 | 1) => Value::Int(n.saturating_sub(1)),
        (Value::Int(n), 2) => Value::Int(n.saturating_mul(2).max(n.saturating_add(100))),
        (Value::Int(n), _) => Value::Int(n / 2),
        (Value::Float(n), _) => Value::Float([n + 1.0, n - 1.0, n / 2.0, 0.5][way]),
        (Value::String(text), _) => altered_text(text, way).into(),
        (Value::Array(items), 0) if !items.is_empty() => items[1..].iter().cloned().collect(),
        (Value::Array(items), _) => items.iter().map(|item| altered(item, None, way - way.min(1))).collect(),
        (Value::Object(members), _) => {
            let mut members = members.clone();
            if let Some((_, member)) = members.iter_mut().nth(way) {
                *member = altered(member, None, 0);
            }
            Value::Object(members)
        }
        (Value::Null, _) => Value::Null,
    }
}

/// Makes a text longer, or changes one digit or letter, which keeps most formats.
fn altered_text(text: &str, way: usize) -> String {
    let at = match way {
        0 => return format!("{text}x"),
        1 => text.rfind(|c: char| c.is_ascii_digit()),
        2 => text.rfind(|c: char| c.is_ascii_alphabetic()),
        _ => text.find(|c: char| c.is_ascii_alphanumeric()),
    };
    let Some(at) = at else { return format!("{text}1") };
    let other = match text.as_bytes()[at] {
        b'1' => '2',
        b'a' => 'b',
        b'A' => 'B',
        b'0'..=b'9' => '1',
        b'b'..=b'z' => 'a',
        _ => 'A',
    };
    format!("{}{other}{}", &text[..at], &text[at + 1..])
}

/// Reduces the items and map values in a set to themselves and their keys.
fn outermost(set: &Map, ty: Type<'_>) -> Vec<(Str, Value)> {
    let reduced = |(key, below): (&Str, &Map)| {
        let is_declared = match (key.strip_prefix("f:"), ty.atom(None)) {
            (Some(name), Atom::Map(map)) => map.member(name).is_some_and(|(_, is_declared)| is_declared),
            _ => false,
        };
        let reduced = match child_type(ty, key) {
            Some(inner) if has_children(below) && (is_declared || !is_member(below)) => {
                node(false, outermost(below, inner))
            }
            _ => {
                let keys = key.strip_prefix("k:").and_then(|keys| json::decode(keys.as_bytes()).ok());
                let names = keys.iter().filter_map(Value::as_object).flat_map(|keys| keys.keys());
                node(true, names.map(|name| (field_key(name), leaf())).collect())
            }
        };
        Some((key.clone(), reduced?))
    };
    children(set).filter_map(reduced).collect()
}
