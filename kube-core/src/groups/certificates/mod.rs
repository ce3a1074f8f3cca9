//! The certificates.k8s.io group: certificate requests and trust bundles.

mod conditions;
mod conversion;
mod durations;
mod permission;
mod pod_request;
mod pod_request_status;
mod request;
mod rules;
mod trust_bundle;

use apimachinery::request::Verbs;
pub(crate) use durations::Durations;
pub(crate) use permission::may;
pub(crate) use pod_request::SigningGrant;
use registry::{
    features::FeatureGate,
    resource::{Resource, SelectableField as Field, UnknownField::Unsupported},
};
pub(crate) use request::parse as parse_request;

use crate::{
    printer,
    row::{GroupVersion, Row},
};

const V1: GroupVersion = GroupVersion("certificates.k8s.io", "v1");
const V1BETA1: GroupVersion = GroupVersion("certificates.k8s.io", "v1beta1");
const V1ALPHA1: GroupVersion = GroupVersion("certificates.k8s.io", "v1alpha1");

/// Returns the group's rows.
pub(crate) fn resources() -> Vec<Resource> {
    [
        V1.cluster("certificatesigningrequests", "CertificateSigningRequest", "95fRKMXA+00=")
            .table(printer::SIGNING_REQUESTS)
            .strategy(rules::SIGNING_REQUESTS)
            .short(&["csr"])
            .sub("approval", Verbs::STATUS)
            .status()
            .fields(Unsupported, [Field::new("spec.signerName")]),
        trust_bundles(V1).renamed_from(V1BETA1).since(37),
        pod_requests(V1).stored_as(V1BETA1, conversion::PodRequestV1).since(37),
        trust_bundles(V1BETA1).deprecated_since(37, Some(V1)),
        pod_requests(V1BETA1).since(35).deprecated_since(37, Some(V1)),
        trust_bundles(V1ALPHA1).renamed_from(V1BETA1).deprecated_since(34, None).until(37),
    ]
    .into_iter()
    .map(Row::build)
    .collect()
}

fn trust_bundles(version: GroupVersion) -> Row {
    version
        .cluster("clustertrustbundles", "ClusterTrustBundle", "v5yhuVertL4=")
        .table(trust_bundle::TABLE)
        .strategy(trust_bundle::RULES)
        .fields(Unsupported, [Field::new("spec.signerName")])
        .gated(FeatureGate::ClusterTrustBundle)
}

fn pod_requests(version: GroupVersion) -> Row {
    let requests = [Field::new("spec.signerName"), Field::new("spec.podName"), Field::new("spec.nodeName").indexed()];
    version
        .namespaced("podcertificaterequests", "PodCertificateRequest", "wYA9yXQH8fg=")
        .table(pod_request::TABLE)
        .strategy(pod_request::RULES)
        .status()
        .fields(Unsupported, requests)
        .gated(FeatureGate::PodCertificateRequest)
}
