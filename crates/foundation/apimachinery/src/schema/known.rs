//! Skips the parts of a built-in object that are known to need no work: stored ones, and those that were checked before.

use super::{Schema, Shape, stored::is_normalized};
use crate::{
    Value,
    value::{Memo, Property},
};

/// Returns whether a value is known to have the property.
#[inline]
pub(super) fn is_known(property: Property, schema: &Schema, value: &Value) -> bool {
    match memo(schema, value) {
        Some((memo, of_type)) => memo.has(property, of_type),
        None => is_normalized(schema.resolve(), value),
    }
}

/// Notes that a value has the property, until it is modified.
#[inline]
pub(super) fn remember(property: Property, schema: &Schema, value: &Value) {
    if let Some((memo, of_type)) = memo(schema, value) {
        memo.set(property, of_type);
    }
}

#[inline]
fn memo<'v>(schema: &Schema, value: &'v Value) -> Option<(&'v Memo, u16)> {
    let Shape::Ref(id) = schema.shape else { return None };
    Some((value.as_object()?.memo()?, id.0))
}
