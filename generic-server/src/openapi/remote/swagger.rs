//! The part of an aggregated server's v2 document that describes one group version.

use std::collections::{BTreeMap, BTreeSet};

use apimachinery::{
    Map, Str, Value,
    codec::json,
    meta::GroupVersion,
    schema::{TypeId, builtin},
};

use super::InvalidDocument;
use crate::openapi::{gnostic, members::Part, row::hash_with};

/// The prefix of references to definitions.
pub(crate) const DEFINITIONS: &str = "#/definitions/";
/// The prefix of references to shared parameters.
pub(crate) const PARAMETERS: &str = "#/parameters/";
/// The extension by which clients find a kind's definition.
pub(super) const KINDS: &str = "x-kubernetes-group-version-kind";

/// A group version's paths, with the definitions and parameters that go with them.
pub(super) struct Swagger {
    pub(super) hash: Str,
    pub(super) info: Value,
    pub(super) paths: Map,
    /// The definitions and parameters, by reference.
    pub(super) components: BTreeMap<Str, Component>,
    /// The built-in definitions that it refers to without defining them.
    pub(super) borrowed: BTreeSet<TypeId>,
}

/// A definition or a shared parameter.
#[derive(Clone)]
pub(super) struct Component {
    /// Its content, without [`KINDS`].
    pub(super) value: Value,
    /// The kinds of this group version that it describes. It cannot claim those of others.
    pub(super) kinds: Vec<Value>,
    pub(super) references: BTreeSet<Str>,
}

impl Swagger {
    /// Extracts a group version from a server's document. As upstream, that drops the other paths and the definitions
    /// that only they use.
    pub(super) fn new(version: &GroupVersion, document: &Value) -> Result<Self, InvalidDocument> {
        let mut all = BTreeMap::new();
        for (section, prefix) in [("definitions", DEFINITIONS), ("parameters", PARAMETERS)] {
            let named = members(document.get(section));
            all.extend(named.map(|(name, value)| (format!("{prefix}{name}").into(), Component::new(value, version))));
        }
        let prefix = format!("/apis/{}/{}/", version.group, version.version);
        let paths: Map =
            members(document.get("paths")).filter(|(path, _)| path.starts_with(&prefix)).cloned().collect();
        let used = reachable(&all, document.get("paths").map(references).unwrap_or_default());
        let mut roots: BTreeSet<Str> = paths.values().flat_map(references).collect();
        let is_root = |(name, component): &(&Str, &Component)| {
            name.starts_with(DEFINITIONS) && (!component.kinds.is_empty() || !paths.is_empty() && !used.contains(*name))
        };
        roots.extend(all.iter().filter(is_root).map(|(name, _)| name.clone()));
        let kept = reachable(&all, roots);
        all.retain(|name, _| kept.contains(name));
        let borrowed = kept.iter().filter(|name| !all.contains_key(*name)).filter_map(|name| built_in(name)).collect();
        let info = document.get("info").cloned().unwrap_or_else(Value::object);
        let hash = hash_with(|context| {
            context.update(&json::encode(&Value::Object(paths.clone())));
            for (name, component) in &all {
                context.update(name.as_bytes());
                context.update(&json::encode(&component.whole()));
            }
        });
        let swagger = Swagger { hash, info, paths, components: all, borrowed };
        swagger.check().map(|()| swagger)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.paths.is_empty() && self.components.is_empty()
    }

    /// Rejects what would make clients give up on the whole merged document.
    fn check(&self) -> Result<(), InvalidDocument> {
        let invalid = |name: &str, why: &str| InvalidDocument(format!("{name}: {why}"));
        let paths = self.paths.iter().map(|(path, item)| (Part::Paths, path, item));
        let components = self.components.iter().map(|(name, component)| (place(name).0, name, &component.value));
        for (part, name, value) in paths.chain(components) {
            if !gnostic::is_v2_member(part, value) {
                return Err(invalid(name, "a value has the wrong type"));
            }
            if part == Part::Definitions {
                self.check_schema(value).map_err(|why| invalid(name, &why))?;
            }
        }
        Ok(())
    }

