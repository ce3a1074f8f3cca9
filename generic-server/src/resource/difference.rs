//! Compares objects that have passed through Rust types.

use apimachinery::{
    Value,
    codec::json,
    schema::{ListType, Schema, Shape},
};

/// Returns the path of the first field in which two values differ. The order in sets and keyed lists does not count,
/// because a type may keep them in hash tables.
pub(super) fn first_difference(a: &Value, b: &Value, schema: &Schema) -> Option<String> {
    let open = Schema::default();
    match (a, b) {
        _ if a == b => None,
        (Value::Object(left), Value::Object(right)) => {
            let mut names = left.keys().chain(right.keys().filter(|name| !left.contains_key(name)));
            names.find_map(|name| {
                let inner = match &schema.shape {
                    Shape::Object(object) => object.field(name).map(|field| &field.schema),
                    Shape::Map(values) => Some(&**values),
                    _ => None,
                };
                let below = match (left.get(name), right.get(name)) {
                    (Some(a), Some(b)) => first_difference(a, b, inner.unwrap_or(&open))?,
                    _ => String::new(),
                };
                Some(format!(".{name}{below}"))
            })
        }
        (Value::Array(left), Value::Array(right)) if left.len() == right.len() => {
            let inner = if let Shape::List(items) = &schema.shape { &**items } else { &open };
            let [left, right] = [left, right].map(|items| in_order(items, &schema.list_type));
            let mut pairs = left.into_iter().zip(right);
            pairs.find_map(|((index, a), (_, b))| Some(format!("[{index}]{}", first_difference(a, b, inner)?)))
        }
        _ => Some(String::new()),
    }
}

/// Returns the items with their indexes, sorted by their keys if they have any.
fn in_order<'v>(items: &'v [Value], list_type: &ListType) -> Vec<(usize, &'v Value)> {
    let mut items: Vec<_> = items.iter().enumerate().collect();
    match list_type {
        ListType::Atomic => {}
        ListType::Set => items.sort_by_cached_key(|(_, item)| json::encode(item)),
        ListType::Map(keys) => {
            items.sort_by_cached_key(|(_, item)| {
                keys.iter().map(|key| item.get(key).map(json::encode)).collect::<Vec<_>>()
            });
        }
    }
    items
}
