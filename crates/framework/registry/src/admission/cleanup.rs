//! Recognizes the writes that it takes to get rid of an object.

use apimachinery::{Value, meta::Meta};

use super::{Attributes, Operation};

/// Returns whether a write deletes its object, or removes a finalizer and changes nothing outside the metadata.
///
/// Plugins must let such a write proceed although its namespace is missing. Otherwise nobody could remove the objects
/// that keep a namespace of that name from being created again.
pub fn is_cleanup(a: &Attributes<'_>, object: &Value) -> bool {
    match (a.operation, a.old) {
        (Operation::Delete, _) => true,
        (Operation::Update, Some(old)) => {
            Meta::of(object).finalizers().len() < Meta::of(old).finalizers().len()
                && content(object).count() == content(old).count()
                && content(object).all(|(name, value)| old.get(name) == Some(value))
        }
        _ => false,
    }
}

/// Returns the top-level fields of an object, apart from its metadata.
fn content(object: &Value) -> impl Iterator<Item = (&str, &Value)> {
    let fields = object.as_object().into_iter().flatten();
    fields.map(|(name, value)| (name.as_str(), value)).filter(|(name, _)| *name != "metadata")
}
