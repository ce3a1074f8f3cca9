//! StorageObjectInUseProtection: protects claims, volumes, and VolumeAttributesClasses from deletion while in use.

use apimachinery::{
    Value,
    meta::{MetaMut, status::Status},
};
use async_trait::async_trait;
use registry::admission::{Admission, Attributes, Operation, Steps};

use super::creates;

/// The StorageObjectInUseProtection plugin.
pub(super) struct StorageProtection {
    /// Whether volume attributes classes are also protected (gate VolumeAttributesClass).
    pub(super) classes: bool,
}

#[async_trait]
impl Admission for StorageProtection {
    fn steps(&self) -> Steps {
        Steps::Mutate
    }

    fn is_noop_for(&self, a: &Attributes<'_>) -> bool {
        a.operation != Operation::Create
    }

    async fn mutate(&self, a: &Attributes<'_>, object: &mut Value, _warnings: &mut Vec<String>) -> Result<(), Status> {
        let finalizer = if creates(a, "persistentvolumeclaims") {
            "kubernetes.io/pvc-protection"
        } else if creates(a, "persistentvolumes") {
            "kubernetes.io/pv-protection"
        } else if self.classes
            && a.operation == Operation::Create
            && a.row.group == "storage.k8s.io"
            && a.row.plural == "volumeattributesclasses"
        {
            "kubernetes.io/vac-protection"
        } else {
            return Ok(());
        };
        MetaMut::of(object).add_finalizer(finalizer);
        Ok(())
    }
}
