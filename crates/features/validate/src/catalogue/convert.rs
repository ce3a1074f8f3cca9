//! Turns JSON schemas into a CRD with structural schemas.

use std::collections::BTreeSet;

use apimachinery::{
    Map, Value, array,
    fields::{flag, items},
    meta::GroupKind,
    object,
};

const PRESERVE: &str = "x-kubernetes-preserve-unknown-fields";
const INT_OR_STRING: &str = "x-kubernetes-int-or-string";
const EMBEDDED: &str = "x-kubernetes-embedded-resource";

/// The keywords that are left out if the server refuses them, each as the beginning of their names.
pub(crate) const OPTIONAL_KEYWORDS: [&str; 8] =
    ["x-kubernetes-validations", "x-kubernetes-list", "default", "pattern", "allOf", "anyOf", "oneOf", "not"];

/// The keywords that restrict a value, and mean the same in a CRD.
const CHECKS: [&str; 13] = [
    "enum",
    "format",
    "maxItems",
    "maxLength",
    "maxProperties",
    "maximum",
    "minItems",
    "minLength",
    "minProperties",
    "minimum",
    "multipleOf",
    "pattern",
    "required",
];
const LOGIC: [&str; 4] = ["allOf", "anyOf", "oneOf", "not"];
const EXTENSIONS: [&str; 7] = [
    "default",
    "nullable",
    EMBEDDED,
    "x-kubernetes-list-map-keys",
    "x-kubernetes-list-type",
    "x-kubernetes-map-type",
    "x-kubernetes-validations",
];
/// The keywords that a CRD cannot express.
const FOREIGN: [&str; 8] = [
    "contains",
    "dependencies",
    "dependentRequired",
    "if",
    "patternProperties",
    "prefixItems",
    "propertyNames",
    "uniqueItems",
];

/// The number of nodes, and of references within each other, past which references are not followed.
const MAX_NODES: usize = 50_000;
const MAX_REFERENCES: usize = 32;

/// Returns the CRD for a kind's schemas, by version, and the keywords that it does not enforce.
pub(crate) fn definition(
    kind: &GroupKind,
    schemas: &[(&str, &Value)],
    is_namespaced: bool,
    omitted: &BTreeSet<&'static str>,
) -> (Value, BTreeSet<&'static str>) {
    let (mut lost, mut versions) = (BTreeSet::new(), Vec::new());
    for (name, root) in schemas {
        let schema = Converter { root, omitted, lost: &mut lost, references: Vec::new(), nodes: 0 }.root();
        // The server allows no logic at the root beside the subresource.
        let has_status =
            schema.at(&["properties", "status"]).is_some() && LOGIC.iter().all(|key| schema.get(key).is_none());
        versions.push(object! {
            "name" => *name, "served" => true, "storage" => versions.is_empty(),
            "subresources" => has_status.then(|| object! { "status" => Value::object() }),
            "schema" => object! { "openAPIV3Schema" => schema },
        });
    }
    let plural = plural(&kind.kind.to_lowercase());
    let metadata = object! {
        "name" => format!("{plural}.{}", kind.group),
        "annotations" => object! { "api-approved.kubernetes.io" => "unapproved, made from a JSON schema" },
    };
    let spec = object! {
        "group" => &kind.group, "scope" => if is_namespaced { "Namespaced" } else { "Cluster" },
        "names" => object! { "kind" => &kind.kind, "plural" => plural }, "versions" => versions,
    };
    let definition = object! {
        "apiVersion" => "apiextensions.k8s.io/v1", "kind" => "CustomResourceDefinition",
        "metadata" => metadata, "spec" => spec,
    };
    (definition, lost)
}

fn plural(singular: &str) -> String {
    match singular.strip_suffix('y') {
        Some(stem) if !stem.ends_with(['a', 'e', 'o', 'u']) => format!("{stem}ies"),
        _ if ["s", "x", "ch", "sh"].iter().any(|end| singular.ends_with(end)) => format!("{singular}es"),
        _ => format!("{singular}s"),
    }
}

