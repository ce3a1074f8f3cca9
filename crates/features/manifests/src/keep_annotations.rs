//! The annotations by which users tell other deployment tools not to delete an object.

use apimachinery::meta::Meta;

/// <https://helm.sh/docs/howto/charts_tips_and_tricks/#tell-helm-not-to-uninstall-a-resource>
const HELM: &str = "helm.sh/resource-policy";
/// <https://fluxcd.io/flux/components/kustomize/kustomizations/#prune>
const FLUX: &str = "kustomize.toolkit.fluxcd.io/prune";
/// <https://argo-cd.readthedocs.io/en/stable/user-guide/sync-options/>
const ARGO_CD: &str = "argocd.argoproj.io/sync-options";
/// With `confirm`, Argo CD waits for a person's approval, which this server cannot ask for.
const ARGO_CD_OPTIONS: [&str; 4] = ["Prune=false", "Prune=confirm", "Delete=false", "Delete=confirm"];

/// Returns the name of an annotation that asks to keep an object. Flux also accepts its annotation as a label.
pub(crate) fn find(meta: Meta<'_>) -> Option<&'static str> {
    let is = |value: &str, wanted: &str| value.trim().eq_ignore_ascii_case(wanted);
    let is_keeping_option = |option: &str| ARGO_CD_OPTIONS.iter().any(|wanted| is(option, wanted));

    if meta.annotation(HELM).is_some_and(|policy| is(policy, "keep")) {
        Some(HELM)
    } else if meta.annotation(FLUX).into_iter().chain(meta.label(FLUX)).any(|prune| is(prune, "disabled")) {
        Some(FLUX)
    } else if meta.annotation(ARGO_CD).is_some_and(|options| options.split(',').any(is_keeping_option)) {
        Some(ARGO_CD)
    } else {
        None
    }
}
