//! Finds what an apply withdraws from the part of a custom resource's spec that the request's version lacks.

use super::{
    Write,
    compare::compare,
    field_set::FieldSet,
    managers::{Entry, Managers, Operation},
    merge::merge,
    reconcile::with_named_members,
    remove::remove,
    types::Type,
};
use crate::{Value, object, schema::Schema};

/// Returns the spec of a stored object without the hidden fields that only this applier owned. `shown` and `applied` are
/// the object before and after the apply, in the request's version, which must have the same paths.
///
/// Returns `None` if there is no spec, if the objects cannot be compared, or if the apply sets a field of the spec.
pub fn spec_without_withdrawn(
    stored: &Value,
    (applied, shown): (&Value, &Value),
    storage: &Schema,
    write: &Write<'_>,
) -> Option<Value> {
    let spec = stored.get("spec")?;
    let is_own = |entry: &Entry| {
        entry.operation == Operation::Apply && entry.manager == write.manager && entry.subresource == write.subresource
    };
    let managers = |object: &Value| Managers::stored(object.at(&["metadata", "managedFields"])).ok();
    let type_of = |entry: &Entry| Type::root(write.versions.schema(&entry.version).unwrap_or(storage)).preserving();
    let (whole, shown) = (only_spec(stored), only_spec(shown));
    // An apply can set a field that its version does not show, if the schema there declares none.
    if let Some(own) = managers(applied)?.0.iter().find(|entry| is_own(entry)) {
        let found = compare(&shown, &only_spec(applied), type_of(own)).ok()?;
        if !own.set.intersection(&found.added).is_empty() {
            return None;
        }
    }
    let (own, others): (Vec<Entry>, Vec<Entry>) = managers(stored)?.0.into_iter().partition(is_own);
    let Some(last) = own.first() else { return Some(spec.clone()) };
    let ty = type_of(last);
    let found = compare(&shown, &whole, ty).ok()?;
    let of_others = with_named_members(&FieldSet::union_of(others.into_iter().map(|entry| entry.set).collect()), ty);
    let hidden = found.added.union(&found.modified);
    let withdrawn = with_named_members(&last.set, ty).intersection(&hidden).difference(&of_others);
    if withdrawn.is_empty() {
        return Some(spec.clone());
    }
    // An atomic value goes whole, and comes back without its hidden parts.
    merge(&remove(&whole, &withdrawn, ty), &shown, ty).ok()?.get("spec").cloned()
}

fn only_spec(object: &Value) -> Value {
    object.get("spec").map_or_else(Value::object, |spec| object! { "spec" => spec.clone() })
}
