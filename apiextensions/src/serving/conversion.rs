//! Conversion between versions.
//!
//! Fields and nulls that the target version does not allow are pruned, as if the object had been sent in that version.

use apimachinery::{Str, Value, schema, schema::LazySchema};
use registry::resource::Conversion;

/// The `None` conversion: versions differ only in apiVersion.
pub(super) struct Rename {
    served: (Str, LazySchema),
    stored: (Str, LazySchema),
}

impl Rename {
    /// Creates a conversion between two versions of a group, given their schemas.
    pub(super) fn new(group: &str, served: (&str, LazySchema), stored: (&str, LazySchema)) -> Self {
        let named = |(version, schema): (&str, LazySchema)| (format!("{group}/{version}").into(), schema);
        Rename { served: named(served), stored: named(stored) }
    }
}

/// Sets an object's apiVersion. Returns whether it changed.
fn rename(object: &mut Value, version: &Str) -> bool {
    if object.str_at(&["apiVersion"]) == Some(version) {
        return false;
    }
    object.make_object().insert("apiVersion", version);
    true
}

impl Conversion for Rename {
    fn from_storage(&self, mut object: Value) -> Value {
        let (version, schema) = &self.served;
        if rename(&mut object, version) {
            schema::prune_converted(schema, &mut object);
        }
        object
    }

    fn to_storage(&self, mut object: Value) -> Value {
        let (version, schema) = &self.stored;
        if rename(&mut object, version) {
            schema::prune_converted(schema, &mut object);
        }
        object
    }

    /// Keeps the fields of both versions, which field ownership is computed from.
    fn to_sibling(&self, object: Value) -> Value {
        object
    }

    fn from_sibling(&self, mut object: Value) -> Value {
        rename(&mut object, &self.served.0);
        object
    }
}
