//! Lets a CRD update keep violating rules that the old CRD already violated, because it was stored before those rules
//! existed.

use super::{
    check::any_node,
    defaults,
    invariants::{self, schema, type_of},
    rules,
};
use crate::{
    Value,
    fields::{flag, items},
    schema::types::TYPES,
    value::Path,
};

/// The validation rules that a schema is exempt from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tolerance {
    /// Types must have a known name.
    pub types: bool,
    /// The schema must be structural. Features that need a structural schema still require one.
    pub structure: bool,
    /// Defaults must not have unknown fields.
    pub pruned_defaults: bool,
    /// Set items must be atomic.
    pub atomic_sets: bool,
    /// Set and map list items, and map list keys, must always be present.
    pub set_keys: bool,
}

impl Tolerance {
    /// Returns the rules that a stored `openAPIV3Schema` violates.
    pub fn of(props: &Value) -> Self {
        let structural = invariants::errors(props, &Path::ROOT).is_empty();
        Tolerance {
            types: any_node(props, &|p| !type_of(p).is_empty() && !TYPES.contains(&type_of(p))),
            structure: !structural,
            pruned_defaults: structural && defaults::any_unpruned(props),
            atomic_sets: any_node(props, &|p| {
                p.str_at(&["x-kubernetes-list-type"]) == Some("set")
                    && schema(p, "items").is_some_and(|items| rules::splits(items).is_some())
            }),
            set_keys: any_node(props, &|p| {
                let mut errors = Vec::new();
                rules::keys_are_set(p, &Path::ROOT, &mut errors);
                !errors.is_empty()
            }),
        }
    }

    /// Returns the union of both sets of exemptions.
    pub fn or(self, other: Self) -> Self {
        Tolerance {
            types: self.types || other.types,
            structure: self.structure || other.structure,
            pruned_defaults: self.pruned_defaults || other.pruned_defaults,
            atomic_sets: self.atomic_sets || other.atomic_sets,
            set_keys: self.set_keys || other.set_keys,
        }
    }
}

/// Returns whether a schema must be structural regardless of its old version, because it has defaults or Kubernetes
/// extensions.
pub fn needs_structure(props: &Value) -> bool {
    any_node(props, &|p| {
        let flag = |key: &str| flag(p, &[key]);
        let some = |key: &str| !items(p, &[key]).is_empty();
        p.get("default").is_some_and(|d| !d.is_null())
            || flag("x-kubernetes-embedded-resource")
            || flag("x-kubernetes-int-or-string")
            || p.get("x-kubernetes-preserve-unknown-fields").is_some()
            || p.get("x-kubernetes-list-type").is_some()
            || some("x-kubernetes-list-map-keys")
            || some("x-kubernetes-validations")
    })
}
