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
        let creates_class = a.operation == Operation::Create && a.is_of("storage.k8s.io", "volumeattributesclasses");
        !(creates(a, "persistentvolumeclaims") || creates(a, "persistentvolumes") || self.classes && creates_class)
    }

    async fn mutate(&self, a: &Attributes<'_>, object: &mut Value, _warnings: &mut Vec<String>) -> Result<(), Status> {
        let finalizer = match a.row.plural.as_str() {
            "persistentvolumeclaims" => "kubernetes.io/pvc-protection",
            "persistentvolumes" => "kubernetes.io/pv-protection",
            _ => "kubernetes.io/vac-protection",
        };
        MetaMut::of(object).add_finalizer(finalizer);
        Ok(())
    }
}