struct Converter<'a> {
    root: &'a Value,
    omitted: &'a BTreeSet<&'static str>,
    lost: &'a mut BTreeSet<&'static str>,
    /// The references that are being followed.
    references: Vec<&'a str>,
    nodes: usize,
}

impl<'a> Converter<'a> {
    fn root(&mut self) -> Value {
        let mut schema = self.node(self.root);
        if schema.get("type").is_none() {
            schema.set(&["type"], "object");
        }
        schema.make_object().retain(|key, _| !["additionalProperties", "nullable", "default", EMBEDDED].contains(&key));
        // Catalogues leave the root open, because a CRD need not list its metadata.
        let is_open =
            flag(self.root, &[PRESERVE]) || flag(self.root, &["additionalProperties"]) || self.lost.contains("allOf");
        if !is_open && schema.at(&["properties", "spec"]).is_some() {
            schema.remove_at(&[PRESERVE]);
        }
        let name = schema.at(&["properties", "metadata", "properties", "name"]).cloned();
        for (field, kind) in [("apiVersion", "string"), ("kind", "string"), ("metadata", "object")] {
            schema.set(&["properties", field], object! { "type" => kind });
        }
        if let Some(name) = name {
            schema.set(&["properties", "metadata", "properties", "name"], name);
        }
        retain_required(&mut schema, |name| name != "status");
        schema
    }

    fn node(&mut self, from: &'a Value) -> Value {
        self.nodes += 1;
        if let Some(reference) = from.str_at(&["$ref"]) {
            return self.follow(reference);
        }
        let is_untyped = from.get("type").is_none() && from.get("properties").is_none();
        let branches = ["allOf", "anyOf", "oneOf"].into_iter().flat_map(|key| items(from, &[key]));
        let branches: Vec<_> = branches.filter(|branch| branch.str_at(&["type"]) != Some("null")).collect();
        if let ([only], true) = (&branches[..], is_untyped && !flag(from, &[INT_OR_STRING]) && !flag(from, &[PRESERVE]))
        {
            return self.node(only);
        }
        let mut to = self.checks(from);
        self.copy(from, &mut to, &EXTENSIONS);
        let mut kinds: BTreeSet<&str> =
            if is_untyped { branches.iter().flat_map(|branch| types(branch)).collect() } else { types(from).collect() };
        if kinds.remove("null") {
            to.set(&["nullable"], true);
        }
        let kinds = Vec::from_iter(kinds);
        if flag(from, &[INT_OR_STRING])
            || from.str_at(&["format"]) == Some("int-or-string")
            || kinds == ["integer", "string"]
        {
            to.set(&[INT_OR_STRING], true);
            return to;
        }
        match kinds[..] {
            ["object"] => self.object(from, &mut to),
            [] if !is_untyped => self.object(from, &mut to),
            ["array"] => {
                to.set(&["type"], "array");
                to.set(&["items"], self.node(from.get("items").unwrap_or(&Value::Null)));
            }
            [kind] => to.set(&["type"], kind),
            _ => to.set(&[PRESERVE], true),
        }
        // A quantity is a string or a number, which only an open schema allows.
        if kinds != ["number", "string"] {
            self.logic(from, &mut to);
        }
        to
    }

    fn follow(&mut self, reference: &'a str) -> Value {
        let step = |at: &'a Value, name: &str| at.get(&name.replace("~1", "/").replace("~0", "~"));
        let target = reference.strip_prefix("#/").and_then(|path| path.split('/').try_fold(self.root, step));
        let has_room = self.nodes < MAX_NODES && self.references.len() < MAX_REFERENCES;
        let Some(target) = target.filter(|_| has_room && !self.references.contains(&reference)) else {
            self.lost.insert("$ref");
            return object! { PRESERVE => true };
        };
        self.references.push(reference);
        let schema = self.node(target);
        self.references.pop();
        schema
    }

