//! The steps of a kustomization that fail if an object or a field is missing.

use apimachinery::{Value, codec::yaml, fields::text};

use crate::kustomization::folded;

/// Removes those steps. A malformed patch stays, for kustomize to refuse it.
pub(super) fn remove_steps(content: &mut Value) {
    for (field, steps) in content.make_object().iter_mut() {
        let Some(steps) = steps.as_array_mut() else { continue };
        match folded(field).as_str() {
            "patches" | "patchesjson6902" => steps.retain(is_malformed),
            "patchesstrategicmerge" | "replacements" | "replicas" | "transformers" | "vars" => steps.clear(),
            "configmapgenerator" | "secretgenerator" => {
                steps.retain(|step| !["merge", "replace"].contains(&text(step, &["behavior"])));
            }
            _ => {}
        }
    }
}

fn is_malformed(patch: &Value) -> bool {
    let mut fields = patch.as_object().into_iter().flatten();
    fields.any(|(name, _)| !["options", "patch", "path", "target"].contains(&folded(name).as_str()))
        || patch.str_at(&["patch"]).is_some_and(|inline| yaml::decode_fully(inline.as_bytes()).is_err())
}
