//! Removes the variant of an enum that a patch or an applied configuration replaces. Merging would otherwise leave the
//! fields of both.

use std::collections::{HashMap, HashSet};

use apimachinery::{Map, Value, codec::json, fields::items};

/// Returns the live value without the variants that `config` replaces, if there are any. `schema` is a JSON Schema.
pub(super) fn without_replaced(schema: &Value, live: &Value, config: &Value) -> Option<Value> {
    match (live, config) {
        (Value::Object(live), Value::Object(config)) => of_members(schema, live, config),
        (Value::Array(live), Value::Array(config)) => of_items(schema, live, config),
        _ => None,
    }
}

/// Returns a schema and those that it includes, for flattened and optional fields.
fn parts(schema: &Value) -> Vec<&Value> {
    let included = items(schema, &["allOf"]).iter().chain(items(schema, &["anyOf"]));
    [schema].into_iter().chain(included.flat_map(parts)).collect()
}

/// Returns the schema of a variant's field.
fn field<'v>(variant: &'v Value, name: &str) -> Option<&'v Value> {
    parts(variant).into_iter().find_map(|part| part.at(&["properties", name]))
}

/// Returns whether an object has a variant's tag, or the member that is named after it.
fn is_variant(variant: &Value, object: &Map) -> bool {
    let required: Vec<&str> =
        parts(variant).into_iter().flat_map(|part| items(part, &["required"])).filter_map(Value::as_str).collect();
    let tag = |name: &str| {
        let field = field(variant, name)?;
        field.get("const").or(if let [only] = items(field, &["enum"]) { Some(only) } else { None })
    };
    let tags: Vec<_> = required.iter().filter_map(|name| Some((object.get(name), tag(name)?))).collect();
    match tags.is_empty() {
        true => !required.is_empty() && required.iter().all(|name| object.get(name).is_some_and(|v| !v.is_null())),
        false => tags.into_iter().all(|(found, tag)| found == Some(tag)),
    }
}

fn of_members(schema: &Value, live: &Map, config: &Map) -> Option<Value> {
    let (mut known, mut pending, mut replaced) = (Vec::new(), parts(schema), HashSet::new());
    while let Some(part) = pending.pop() {
        known.push(part);
        let variants = items(part, &["oneOf"]);
        let Some(old) = variants.iter().find(|variant| is_variant(variant, live)) else { continue };
        match variants.iter().find(|variant| is_variant(variant, config)).filter(|_| !is_variant(old, config)) {
            Some(new) => {
                let is_replaced = |name: &str| field(old, name).is_some_and(|own| Some(own) != field(new, name));
                replaced.extend(live.keys().map(|name| name.as_str()).filter(|name| is_replaced(name)));
            }
            None => pending.extend(parts(old)),
        }
    }
    let mut left = live.clone();
    let mut is_changed = !replaced.is_empty();
    for (name, wanted) in config {
        let inner = known.iter().find_map(|part| part.at(&["properties", name]));
        let inner = inner.or_else(|| known.iter().find_map(|part| part.get("additionalProperties")));
        if let Some(value) = inner.zip(live.get(name)).and_then(|(inner, live)| without_replaced(inner, live, wanted)) {
            left.insert(name.clone(), value);
            is_changed = true;
        }
    }
    is_changed.then(|| {
        left.retain(|name, _| !replaced.contains(name));
        Value::Object(left)
    })
}

fn of_items(schema: &Value, live: &[Value], config: &[Value]) -> Option<Value> {
    let keyed = |key: &str| parts(schema).into_iter().find_map(|part| part.get(key));
    let (keys, items) = (keyed("x-kubernetes-list-map-keys")?.as_array()?, keyed("items")?);
    let key = |item: &Value| -> Vec<_> {
        let default = |name: &str| field(items, name)?.get("default");
        keys.iter().filter_map(Value::as_str).map(|name| item.get(name).or(default(name)).map(json::encode)).collect()
    };
    let wanted: HashMap<_, &Value> = config.iter().map(|item| (key(item), item)).collect();
    let left: Vec<_> = live.iter().map(|item| without_replaced(items, item, wanted.get(&key(item))?)).collect();
    let is_changed = left.iter().any(Option::is_some);
    is_changed.then(|| left.into_iter().zip(live).map(|(left, item)| left.unwrap_or_else(|| item.clone())).collect())
}
