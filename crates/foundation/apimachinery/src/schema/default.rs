//! Applies static schema defaults to absent fields, with structural schema semantics.

use super::{
    Field, Object, Schema, Shape,
    known::{is_known, remember},
};
use crate::{
    Value,
    value::{Property::Defaulted, Size, TooLarge},
};

/// Applies defaults to absent fields in every object present, including nested objects, list items and map values. A
/// `null` in a non-nullable field counts as absent. Copies nothing if no field is missing.
///
/// Defaults apply recursively, as upstream: a default may be an object whose members have defaults.
pub fn apply_defaults(schema: &Schema, value: &mut Value) {
    if lacks(schema, value) {
        fill(schema, value, &mut None).expect("there is no limit");
    }
}

/// Like [`apply_defaults`], for a client's document, where many small items may each get a large default.
///
/// # Errors
/// The defaults alone exceed [`Size::LIMIT`]. The document is then partly defaulted.
pub fn try_apply_defaults(schema: &Schema, value: &mut Value) -> Result<(), TooLarge> {
    if lacks(schema, value) { fill(schema, value, &mut Some(Size::default())) } else { Ok(()) }
}

/// Removes null fields whose schema is not nullable and has no default.
pub(crate) fn drop_nulls(schema: &Schema, value: &mut Value) {
    if has_nulls(schema, value) {
        remove_nulls(schema, value);
    }
}

/// Returns whether a value needs visiting: it is a container, or a `null` that a default may replace.
fn is_open(value: &Value) -> bool {
    matches!(value, Value::Null | Value::Array(_) | Value::Object(_))
}

/// Returns whether the default replaces `null`.
fn replaces(schema: &Schema) -> bool {
    !schema.nullable
}

fn default_of(schema: &Schema) -> Option<&Value> {
    schema.default.as_ref().filter(|d| !d.is_null())
}

/// Returns a member's default. A Go zero value has no effect in a built-in type that omits zero values.
#[inline]
fn member_default<'a>(object: &Object, field: &'a Field) -> Option<&'a Value> {
    let default = default_of(&field.schema)?;
    let left_out = object.definition.is_some() && !field.pointer && !field.keep;
    let is_zero = |default: &Value| match default {
        Value::Int(0) | Value::Bool(false) => true,
        other => other.as_str() == Some(""),
    };
    (!(left_out && is_zero(default))).then_some(default)
}

/// Returns the complete default of a member that decoding has left absent or `null`.
pub(super) fn of_unset(object: &Object, field: &Field, is_null: bool) -> Option<Value> {
    let mut default = member_default(object, field).filter(|_| !is_null || replaces(&field.schema))?.clone();
    apply_defaults(&field.schema, &mut default);
    Some(default)
}

fn lacks(schema: &Schema, value: &Value) -> bool {
    if schema.plain || is_known(Defaulted, schema, value) {
        return false;
    }
    match (&schema.resolve().shape, value) {
        (Shape::Object(object), Value::Object(members)) => {
            let missing = object.fields.iter().any(|f| {
                member_default(object, f).is_some()
                    && members.get(&f.name).is_none_or(|v| v.is_null() && replaces(&f.schema))
            });
            let is_lacking = missing
                || members.iter().filter(|(_, v)| is_open(v)).any(|(name, v)| match object.field(name) {
                    Some(field) => lacks(&field.schema, v),
                    None => object.additional.as_ref().is_some_and(|s| lacks_item(s, v)),
                });
            if !is_lacking {
                remember(Defaulted, schema, value);
            }
            is_lacking
        }
        (Shape::Map(values), Value::Object(members)) => members.values().any(|v| lacks_item(values, v)),
        (Shape::List(items), Value::Array(array)) => array.iter().any(|v| lacks_item(items, v)),
        _ => false,
    }
}

/// Returns whether a list item or map value needs defaulting. These are never absent, so only `null` counts as missing.
fn lacks_item(schema: &Schema, value: &Value) -> bool {
    if value.is_null() { replaces(schema) && default_of(schema).is_some() } else { lacks(schema, value) }
}

/// The size of the defaults added so far, if it is limited.
type Added = Option<Size>;

