//! Validates DeviceClasses.

use registry::resource::WriteContext;

use super::{config, list, requests};
use crate::validation::{Errors, Field, is_extended_resource};

/// Validates a class.
pub(in crate::groups::resource) fn class(_cx: &WriteContext<'_>, class: &Field<'_>, errors: &mut Errors) {
    spec(&class.at("spec"), None, errors);
}

/// Validates a class update.
pub(in crate::groups::resource) fn class_update(
    _cx: &WriteContext<'_>,
    new: &Field<'_>,
    old: &Field<'_>,
    errors: &mut Errors,
) {
    spec(&new.at("spec"), Some(&old.at("spec")), errors);
}

fn spec(spec: &Field<'_>, old: Option<&Field<'_>>, errors: &mut Errors) {
    let config = spec.at("config");
    let stored = old.is_some_and(|old| old.at("config").same(&config));
    let selectors = spec.at("selectors");
    requests::selectors(&selectors, old.is_some_and(|old| old.at("selectors").same(&selectors)), errors);
    list(&config, config::MAX_ITEMS, |config, errors| config::opaque(&config, stored, errors), errors);
    let name = spec.at("extendedResourceName");
    if name.is_set() && !is_extended_resource(name.text()) {
        name.invalid("must be a valid extended resource name", errors);
    }
}
