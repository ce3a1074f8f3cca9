//! What the marks of Helm, Argo CD and Flux on an object say about how it is sent.

use apimachinery::{Value, meta::Meta};
use registry::fields::items;

use crate::document::ApplyMode;

/// The field managers of the tools that apply manifests.
const MANAGERS: [&str; 4] = ["kustomize-controller", "argocd-controller", "helm", "kubectl"];

fn has_sync_option(object: &Value, option: &str) -> bool {
    let options = Meta::of(object).annotation("argocd.argoproj.io/sync-options");
    options.is_some_and(|options| options.split(',').any(|listed| listed.trim() == option))
}

/// Returns whether an object's tool deletes the earlier one, always or when it cannot update it.
pub(super) fn is_recreated(object: &Value, mode: Option<ApplyMode>) -> bool {
    let meta = Meta::of(object);
    // A hook that is deleted only after a failure is still there.
    let is_hook = |(hook, policy, kept): (&str, &str, &str)| {
        meta.annotation(hook).is_some() && meta.annotation(policy).is_none_or(|policy| policy.trim() != kept)
    };
    let is_forced = |map| {
        object
            .str_at(&["metadata", map, "kustomize.toolkit.fluxcd.io/force"])
            .is_some_and(|mark| mark.eq_ignore_ascii_case("enabled"))
    };
    let is_marked = is_hook(("helm.sh/hook", "helm.sh/hook-delete-policy", "hook-failed"))
        || is_hook(("argocd.argoproj.io/hook", "argocd.argoproj.io/hook-delete-policy", "HookFailed"))
        || has_sync_option(object, "Force=true");
    // Flux does not read the marks of other tools.
    is_marked && mode != Some(ApplyMode::FLUX) || is_forced("annotations") || is_forced("labels")
}

/// Returns whether Flux creates an object, but never updates it.
pub(super) fn is_created_only(object: &Value) -> bool {
    let policy = Meta::of(object).annotation("kustomize.toolkit.fluxcd.io/ssa");
    policy.is_some_and(|policy| policy.eq_ignore_ascii_case("IfNotPresent"))
}

/// Returns the mode that an object asks for, or that its managed fields show.
pub(super) fn mode_of(object: &Value) -> Option<ApplyMode> {
    let entries = items(object, &["metadata", "managedFields"]).iter();
    let mut applied = entries.filter(|entry| entry.str_at(&["operation"]) == Some("Apply"));
    let manager = applied.find_map(|entry| MANAGERS.into_iter().find(|name| entry.str_at(&["manager"]) == Some(name)));
    manager
        .or(has_sync_option(object, "ServerSideApply=true").then_some("argocd-controller"))
        .map(ApplyMode::ServerSide)
}
