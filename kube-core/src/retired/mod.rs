//! Converts objects stored in versions that are no longer served, as upstream's decoder still does.
//!
//! Only what differs from the successor is here: renamed members, and defaults that have changed. The successor's
//! defaults apply afterwards. Where the protobuf differs too, `tools/builtin-types/retired.py` has the old layout.

pub(crate) mod budgets;
pub(crate) mod devices;
mod networking;
mod pod_groups;
mod workloads;

use apimachinery::{
    Str, Value, array,
    codec::{base64, pem},
    object,
};
use x509::CertificateRequest;

use crate::{
    defaults::{each, is_empty, number, pointer, text, within},
    kubelet_csr,
};

/// Gives an object the shape of its version's successor, except for its apiVersion.
pub(crate) fn upgrade(object: &mut Value) {
    let [api_version, kind] = ["apiVersion", "kind"].map(|key| Str::from(object.str_at(&[key]).unwrap_or("")));
    match (api_version.rsplit('/').next().unwrap_or(""), kind.as_str()) {
        ("v1beta1", "Deployment") if api_version.starts_with("apps/") => workloads::apps_deployment(object),
        ("v1beta1", "Deployment") => workloads::extensions_deployment(object),
        ("v1beta1", "DaemonSet") => workloads::daemon_set(object),
        ("v1beta1", "ReplicaSet") => workloads::select_template(object),
        ("v1beta1", "StatefulSet") => workloads::stateful_set(object),
        ("v1beta1", "Ingress") => networking::ingress(object),
        ("v1beta1", "EndpointSlice") => each(object, "endpoints", networking::endpoint),
        ("v1beta1", "PodDisruptionBudget") => budgets::from_v1beta1(object),
        ("v1beta1", "ResourceClaim" | "ResourceClaimTemplate" | "ResourceSlice") => devices::from_v1beta1(object),
        ("v1beta1", "CertificateSigningRequest") => signing_request(object),
        ("v1beta1", "MutatingWebhookConfiguration" | "ValidatingWebhookConfiguration") => {
            each(object, "webhooks", webhook);
        }
        ("v1beta1" | "v1beta2", "PriorityLevelConfiguration") => limited(object, assured_shares),
        ("v1beta3", "PriorityLevelConfiguration") => nominal_shares(object),
        ("v1alpha1", "ValidatingAdmissionPolicyBinding") => within(object, "spec", |spec| {
            within(spec, "paramRef", |reference| pointer(reference, "parameterNotFoundAction", "Deny"));
        }),
        ("v1alpha1", "RuntimeClass") => runtime_class(object),
        ("v1alpha1", "RoleBinding" | "ClusterRoleBinding") => each(object, "subjects", subject),
        ("v1alpha2", "PodGroup" | "Workload") => pod_groups::from_v1alpha2(object),
        ("v1alpha3" | "v1beta1", "PodGroup" | "Workload") => pod_groups::to_v1alpha2(object),
        _ => {}
    }
}

/// Renames a member, if present.
fn rename(object: &mut Value, from: &str, to: &str) {
    if let Some(value) = object.remove_at(&[from]) {
        object.set(&[to], value);
    }
}

fn webhook(hook: &mut Value) {
    pointer(hook, "failurePolicy", "Ignore");
    pointer(hook, "matchPolicy", "Exact");
    pointer(hook, "sideEffects", "Unknown");
    pointer(hook, "timeoutSeconds", 30);
    if is_empty(hook.get("admissionReviewVersions")) {
        hook.set(&["admissionReviewVersions"], array!["v1beta1"]);
    }
}

fn signing_request(request: &mut Value) {
    within(request, "spec", |spec| {
        pointer(spec, "usages", array!["digital signature", "key encipherment"]);
        if is_empty(spec.get("signerName")) {
            spec.set(&["signerName"], signer(spec));
        }
    });
    within(request, "status", |status| each(status, "conditions", |condition| text(condition, "status", "True")));
}

/// Infers the signer of a request that predates signer names.
fn signer(spec: &Value) -> &'static str {
    let text = base64::decode(spec.str_at(&["request"]).unwrap_or("")).unwrap_or_default();
    let usages = spec.get("usages").and_then(Value::as_array).unwrap_or_default();
    let usages: Vec<&str> = usages.iter().filter_map(Value::as_str).collect();
    let block = pem::first(&text).map(|(block, _)| block).filter(|block| block.label == b"CERTIFICATE REQUEST");
    match block.and_then(|block| CertificateRequest::parse(&block.der).ok()) {
        Some(request) if kubelet_csr::client(&request, &usages).is_ok() => {
            "kubernetes.io/kube-apiserver-client-kubelet"
        }
        Some(request) if kubelet_csr::serving(&request, &usages).is_ok() => "kubernetes.io/kubelet-serving",
        _ => "kubernetes.io/legacy-unknown",
    }
}

const SHARES: &str = "nominalConcurrencyShares";
const DEFAULT_SHARES: i64 = 30;

fn limited(level: &mut Value, rule: impl FnOnce(&mut Value)) {
    within(level, "spec", |spec| within(spec, "limited", rule));
}

fn assured_shares(limited: &mut Value) {
    rename(limited, "assuredConcurrencyShares", SHARES);
    number(limited, SHARES, DEFAULT_SHARES);
}

/// In v1beta3, zero shares mean the default unless an annotation says otherwise.
fn nominal_shares(level: &mut Value) {
    let key = "flowcontrol.k8s.io/v1beta3-preserve-zero-concurrency-shares";
    let keeps_zero = level.remove_at(&["metadata", "annotations", key]).is_some();
    limited(level, |limited| number(limited, SHARES, if keeps_zero { 0 } else { DEFAULT_SHARES }));
}

fn runtime_class(class: &mut Value) {
    let mut spec = class.remove_at(&["spec"]).unwrap_or_else(|| object! {});
    rename(&mut spec, "runtimeHandler", "handler");
    for member in ["handler", "overhead", "scheduling"] {
        if let Some(value) = spec.remove_at(&[member]) {
            class.set(&[member], value);
        }
    }
}

/// Replaces a subject's apiVersion with its group. The user `*` stood for everyone who is authenticated.
fn subject(subject: &mut Value) {
    let api_version = subject.remove_at(&["apiVersion"]).unwrap_or_default();
    let group = match subject.str_at(&["kind"]) {
        Some("ServiceAccount") => "",
        Some("User" | "Group") => "rbac.authorization.k8s.io",
        _ => api_version.as_str().and_then(|text| text.split_once('/')).map_or("", |(group, _)| group),
    };
    subject.set(&["apiGroup"], group);
    if subject.str_at(&["kind"]) == Some("User") && subject.str_at(&["name"]) == Some("*") {
        subject.set(&["kind"], "Group");
        subject.set(&["name"], "system:authenticated");
    }
}
