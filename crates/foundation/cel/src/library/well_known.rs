//! Protobuf's well-known types, whose literals are other ways to write CEL's own values:
//! `google.protobuf.Duration{seconds: 1}`.

use std::{collections::BTreeMap, sync::Arc};

use apimachinery::{Str, meta::Timestamp};

use super::conversions::plain_text;
use crate::{
    types::Type,
    value::{Error, Result, Value, time},
};

const PACKAGE: &str = "google.protobuf.";

/// Returns the type of a literal of the named message, and the message's fields. A wrapper may be compared with `null`,
/// so it is `dyn`.
pub(crate) fn message(name: &str) -> Option<(Type, Vec<(&'static str, Type)>)> {
    let (list, map) = (Type::list(Type::Dyn), Type::map(Type::String, Type::Dyn));
    let wrapper = |of: Type| (Type::Dyn, vec![("value", of)]);
    let time = |of: Type| (of, vec![("seconds", Type::Int), ("nanos", Type::Int)]);
    Some(match name.strip_prefix(PACKAGE)? {
        "BoolValue" => wrapper(Type::Bool),
        "BytesValue" => wrapper(Type::Bytes),
        "StringValue" => wrapper(Type::String),
        "DoubleValue" | "FloatValue" => wrapper(Type::Double),
        "Int32Value" | "Int64Value" => wrapper(Type::Int),
        "UInt32Value" | "UInt64Value" => wrapper(Type::Uint),
        "Duration" => time(Type::Duration),
        "Timestamp" => time(Type::Timestamp),
        "ListValue" => (list.clone(), vec![("values", list)]),
        "Struct" => (map.clone(), vec![("fields", map)]),
        "Value" => {
            let scalars = [("bool_value", Type::Bool), ("number_value", Type::Double), ("string_value", Type::String)];
            let others = [("null_value", Type::Int), ("list_value", list), ("struct_value", map)];
            (Type::Dyn, scalars.into_iter().chain(others).collect())
        }
        _ => return None,
    })
}

/// Returns the value of a literal with these fields, or `None` if the message is not a well-known one.
pub(crate) fn value(name: &str, fields: &BTreeMap<Str, Value>) -> Option<Result> {
    let (_, declared) = message(name)?;
    if declared.iter().any(|(field, of)| fields.get(*field).is_some_and(|value| !value.is_a(of))) {
        return Some(Err(Error::new("field type conversion error")));
    }
    let or = |zero: Value| Ok(fields.values().next().cloned().unwrap_or(zero));
    let int = |field: &str| if let Some(Value::Int(n)) = fields.get(field) { i128::from(*n) } else { 0 };
    let nanoseconds = int("seconds") * 1_000_000_000 + int("nanos");
    Some(match (&name[PACKAGE.len()..], fields.values().next()) {
        ("Int32Value", Some(Value::Int(n))) if i32::try_from(*n).is_err() => Err(Error::new("integer overflow")),
        ("UInt32Value", Some(Value::Uint(n))) if u32::try_from(*n).is_err() => {
            Err(Error::new("unsigned integer overflow"))
        }
        ("FloatValue", Some(Value::Double(d))) => Ok(Value::Double(f64::from(*d as f32))),
        ("BoolValue", _) => or(Value::Bool(false)),
        ("BytesValue", _) => or(Value::Bytes(Arc::from([]))),
        ("StringValue", _) => or(Value::string("")),
        ("DoubleValue" | "FloatValue", _) => or(Value::Double(0.0)),
        ("Int32Value" | "Int64Value", _) => or(Value::Int(0)),
        ("UInt32Value" | "UInt64Value", _) => or(Value::Uint(0)),
        ("Duration", _) => Ok(Value::Duration(nanoseconds.clamp(i64::MIN.into(), i64::MAX.into()) as i64)),
        ("Timestamp", _) => time::shifted(Timestamp::new(0, 0), nanoseconds),
        ("ListValue", None) => Ok(Value::list(Vec::new())),
        ("Struct", None) => Ok(Value::Map(Arc::default())),
        (_, Some(value)) if !fields.contains_key("null_value") => Ok(as_json(value)),
        _ => Ok(Value::Null),
    })
}

/// Converts a value as protobuf's JSON does: numbers to doubles, or to strings where doubles are not exact.
fn as_json(value: &Value) -> Value {
    const EXACT: u64 = 1 << 53;
    match value {
        Value::Int(n) if n.unsigned_abs() < EXACT => Value::Double(*n as f64),
        Value::Uint(n) if *n < EXACT => Value::Double(*n as f64),
        Value::Bool(_) | Value::Double(_) => value.clone(),
        Value::List(items) => Value::list(items.iter().map(as_json).collect()),
        Value::Map(map) => Value::Map(Arc::new(map.iter().map(|(key, value)| (key.clone(), as_json(value))).collect())),
        other => plain_text(other).map_or_else(|| other.clone(), Value::string),
    }
}
