//! Translates a Rust type's JSON Schema into a structural schema, as CRDs have.
//!
//! A structural schema has one type per field, so the alternatives of an enum are merged into a schema that admits all
//! of them. What that loses is checked when an object is deserialized.

use serde_json::{Map, Value, json};

const PRESERVE: &str = "x-kubernetes-preserve-unknown-fields";
const INT_OR_STRING: &str = "x-kubernetes-int-or-string";

/// The keywords that mean the same in both dialects, besides `x-kubernetes-*`.
const KEPT: [&str; 13] = [
    "description",
    "format",
    "pattern",
    "multipleOf",
    "minimum",
    "maximum",
    "minLength",
    "maxLength",
    "minItems",
    "maxItems",
    "minProperties",
    "maxProperties",
    "nullable",
];

type Node = Map<String, Value>;

/// The schema refers to itself.
pub(super) struct Recursive;

/// Translates a schema whose subschemas are inlined.
pub(super) fn translate(schema: &Value) -> Result<Value, Recursive> {
    node(schema).map(Value::Object)
}

fn any() -> Node {
    Node::from_iter([(PRESERVE.to_owned(), json!(true))])
}

fn list<'a>(node: &'a Node, key: &str) -> &'a [Value] {
    node.get(key).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

fn is_null(schema: &Value) -> bool {
    schema["type"] == "null" || schema.get("const") == Some(&Value::Null) || schema["enum"] == json!([null])
}

fn node(schema: &Value) -> Result<Node, Recursive> {
    let Some(source) = schema.as_object() else { return Ok(any()) };
    if source.contains_key("$ref") {
        return Err(Recursive);
    }
    let mut own = keywords(source);
    children(source, &mut own)?;
    for part in list(source, "allOf") {
        own = both(own, node(part)?);
    }
    for alternatives in [list(source, "anyOf"), list(source, "oneOf")] {
        let others = alternatives.iter().filter(|alternative| !is_null(alternative));
        if let Some(merged) = others.map(node).collect::<Result<Vec<_>, _>>()?.into_iter().reduce(either) {
            own = both(own, merged);
        }
        if alternatives.iter().any(is_null) {
            own.insert("nullable".into(), json!(true));
        }
    }
    if own.contains_key(INT_OR_STRING) {
        own.retain(|key, _| !["type", "format", PRESERVE].contains(&key.as_str()));
    } else if !own.contains_key("type") {
        own.extend(any());
    }
    if own.contains_key("properties") && own.remove("additionalProperties").is_some() {
        own.extend(any()); // a flattened map
    }
    Ok(own)
}

/// Translates the keywords that hold no schemas.
fn keywords(source: &Node) -> Node {
    let is_kept = |key: &str| KEPT.contains(&key) || key.starts_with("x-kubernetes-");
    let mut own: Node = source.iter().filter(|(key, _)| is_kept(key)).map(|(k, v)| (k.clone(), v.clone())).collect();
    own.retain(|key, _| !["x-kubernetes-group-version-kind", "x-kubernetes-patch-strategy"].contains(&key.as_str()));
    let types =
        source.get("type").map_or(&[][..], |given| given.as_array().map_or(std::slice::from_ref(given), |all| all));
    if types.contains(&json!("null")) {
        own.insert("nullable".into(), json!(true));
    }
    let typed =
        types.iter().filter(|name| *name != "null").map(|name| Node::from_iter([("type".into(), name.clone())]));
    own.extend(typed.reduce(either).unwrap_or_default());
    let values = list(source, "enum").iter().chain(source.get("const")).filter(|value| !value.is_null());
    let values: Vec<Value> = values.cloned().collect();
    if !values.is_empty() {
        own.insert("enum".into(), values.into());
    }
    for (exclusive, bound) in [("exclusiveMinimum", "minimum"), ("exclusiveMaximum", "maximum")] {
        if let Some(limit) = source.get(exclusive) {
            own.extend(limit.is_number().then(|| (bound.to_owned(), limit.clone())));
            own.insert(exclusive.into(), json!(*limit != false));
        }
    }
    if let Some(default) = source.get("default").filter(|default| !default.is_null()) {
        own.insert("default".into(), without_nulls(default));
    }
    own
}

