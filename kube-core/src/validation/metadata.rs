//! Defines how each kind revalidates metadata on update, for kinds that check more than the changes.

use registry::resource::MetadataRevalidation;

/// Kinds by `group/Kind`.
const LOOKS: &[(MetadataRevalidation, &[&str])] = &[
    (
        MetadataRevalidation::ChangesThenWhole,
        &[
            "/ConfigMap",
            "/Endpoints",
            "/PersistentVolumeClaim",
            "/Pod",
            "/Secret",
            "/ServiceAccount",
            "apps/ControllerRevision",
            "networking.k8s.io/Ingress",
            "networking.k8s.io/IngressClass",
            "storage.k8s.io/VolumeAttributesClass",
        ],
    ),
    (
        MetadataRevalidation::WholeThenChanges,
        &[
            "/Namespace",
            "/Node",
            "batch/Job",
            "certificates.k8s.io/CertificateSigningRequest",
            "certificates.k8s.io/ClusterTrustBundle",
            "networking.k8s.io/IPAddress",
            "node.k8s.io/RuntimeClass",
            "rbac.authorization.k8s.io/ClusterRole",
            "rbac.authorization.k8s.io/ClusterRoleBinding",
            "rbac.authorization.k8s.io/Role",
            "rbac.authorization.k8s.io/RoleBinding",
            "resource.k8s.io/DeviceClass",
            "resource.k8s.io/ResourceClaim",
            "resource.k8s.io/ResourceClaimTemplate",
            "storage.k8s.io/CSIStorageCapacity",
            "storage.k8s.io/StorageClass",
            "storagemigration.k8s.io/StorageVersionMigration",
        ],
    ),
    (
        MetadataRevalidation::Whole,
        &[
            "/LimitRange",
            "admissionregistration.k8s.io/MutatingAdmissionPolicy",
            "admissionregistration.k8s.io/MutatingAdmissionPolicyBinding",
            "admissionregistration.k8s.io/MutatingWebhookConfiguration",
            "admissionregistration.k8s.io/ValidatingAdmissionPolicy",
            "admissionregistration.k8s.io/ValidatingAdmissionPolicyBinding",
            "admissionregistration.k8s.io/ValidatingWebhookConfiguration",
            "discovery.k8s.io/EndpointSlice",
            "flowcontrol.apiserver.k8s.io/FlowSchema",
            "flowcontrol.apiserver.k8s.io/PriorityLevelConfiguration",
            "storage.k8s.io/CSINode",
            "storage.k8s.io/VolumeAttachment",
        ],
    ),
    (MetadataRevalidation::WholeTwice, &["/PersistentVolume"]),
    (
        MetadataRevalidation::Nothing,
        &["/Event", "internal.apiserver.k8s.io/StorageVersion", "policy/PodDisruptionBudget"],
    ),
];

/// Returns which metadata a kind revalidates on update.
pub(crate) fn metadata_revalidation(group: &str, kind: &str) -> MetadataRevalidation {
    let is_named = |name: &&str| name.split_once('/') == Some((group, kind));
    let found = LOOKS.iter().find(|(_, kinds)| kinds.iter().any(is_named));
    found.map_or(MetadataRevalidation::Changes, |(look, _)| *look)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kinds_that_are_not_listed_look_at_changes() {
        assert_eq!(metadata_revalidation("", "ConfigMap"), MetadataRevalidation::ChangesThenWhole);
        assert_eq!(metadata_revalidation("apps", "Deployment"), MetadataRevalidation::Changes);
        assert_eq!(metadata_revalidation("other", "ConfigMap"), MetadataRevalidation::Changes);
    }
}
