//! CertificateApproval, CertificateSigning, CertificateSubjectRestriction, and ClusterTrustBundleAttest: authorize
//! approving, signing, and publishing CAs for each signer, and reject forbidden subjects.

use std::sync::Arc;

use apimachinery::{Value, codec::base64, go_text::quote, meta::status::Status};
use async_trait::async_trait;
use auth::{Authorizer, User};
use registry::admission::{Admission, Attributes, Operation, Steps};

use crate::groups::{
    certificates::{may, parse_request},
    rbac::same_but_for_owners,
};

const GROUP: &str = "certificates.k8s.io";

/// Returns whether a write targets this subresource of a certificate signing request.
fn writes(a: &Attributes<'_>, operation: Operation, subresource: &str) -> bool {
    a.operation == operation
        && a.subresource == subresource
        && a.row.group == GROUP
        && a.row.plural == "certificatesigningrequests"
}

fn signer(request: &Value) -> &str {
    request.str_at(&["spec", "signerName"]).unwrap_or_default()
}

/// CertificateApproval: approving requires permission for the signer.
pub(super) struct Approval(pub(super) Arc<dyn Authorizer>);

#[async_trait]
impl Admission for Approval {
    fn steps(&self) -> Steps {
        Steps::Validate
    }

    fn is_noop_for(&self, a: &Attributes<'_>) -> bool {
        !writes(a, Operation::Update, "approval")
    }

    async fn validate(&self, a: &Attributes<'_>, object: &Value, _warnings: &mut Vec<String>) -> Result<(), Status> {
        let Some(old) = a.old else { return Ok(()) };
        let signer = signer(old);
        if may(&*self.0, a.user, "approve", signer).await? {
            return Ok(());
        }
        Err(a.forbidden(object, format!("user not permitted to approve requests with signerName {}", quote(signer))))
    }
}

/// CertificateSigning: issuing a certificate requires permission for the signer.
pub(super) struct Signing(pub(super) Arc<dyn Authorizer>);

#[async_trait]
impl Admission for Signing {
    fn steps(&self) -> Steps {
        Steps::Validate
    }

    fn is_noop_for(&self, a: &Attributes<'_>) -> bool {
        !writes(a, Operation::Update, "status")
    }

    async fn validate(&self, a: &Attributes<'_>, object: &Value, _warnings: &mut Vec<String>) -> Result<(), Status> {
        let Some(old) = a.old else { return Ok(()) };
        let same = |member: &str| object.at(&["status", member]) == old.at(&["status", member]);
        let signer = signer(old);
        if (same("certificate") && same("conditions")) || may(&*self.0, a.user, "sign", signer).await? {
            return Ok(());
        }
        Err(a.forbidden(object, format!("user not permitted to sign requests with signerName {}", quote(signer))))
    }
}

/// CertificateSubjectRestriction: prevents obtaining `system:masters` through a certificate.
pub(super) struct SubjectRestriction;

const API_CLIENT: &str = "kubernetes.io/kube-apiserver-client";

#[async_trait]
impl Admission for SubjectRestriction {
    fn steps(&self) -> Steps {
        Steps::Validate
    }

    fn is_noop_for(&self, a: &Attributes<'_>) -> bool {
        !writes(a, Operation::Create, "")
    }

    async fn validate(&self, a: &Attributes<'_>, object: &Value, _warnings: &mut Vec<String>) -> Result<(), Status> {
        if signer(object) != API_CLIENT {
            return Ok(());
        }
        let pem = object.str_at(&["spec", "request"]).unwrap_or_default();
        let parsed = parse_request(&base64::decode(pem).unwrap_or_default())
            .map_err(|why| a.forbidden(object, format!("failed to parse CSR: {why}")))?;
        if parsed.organizations().iter().any(|group| group == User::MASTERS) {
            let why = format!("use of {API_CLIENT} signer with {} group is not allowed", User::MASTERS);
            return Err(a.forbidden(object, why));
        }
        Ok(())
    }
}

/// ClusterTrustBundleAttest: writing a signer's bundle requires permission to attest for that signer.
pub(super) struct Attesting(pub(super) Arc<dyn Authorizer>);

#[async_trait]
impl Admission for Attesting {
    fn steps(&self) -> Steps {
        Steps::Validate
    }

    async fn validate(&self, a: &Attributes<'_>, bundle: &Value, _warnings: &mut Vec<String>) -> Result<(), Status> {
        let writes = matches!(a.operation, Operation::Create | Operation::Update);
        let signer = signer(bundle);
        if !writes || !a.is_of(GROUP, "clustertrustbundles") || signer.is_empty() {
            return Ok(());
        }
        // The garbage collector must be able to change owners and finalizers.
        let is_collected =
            a.operation == Operation::Update && a.old.is_some_and(|old| same_but_for_owners(bundle, old));
        if is_collected || may(&*self.0, a.user, "attest", signer).await? {
            return Ok(());
        }
        Err(a.forbidden(bundle, format!("user not permitted to attest for signerName {}", quote(signer))))
    }
}
