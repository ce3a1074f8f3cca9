//! Tells the values that a user has chosen from those that the server or a controller writes again.

use apimachinery::{
    Value,
    schema::{Schema, Shape},
};

use super::loss::member;

/// Returns an object without its status, and without the values that equal their defaults.
pub(super) fn chosen_values(schema: &Schema, object: &Value) -> Value {
    let mut chosen = object.clone();
    chosen.remove_at(&["status"]);
    remove_defaults(schema, &mut chosen);
    chosen
}

fn remove_defaults(schema: &Schema, value: &mut Value) {
    if let Some(members) = value.as_object_mut() {
        for (name, value) in members.iter_mut() {
            if let Some(schema) = member(Some(schema), name).0 {
                remove_defaults(schema, value);
            }
        }
        // No default brings back the key of a map.
        let declared = |name: &str| schema.as_object()?.field(name);
        members.retain(|name, value| !declared(name).is_some_and(|field| is_default(&field.schema, value)));
    } else if let (Some(items), Shape::List(schema)) = (value.as_array_mut(), &schema.shape) {
        for item in items {
            remove_defaults(schema, item);
        }
    }
}

/// Takes a value whose members have been through [`remove_defaults`].
fn is_default(schema: &Schema, value: &Value) -> bool {
    let Some(mut default) = schema.default.clone() else { return value.is_null() };
    remove_defaults(schema, &mut default);
    default == *value
}
