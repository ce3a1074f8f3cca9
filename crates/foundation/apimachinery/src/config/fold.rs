//! Matches keys to fields without regard to case, as Go's encoding/json does.

use crate::{
    Map, Str, Value, json,
    schema::{self, DecodeError, Schema, Shape},
};

/// Decodes JSON that upstream reads with encoding/json, such as an identity provider's documents. Keys match fields
/// without regard to case. Also returns the paths of unknown fields.
///
/// # Errors
/// The text is not JSON, or a value has the wrong type.
pub fn unmarshal(shape: &Schema, text: &[u8]) -> Result<(Value, Vec<String>), DecodeError> {
    let document = json::decode(text).map_err(|error| DecodeError(error.to_string()))?;
    schema::decode_text(shape, fold(shape, &document, Value::clone), Some(text))
}

/// Renames keys to the fields that they match, and passes the values of string fields through `text`.
pub(super) fn fold(shape: &Schema, value: &Value, text: fn(&Value) -> Value) -> Value {
    let members = |member: &dyn Fn(&Str, &Value) -> (Str, Value)| {
        let members = value.as_object().into_iter().flatten().map(|(key, value)| member(key, value));
        Value::Object(Map::from_entries(members.collect()))
    };
    match (&shape.resolve().shape, value) {
        (Shape::Object(object), Value::Object(given)) => members(&|key, value| {
            let matches = |name: &Str| name == key || name.eq_ignore_ascii_case(key) && !given.contains_key(name);
            match object.fields.iter().find(|field| matches(&field.name)) {
                Some(field) => (field.name.clone(), fold(&field.schema, value, text)),
                None => (key.clone(), value.clone()),
            }
        }),
        (Shape::Map(values), Value::Object(_)) => members(&|key, value| (key.clone(), fold(values, value, text))),
        (Shape::List(items), Value::Array(given)) => given.iter().map(|item| fold(items, item, text)).collect(),
        (Shape::String(_), _) => text(value),
        _ => value.clone(),
    }
}

/// Turns a number or boolean into a string, as sigs.k8s.io/yaml does for string fields.
pub(super) fn scalar_as_text(value: &Value) -> Value {
    match value {
        Value::Int(_) | Value::Float(_) | Value::Bool(_) => json::encode_text(value).into(),
        _ => value.clone(),
    }
}
