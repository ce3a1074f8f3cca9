//! Normalizes empty lists and maps, nil bytes and zero times as storage would, which does not tell them from absent ones.

use crate::{
    Value,
    schema::{
        Field, Schema, Shape, StringFormat,
        decode::json_schema,
        known::{is_known, remember},
    },
    value::Property::WithoutEmpty,
};

/// Removes empty list and map fields of a built-in type, or sets them to `null` where Go always writes the field.
/// Copies nothing if there are none.
pub fn normalize_empty(schema: &Schema, value: &mut Value) {
    NORMALIZE.walk(schema, value);
}

/// Removes the empty lists and maps that Go omits when encoding the type, even where validation rules inspect them.
pub fn omit_empty(schema: &Schema, value: &mut Value) {
    OMIT.walk(schema, value);
}

/// Like [`normalize_empty`], for an object that another writer has stored. What Go always writes may stay empty.
pub fn normalize_read(schema: &Schema, value: &mut Value) {
    READ.walk(schema, value);
}

/// Returns whether a decoded time is Go's zero time, which Go writes as `null`.
pub fn is_zero_time(value: &Value) -> bool {
    matches!(value.as_str(), Some("0001-01-01T00:00:00Z" | "0001-01-01T00:00:00.000000Z"))
}

/// Returns whether a field is a pointer to a time. Go writes that even if the time is zero.
pub(super) fn is_time_pointer(field: &Field) -> bool {
    field.pointer && matches!(field.schema.resolve().shape, Shape::String(StringFormat::Time | StringFormat::MicroTime))
}

/// Returns whether a map's value is a null byte string, which Go holds until it is stored as an empty one.
pub(super) fn is_nil_bytes(schema: &Schema, value: &Value) -> bool {
    value.is_null() && matches!(schema.shape, Shape::String(StringFormat::Byte))
}

const NORMALIZE: EmptyMembers = EmptyMembers { written: true, stored: true };
const READ: EmptyMembers = EmptyMembers { written: false, stored: true };
const OMIT: EmptyMembers = EmptyMembers { written: false, stored: false };

/// How empty members are normalized.
#[derive(Clone, Copy, PartialEq)]
struct EmptyMembers {
    /// Whether empty members that are always serialized become `null`.
    written: bool,
    /// Whether nil bytes become empty, and pointers to the zero time absent.
    stored: bool,
}

fn is_empty(schema: &Schema, value: &Value) -> bool {
    match (&schema.resolve().shape, value) {
        (Shape::List(_), Value::Array(items)) => items.is_empty(),
        (Shape::Map(_), Value::Object(members)) => members.is_empty(),
        (Shape::String(StringFormat::Time | StringFormat::MicroTime), time) => is_zero_time(time),
        _ => false,
    }
}

fn may_change(value: &Value) -> bool {
    matches!(value, Value::Array(_) | Value::Object(_)) || is_zero_time(value)
}

/// Returns whether list items or map values of this schema may need visiting.
fn holds_more(schema: &Schema) -> bool {
    matches!(schema.shape, Shape::Ref(_) | Shape::Object(_) | Shape::Map(_) | Shape::List(_) | Shape::SchemaOr(_))
}

impl EmptyMembers {
    fn walk(self, schema: &Schema, value: &mut Value) {
        // The strictest check comes first, because its result serves all later ones.
        if NORMALIZE.has_empty(schema, value) && (self == NORMALIZE || self.has_empty(schema, value)) {
            self.make_absent(schema, value);
        }
    }

    fn changes(self, field: &Field, value: &Value) -> bool {
        (self.written || !field.keep || is_zero_time(value)) && is_empty(&field.schema, value)
    }

    fn stays_as_null(self, field: &Field) -> bool {
        field.keep || !self.stored && is_time_pointer(field)
    }

    fn has_empty(self, schema: &Schema, value: &Value) -> bool {
        match (&schema.resolve().shape, value) {
            _ if is_known(WithoutEmpty, schema, value) => false,
            (Shape::Object(object), Value::Object(members)) => {
                let found = members.iter().filter(|(_, v)| may_change(v)).any(|(name, v)| {
                    object.field(name).is_some_and(|f| self.changes(f, v) || self.has_empty(&f.schema, v))
                });
                if !found && self == NORMALIZE {
                    remember(WithoutEmpty, schema, value);
                }
                found
            }
            (Shape::Map(values), Value::Object(members)) if is_nil_bytes(values, &Value::Null) => {
                self.stored && members.values().any(Value::is_null)
            }
            (Shape::Map(values), Value::Object(members)) => {
                holds_more(values) && members.values().any(|v| self.has_empty(values, v))
            }
            (Shape::List(items), Value::Array(array)) => {
                holds_more(items) && array.iter().any(|v| self.has_empty(items, v))
            }
            (Shape::SchemaOr(_), Value::Array(array)) => array.iter().any(|v| self.has_empty(schema, v)),
            (Shape::SchemaOr(_), Value::Object(_)) => self.has_empty(json_schema(), value),
            _ => false,
        }
    }

