//! The steps of a kustomization that fail if an object or a field is missing.

use apimachinery::{Value, codec::yaml, fields::text, object};

use crate::kustomization::folded;

const DELETION: &str = "{$patch: delete, apiVersion: v1, kind: Any, metadata: {name: any}}";

/// Removes those steps. A malformed patch stays, for kustomize to refuse it.
pub(super) fn remove_steps(content: &mut Value) {
    let original = content.clone();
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
    // A step may have deleted or renamed an object, which would now collide with another. So none is passed on.
    if *content != original && text(content, &["kind"]) != "Component" {
        let fields = content.make_object();
        let field = fields.keys().find(|field| folded(field) == "patches").cloned().unwrap_or_else(|| "patches".into());
        let deletion = object! { "patch" => DELETION, "target" => object! { "name" => ".*" } };
        let patches = fields.entry(&field);
        if patches.is_null() {
            *patches = vec![deletion].into();
        } else if let Some(patches) = patches.as_array_mut() {
            patches.push(deletion);
        }
    }
}

/// Removes the variables, and returns whether there were any. Even those of a complete base are resolved at the end of
/// the whole build, when [`remove_steps`] may have deleted their objects.
pub(super) fn remove_vars(content: &mut Value) -> bool {
    let mut fields = content.as_object_mut().into_iter().flat_map(|fields| fields.iter_mut());
    let vars = fields.find(|(field, _)| folded(field) == "vars").and_then(|(_, vars)| vars.as_array_mut());
    vars.map(|vars| vars.clear()).is_some()
}

fn is_malformed(patch: &Value) -> bool {
    let mut fields = patch.as_object().into_iter().flatten();
    fields.any(|(name, _)| !["options", "patch", "path", "target"].contains(&folded(name).as_str()))
        || patch.str_at(&["patch"]).is_some_and(|inline| yaml::decode_fully(inline.as_bytes()).is_err())
}
