//! Conversions that several groups need.

use apimachinery::{Str, Value};
use registry::resource::Conversion;

/// A conversion between two versions that differ only in name.
pub(crate) struct Renamed {
    /// The served apiVersion.
    served: Str,
    /// The stored apiVersion.
    stored: Str,
}

impl Renamed {
    /// Creates the conversion from the served and stored apiVersions.
    pub(crate) fn new(served: Str, stored: Str) -> Self {
        Renamed { served, stored }
    }
}

impl Conversion for Renamed {
    fn from_storage(&self, object: Value) -> Value {
        renamed(object, self.served.clone())
    }

    fn to_storage(&self, object: Value) -> Value {
        renamed(object, self.stored.clone())
    }

    fn renames(&self) -> bool {
        true
    }
}

/// Returns the object with its apiVersion replaced.
pub(crate) fn renamed(mut object: Value, api_version: Str) -> Value {
    object.make_object().insert("apiVersion", api_version);
    object
}
