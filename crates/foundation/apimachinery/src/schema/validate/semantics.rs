//! Whether validation repeats upstream's faults.

use std::time::Duration;

use super::{Walk, ratchet::Old, validate_default};
use crate::{
    Value,
    meta::FieldError,
    schema::{Schema, Shape},
    value::Path,
};

/// How to judge the values that upstream refuses by mistake, such as an integer under `multipleOf: 0.5`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Semantics {
    /// As upstream does, so that what passes here passes in any cluster.
    #[default]
    Upstream,
    /// As the schema says. This is for a program's own resources, and for stored objects that depend on it.
    Exact,
}

impl Semantics {
    /// Returns what a stored schema needs: [`Semantics::Exact`] if only that admits one of its defaults.
    pub fn for_defaults_of(schema: &Schema) -> Self {
        let is_exact = |below: &Schema| Self::for_defaults_of(below) == Self::Exact;
        let below = match &schema.shape {
            Shape::Object(object) => object.fields.iter().any(|field| is_exact(&field.schema)),
            Shape::List(items) => is_exact(items),
            _ => false,
        };
        let own = schema.default.as_ref().is_some_and(|default| {
            let is_valid = |semantics| validate_default(schema, default, &Path::ROOT, semantics).is_empty();
            !is_valid(Self::Upstream) && is_valid(Self::Exact)
        });
        if own || below { Self::Exact } else { Self::Upstream }
    }

    /// Like [`validate`](super::validate), which is exact.
    pub fn validate(self, schema: &Schema, value: &Value, at: &Path<'_>) -> Vec<FieldError> {
        Walk::new(at, false, self).value(schema, value, None, &Path::ROOT).into_errors()
    }

    /// Like `ratchet`, which is exact.
    pub fn ratchet(self, schema: &Schema, old: &Value, new: &Value, at: &Path<'_>) -> (Vec<FieldError>, Duration) {
        let walk = Walk::new(at, false, self);
        let errors = walk.ratcheted(schema, new, Some(Old { value: old, schema }), &Path::ROOT).into_errors();
        (errors, walk.compared.get())
    }
}
