//! Validates objects in isolation against their kind's rules, whether they come from a client or from a file on the
//! server.

use std::collections::HashSet;

use apimachinery::{
    Value,
    meta::{FieldError, Meta, status::Status, validation},
    value::Path,
};

use super::Registry;
use crate::resource::{Resource, WriteContext};

/// Validates a new object's metadata and applies its kind's rules. The object must be defaulted and in the row's
/// version.
pub fn findings_of_new(row: &Resource, cx: &WriteContext<'_>, object: &Value) -> Vec<FieldError> {
    let strategy = &row.strategy;
    if strategy.traits().judges_metadata_last {
        let errors = strategy.validate(cx, object);
        return if errors.is_empty() { findings_in_metadata(row, object) } else { errors };
    }
    let mut errors = findings_in_metadata(row, object);
    strategy.supersede_metadata_errors(cx, object, None, &mut errors);
    errors.extend(strategy.validate(cx, object));
    errors
}

fn findings_in_metadata(row: &Resource, object: &Value) -> Vec<FieldError> {
    let (strategy, at) = (&row.strategy, Path::ROOT.field("metadata"));
    let name_errors = |name: &str, prefix: bool| strategy.name_errors(object, name, prefix);
    let mut errors = validation::validate_object_meta(Meta::of(object), row.namespaced, name_errors, &at);
    if row.built_in && strategy.traits().knows_standard_finalizers {
        errors.extend(validation::validate_kube_finalizers(Meta::of(object), &at));
    }
    errors
}

impl Registry {
    /// Returns the refusal of an invalid object.
    pub(super) fn invalid(&self, name: &str, errors: Vec<FieldError>) -> Status {
        let mut status = Status::invalid(&self.group_kind(), name, errors);
        if self.row.strategy.merges_equal_causes()
            && let Some(details) = &mut status.details
        {
            let mut seen = HashSet::new();
            details.causes.retain(|cause| seen.insert((cause.field.clone(), cause.message.clone())));
        }
        status
    }
}
