//! Drops wrongly typed metadata from a stored custom resource. Old servers accepted it, and clients cannot decode it.

use apimachinery::{
    Map, Value, object,
    schema::{Schema, Shape, builtin, clamp, read_metadata},
};

/// Removes the members that do not fit ObjectMeta from the metadata of a resource and of those embedded in it. Times
/// that are out of range are clamped instead.
pub(super) fn drop_malformed(schema: &Schema, resource: &mut Value) {
    walk(schema, true, resource);
}

fn walk(schema: &Schema, is_resource: bool, value: &mut Value) {
    if let (true, Value::Object(members)) = (is_resource, &mut *value) {
        drop_from(members);
    }
    let descend = |schema: &Schema, value: &mut Value| walk(schema, schema.embedded_resource, value);
    match (&schema.shape, value) {
        (Shape::Object(object), Value::Object(members)) => {
            for (name, value) in members.iter_mut() {
                if let Some(schema) = object.field(name).map(|field| &field.schema).or(object.additional.as_deref()) {
                    descend(schema, value);
                }
            }
        }
        (Shape::Map(values), Value::Object(members)) => {
            members.iter_mut().for_each(|(_, value)| descend(values, value))
        }
        (Shape::List(items), list) => list.as_array_mut().into_iter().flatten().for_each(|item| descend(items, item)),
        _ => {}
    }
}

fn drop_from(resource: &mut Map) {
    resource.retain(|name, value| !matches!(name, "apiVersion" | "kind") || value.as_str().is_some());
    if let Some(metadata) = resource.get_mut("metadata") {
        clamp(builtin::object_meta(), metadata);
    }
    if let Some(Value::Object(metadata)) = resource.get_mut("metadata") {
        metadata.retain(|name, value| {
            let mut alone = Map::new();
            alone.insert(name, value.clone());
            read_metadata(&mut object! { "metadata" => Value::Object(alone) }).is_ok()
        });
    }
}

#[cfg(test)]
mod tests {
    use apimachinery::{codec::json, schema::structural};

    use super::*;

    #[test]
    fn only_mistyped_metadata_is_dropped() {
        let value = |text: &str| json::decode(text.as_bytes()).expect("JSON");
        let schema = structural::parse(&value(
            r#"{"type":"object","properties":{"parts":{"type":"array","items":{"type":"object",
                "x-kubernetes-embedded-resource":true,"x-kubernetes-preserve-unknown-fields":true}}}}"#,
        ));
        let mut stored = value(
            r#"{"metadata":{"name":"a","annotations":{"a":42},"labels":{"a":"x y"}},"free":{"metadata":{"name":1}},
                "parts":[{"kind":7,"metadata":{"name":"b","finalizers":"f"}}]}"#,
        );
        drop_malformed(&schema, &mut stored);
        let expect = r#"{"metadata":{"name":"a","labels":{"a":"x y"}},"free":{"metadata":{"name":1}},
            "parts":[{"metadata":{"name":"b"}}]}"#;
        assert_eq!(stored, value(expect));
    }
}
