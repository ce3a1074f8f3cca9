//! PersistentVolumeClaimResize: allows expanding a claim only if its storage class permits it.

use std::sync::Arc;

use apimachinery::{
    Value,
    meta::{Quantity, status::Status},
};
use async_trait::async_trait;
use registry::{
    Lister,
    admission::{Admission, Attributes, Operation, Steps},
};

/// The PersistentVolumeClaimResize plugin.
pub(super) struct ClaimResize {
    pub(super) classes: Arc<Lister>,
}

#[async_trait]
impl Admission for ClaimResize {
    fn steps(&self) -> Steps {
        Steps::Validate
    }

    fn is_noop_for(&self, a: &Attributes<'_>) -> bool {
        a.operation != Operation::Update || !a.is_of("", "persistentvolumeclaims") || !a.subresource.is_empty()
    }

    async fn validate(&self, a: &Attributes<'_>, object: &Value, _warnings: &mut Vec<String>) -> Result<(), Status> {
        let Some(old) = a.old else { return Ok(()) };
        if asked(object) <= asked(old) {
            return Ok(());
        }
        if old.str_at(&["status", "phase"]) != Some("Bound") {
            return Err(a.forbidden(object, "Only bound persistent volume claims can be expanded"));
        }
        if !self.may_grow(object, old).await? {
            let why = "only dynamically provisioned pvc can be resized and the storageclass that provisions the pvc must \
                       support resize";
            return Err(a.forbidden(object, why));
        }
        Ok(())
    }
}

impl ClaimResize {
    async fn may_grow(&self, claim: &Value, old: &Value) -> Result<bool, Status> {
        let name = class_of(claim);
        if name.is_empty() || name != class_of(old) {
            return Ok(false);
        }
        let class = self.classes.value_in_store("", name).await?;
        Ok(class.is_some_and(|class| class.get("allowVolumeExpansion").and_then(Value::as_bool) == Some(true)))
    }
}

/// Returns a claim's storage request.
fn asked(claim: &Value) -> Quantity {
    let amount = claim.at(&["spec", "resources", "requests", "storage"]);
    amount.and_then(|amount| Quantity::from_value(amount).ok()).unwrap_or_default()
}

/// Returns a claim's storage class. The annotation takes precedence.
fn class_of(claim: &Value) -> &str {
    let annotated = claim.str_at(&["metadata", "annotations", "volume.beta.kubernetes.io/storage-class"]);
    annotated.or_else(|| claim.str_at(&["spec", "storageClassName"])).unwrap_or_default()
}
