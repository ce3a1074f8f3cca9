//! Legacy AppArmor profile annotations, which predate the field.

use std::collections::BTreeMap;

use apimachinery::{Str, Value, object};

use super::validation::MAX_PROFILE;
use crate::defaults::{each, part};

const PREFIX: &str = "container.apparmor.security.beta.kubernetes.io/";

/// Copies annotated profiles to containers that have none, unless the pod-level profile is the same.
pub(super) fn sync(pod: &mut Value) {
    let profiles = annotated(pod);
    if profiles.is_empty() || pod.str_at(&["spec", "os", "name"]) == Some("windows") {
        return;
    }
    let of_pod = pod.at(&["spec", "securityContext", "appArmorProfile"]).cloned();
    let Some(spec) = pod.get_mut("spec") else { return };
    for list in ["containers", "initContainers", "ephemeralContainers"] {
        each(spec, list, |container| {
            let annotated = profiles.get(container.str_at(&["name"]).unwrap_or_default()).cloned().flatten();
            let has_own = container.at(&["securityContext", "appArmorProfile"]).is_some();
            if let Some(profile) = annotated.filter(|p| !has_own && of_pod.as_ref() != Some(p)) {
                part(container, "securityContext").set(&["appArmorProfile"], profile);
            }
        });
    }
}

/// Returns the profile, if it is valid, for each container name with an annotation. Before validation, any number of
/// containers can have that name.
pub(super) fn annotated(pod: &Value) -> BTreeMap<Str, Option<Value>> {
    let annotations = pod.at(&["metadata", "annotations"]).and_then(Value::as_object).into_iter().flatten();
    annotations.filter_map(|(key, text)| Some((key.strip_prefix(PREFIX)?.into(), profile(text.as_str()?)))).collect()
}

/// Converts an annotation value to the equivalent field value.
pub(super) fn profile(text: &str) -> Option<Value> {
    match text.strip_prefix("localhost/") {
        Some(name) if name.is_empty() || name.trim() != name || name.len() > MAX_PROFILE => None,
        Some(name) => Some(object! { "type" => "Localhost", "localhostProfile" => Str::from(name) }),
        None => match text {
            "unconfined" => Some(object! { "type" => "Unconfined" }),
            "runtime/default" => Some(object! { "type" => "RuntimeDefault" }),
            _ => None,
        },
    }
}
