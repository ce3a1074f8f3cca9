//! What identifies an object across files and API versions.

use apimachinery::meta::GroupKind;

/// An object's kind, namespace and name.
pub(crate) type Key = (GroupKind, String, String);
