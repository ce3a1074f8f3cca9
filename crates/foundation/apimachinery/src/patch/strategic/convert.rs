//! Coerces a merged object to its type, like upstream's conversion from a map to a Go struct: numbers are converted,
//! and values that do not fit a field are rejected with that converter's messages.

use std::sync::Arc;

use crate::{
    Map, Value,
    schema::{IntFormat, Object, Schema, Shape, StringFormat, named_go_type},
};

/// Looks up the name of a value's Go type, if it has its own. Only errors need it.
type TypeName<'a> = &'a dyn Fn() -> Option<&'static str>;

/// Converts the parts that differ from `before`; shared parts already conform. Errors use upstream's messages.
pub(in crate::patch) fn to_type(value: &mut Value, before: Option<&Value>, schema: &Schema) -> Result<(), String> {
    convert(value, before, schema, &|| None)
}

fn convert(value: &mut Value, before: Option<&Value>, schema: &Schema, name: TypeName<'_>) -> Result<(), String> {
    if before.is_some_and(|b| value.is_identical(b)) {
        return Ok(());
    }
    let schema = schema.resolve();
    match (&schema.shape, &mut *value) {
        (_, Value::Null) => Ok(()),
        (Shape::Any | Shape::SchemaOr(_) | Shape::Ref(_), _) => Ok(()),
        // These types read their own JSON, in which Go writes a whole float as an integer.
        (Shape::IntOrString, Value::Float(f)) if f.trunc() == *f && f.abs() < i64::MAX as f64 => {
            *value = Value::Int(*f as i64);
            convert(value, None, schema, name)
        }
        (Shape::Quantity | Shape::IntOrString | Shape::String(StringFormat::Time | StringFormat::MicroTime), own) => {
            crate::schema::decode(schema, own.clone()).map(drop).map_err(|error| error.0)
        }
        (Shape::Object(object), Value::Object(members)) => to_struct(members, before, object),
        (Shape::Object(_), other) => Err(format!("cannot restore struct from: {}", kind(other))),
        (Shape::Map(inner), Value::Object(members)) => {
            let name = || Some(name()?.strip_prefix("map[")?.split_once(']')?.1);
            for (key, member) in members.iter_mut() {
                if member.is_null() {
                    *member = zero(inner);
                }
                convert(member, before.and_then(|b| b.get(key)), inner, &name)?;
            }
            Ok(())
        }
        (Shape::Map(_), other) => Err(format!("cannot restore map from {}", kind(other))),
        (Shape::List(inner), Value::Array(items)) => {
            let before = before.and_then(Value::as_array).unwrap_or_default();
            for (i, item) in Arc::make_mut(items).iter_mut().enumerate() {
                convert(item, before.get(i), inner, &|| name()?.strip_prefix("[]"))?;
            }
            Ok(())
        }
        (Shape::List(_), other) => Err(format!("cannot restore slice from {}", kind(other))),
        (Shape::String(StringFormat::Byte), Value::Array(items)) => {
            let byte = Schema::of(Shape::Integer(IntFormat::Uint8));
            Arc::make_mut(items).iter_mut().try_for_each(|item| convert(item, None, &byte, &|| None))
        }
        (scalar, _) => to_scalar(value, scalar, name),
    }
}

/// Go reports the first bad field of the struct. The protobuf numbers stand in for that order, and the fields of
/// an embedded struct take its number.
fn to_struct(members: &mut Map, before: Option<&Value>, object: &Object) -> Result<(), String> {
    let embedded = object.embedded.first().map_or(0, |embedded| embedded.number);
    let mut first: Option<(u32, String)> = None;
    let mut old_value = before.and_then(Value::as_object).map(Map::in_order);
    for (key, member) in members.iter_mut() {
        let before = old_value.as_mut().and_then(|of| of(key));
        if before.is_some_and(|before| before.is_identical(member)) {
            continue;
        }
        let Some(field) = object.field(key) else { continue };
        let number = field.proto.as_ref().map_or(embedded, |proto| proto.number);
        let name = || named_go_type(object.definition?, &field.name);
        if first.as_ref().is_none_or(|(earliest, _)| number < *earliest)
            && let Err(error) = convert(member, before, &field.schema, &name)
        {
            first = Some((number, error));
        }
    }
    first.map_or(Ok(()), |(_, error)| Err(error))
}

