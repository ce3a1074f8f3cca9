//! Checks user permissions on certificate signers.

use apimachinery::{
    meta::{GvrRef, Status},
    request::{RequestInfo, resource_info},
};
use auth::{Authorizer, User};

/// Returns whether a user is authorized for this verb on the signer or on all signers in its domain.
pub(crate) async fn may(authorizer: &dyn Authorizer, user: &User, verb: &str, signer: &str) -> Result<bool, Status> {
    let domain = format!("{}/*", signer.split('/').next().unwrap_or_default());
    for name in [signer, &domain] {
        let info = resource_info(verb, GvrRef::new("certificates.k8s.io", "*", "signers"));
        let info = RequestInfo { name: name.into(), ..info };
        if auth::decide(authorizer, &info, user).await?.is_allowed() {
            return Ok(true);
        }
    }
    Ok(false)
}
