//! The steps of a kustomization that fail if an object or a field is missing.

use apimachinery::{Value, codec::yaml, fields::text, object};

use super::{Stage, cleaned};
use crate::kustomization::{folded, read_text};

const DELETION: &str = "{$patch: delete, apiVersion: v1, kind: Any, metadata: {name: any}}";

/// What it means if a step fails in a kustomization that lacks some of its objects.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::render) enum Step {
    /// It names one object, which may have been left out. No other depends on it.
    Naming,
    /// It patches whatever its `target` selects, even nothing, so it has a mistake.
    Selecting,
    /// It may also change the objects at hand.
    Other,
    /// The step itself was left out, and may change anything.
    Omitted,
}

impl Stage<'_> {
    /// Numbers the steps of a kustomization, and removes those that are not `kept`.
    pub(super) fn select_steps(&mut self, content: &mut Value, kept: &[usize]) {
        for (field, steps) in content.make_object().iter_mut() {
            let Some(steps) = steps.as_array_mut() else { continue };
            steps.retain(|step| {
                let Some(kind) = self.classify(&folded(field), step) else { return true };
                self.steps.push(kind);
                kept.contains(&(self.steps.len() - 1))
            });
        }
    }

    fn classify(&self, field: &str, step: &Value) -> Option<Step> {
        match field {
            "patches" | "patchesjson6902" if step.get("target").is_some_and(|target| !target.is_null()) => {
                Some(Step::Selecting)
            }
            "patches" | "patchesstrategicmerge" if self.is_single_patch(step) => Some(Step::Naming),
            "patches" | "patchesjson6902" | "patchesstrategicmerge" | "replacements" | "transformers" | "vars" => {
                Some(Step::Other)
            }
            "configmapgenerator" | "secretgenerator" if !is_merge(step) => None,
            "configmapgenerator" | "secretgenerator" | "replicas" => Some(Step::Naming),
            _ => None,
        }
    }

    /// Returns whether a patch has only one document. Its path has been checked, and leads from a copy.
    fn is_single_patch(&self, step: &Value) -> bool {
        let patch = match step.str_at(&["path"]).or(step.as_str().filter(|entry| !entry.contains('\n'))) {
            Some(path) => read_text(&cleaned(&self.scratch.join("copy").join(path))).unwrap_or_default(),
            None => text(step.get("patch").unwrap_or(step), &[]).to_owned(),
        };
        patch.split("\n---").filter(|document| document.contains("metadata")).count() == 1
    }
}

/// Returns the number of a kustomization's entries that may change its objects.
pub(super) fn count_changes(content: &Value) -> usize {
    let adding = ["bases", "configmapgenerator", "generators", "resources", "secretgenerator", "validators"];
    let fields = content.as_object().into_iter().flatten().map(|(field, value)| (folded(field), value));
    let changing = fields.filter(|(field, _)| !adding.contains(&field.as_str()) && !field.starts_with("helm"));
    changing.filter_map(|(_, entries)| entries.as_array()).map(<[Value]>::len).sum()
}

fn is_merge(generator: &Value) -> bool {
    ["merge", "replace"].contains(&text(generator, &["behavior"]))
}

/// Removes all steps. A malformed patch stays, for kustomize to refuse it.
pub(super) fn remove_steps(content: &mut Value) {
    let original = content.clone();
    for (field, steps) in content.make_object().iter_mut() {
        let Some(steps) = steps.as_array_mut() else { continue };
        match folded(field).as_str() {
            "patches" | "patchesjson6902" => steps.retain(is_malformed),
            "patchesstrategicmerge" | "replacements" | "replicas" | "transformers" | "vars" => steps.clear(),
            "configmapgenerator" | "secretgenerator" => {
                steps.retain(|step| !is_merge(step));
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
        || patch.str_at(&["patch"]).is_some_and(|inline| yaml::decode_first(inline.as_bytes()).is_err())
}
