//! Checks user permissions on certificate signers.

use apimachinery::{
    meta::GvrRef,
    request::{RequestInfo, resource_info},
};
use auth::{Authorizer, User};

/// Returns whether a user is authorized for this verb on the signer or on all signers in its domain.
pub(crate) async fn may(authorizer: &dyn Authorizer, user: &User, verb: &str, signer: &str) -> bool {
    let domain = format!("{}/*", signer.split('/').next().unwrap_or_default());
    for name in [signer, &domain] {
        let info = resource_info(verb, GvrRef::new("certificates.k8s.io", "*", "signers"));
        let info = RequestInfo { name: name.into(), ..info };
        let decision = authorizer.authorize(&auth::Attributes { user, info: &info }).await;
        if decision.is_allowed() {
            return true;
        }
    }
    false
}
