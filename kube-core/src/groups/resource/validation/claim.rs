//! Validates ResourceClaims and ResourceClaimTemplates.

use apimachinery::Value;
use registry::resource::WriteContext;

use super::requests;
use crate::{
    groups::core::pods::validation::{
        internal::{shown, shown_template},
        template_metadata,
    },
    validation::{Errors, Field},
};

const IMMUTABLE: &str = "field is immutable";

/// Validates a claim.
pub(in crate::groups::resource) fn claim(_cx: &WriteContext<'_>, claim: &Field<'_>, errors: &mut Errors) {
    requests::devices(&claim.at("spec").at("devices"), &Value::Null, errors);
}

/// Validates a claim update. The spec is immutable.
pub(in crate::groups::resource) fn claim_update(
    _cx: &WriteContext<'_>,
    new: &Field<'_>,
    old: &Field<'_>,
    errors: &mut Errors,
) {
    let spec = new.at("spec");
    if !spec.same(&old.at("spec")) {
        spec.invalid_as(shown("ResourceClaimSpec", spec.value()), IMMUTABLE, errors);
    }
}

/// Validates a template.
pub(in crate::groups::resource) fn template(_cx: &WriteContext<'_>, template: &Field<'_>, errors: &mut Errors) {
    template_spec(&template.at("spec"), &Value::Null, errors);
}

/// Validates the new template of an update.
pub(in crate::groups::resource) fn template_again(
    _cx: &WriteContext<'_>,
    new: &Field<'_>,
    old: &Field<'_>,
    errors: &mut Errors,
) {
    let old_devices = old.value().at(&["spec", "spec", "devices"]).unwrap_or(&Value::Null);
    template_spec(&new.at("spec"), old_devices, errors);
}

fn template_spec(spec: &Field<'_>, old_devices: &Value, errors: &mut Errors) {
    template_metadata(&spec.at("metadata"), errors);
    requests::devices(&spec.at("spec").at("devices"), old_devices, errors);
}

/// Validates a template update. The spec is immutable.
pub(in crate::groups::resource) fn template_update(
    _cx: &WriteContext<'_>,
    new: &Field<'_>,
    old: &Field<'_>,
    errors: &mut Errors,
) {
    let spec = new.at("spec");
    if !spec.same(&old.at("spec")) {
        spec.invalid_as(shown_template("ResourceClaimSpec", spec.value()), IMMUTABLE, errors);
    }
}
