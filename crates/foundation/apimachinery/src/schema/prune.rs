//! Prunes fields that a structural schema does not specify.

use super::{Field, Schema, Shape, types::FieldsInOrder};
use crate::{
    Map, Value,
    meta::field_error::MAX_TEXT,
    value::{Path, clipped},
};

/// The maximum number of removed fields that are reported.
const MAX_REPORTED: usize = 10_000;

/// Returns whether a list of removed fields is long enough. The last path stands for the length of all.
pub(super) fn is_report_full(removed: &[String]) -> bool {
    removed.len() >= MAX_REPORTED || removed.last().is_some_and(|last| removed.len() * last.len() > MAX_TEXT)
}

/// Removes the fields that a custom resource's schema does not specify and returns their sorted paths in strict
/// decoding format (`spec.items[1].m`). Keeps `apiVersion`, `kind` and `metadata` at the root and in embedded
/// resources. Copies nothing if nothing is removed.
pub fn prune(schema: &Schema, value: &mut Value) -> Vec<String> {
    run(Spec { schema: Some(schema), root: true, is_open: false }, value)
}

/// Like [`prune`], for a value below the root, such as a schema default.
pub(crate) fn prune_part(schema: &Schema, value: &mut Value) -> Vec<String> {
    run(Spec::part(Some(schema)), value)
}

fn run(spec: Spec<'_>, value: &mut Value) -> Vec<String> {
    let mut removed = Vec::new();
    spec.find(value, &Path::ROOT, &mut removed);
    if !removed.is_empty() {
        spec.remove(value);
        removed.sort_unstable();
    }
    removed
}

/// The schema at a location. Nothing is specified below a value without a schema.
#[derive(Clone, Copy)]
struct Spec<'a> {
    schema: Option<&'a Schema>,
    root: bool,
    /// Whether this is an item of a list that preserves unknown fields, which it then does too.
    is_open: bool,
}

/// How pruning treats a member.
enum Fate<'a> {
    /// Kept unchanged.
    Keep,
    /// Kept and pruned recursively.
    Prune(Spec<'a>),
    Remove,
}

impl<'a> Spec<'a> {
    fn part(schema: Option<&'a Schema>) -> Self {
        Spec { schema, root: false, is_open: false }
    }

    fn preserves(self) -> bool {
        self.is_open || self.schema.is_some_and(|schema| schema.preserve_unknown_fields)
    }