    /// Applies the rules by which kubectl reads a schema.
    fn check_schema(&self, schema: &Value) -> Result<(), String> {
        schema.as_object().ok_or("a schema is not an object")?;
        let (types, mut properties) = (one_or_many(schema.get("type")), members(schema.get("properties")));
        if let Some(reference) = schema.str_at(&["$ref"]) {
            let is_defined = reference.starts_with(DEFINITIONS) && self.components.contains_key(reference);
            if !is_defined && built_in(reference).is_none() {
                return Err(format!("unresolved reference {reference:?}"));
            }
            let is_bare = types.is_empty() && properties.next().is_none();
            return if is_bare { Ok(()) } else { Err("a reference has a type or properties".into()) };
        }
        match types.iter().map(Value::as_str).collect::<Vec<_>>()[..] {
            [Some("array")] => match one_or_many(schema.get("items")) {
                [items] => self.check_schema(items),
                _ => Err("an array needs one schema for its items".into()),
            },
            [] | [Some("object")] => {
                let values = schema.get("additionalProperties").filter(|values| values.as_object().is_some());
                properties.map(|(_, property)| property).chain(values).try_for_each(|part| self.check_schema(part))
            }
            [Some("string" | "number" | "integer" | "boolean")] => Ok(()),
            _ => Err("a type is not supported".into()),
        }
    }
}

impl Component {
    fn new(value: &Value, version: &GroupVersion) -> Self {
        let mut value = value.clone();
        let listed = value.as_object_mut().and_then(|members| members.remove(KINDS));
        let own = |listed: &Value| {
            let is_own = listed.str_at(&["group"]) == Some(&version.group)
                && listed.str_at(&["version"]) == Some(&version.version);
            is_own && listed.str_at(&["kind"]).is_some()
        };
        let kinds = one_or_many(listed.as_ref()).iter().filter(|listed| own(listed)).cloned().collect();
        Component { references: references(&value), value, kinds }
    }

    /// Returns the content with its kinds.
    pub(super) fn whole(&self) -> Value {
        let mut value = self.value.clone();
        if !self.kinds.is_empty() {
            value.set(&[KINDS], self.kinds.clone());
        }
        value
    }
}

/// Splits a component's reference into its section and name.
pub(super) fn place(reference: &str) -> (Part, &str) {
    match reference.strip_prefix(PARAMETERS) {
        Some(name) => (Part::Parameters, name),
        None => (Part::Definitions, reference.strip_prefix(DEFINITIONS).unwrap_or(reference)),
    }
}

/// Returns the built-in definition with this reference.
pub(super) fn built_in(reference: &str) -> Option<TypeId> {
    let name = reference.strip_prefix(DEFINITIONS)?;
    builtin::by_name(name).filter(|id| builtin::name(*id) == name).and_then(builtin::current)
}

/// Iterates over the members of an object, if it is one.
pub(super) fn members(object: Option<&Value>) -> impl Iterator<Item = &(Str, Value)> {
    object.and_then(Value::as_object).into_iter().flatten()
}

fn one_or_many(value: Option<&Value>) -> &[Value] {
    match value {
        None | Some(Value::Null) => &[],
        Some(value) => value.as_array().unwrap_or(std::slice::from_ref(value)),
    }
}

/// Returns these references and all that they lead to.
fn reachable(components: &BTreeMap<Str, Component>, mut found: BTreeSet<Str>) -> BTreeSet<Str> {
    let mut unvisited: Vec<Str> = found.iter().cloned().collect();
    while let Some(reference) = unvisited.pop() {
        let next = components.get(&reference).into_iter().flat_map(|component| &component.references);
        unvisited.extend(next.filter(|next| found.insert(Str::clone(next))).cloned());
    }
    found
}

fn references(value: &Value) -> BTreeSet<Str> {
    fn collect(value: &Value, found: &mut BTreeSet<Str>) {
        found.extend(value.get("$ref").and_then(Value::as_shared_str).cloned());
        let children = members(Some(value)).map(|(_, child)| child).chain(value.as_array().unwrap_or_default());
        children.for_each(|child| collect(child, found));
    }
    let mut found = BTreeSet::new();
    collect(value, &mut found);
    found
}

/// Returns a value in which `edit` has changed every object, innermost first.
pub(super) fn with_objects(value: &Value, edit: &impl Fn(&mut Map)) -> Value {
    match value {
        Value::Object(members) => {
            let mut members = members.iter().map(|(name, value)| (name.clone(), with_objects(value, edit))).collect();
            edit(&mut members);
            Value::Object(members)
        }
        Value::Array(items) => items.iter().map(|item| with_objects(item, edit)).collect(),
        other => other.clone(),
    }
}
