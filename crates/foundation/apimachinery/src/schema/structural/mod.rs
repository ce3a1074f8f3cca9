//! Structural schemas: a CRD version's `openAPIV3Schema` as a [`Schema`].

mod check;
mod children;
mod defaults;
mod field_path;
mod internal;
mod invariants;
mod keys;
mod rules;
mod tolerance;

use std::sync::Arc;

use self::keys::Keys;
pub use self::{
    check::{CheckOptions, Checked, Faulty, RuleCheck, check, check_with, has_default, violations},
    children::{Child, Keyword, children},
    defaults::with_coerced_defaults,
    field_path::{PathError, outline, resolve_path},
    internal::{internal_text, rule_text},
    tolerance::{Tolerance, needs_structure},
};
use super::{Field, IntFormat, ListType, Object, Pattern, Schema, Shape, StringFormat, Validation};
use crate::{
    Value,
    fields::{items, strings},
    object,
    value::Seen,
};

/// Parses an `openAPIV3Schema` (decoded as JSONSchemaProps). Non-structural parts are parsed on a best-effort basis;
/// titles, descriptions and the like stay in the source document.
pub fn parse(props: &Value) -> Schema {
    node(props, Mode::Implied)
}

/// Like [`parse`], but a node without a known `type` has no members or items. This is how CEL rules are type-checked.
pub fn parse_declared(props: &Value) -> Schema {
    node(props, Mode::Declared)
}

/// How a node without a known `type` is parsed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    /// It has no shape.
    Declared,
    /// It has the shape that its `properties`, `additionalProperties` or `items` imply.
    Implied,
    /// The same, inside `allOf`, `anyOf`, `oneOf` or `not`, where nodes only validate.
    Branch,
    /// The same even if it has another `type`. Upstream prunes and validates a default by every keyword.
    Keywords,
}

fn node(props: &Value, mode: Mode) -> Schema {
    let type_name = props.str_at(&["type"]).unwrap_or_default();
    let keys = Keys::of(props);
    let flag = |kind: Keys, key: &str| keys.any(kind) && props.get(key).and_then(Value::as_bool).unwrap_or(false);
    let extension = |key: &str| flag(Keys::EXTENSION, key);
    let int_or_string = extension("x-kubernetes-int-or-string");
    let implied = (mode == Mode::Keywords && type_name != "array").then(|| shape(props, "", mode));
    let shape = match implied.filter(|implied| !matches!(implied, Shape::Any)) {
        Some(implied) => implied,
        None if int_or_string => Shape::IntOrString,
        None => shape(props, type_name, mode),
    };
    let of_type = |key: &str| if keys.any(Keys::EXTENSION) { props.str_at(&[key]) } else { None };
    let listed = of_type("x-kubernetes-list-type");
    // A shape implied by `properties` or `items` does not restrict the type, which only the validation part records.
    let is_implied = type_name.is_empty() && !matches!(shape, Shape::Any | Shape::IntOrString);
    // An empty branch takes three bytes to write and restricts nothing.
    let is_empty = props.as_object().is_some_and(crate::Map::is_empty);
    let schema = Schema {
        nullable: flag(Keys::NULLABLE, "nullable"),
        default: props.get("default").filter(|d| !d.is_null()).cloned(),
        enumeration: if keys.any(Keys::ENUM) { items(props, &["enum"]).to_vec() } else { Vec::new() },
        list_type: match listed {
            Some("set") => ListType::Set,
            Some("map") => ListType::Map(strings(props, &["x-kubernetes-list-map-keys"])),
            _ => ListType::Atomic,
        },
        atomic: listed == Some("atomic") || of_type("x-kubernetes-map-type") == Some("atomic"),
        preserve_unknown_fields: extension("x-kubernetes-preserve-unknown-fields"),
        embedded_resource: extension("x-kubernetes-embedded-resource"),
        // What an int-or-string declares as its type, if anything, matters to its default and to an apply.
        validation: ((matches!(mode, Mode::Branch | Mode::Keywords) && !is_empty)
            || is_implied
            || int_or_string
            || keys.any(Keys::RESTRICTING))
        .then(|| validation(props, type_name)),
        ..Schema::of(shape)
    };
    Schema { plain: is_plain(&schema), ..schema }
}

