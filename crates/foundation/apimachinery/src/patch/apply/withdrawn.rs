//! Finds what an apply withdraws from the fields of a custom resource that the request's version lacks.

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
use crate::{Value, schema::Schema};

/// Returns a part of a stored object without the hidden fields that only this applier owned. `shown` and `applied` are
/// the object before and after the apply, in the request's version, which must have the same paths. `part_of` copies the
/// top-level members that make up the part.
///
/// Returns `None` if the objects cannot be compared, or if the apply sets a field of the part.
pub fn without_withdrawn(
    stored: &Value,
    (applied, shown): (&Value, &Value),
    part_of: &dyn Fn(&Value) -> Value,
    storage: &Schema,
    write: &Write<'_>,
) -> Option<Value> {
    let is_own = |entry: &Entry| {
        entry.operation == Operation::Apply && entry.manager == write.manager && entry.subresource == write.subresource
    };
    let managers = |object: &Value| Managers::stored(object.at(&["metadata", "managedFields"])).ok();
    let type_of = |entry: &Entry| Type::root(write.versions.schema(&entry.version).unwrap_or(storage)).preserving();
    let whole = part_of(stored);
    let shown = part_of(shown);
    // An apply can set a field that its version does not show, if the schema there declares none.
    if let Some(own) = managers(applied)?.0.iter().find(|entry| is_own(entry)) {
        let found = compare(&shown, &part_of(applied), type_of(own)).ok()?;
        if !own.set.intersection(&found.added).is_empty() {
            return None;
        }
    }
    let (own, others): (Vec<Entry>, Vec<Entry>) = managers(stored)?.0.into_iter().partition(is_own);
    let Some(last) = own.first() else { return Some(whole) };
    let ty = type_of(last);
    let found = compare(&shown, &whole, ty).ok()?;
    let of_others = with_named_members(&FieldSet::union_of(others.into_iter().map(|entry| entry.set).collect()), ty);
    let hidden = found.added.union(&found.modified);
    let withdrawn = with_named_members(&last.set, ty).intersection(&hidden).difference(&of_others);
    if withdrawn.is_empty() {
        return Some(whole);
    }
    // An atomic value goes whole, and comes back without its hidden parts.
    merge(&remove(&whole, &withdrawn, ty), &shown, ty).ok()
}
