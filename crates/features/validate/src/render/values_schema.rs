//! Weakens the schema of a chart's values by what cannot be checked, so that Helm still enforces the rest.

use apimachinery::{Value, array, object};

use crate::document::{UNKNOWN, UNKNOWN_NUMBER};

/// The dialects of JSON Schema that Helm need not download.
const DIALECTS: [&str; 6] = ["", "draft-04/", "draft-06/", "draft-07/", "draft/2019-09/", "draft/2020-12/"];
const REFERENCES: [&str; 3] = ["$ref", "$dynamicRef", "$recursiveRef"];

/// The keywords that may refuse more once another part of the schema refuses less.
const CONDITIONAL: [&str; 7] =
    ["else", "if", "maxContains", "not", "then", "unevaluatedItems", "unevaluatedProperties"];
/// The keywords that judge a string or a number.
const SCALAR: [&str; 12] = [
    "const",
    "enum",
    "exclusiveMaximum",
    "exclusiveMinimum",
    "format",
    "maxLength",
    "maximum",
    "minLength",
    "minimum",
    "multipleOf",
    "pattern",
    "type",
];
/// The keywords that further values may satisfy.
const DEMANDS: [&str; 6] = ["contains", "dependencies", "dependentRequired", "minItems", "minProperties", "required"];

/// Returns whether Helm would read another file or a URL for a schema.
pub(super) fn refers_elsewhere(schema: &Value) -> bool {
    has_keyword(schema, &|keyword, value| {
        REFERENCES.contains(&keyword) && !value.starts_with('#') || keyword == "$schema" && !is_known_dialect(value)
    })
}

fn is_known_dialect(url: &str) -> bool {
    let path = url.strip_prefix("http://json-schema.org/").or(url.strip_prefix("https://json-schema.org/"));
    path.and_then(|path| path.trim_end_matches('#').strip_suffix("schema"))
        .is_some_and(|draft| DIALECTS.contains(&draft))
}

/// Returns a schema that accepts anything where this one refers elsewhere.
pub(super) fn without_remote_parts(schema: Value) -> Value {
    weakened(schema, &|node| {
        if REFERENCES.iter().any(|keyword| node.str_at(&[keyword]).is_some_and(|target| !target.starts_with('#'))) {
            node.make_object().retain(|keyword, _| ["$defs", "definitions"].contains(&keyword));
        }
    })
}

/// Returns a schema that also accepts a stand-in in any place.
pub(super) fn allowing_stand_ins(schema: Value) -> Value {
    weakened(schema, &|node| exempt(node, array![UNKNOWN_NUMBER]))
}

/// Returns a schema that also accepts stand-ins, and values that are missing or empty.
pub(super) fn allowing_gaps(schema: Value) -> Value {
    weakened(schema, &|node| {
        node.make_object().retain(|keyword, _| !DEMANDS.contains(&keyword));
        exempt(node, array![UNKNOWN_NUMBER, "", Value::Null])
    })
}

fn exempt(node: &mut Value, values: Value) {
    let mut checks = node.clone();
    checks.make_object().retain(|keyword, _| SCALAR.contains(&keyword));
    node.make_object().retain(|keyword, _| !SCALAR.contains(&keyword) && keyword != "uniqueItems");
    node.set(
        &["if", "anyOf"],
        vec![object! { "enum" => values }, object! { "type" => "string", "pattern" => UNKNOWN }],
    );
    node.set(&["else"], checks);
    node.set(&["patternProperties", UNKNOWN], Value::object());
}

/// Edits every part of a schema. The result accepts anything if Helm could not use it.
fn weakened(mut schema: Value, edit: &dyn Fn(&mut Value)) -> Value {
    visit(&mut schema, edit);
    let is_dangling = |keyword: &str, target: &str| {
        let path = target.strip_prefix("#/").filter(|_| REFERENCES.contains(&keyword));
        path.is_some_and(|path| schema.at(&path.split('/').collect::<Vec<_>>()).is_none())
    };
    if refers_elsewhere(&schema) || has_keyword(&schema, &is_dangling) { Value::object() } else { schema }
}

fn visit(node: &mut Value, edit: &dyn Fn(&mut Value)) {
    if let Some(branches) = node.as_array_mut() {
        branches.iter_mut().for_each(|branch| visit(branch, edit));
    }
    let Some(keywords) = node.as_object_mut() else { return };
    keywords.retain(|keyword, _| !CONDITIONAL.contains(&keyword));
    if let Some(branches) = keywords.remove("oneOf") {
        keywords.insert("anyOf", branches);
    }
    for (keyword, inner) in keywords.iter_mut() {
        match keyword.as_str() {
            "$defs" | "definitions" | "dependencies" | "dependentSchemas" | "patternProperties" | "properties" => {
                inner.make_object().iter_mut().for_each(|(_, member)| visit(member, edit));
            }
            "additionalItems"
            | "additionalProperties"
            | "allOf"
            | "anyOf"
            | "contains"
            | "items"
            | "prefixItems"
            | "propertyNames" => visit(inner, edit),
            _ => {}
        }
    }
    edit(node);
}

/// Returns whether any key at any depth has a string for which the test holds.
fn has_keyword(schema: &Value, test: &dyn Fn(&str, &str) -> bool) -> bool {
    match schema {
        Value::Array(items) => items.iter().any(|item| has_keyword(item, test)),
        Value::Object(members) => members.iter().any(|(keyword, value)| {
            value.as_str().map_or_else(|| has_keyword(value, test), |text| test(keyword, text))
        }),
        _ => false,
    }
}