fn fill(schema: &Schema, value: &mut Value, added: &mut Added) -> Result<(), TooLarge> {
    if schema.plain || is_known(Defaulted, schema, value) {
        return Ok(());
    }
    match (&schema.resolve().shape, value) {
        (Shape::Object(object), Value::Object(members)) => {
            let missing: Vec<_> = object
                .fields
                .iter()
                .filter_map(|f| Some((f, member_default(object, f)?)))
                .filter(|(f, _)| members.get(&f.name).is_none_or(|v| v.is_null() && replaces(&f.schema)))
                .map(|(f, default)| (f.name.clone(), default.clone()))
                .collect();
            if !missing.is_empty() {
                if let Some(added) = added {
                    added.add_members(&missing)?;
                    missing.iter().try_for_each(|(_, default)| added.add(default))?;
                }
                members.extend(missing);
            }
            members.iter_mut().filter(|(_, v)| is_open(v)).try_for_each(|(name, v)| match object.field(name) {
                Some(field) => fill(&field.schema, v, added),
                None => object.additional.iter().try_for_each(|s| fill_item(s, v, added)),
            })
        }
        (Shape::Map(values), Value::Object(members)) => {
            members.iter_mut().try_for_each(|(_, v)| fill_item(values, v, added))
        }
        (Shape::List(items), value @ Value::Array(_)) => {
            value.as_array_mut().into_iter().flatten().try_for_each(|v| fill_item(items, v, added))
        }
        _ => Ok(()),
    }
}

fn fill_item(schema: &Schema, value: &mut Value, added: &mut Added) -> Result<(), TooLarge> {
    if value.is_null()
        && replaces(schema)
        && let Some(default) = default_of(schema)
    {
        added.iter_mut().try_for_each(|added| added.add(default))?;
        *value = default.clone();
    }
    fill(schema, value, added)
}

/// Returns whether the schema neither allows nor defaults `null`.
fn stray(schema: &Schema) -> bool {
    !schema.nullable && default_of(schema).is_none()
}

fn has_nulls(schema: &Schema, value: &Value) -> bool {
    let member = |s: &Schema, v: &Value| if v.is_null() { stray(s) } else { has_nulls(s, v) };
    match (&schema.resolve().shape, value) {
        (Shape::Object(object), Value::Object(members)) => {
            members.iter().filter(|(_, v)| is_open(v)).any(|(name, v)| match object.field(name) {
                Some(field) => member(&field.schema, v),
                None => object.additional.as_ref().is_some_and(|s| member(s, v)),
            })
        }
        (Shape::Map(values), Value::Object(members)) => members.values().any(|v| member(values, v)),
        (Shape::List(items), Value::Array(array)) => array.iter().any(|v| has_nulls(items, v)),
        _ => false,
    }
}

fn remove_nulls(schema: &Schema, value: &mut Value) {
    match (&schema.resolve().shape, value) {
        (Shape::Object(object), Value::Object(members)) => {
            let of = |name: &str| object.field(name).map(|f| &f.schema).or(object.additional.as_deref());
            members.retain(|name, v| !(v.is_null() && of(name).is_some_and(stray)));
            for (name, v) in members.iter_mut().filter(|(_, v)| is_open(v)) {
                if let Some(schema) = of(name) {
                    remove_nulls(schema, v);
                }
            }
        }
        (Shape::Map(values), Value::Object(members)) => {
            members.retain(|_, v| !(v.is_null() && stray(values)));
            members.iter_mut().for_each(|(_, v)| remove_nulls(values, v));
        }
        (Shape::List(items), value @ Value::Array(_)) => {
            value.as_array_mut().into_iter().flatten().for_each(|v| remove_nulls(items, v));
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{json, meta::GvkRef, schema::builtin};

    #[test]
    fn builtins_get_the_tables_defaults() {
        let service = builtin::schema_of(GvkRef::new("", "v1", "Service")).expect("Service");
        let mut value = json::decode(br#"{"spec":{"ports":[{"port":1},{"port":2,"protocol":"UDP"}]}}"#).expect("JSON");
        apply_defaults(service, &mut value);
        let protocols: Vec<_> = value
            .at(&["spec", "ports"])
            .and_then(Value::as_array)
            .expect("ports")
            .iter()
            .map(|p| p.str_at(&["protocol"]))
            .collect();
        assert_eq!(protocols, [Some("TCP"), Some("UDP")]);
    }

    #[test]
    fn builtins_leave_empty_texts_out_that_go_leaves_out() {
        let account = builtin::schema_of(GvkRef::new("", "v1", "ServiceAccount")).expect("ServiceAccount");
        let mut value = json::decode(br#"{"imagePullSecrets":[{}]}"#).expect("JSON");
        let before = value.get("imagePullSecrets").cloned();
        apply_defaults(account, &mut value);
        assert_eq!(value.get("imagePullSecrets").cloned(), before);
    }

    #[test]
    fn a_builtins_default_of_zero_is_not_written_where_go_omits_zero() {
        let controller =
            builtin::schema_of(GvkRef::new("", "v1", "ReplicationController")).expect("ReplicationController");
        let mut value = json::decode(br#"{"spec":{}}"#).expect("JSON");
        apply_defaults(controller, &mut value);
        assert_eq!(value.at(&["spec", "minReadySeconds"]), None);
        assert_eq!(value.at(&["spec", "replicas"]).and_then(Value::as_i64), Some(1));
    }
}