    fn fate(self, name: &str) -> Fate<'a> {
        let field = match self.schema.map(|s| &s.shape) {
            Some(Shape::Object(object)) => object.field(name),
            _ => None,
        };
        self.fate_of(name, field)
    }

    /// Decides how to treat a member, given its declaration in the object's shape.
    fn fate_of(self, name: &str, field: Option<&'a Field>) -> Fate<'a> {
        let Some(schema) = self.schema else { return Fate::Remove };
        let embedded = self.root || schema.embedded_resource;
        if embedded && matches!(name, "apiVersion" | "kind" | "metadata") {
            return Fate::Keep;
        }
        let specified = match &schema.shape {
            Shape::Object(object) => field.map(|f| &f.schema).or(object.additional.as_deref()),
            Shape::Map(values) => Some(&**values),
            _ => None,
        };
        match specified {
            Some(schema) => Fate::Prune(Spec::part(Some(schema))),
            None if self.preserves() => Fate::Keep,
            None => Fate::Remove,
        }
    }

    /// Returns the spec for list items, or `None` if they are kept unchanged.
    fn items(self) -> Option<Spec<'a>> {
        match self.schema {
            Some(Schema { shape: Shape::List(items), .. }) => {
                Some(Spec { is_open: self.preserves(), ..Spec::part(Some(items)) })
            }
            _ if self.preserves() => None,
            _ => Some(Spec::part(None)),
        }
    }

    fn find(self, value: &Value, at: &Path<'_>, removed: &mut Vec<String>) {
        match value {
            Value::Object(members) => {
                let mut fields = match self.schema.map(|s| &s.shape) {
                    Some(Shape::Object(object)) => Some(FieldsInOrder::of(object)),
                    _ => None,
                };
                for (name, value) in members {
                    let field = fields.as_mut().and_then(|fields| fields.find(name));
                    match self.fate_of(name, field) {
                        Fate::Keep => {}
                        Fate::Prune(spec) => spec.find(value, &at.field(name), removed),
                        Fate::Remove if is_report_full(removed) => return,
                        Fate::Remove => removed.push(clipped(at.field(name))),
                    }
                }
            }
            Value::Array(array) => {
                if let Some(spec) = self.items() {
                    array.iter().enumerate().for_each(|(i, item)| spec.find(item, &at.index(i), removed));
                }
            }
            _ => {}
        }
    }

    fn remove(self, value: &mut Value) {
        match value {
            Value::Object(members) if self.schema.is_none() => *members = Map::new(),
            Value::Object(members) => {
                members.retain(|name, _| !matches!(self.fate(name), Fate::Remove));
                for (name, value) in members.iter_mut() {
                    if let Fate::Prune(spec) = self.fate(name) {
                        spec.remove(value);
                    }
                }
            }
            Value::Array(_) => {
                if let Some(spec) = self.items() {
                    value.as_array_mut().into_iter().flatten().for_each(|item| spec.remove(item));
                }
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{json, schema::structural};

    fn read(text: &str) -> Value {
        json::decode(text.as_bytes()).expect("JSON")
    }

    const SCHEMA: &str = r#"{"type":"object","properties":{"spec":{"type":"object","properties":{
        "a":{"type":"string"},
        "list":{"type":"array","items":{"type":"object","properties":{"a":{"type":"string"}}}},
        "map":{"type":"object","additionalProperties":{"type":"object","properties":{"a":{"type":"string"}}}},
        "any":{"type":"object","additionalProperties":true},
        "rows":{"type":"array","x-kubernetes-preserve-unknown-fields":true,"items":{"type":"array",
                "items":{"type":"object","properties":{"strict":{"type":"object"}}}}},
        "free":{"x-kubernetes-preserve-unknown-fields":true},
        "mixed":{"type":"object","x-kubernetes-preserve-unknown-fields":true,
                 "properties":{"strict":{"type":"object","properties":{"a":{"type":"string"}}}}},
        "emb":{"type":"object","x-kubernetes-embedded-resource":true,"properties":{"spec":{"type":"object"}}}}}}}"#;

    #[test]
    fn unspecified_members_go_and_are_named() {
        let check = |text: &str, want: &str, removed: &[&str]| {
            let schema = structural::parse(&read(SCHEMA));
            let mut value = read(&format!(r#"{{"kind":"K","metadata":{{"x":1}},"spec":{text}}}"#));
            assert_eq!(prune(&schema, &mut value), removed);
            assert_eq!(value.get("spec"), Some(&read(want)), "{text}");
            assert!(value.at(&["metadata", "x"]).is_some() && prune(&schema, &mut value).is_empty());
        };
        check(r#"{"a":"x","b":1}"#, r#"{"a":"x"}"#, &["spec.b"]);
        check(
            r#"{"list":[{},{"m":1}],"map":{"k":{"b":1}}}"#,
            r#"{"list":[{},{}],"map":{"k":{}}}"#,
            &["spec.list[1].m", "spec.map.k.b"],
        );
        check(r#"{"any":{"a":1,"b":{"c":1}}}"#, r#"{"any":{"a":1,"b":{}}}"#, &["spec.any.b.c"]);
        check(
            r#"{"rows":[[{"more":{"b":1},"strict":{"b":1}}]]}"#,
            r#"{"rows":[[{"more":{"b":1},"strict":{}}]]}"#,
            &["spec.rows[0][0].strict.b"],
        );
        check(r#"{"free":[1,{"x":{"y":null}}]}"#, r#"{"free":[1,{"x":{"y":null}}]}"#, &[]);
        check(
            r#"{"mixed":{"strict":{"b":1},"more":{"strict":{"b":1}}}}"#,
            r#"{"mixed":{"strict":{},"more":{"strict":{"b":1}}}}"#,
            &["spec.mixed.strict.b"],
        );
        check(
            r#"{"emb":{"kind":"K","metadata":{"z":1},"spec":{"z":1},"z":1}}"#,
            r#"{"emb":{"kind":"K","metadata":{"z":1},"spec":{}}}"#,
            &["spec.emb.spec.z", "spec.emb.z"],
        );
    }
}