/// Returns the value that null becomes in a map, whose values cannot be absent.
fn zero(schema: &Schema) -> Value {
    match schema.resolve().shape {
        Shape::String(StringFormat::Byte) => Value::Null,
        Shape::String(_) => Value::from(""),
        Shape::Integer(_) | Shape::Number | Shape::IntOrString => Value::Int(0),
        Shape::Boolean => Value::Bool(false),
        Shape::Quantity => Value::from("0"),
        Shape::Object(_) => Value::object(),
        _ => Value::Null,
    }
}

fn to_scalar(value: &mut Value, shape: &Shape, name: TypeName<'_>) -> Result<(), String> {
    let converted = match (shape, &*value) {
        (Shape::String(StringFormat::Byte), Value::String(text)) => crate::schema::packed_base64(text)
            .map_err(|at| format!("error decoding from json: illegal base64 data at input byte {at}"))?
            .into(),
        (Shape::String(StringFormat::Byte), other) => return Err(format!("cannot restore slice from {}", kind(other))),
        (Shape::String(StringFormat::Plain), Value::String(_)) => return Ok(()),
        // Go could convert this to a one-code-point string, but JSON has no such conversion.
        (Shape::String(StringFormat::Plain), Value::Int(_)) => {
            return Err(format!("cannot convert int64 to {}", name().unwrap_or("string")));
        }
        (Shape::String(StringFormat::Plain), _) => return Err("unrecognized type: string".into()),
        (Shape::Integer(format), Value::Int(i)) => Value::Int(wrap(*i, *format)),
        (Shape::Integer(format), Value::Float(f)) if f.trunc() != *f => {
            return Err(format!("cannot convert float64 to {}", name().unwrap_or(integer_name(*format))));
        }
        (Shape::Integer(format), Value::Float(f)) => Value::Int(wrap(to_integer(*f), *format)),
        (Shape::Integer(format), _) => return Err(format!("unrecognized type: {}", integer_name(*format))),
        (Shape::Number, Value::Int(_) | Value::Float(_)) => return Ok(()),
        (Shape::Number, _) => return Err("unrecognized type: float64".into()),
        (Shape::Boolean, Value::Bool(_)) => return Ok(()),
        (Shape::Boolean, _) => return Err("unrecognized type: bool".into()),
        _ => return Ok(()),
    };
    *value = converted;
    Ok(())
}

/// Converts as Go does on x86-64, where every number out of range becomes the least integer.
fn to_integer(whole: f64) -> i64 {
    if whole >= i64::MAX as f64 { i64::MIN } else { whole as i64 }
}

/// Truncates to the low bits, as Go's conversion does.
fn wrap(i: i64, format: IntFormat) -> i64 {
    match format {
        IntFormat::Int64 => i,
        IntFormat::Int32 => (i as i32).into(),
        IntFormat::Uint32 => (i as u32).into(),
        IntFormat::Uint8 => (i as u8).into(),
    }
}

fn integer_name(format: IntFormat) -> &'static str {
    match format {
        IntFormat::Int64 => "int64",
        IntFormat::Int32 => "int32",
        IntFormat::Uint32 => "uint32",
        IntFormat::Uint8 => "uint8",
    }
}

fn kind(value: &Value) -> &'static str {
    match value {
        Value::Null => "invalid",
        Value::Bool(_) => "bool",
        Value::Int(_) => "int64",
        Value::Float(_) => "float64",
        Value::String(_) => "string",
        Value::Array(_) => "slice",
        Value::Object(_) => "map",
    }
}
