//! Names reserved for policies and webhooks loaded from static manifests.

use admission::STATIC_SUFFIX;
use apimachinery::{Value, meta::Meta};
use registry::resource::WriteContext;

use crate::validation::{Errors, Field};

fn kept() -> String {
    format!(
        "names ending with {STATIC_SUFFIX:?} are reserved for static manifest-based configurations and cannot be managed via the API"
    )
}

/// Where files are read, no client makes an object of such a name.
pub(super) fn check(cx: &WriteContext<'_>, object: &Field<'_>, errors: &mut Errors) {
    let metadata = object.at("metadata");
    let name = metadata.at("name");
    if cx.features.is_on("ManifestBasedAdmissionControlConfig") && name.text().ends_with(STATIC_SUFFIX) {
        name.invalid(kept(), errors);
    }
}

/// Where an object of such a name is written, its author is warned.
pub(super) fn warn(object: &Value) -> Vec<String> {
    match Meta::of(object).name().ends_with(STATIC_SUFFIX) {
        true => vec![format!("metadata.name: {}", kept())],
        false => Vec::new(),
    }
}