/// Translates the fields, values or items.
fn children(source: &Node, own: &mut Node) -> Result<(), Recursive> {
    let mut required = list(source, "required").to_vec();
    let mut properties = Node::new();
    for (name, field) in source.get("properties").and_then(Value::as_object).into_iter().flatten() {
        let mut field = node(field)?;
        // `None` is an absent field, as in Go.
        if field.remove("nullable").is_some() {
            required.retain(|other| other != name);
        }
        properties.insert(name.clone(), field.into());
    }
    own.extend((!properties.is_empty()).then(|| ("properties".to_owned(), properties.into())));
    own.extend((!required.is_empty()).then(|| ("required".to_owned(), required.into())));

    let by_pattern = source.get("patternProperties").and_then(Value::as_object).into_iter().flat_map(Node::values);
    let others = ["additionalProperties", "unevaluatedProperties"].into_iter().filter_map(|key| source.get(key));
    let values = by_pattern.chain(others).filter(|values| **values != false).map(node);
    if let Some(values) = values.collect::<Result<Vec<_>, _>>()?.into_iter().reduce(either) {
        own.insert("additionalProperties".into(), values.into());
    }
    if own.get("type").is_some_and(|name| name == "array") {
        let items = list(source, "prefixItems").iter().chain(source.get("items")).filter(|items| **items != false);
        let items = items.map(node).collect::<Result<Vec<_>, _>>()?.into_iter().reduce(either).unwrap_or_else(any);
        let is_scalar = items.get("type").is_some_and(|name| name != "object" && name != "array");
        if is_scalar && source.get("uniqueItems") == Some(&json!(true)) {
            own.entry("x-kubernetes-list-type").or_insert(json!("set"));
        }
        own.insert("items".into(), items.into());
    }
    Ok(())
}

/// Returns a schema for the values that fit both. Where they differ, `first` decides.
fn both(mut first: Node, mut second: Node) -> Node {
    if !second.contains_key("type") && first.contains_key("type") {
        second.remove(PRESERVE);
    }
    for (key, value) in second {
        match (key.as_str(), first.get_mut(&key), value) {
            ("properties", Some(Value::Object(known)), Value::Object(more)) => {
                for (name, field) in more {
                    known.entry(name).or_insert(field);
                }
            }
            ("required", Some(Value::Array(known)), Value::Array(more)) => union(known, more),
            (_, Some(_), _) => {}
            (_, None, value) => drop(first.insert(key, value)),
        }
    }
    first
}

/// Returns a schema for the values that fit either.
fn either(first: Node, second: Node) -> Node {
    let name = |node: &Node| match node.get("type").and_then(Value::as_str) {
        None if node.contains_key(INT_OR_STRING) => INT_OR_STRING.to_owned(),
        name => name.unwrap_or_default().to_owned(),
    };
    let (left, right) = (name(&first), name(&second));
    let are_in = |names: &[&str]| names.contains(&left.as_str()) && names.contains(&right.as_str());
    let mut merged = match left == right {
        true => of_same_type(&first, &second),
        false if are_in(&["integer", "number"]) => Node::from_iter([("type".to_owned(), json!("number"))]),
        false if are_in(&["integer", "string", INT_OR_STRING]) => {
            Node::from_iter([(INT_OR_STRING.into(), json!(true))])
        }
        false => any(),
    };
    merged.extend([first, second].into_iter().find_map(|mut node| node.remove_entry("nullable")));
    merged
}

fn of_same_type(first: &Node, second: &Node) -> Node {
    let merge = |left: &Value, right: &Value| {
        let [left, right] = [left, right].map(|node| node.as_object().cloned().unwrap_or_default());
        Value::Object(either(left, right))
    };
    let mut merged = Node::new();
    for key in first.keys().chain(second.keys()) {
        let value = match (key.as_str(), first.get(key), second.get(key)) {
            (_, Some(left), Some(right)) if left == right => left.clone(),
            ("enum", Some(Value::Array(left)), Some(Value::Array(right))) => {
                let mut values = left.clone();
                union(&mut values, right.clone());
                values.into()
            }
            ("required", Some(Value::Array(left)), Some(Value::Array(right))) => {
                left.iter().filter(|name| right.contains(name)).cloned().collect()
            }
            ("properties", Some(Value::Object(left)), Some(Value::Object(right))) => {
                let field = |(name, field): (&String, &Value)| match (left.get(name), right.get(name)) {
                    (Some(left), Some(right)) => (name.clone(), merge(left, right)),
                    _ => (name.clone(), without_default(field)),
                };
                Value::Object(left.iter().chain(right).map(field).collect())
            }
            ("properties", Some(Value::Object(fields)), None) | ("properties", None, Some(Value::Object(fields))) => {
                Value::Object(fields.iter().map(|(name, field)| (name.clone(), without_default(field))).collect())
            }
            ("items" | "additionalProperties", Some(left), Some(right)) => merge(left, right),
            ("additionalProperties" | PRESERVE, Some(one), None)
            | ("additionalProperties" | PRESERVE, None, Some(one)) => one.clone(),
            // A constraint of one alternative does not hold for the other.
            _ => continue,
        };
        merged.insert(key.clone(), value);
    }
    merged
}

/// One alternative's default would add its field to the values of the others.
fn without_default(field: &Value) -> Value {
    let mut field = field.clone();
    field.as_object_mut().map(|field| field.remove("default"));
    field
}

fn union(known: &mut Vec<Value>, more: Vec<Value>) {
    for value in more {
        if !known.contains(&value) {
            known.push(value);
        }
    }
}

fn without_nulls(value: &Value) -> Value {
    match value {
        Value::Object(members) => {
            let set = members.iter().filter(|(_, member)| !member.is_null());
            Value::Object(set.map(|(name, member)| (name.clone(), without_nulls(member))).collect())
        }
        Value::Array(items) => items.iter().map(without_nulls).collect(),
        other => other.clone(),
    }
}
