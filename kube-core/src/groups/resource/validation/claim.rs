//! Validates ResourceClaims and ResourceClaimTemplates.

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
    requests::devices(&claim.at("spec").at("devices"), errors);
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
    let spec = template.at("spec");
    template_metadata(&spec.at("metadata"), errors);
    requests::devices(&spec.at("spec").at("devices"), errors);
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
