//! Constrains the fields that are k8s-openapi's `Quantity`, which by itself takes any string.

use serde_json::{Value, json};

use super::structural::translate;

const NAME: &str = "io.k8s.apimachinery.pkg.api.resource.Quantity";
/// The exponent is short, because Go clients expand it.
const PATTERN: &str = r"^[+-]?([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,4})?$";

/// Adds the pattern to a type's structural schema. `named` is the type's JSON Schema with references, since only those
/// tell a field's type. It must not be recursive.
pub(super) fn constrain(props: &mut Value, named: &schemars::Schema) {
    let mut root = named.as_value().clone();
    let Some(mut definitions) = root.as_object_mut().and_then(|root| root.remove("$defs")) else { return };
    let Some(quantity) = definitions.get_mut(NAME) else { return };
    quantity["pattern"] = json!(PATTERN);
    inline(&mut root, &definitions);
    if let Ok(marked) = translate(&root) {
        copy_patterns(props, &marked);
    }
}

fn inline(node: &mut Value, definitions: &Value) {
    match node {
        Value::Object(members) => {
            let name = |reference: &Value| Some(reference.as_str()?.strip_prefix("#/$defs/")?.to_owned());
            while let Some(name) = members.get("$ref").and_then(name) {
                members.remove("$ref");
                for (key, value) in definitions[name].as_object().into_iter().flatten() {
                    members.entry(key).or_insert_with(|| value.clone());
                }
            }
            members.values_mut().for_each(|member| inline(member, definitions));
        }
        Value::Array(items) => items.iter_mut().for_each(|item| inline(item, definitions)),
        _ => {}
    }
}

fn copy_patterns(node: &mut Value, marked: &Value) {
    let Some(members) = node.as_object_mut() else { return };
    if marked["pattern"] == PATTERN {
        members.entry("pattern").or_insert(json!(PATTERN));
    }
    for (key, member) in members {
        match key.as_str() {
            "items" | "additionalProperties" => copy_patterns(member, &marked[key]),
            "properties" => {
                let fields = member.as_object_mut().into_iter().flatten();
                fields.for_each(|(name, field)| copy_patterns(field, &marked[key][name]));
            }
            _ => {}
        }
    }
}
