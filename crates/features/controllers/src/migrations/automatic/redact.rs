//! Keeps objects' content out of the CRD's condition, whose readers may have no access to them.

use apimachinery::schema::{Schema, Shape};

/// Returns a field's path up to the first key that an object's author has chosen, which becomes `*`.
pub(super) fn declared_path(mut schema: &Schema, path: &str) -> String {
    if path.starts_with("metadata.") {
        return path.split_once('[').map_or_else(|| path.to_owned(), |(map, _)| format!("{map}.*"));
    }
    let mut shown = Vec::new();
    for step in path.split('.') {
        let name = step.split_once('[').map_or(step, |(name, _)| name);
        let Some(field) = schema.as_object().and_then(|object| object.field(name)) else {
            // A struct's undeclared field is one that another schema has named.
            let is_struct = schema.as_object().is_some_and(|object| object.additional.is_none());
            shown.push(if is_struct && !schema.preserve_unknown_fields { step } else { "*" });
            break;
        };
        shown.push(step);
        schema = &field.schema;
        while let Shape::List(items) = &schema.shape {
            schema = items;
        }
    }
    shown.join(".")
}