    fn make_absent(self, schema: &Schema, value: &mut Value) {
        match (&schema.resolve().shape, value) {
            (Shape::Object(object), Value::Object(members)) => {
                members.retain(|name, v| {
                    !object.field(name).is_some_and(|f| !self.stays_as_null(f) && self.changes(f, v))
                });
                for (name, v) in members.iter_mut().filter(|(_, v)| may_change(v)) {
                    let Some(field) = object.field(name) else { continue };
                    match self.changes(field, v) {
                        true => *v = Value::Null,
                        false => self.walk(&field.schema, v),
                    }
                }
            }
            (Shape::Map(values), Value::Object(members)) => {
                for (_, v) in members.iter_mut() {
                    if is_nil_bytes(values, v) { *v = "".into() } else { self.walk(values, v) }
                }
            }
            (Shape::List(items), value @ Value::Array(_)) => {
                value.as_array_mut().into_iter().flatten().for_each(|v| self.walk(items, v));
            }
            (Shape::SchemaOr(_), value @ Value::Array(_)) => {
                value.as_array_mut().into_iter().flatten().for_each(|v| self.walk(schema, v));
            }
            (Shape::SchemaOr(_), value @ Value::Object(_)) => self.walk(json_schema(), value),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{json, meta::GvkRef, schema::builtin};

    #[test]
    fn what_go_always_writes_stays_when_the_rest_is_omitted() {
        let schema = builtin::schema_of(GvkRef::new("autoscaling", "v2", "HorizontalPodAutoscaler")).expect("a kind");
        let text =
            r#"{"spec":{"behavior":{"scaleUp":{"policies":[]}}},"status":{"conditions":[],"currentMetrics":[]}}"#;
        let mut value = json::decode(text.as_bytes()).expect("JSON");
        omit_empty(schema, &mut value);
        let want = r#"{"spec":{"behavior":{"scaleUp":{}}},"status":{"currentMetrics":[]}}"#;
        assert_eq!(String::from_utf8(json::encode(&value)).expect("UTF-8"), want);
    }

    #[test]
    fn what_is_empty_is_absent_once_it_is_stored() {
        let check = |(group, version, kind): (&str, &str, &str), text: &str, want: &str| {
            let schema = builtin::schema_of(GvkRef::new(group, version, kind)).expect("a kind");
            let mut value = json::decode(text.as_bytes()).expect("JSON");
            normalize_empty(schema, &mut value);
            assert_eq!(String::from_utf8(json::encode(&value)).expect("UTF-8"), want);
        };
        let role = ("rbac.authorization.k8s.io", "v1", "Role");
        check(role, r#"{"rules":[]}"#, r#"{"rules":null}"#);
        check(role, r#"{"rules":[{"verbs":[]}]}"#, r#"{"rules":[{"verbs":null}]}"#);
        check(role, r#"{"rules":[{"resources":[],"verbs":["get"]}]}"#, r#"{"rules":[{"verbs":["get"]}]}"#);
        check(("", "v1", "Secret"), r#"{"data":{"a":""},"metadata":{}}"#, r#"{"data":{"a":""},"metadata":{}}"#);
        let schemas = r#"{"spec":{"group":"g","names":{"kind":"K","plural":"k"},"scope":"Cluster","versions":[{"name":"v1","schema":{"openAPIV3Schema":{"items":{"allOf":[]},"properties":{}}},"served":true,"storage":true}]}}"#;
        check(
            ("apiextensions.k8s.io", "v1", "CustomResourceDefinition"),
            schemas,
            &schemas.replace(r#""allOf":[]"#, "").replace(r#","properties":{}"#, ""),
        );
        check(
            ("", "v1", "Pod"),
            r#"{"metadata":{"labels":{}},"spec":{"containers":[],"securityContext":{}}}"#,
            r#"{"metadata":{},"spec":{"containers":null,"securityContext":{}}}"#,
        );
    }
}
