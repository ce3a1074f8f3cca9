//! Converts a v2 document to v3, for aggregated servers that publish only the former.

use apimachinery::{Map, Str, Value, array, object};

use super::swagger::{DEFINITIONS, PARAMETERS, Swagger, members, place, with_objects};
use crate::openapi::members::Part;

/// The members of a v2 parameter that v3 keeps in its schema.
const TYPE: [&str; 6] = ["type", "format", "items", "enum", "default", "uniqueItems"];
const COMPONENT_PARAMETERS: &str = "#/components/parameters/";
/// The number of an operation's media types that are converted. Kubernetes has 13 in all.
const MEDIA_TYPES: usize = 32;

/// Returns the v3 form of a document.
pub(super) fn to_v3(v2: &Swagger) -> Value {
    let section = |wanted: Part| -> Map {
        let all = v2.components.iter().filter(|(reference, _)| place(reference).0 == wanted);
        all.map(|(reference, component)| (place(reference).1.into(), redirected(&component.whole()))).collect()
    };
    let shared = section(Part::Parameters);
    let paths = v2.paths.iter().map(|(path, item)| (path.clone(), path_item(&redirected(item), &shared)));
    let parameters = shared.iter().filter(|(_, old)| !is_body(old)).map(|(name, old)| (name.clone(), parameter(old)));
    let components = object! { "schemas" => section(Part::Definitions), "parameters" => parameters.collect::<Map>() };
    object! {
        "openapi" => "3.0.0", "info" => v2.info.clone(), "paths" => paths.collect::<Map>(), "components" => components,
    }
}

/// Points references at the components. One with siblings, which v3 would ignore, moves into `allOf`.
fn redirected(value: &Value) -> Value {
    with_objects(value, &|object| {
        let Some(reference) = object.get("$ref").and_then(Value::as_shared_str).cloned() else { return };
        if let Some(name) = reference.strip_prefix(PARAMETERS) {
            object.insert("$ref", format!("{COMPONENT_PARAMETERS}{name}"));
        } else if let Some(name) = reference.strip_prefix(DEFINITIONS) {
            let reference = format!("#/components/schemas/{name}");
            object.remove("$ref");
            match object.is_empty() {
                true => object.insert("$ref", reference),
                false => object.insert("allOf", array![object! { "$ref" => reference }]),
            };
        }
    })
}

fn path_item(item: &Value, shared: &Map) -> Value {
    let member = |(name, value): &(Str, Value)| match name.as_str() {
        "parameters" => (name.clone(), parameters(item, shared).0.into()),
        "get" | "put" | "post" | "delete" | "options" | "head" | "patch" => (name.clone(), operation(value, shared)),
        _ => (name.clone(), value.clone()),
    };
    Value::Object(members(Some(item)).map(member).collect())
}

fn operation(old: &Value, shared: &Map) -> Value {
    let mut new = without(old, &["consumes", "produces", "schemes", "parameters"]);
    let (others, body) = parameters(old, shared);
    if !others.is_empty() {
        new.set(&["parameters"], others);
    }
    if let Some(body) = body {
        let member = |name: &str| Some((Str::from(name), body.get(name)?.clone()));
        let body = Value::Object(["description", "required", "schema"].into_iter().filter_map(member).collect());
        new.set(&["requestBody"], with_content(&body, old.get("consumes")));
    }
    let response = |(code, response): &(Str, Value)| (code.clone(), with_content(response, old.get("produces")));
    new.set(&["responses"], members(old.get("responses")).map(response).collect::<Map>());
    new
}

/// Returns the converted parameters of a path item or an operation, and the one that describes its body.
fn parameters<'a>(owner: &'a Value, shared: &'a Map) -> (Vec<Value>, Option<&'a Value>) {
    let (mut others, mut body) = (Vec::new(), None);
    for old in owner.get("parameters").and_then(Value::as_array).unwrap_or_default() {
        let target = old.str_at(&["$ref"]).and_then(|to| shared.get(to.strip_prefix(COMPONENT_PARAMETERS)?));
        match target {
            _ if is_body(target.unwrap_or(old)) => body = target.or(Some(old)),
            Some(_) => others.push(old.clone()),
            None => others.push(parameter(old)),
        }
    }
    (others, body)
}

fn is_body(parameter: &Value) -> bool {
    parameter.str_at(&["in"]) == Some("body")
}

fn parameter(old: &Value) -> Value {
    let mut new = without(old, &TYPE);
    let schema = members(Some(old)).filter(|(name, _)| TYPE.contains(&name.as_str()));
    new.set(&["schema"], schema.cloned().collect::<Map>());
    new
}

/// Moves the schema of a body or response below each of its media types.
fn with_content(old: &Value, types: Option<&Value>) -> Value {
    let mut new = without(old, &["schema"]);
    if let Some(schema) = old.get("schema") {
        let default = [Value::from("application/json")];
        let types = types.and_then(Value::as_array).unwrap_or(&default).iter().take(MEDIA_TYPES);
        let media = object! { "schema" => schema.clone() };
        let content = types.filter_map(Value::as_shared_str).map(|name| (name.clone(), media.clone()));
        new.set(&["content"], content.collect::<Map>());
    }
    new
}

fn without(object: &Value, names: &[&str]) -> Value {
    Value::Object(members(Some(object)).filter(|(name, _)| !names.contains(&name.as_str())).cloned().collect())
}
