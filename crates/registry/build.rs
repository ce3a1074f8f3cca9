//! Takes the documentation of built-in types from k8s-openapi's JSON schemas, so the server can serve it without a copy
//! in this repository. A version of that crate compiles only one Kubernetes release, so each release has its own.
//!
//! The output is `docs.txt`, with records that are sorted bytewise: `release:definition US member US text RS`. The
//! member is empty for a definition's own description. A later release has only the texts that it changed.

use std::{collections::BTreeMap, env, fs, io, path::PathBuf};

use k8s_openapi::{schemars::SchemaGenerator, serde_json::Value};

/// The record terminator, which occurs in no description.
const RECORD: char = '\u{1e}';
/// The separator within a record.
const UNIT: char = '\u{1f}';

/// Descriptions by `definition US member`.
type Texts = BTreeMap<String, String>;

/// Returns the descriptions of these types of a crate, and of all their parts.
macro_rules! describe {
    ($source:ident; $($($module:ident)::+: $($name:ty),+;)+) => {{
        let mut generator = SchemaGenerator::default();
        $({
            use $source::$($module)::+::*;
            $(generator.subschema_for::<$name>();)+
        })+
        texts(&generator)
    }};
}

/// Like `describe`, with the types that all releases have.
macro_rules! describe_release {
    ($source:ident; $($own:tt)+) => { describe! {
        $source;
        $($own)+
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
        api::node::v1: RuntimeClass;
        api::policy::v1: Eviction, PodDisruptionBudget;
        api::rbac::v1: ClusterRole, ClusterRoleBinding, Role, RoleBinding;
        api::resource::v1: DeviceClass, ResourceClaim, ResourceClaimTemplate, ResourceSlice;
        api::resource::v1alpha3: DeviceTaintRule, ResourcePoolStatusRequest;
        api::resource::v1beta1: DeviceClass, ResourceClaim, ResourceClaimTemplate, ResourceSlice;
        api::resource::v1beta2: DeviceClass, DeviceTaintRule, ResourceClaim, ResourceClaimTemplate, ResourceSlice;
        api::scheduling::v1: PriorityClass;
        api::storage::v1: CSIDriver, CSINode, CSIStorageCapacity, StorageClass, VolumeAttachment, VolumeAttributesClass;
        api::storagemigration::v1beta1: StorageVersionMigration;
        apiextensions_apiserver::pkg::apis::apiextensions::v1: CustomResourceDefinition;
        apimachinery::pkg::apis::meta::v1: APIGroupList, APIResourceList, APIVersions, Patch, Status, WatchEvent<()>;
        apimachinery::pkg::version: Info;
        kube_aggregator::pkg::apis::apiregistration::v1: APIService;
    } };
}

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=build.rs");
    let v1_36 = describe_release! {
        k8s_openapi_1_36;
        api::certificates::v1alpha1: ClusterTrustBundle;
        api::networking::v1beta1: IPAddress, ServiceCIDR;
        api::scheduling::v1alpha2: PodGroup, Workload;
        api::storage::v1beta1: VolumeAttributesClass;
    };
    let v1_37 = describe_release! {
        k8s_openapi;
        api::certificates::v1: ClusterTrustBundle, PodCertificateRequest;
        api::lifecycle::v1alpha1: Eviction, EvictionRequest;
        api::resource::v1: DeviceTaintRule;
        api::scheduling::v1alpha3: CompositePodGroup, PodGroup, Workload;
        api::scheduling::v1beta1: PodGroup, Workload;
        api::storagemigration::v1: StorageVersionMigration;
    };
    let (mut records, mut earlier) = (Vec::new(), Texts::new());
    for (release, texts) in [(36, v1_36), (37, v1_37)] {
        let changed = texts.iter().filter(|(key, text)| earlier.get(*key) != Some(*text));
        records.extend(changed.map(|(key, text)| format!("{release}:{key}{UNIT}{text}{RECORD}")));
        earlier = texts;
    }
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    fs::write(out.join("docs.txt"), records.concat())
}

fn texts(generator: &SchemaGenerator) -> Texts {
    let mut texts = Texts::new();
    for (definition, schema) in generator.definitions() {
        let members = schema.get("properties").and_then(Value::as_object).into_iter().flatten();
        for (member, schema) in members.map(|(name, schema)| (name.as_str(), schema)).chain([("", schema)]) {
            if let Some(text) = schema.get("description").and_then(Value::as_str) {
                texts.insert(format!("{definition}{UNIT}{member}"), text.to_owned());
            }
        }
    }
    texts
}
