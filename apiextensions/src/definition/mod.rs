//! CustomResourceDefinition objects: their row, strategy, validation and accessors.

mod conditions;
mod printer;
mod row;
mod strategy;
mod upgrade;
mod validate;
mod view;
mod warnings;

pub(crate) use conditions::{
    API_APPROVED, Condition, ESTABLISHED, HAD_WEBHOOK, NAMES_ACCEPTED, NON_STRUCTURAL, STORAGE_MIGRATED, TERMINATING,
    condition, is_true, set_condition,
};
pub use row::row;
pub(crate) use validate::{Approval, approval_of, approval_problem, has_bad_ca_bundle};
pub(crate) use view::{Definition, Names, Version};

/// The finalizer of a CRD whose objects have not been cleaned up yet.
pub(crate) const CLEANUP: &str = "customresourcecleanup.apiextensions.k8s.io";

/// The annotation that protects a CRD's objects strictly, or not at all.
pub(crate) const PROTECT: &str = "kube-apiserver/protect-objects";
/// Its only value that does not protect them, so that a misspelling loses nothing.
const UNPROTECT: &str = "false";
/// The annotation that lifts the protection while the CRD has the generation in its value.
const ALLOW_LOSS: &str = "kube-apiserver/allow-loss";

/// Returns the command that removes a CRD's annotation, if that annotation allows the loss of its objects now.
pub fn command_to_end_allowed_loss(crd: &apimachinery::Value) -> Option<String> {
    let name = apimachinery::meta::Meta::of(crd).name();
    Definition(crd).allows_loss_of(Definition(crd)).then(|| format!("kubectl annotate crd {name} {ALLOW_LOSS}-"))
}
