//! Derives the strategies of strategic merge patches from a type's list keys.

use std::sync::Arc;

use apimachinery::{
    Str, Value,
    schema::{Field, Object, PatchStrategy, Schema, Shape, builtin},
};

const STRATEGY: &str = "x-kubernetes-patch-strategy";
const MERGE_KEY: &str = "x-kubernetes-patch-merge-key";

/// Returns a structural schema with the extensions that tell clients how its lists merge.
///
/// A patch has one merge key, which every item must have. Other keyed lists are replaced, because a part of their key
/// would mix up items.
pub(super) fn described(props: &Value) -> Value {
    let mut node = props.clone();
    node.remove_at(&[MERGE_KEY]);
    for key in ["items", "additionalProperties"] {
        if let Some(inner) = props.get(key) {
            node.set(&[key], described(inner));
        }
    }
    if let Some(fields) = props.get("properties").and_then(Value::as_object) {
        let fields = fields.iter().map(|(name, field)| (name.clone(), described(field)));
        node.set(&["properties"], Value::Object(fields.collect()));
    }
    let list = |path: &[&str]| props.at(path).and_then(Value::as_array).unwrap_or_default();
    match (props.str_at(&["x-kubernetes-list-type"]), list(&["x-kubernetes-list-map-keys"])) {
        (Some("set"), _) if !matches!(props.str_at(&["items", "type"]), Some("object" | "array")) => {
            node.set(&[STRATEGY], "merge");
        }
        (Some("map"), [key]) if list(&["items", "required"]).contains(key) => {
            node.set(&[STRATEGY], "merge");
            node.set(&[MERGE_KEY], key.clone());
        }
        _ => {}
    }
    node
}

/// Returns the schema by which patches of a [`described`] type apply. It takes any value, since the result is validated.
pub(super) fn schema(props: &Value) -> Schema {
    let metadata = builtin::by_name("io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta");
    let metadata = Schema::of(Shape::Ref(metadata.expect("the table has ObjectMeta")));
    let mut fields = fields(props);
    let place = fields.partition_point(|field| field.name.as_str() < "metadata");
    fields.insert(place, Field { name: Str::new_static("metadata"), schema: metadata, ..Field::default() });
    open(Shape::Object(Arc::new(Object { fields, ..Object::default() })))
}

fn open(shape: Shape) -> Schema {
    Schema { preserve_unknown_fields: true, ..Schema::of(shape) }
}

fn fields(props: &Value) -> Vec<Field> {
    let fields = props.get("properties").and_then(Value::as_object).into_iter().flatten();
    fields.map(|(name, field)| Field { name: name.clone(), schema: node(field), ..Field::default() }).collect()
}

fn node(props: &Value) -> Schema {
    let shape = match (props.get("items"), props.get("additionalProperties"), props.get("properties")) {
        (Some(items), ..) => Shape::List(Arc::new(node(items))),
        (_, Some(values), _) => Shape::Map(Arc::new(node(values))),
        (.., Some(_)) => Shape::Object(Arc::new(Object { fields: fields(props), ..Object::default() })),
        _ => Shape::Any,
    };
    let merge_key = props.get(MERGE_KEY).and_then(Value::as_shared_str).cloned();
    let patch = props.get(STRATEGY).map(|_| Box::new(PatchStrategy { merge: true, merge_key, ..Default::default() }));
    Schema { patch, ..open(shape) }
}
