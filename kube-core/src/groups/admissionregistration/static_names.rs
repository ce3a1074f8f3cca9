//! Names reserved for policies and webhooks loaded from static manifests.

use admission::STATIC_SUFFIX;
use apimachinery::{Value, meta::Meta};
use registry::{features::FeatureGate, resource::WriteContext};

use crate::validation::{Errors, Field};

fn kept() -> String {
    format!(
        "names ending with {STATIC_SUFFIX:?} are reserved for static manifest-based configurations and cannot be managed via the API"
    )
}

/// Rejects reserved names when static manifests are enabled.
pub(super) fn check(cx: &WriteContext<'_>, object: &Field<'_>, errors: &mut Errors) {
    let metadata = object.at("metadata");
    let name = metadata.at("name");
    if cx.features.enabled(FeatureGate::ManifestBasedAdmissionControlConfig) && name.text().ends_with(STATIC_SUFFIX) {
        name.invalid(kept(), errors);
    }
}

/// Returns a warning if the object has a reserved name.
pub(super) fn warn(object: &Value) -> Vec<String> {
    match Meta::of(object).name().ends_with(STATIC_SUFFIX) {
        true => vec![format!("metadata.name: {}", kept())],
        false => Vec::new(),
    }
}
