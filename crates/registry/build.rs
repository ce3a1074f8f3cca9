//! Takes the documentation of built-in types from k8s-openapi's JSON schemas, so the server can serve it without a copy
//! in this repository.
//!
//! The output is `docs.txt`, with one record per definition and member, sorted bytewise: `definition US member US text
//! RS`. The member is empty for a definition's own description.

use std::{env, fs, path::PathBuf};

use k8s_openapi::{schemars::SchemaGenerator, serde_json::Value};

/// The record terminator, which occurs in no description.
const RECORD: char = '\u{1e}';
/// The separator within a record.
const UNIT: char = '\u{1f}';

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let mut records = Vec::new();
    for (definition, schema) in schemas().definitions() {
        let members = schema.get("properties").and_then(Value::as_object).into_iter().flatten();
        for (member, schema) in members.map(|(name, schema)| (name.as_str(), schema)).chain([("", schema)]) {
            if let Some(text) = schema.get("description").and_then(Value::as_str) {
                records.push(format!("{definition}{UNIT}{member}{UNIT}{text}{RECORD}"));
            }
        }
    }
    records.sort();
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets OUT_DIR")).join("docs.txt");
    fs::write(out, records.concat()).expect("OUT_DIR can be written");
}

/// Returns the schemas of the types that are no part of another, and of all their parts.
fn schemas() -> SchemaGenerator {
    let mut generator = SchemaGenerator::default();
    macro_rules! add {
        ($($($module:ident)::+: $($name:ty),+;)+) => {$({
            use k8s_openapi::$($module)::+::*;
            $(generator.subschema_for::<$name>();)+
        })+};
    }
    add! {
        api::admissionregistration::v1: MutatingAdmissionPolicy, MutatingAdmissionPolicyBinding,
            MutatingWebhookConfiguration, ValidatingAdmissionPolicy, ValidatingAdmissionPolicyBinding,
            ValidatingWebhookConfiguration;
        api::admissionregistration::v1alpha1: MutatingAdmissionPolicy, MutatingAdmissionPolicyBinding;
        api::admissionregistration::v1beta1: MutatingAdmissionPolicy, MutatingAdmissionPolicyBinding;
        api::apiserverinternal::v1alpha1: StorageVersion;
        api::apps::v1: ControllerRevision, DaemonSet, Deployment, ReplicaSet, StatefulSet;
        api::authentication::v1: SelfSubjectReview, TokenRequest, TokenReview;
        api::authorization::v1: LocalSubjectAccessReview, SelfSubjectAccessReview, SelfSubjectRulesReview,
            SubjectAccessReview;
        api::autoscaling::v1: HorizontalPodAutoscaler, Scale;
        api::autoscaling::v2: HorizontalPodAutoscaler;
        api::batch::v1: CronJob, Job;
        api::certificates::v1: CertificateSigningRequest;
        api::certificates::v1alpha1: ClusterTrustBundle;
        api::certificates::v1beta1: ClusterTrustBundle, PodCertificateRequest;
        api::coordination::v1: Lease;
        api::coordination::v1alpha2: LeaseCandidate;
        api::coordination::v1beta1: LeaseCandidate;
        api::core::v1: Binding, ComponentStatus, ConfigMap, Endpoints, Event, LimitRange, Namespace, Node,
            PersistentVolume, Pod, PodTemplate, ReplicationController, ResourceQuota, Secret, Service, ServiceAccount;
        api::discovery::v1: EndpointSlice;
        api::events::v1: Event;
        api::flowcontrol::v1: FlowSchema, PriorityLevelConfiguration;
        api::networking::v1: IPAddress, Ingress, IngressClass, NetworkPolicy, ServiceCIDR;
        api::networking::v1beta1: IPAddress, ServiceCIDR;
        api::node::v1: RuntimeClass;
        api::policy::v1: Eviction, PodDisruptionBudget;
        api::rbac::v1: ClusterRole, ClusterRoleBinding, Role, RoleBinding;
        api::resource::v1: DeviceClass, ResourceClaim, ResourceClaimTemplate, ResourceSlice;
        api::resource::v1alpha3: DeviceTaintRule, ResourcePoolStatusRequest;
        api::resource::v1beta1: DeviceClass, ResourceClaim, ResourceClaimTemplate, ResourceSlice;
        api::resource::v1beta2: DeviceClass, DeviceTaintRule, ResourceClaim, ResourceClaimTemplate, ResourceSlice;
        api::scheduling::v1: PriorityClass;
        api::scheduling::v1alpha2: PodGroup, Workload;
        api::storage::v1: CSIDriver, CSINode, CSIStorageCapacity, StorageClass, VolumeAttachment, VolumeAttributesClass;
        api::storage::v1beta1: VolumeAttributesClass;
        api::storagemigration::v1beta1: StorageVersionMigration;
        apiextensions_apiserver::pkg::apis::apiextensions::v1: CustomResourceDefinition;
        apimachinery::pkg::apis::meta::v1: APIGroupList, APIResourceList, APIVersions, Patch, Status, WatchEvent<()>;
        apimachinery::pkg::version: Info;
        kube_aggregator::pkg::apis::apiregistration::v1: APIService;
    }
    generator
}
