//! What the marks of Helm, Argo CD and Flux on an object say about how it is sent.

use apimachinery::{Value, fields::items, meta::Meta};

use crate::document::ApplyMode;

/// The field managers of the tools that apply manifests.
const MANAGERS: [&str; 4] = ["kustomize-controller", "argocd-controller", "helm", "kubectl"];

fn has_sync_option(object: &Value, option: &str) -> bool {
    let options = Meta::of(object).annotation("argocd.argoproj.io/sync-options");
    options.is_some_and(|options| options.split(',').any(|listed| listed.trim() == option))
}

/// How long a tool leaves an object in the cluster, from the shortest to the longest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lifetime {
    /// It is a hook that runs, and is deleted, before the other objects are applied.
    UntilSuccess,
    /// It is a hook that is gone before the next of its name is created.
    UntilNextHook,
    Permanent,
}

impl Lifetime {
    pub(super) fn of(object: &Value, mode: Option<ApplyMode>) -> Lifetime {
        // Flux does not read the marks of other tools.
        if mode == Some(ApplyMode::FLUX) {
            return Lifetime::Permanent;
        }
        let meta = Meta::of(object);
        let of_hook = |hook: &str, policy: &str, succeeded: &str, failed: &str| {
            let policy = meta.annotation(policy).unwrap_or_default();
            let mut phases = meta.annotation(hook).unwrap_or_default().split(',').map(str::trim);
            let is_early = phases.all(|phase| phase.starts_with("pre-") || phase == "PreSync");
            // A hook that is deleted only after a failure is still there.
            if meta.annotation(hook).is_none() || policy.trim() == failed {
                Lifetime::Permanent
            } else if is_early && policy.split(',').any(|listed| listed.trim() == succeeded) {
                Lifetime::UntilSuccess
            } else {
                Lifetime::UntilNextHook
            }
        };
        let helm = of_hook("helm.sh/hook", "helm.sh/hook-delete-policy", "hook-succeeded", "hook-failed");
        let argo =
            of_hook("argocd.argoproj.io/hook", "argocd.argoproj.io/hook-delete-policy", "HookSucceeded", "HookFailed");
        helm.min(argo)
    }

    /// Returns whether two documents of one name would be in the cluster together.
    pub(super) fn overlaps(self, other: Lifetime) -> bool {
        self.max(other) == Lifetime::Permanent && self.min(other) != Lifetime::UntilSuccess
    }
}

/// Returns whether an object's tool deletes the earlier one, always or when it cannot update it.
pub(super) fn is_recreated(object: &Value, mode: Option<ApplyMode>) -> bool {
    let is_forced = |map| {
        object
            .str_at(&["metadata", map, "kustomize.toolkit.fluxcd.io/force"])
            .is_some_and(|mark| mark.eq_ignore_ascii_case("enabled"))
    };
    Lifetime::of(object, mode) != Lifetime::Permanent
        || has_sync_option(object, "Force=true") && mode != Some(ApplyMode::FLUX)
        || is_forced("annotations")
        || is_forced("labels")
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