/// Computes [`Schema::plain`] from that of the direct children.
fn is_plain(schema: &Schema) -> bool {
    let below = |child: &Schema| child.plain && child.default.is_none();
    let children = match &schema.shape {
        Shape::Object(object) => {
            object.fields.iter().all(|f| below(&f.schema)) && object.additional.as_deref().is_none_or(below)
        }
        Shape::Map(values) => below(values),
        Shape::List(items) => below(items),
        _ => true,
    };
    children && !schema.embedded_resource && matches!(schema.list_type, ListType::Atomic)
}

fn shape(props: &Value, type_name: &str, mode: Mode) -> Shape {
    let properties = props.get("properties").and_then(Value::as_object).filter(|p| !p.is_empty());
    let additional = match props.get("additionalProperties") {
        // Without a schema for the members, nothing says that their nulls are meaningless.
        Some(Value::Bool(true)) => Some(Schema { nullable: true, ..Schema::default() }),
        // The members are not pruned, so that validation rejects them.
        Some(Value::Bool(false)) => Some(node(&object! { "not" => Value::object(), "nullable" => true }, Mode::Branch)),
        Some(schema @ Value::Object(_)) => Some(node(schema, mode)),
        _ => None,
    };
    let item = props.get("items").filter(|i| i.as_object().is_some());
    match type_name {
        "object" => {}
        "array" => return Shape::List(Arc::new(item.map_or_else(Schema::default, |i| node(i, mode)))),
        "string" => return Shape::String(StringFormat::Plain),
        "integer" => return Shape::Integer(IntFormat::Int64),
        "number" => return Shape::Number,
        "boolean" => return Shape::Boolean,
        _ if mode == Mode::Declared => return Shape::Any,
        _ if properties.is_some() || additional.is_some() => {}
        _ => return item.map_or(Shape::Any, |i| Shape::List(Arc::new(node(i, mode)))),
    }
    let Some(properties) = properties else {
        return additional.map_or_else(|| Shape::Object(Arc::default()), |s| Shape::Map(Arc::new(s)));
    };
    let required: Seen<&str> = items(props, &["required"]).iter().filter_map(Value::as_str).collect();
    let fields = properties.iter().map(|(name, schema)| Field {
        name: name.clone(),
        schema: node(schema, mode),
        required: required.contains(name),
        ..Field::default()
    });
    Shape::Object(Arc::new(Object {
        fields: fields.collect(),
        additional: additional.map(Arc::new),
        ..Object::default()
    }))
}

/// Parses the value constraints. Nodes without any omit this part to stay small.
fn validation(props: &Value, type_name: &str) -> Box<Validation> {
    let number = |key: &str| props.get(key).and_then(Value::as_f64);
    let count = |key: &str| props.get(key).and_then(Value::as_i64);
    let flag = |key: &str| props.get(key).and_then(Value::as_bool).unwrap_or(false);
    let nodes = |key: &str| items(props, &[key]).iter().map(|s| node(s, Mode::Branch)).collect();
    Box::new(Validation {
        type_name: type_name.into(),
        format: props.get("format").and_then(Value::as_shared_str).filter(|f| !f.is_empty()).cloned(),
        maximum: number("maximum"),
        exclusive_maximum: flag("exclusiveMaximum"),
        minimum: number("minimum"),
        exclusive_minimum: flag("exclusiveMinimum"),
        max_length: count("maxLength"),
        min_length: count("minLength"),
        pattern: props
            .get("pattern")
            .and_then(Value::as_shared_str)
            .filter(|p| !p.is_empty())
            .cloned()
            .map(Pattern::new),
        max_items: count("maxItems"),
        min_items: count("minItems"),
        unique_items: flag("uniqueItems"),
        multiple_of: number("multipleOf"),
        max_properties: count("maxProperties"),
        min_properties: count("minProperties"),
        required: strings(props, &["required"]),
        all_of: nodes("allOf"),
        one_of: nodes("oneOf"),
        any_of: nodes("anyOf"),
        not: props.get("not").filter(|n| n.as_object().is_some()).map(|n| Box::new(node(n, Mode::Branch))),
        rules: items(props, &["x-kubernetes-validations"]).to_vec(),
        ..Validation::default()
    })
}

#[cfg(test)]
mod tests;
