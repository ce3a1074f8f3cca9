//! Generates objects that have one field at an extreme of its type.

use apimachinery::{
    Str, Value, array, object,
    schema::{IntFormat, Schema, Shape, StringFormat},
};

/// The keys of generated maps: one that is valid for resources and labels alike.
const KEY: &str = "cpu";

/// An object with one extreme value.
pub(super) struct Variant {
    /// The path of the field, such as `.spec.ports[0].port`.
    pub(super) path: String,
    pub(super) object: Value,
    /// Whether the value is a time, or a number of seconds that the server may add to one.
    pub(super) is_temporal: bool,
}

/// Returns a variant of `base` for each extreme of each field that its type has, present or not.
pub(super) fn variants(schema: &Schema, base: &Value, depth: usize) -> Vec<Variant> {
    let below = |step: &str, schema: &Schema, part: Option<&Value>, put: &dyn Fn(Value) -> Value| -> Vec<Variant> {
        let part = part.filter(|part| !part.is_null()).cloned().unwrap_or_else(|| minimal(schema));
        let wrap = |variant: Variant| Variant {
            path: format!("{step}{}", variant.path),
            object: put(variant.object),
            is_temporal: variant.is_temporal || step.ends_with("GracePeriodSeconds"),
        };
        variants(schema, &part, depth + 1).into_iter().map(wrap).collect()
    };
    let member = |name: &Str, schema: &Schema| {
        below(&format!(".{name}"), schema, base.get(name), &|value| {
            let mut object = base.clone();
            object.set(&[name.as_str()], value);
            object
        })
    };
    match &schema.resolve().shape {
        // The schemas in a CRD are recursive.
        Shape::Object(object) if object.field("allOf").is_some() && depth > 5 => Vec::new(),
        Shape::Object(object) => object.fields.iter().flat_map(|field| member(&field.name, &field.schema)).collect(),
        Shape::Map(values) => member(&KEY.into(), values),
        Shape::List(items) => below("[0]", items, base.as_array().and_then(<[Value]>::first), &|item| array![item]),
        shape => {
            let is_temporal = matches!(shape, Shape::String(StringFormat::Time | StringFormat::MicroTime));
            extremes(shape).into_iter().map(|object| Variant { path: String::new(), object, is_temporal }).collect()
        }
    }
}

fn extremes(shape: &Shape) -> Vec<Value> {
    let texts = |texts: &[&str]| texts.iter().map(|text| Value::from(*text)).collect();
    match shape {
        Shape::String(StringFormat::Time) => texts(&["9999-12-31T23:59:59-23:00", "0000-01-01T00:00:00+23:00"]),
        Shape::String(StringFormat::MicroTime) => {
            texts(&["9999-12-31T23:59:59.999999-23:00", "0000-01-01T00:00:00.000000+23:00"])
        }
        Shape::String(StringFormat::Byte) => texts(&["/w==\n"]),
        Shape::String(_) => texts(&["\0\u{7f}\u{85}\u{2028}\u{fffe}\u{1f600} <\"\\: #\r\n"]),
        Shape::Integer(IntFormat::Int64) => vec![i64::MAX.into(), i64::MIN.into(), 999_999_999_999i64.into()],
        Shape::Integer(_) => vec![i32::MAX.into(), i32::MIN.into()],
        Shape::IntOrString => vec![i32::MAX.into(), "9223372036854775807%".into()],
        Shape::Number => vec![f64::MAX.into(), 5e-324.into()],
        Shape::Quantity => texts(&["1e2147483647", "99999999999999999999999999999999999999e999", "-8Ei", "1e-99999"]),
        Shape::Any => {
            let deep = (0..40).fold(Value::Null, |inner, _| object! { "" => array![inner] });
            vec![deep, object! { "<" => 1.5e300 }, array![Value::Null], "k8s\0".into()]
        }
        _ => Vec::new(),
    }
}

/// Returns a value that has the required members, and stands a chance of being valid.
fn minimal(schema: &Schema) -> Value {
    if let Some(first) = schema.enumeration.first() {
        return first.clone();
    }
    match &schema.resolve().shape {
        Shape::Object(object) => {
            let wanted = object.fields.iter().filter(|field| field.required || field.name == "name");
            let member = |name: &str, schema: &Schema| match (name, minimal(schema)) {
                ("status", Value::String(_)) => "True".into(),
                (_, value) => value,
            };
            Value::Object(wanted.map(|field| (field.name.clone(), member(&field.name, &field.schema))).collect())
        }
        Shape::List(items) => array![minimal(items)],
        Shape::String(StringFormat::Plain) => "a".into(),
        Shape::String(StringFormat::Time) => "2024-01-01T00:00:00Z".into(),
        Shape::Integer(_) | Shape::IntOrString | Shape::Quantity => 1.into(),
        Shape::Map(_) | Shape::Any => Value::object(),
        _ => Value::Null,
    }
}