    fn object(&mut self, from: &'a Value, to: &mut Value) {
        to.set(&["type"], "object");
        let fields: Map = properties(from).map(|(name, field)| (name.clone(), self.node(field))).collect();
        let others = from.get("additionalProperties");
        if let Some(values) = others.filter(|others| others.as_object().is_some() && fields.is_empty()) {
            return to.set(&["additionalProperties"], self.node(values));
        }
        if flag(from, &[PRESERVE]) || others != Some(&Value::Bool(false)) || from.get("patternProperties").is_some() {
            to.set(&[PRESERVE], true);
        }
        to.set(&["properties"], fields);
        if self.omitted.contains("default") {
            retain_required(to, |name| from.at(&["properties", name, "default"]).is_none());
        }
    }

    fn checks(&mut self, from: &Value) -> Value {
        let mut to = Value::object();
        self.copy(from, &mut to, &CHECKS);
        self.lost.extend(FOREIGN.iter().filter(|key| from.get(key).is_some_and(|value| *value != Value::Bool(false))));
        if let Some(only) = from.get("const") {
            to.set(&["enum"], array![only.clone()]);
        }
        for (exclusive, bound) in [("exclusiveMinimum", "minimum"), ("exclusiveMaximum", "maximum")] {
            let Some(value) = from.get(exclusive) else { continue };
            to.set(&[exclusive], value.as_bool().unwrap_or(true));
            if value.as_bool().is_none() {
                to.set(&[bound], value.clone());
            }
        }
        to
    }

    fn copy(&mut self, from: &Value, to: &mut Value, keywords: &[&'static str]) {
        for (keyword, value) in keywords.iter().filter_map(|keyword| Some((*keyword, from.get(keyword)?))) {
            match self.omitted.iter().any(|start| keyword.starts_with(start)) {
                true => drop(self.lost.insert(keyword)),
                false => to.set(&[keyword], value.clone()),
            }
        }
    }

    /// Copies the logical keywords whose branches only restrict values. Returns whether that was all of them.
    fn logic(&mut self, from: &Value, to: &mut Value) -> bool {
        let mut is_whole = true;
        for keyword in LOGIC {
            let converted = match from.get(keyword) {
                None => continue,
                Some(_) if self.omitted.contains(keyword) => None,
                Some(Value::Array(branches)) => branches.iter().map(|branch| self.branch(branch)).collect(),
                Some(branch) => self.branch(branch),
            };
            match converted {
                Some(converted) => to.set(&[keyword], converted),
                None => {
                    self.lost.insert(keyword);
                    is_whole = false;
                }
            }
        }
        is_whole
    }

    fn branch(&mut self, from: &Value) -> Option<Value> {
        if ["type", "$ref"].iter().chain(&FOREIGN).chain(self.omitted).any(|key| from.get(key).is_some()) {
            return None;
        }
        let mut to = self.checks(from);
        for (name, field) in properties(from) {
            to.set(&["properties", name], self.branch(field)?);
        }
        if let Some(items) = from.get("items") {
            to.set(&["items"], self.branch(items)?);
        }
        self.logic(from, &mut to).then_some(to)
    }
}

fn types(schema: &Value) -> impl Iterator<Item = &str> {
    items(schema, &["type"]).iter().chain(schema.get("type")).filter_map(Value::as_str)
}

/// Beside a field that is named `properties`, catalogues have a stray `additionalProperties: false`.
fn properties(schema: &Value) -> impl Iterator<Item = &(apimachinery::Str, Value)> {
    schema
        .get("properties")
        .and_then(Value::as_object)
        .into_iter()
        .flatten()
        .filter(|(_, field)| *field != Value::Bool(false))
}

fn retain_required(schema: &mut Value, keep: impl Fn(&str) -> bool) {
    if let Some(names) = schema.get_mut("required").and_then(Value::as_array_mut) {
        names.retain(|name| name.as_str().is_some_and(&keep));
    }
}
