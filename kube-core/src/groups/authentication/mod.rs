//! The authentication.k8s.io group: user identity reviews.

mod bearer;
mod cluster_authentication_info;
mod reviews;
mod token_review;

use std::sync::Arc;

use apimachinery::meta::GroupResource;
use authn::TokenAuthenticators;
pub use bearer::BearerTokens;
pub(crate) use cluster_authentication_info::task as publish;
pub use cluster_authentication_info::{ClusterAuthenticationInfo, OwnAuthorities, published_authorities};
use generic_server::table::Endpoints;
use registry::{admission::Admission, resource::Resource};
use reviews::SelfReview;
use token_review::TokenReview;

use crate::{
    review::Reviews,
    row::{GroupVersion, Row},
};

const V1: GroupVersion = GroupVersion("authentication.k8s.io", "v1");

/// Returns the group's rows.
pub(crate) fn resources() -> Vec<Resource> {
    [V1.virtual_cluster("selfsubjectreviews", "SelfSubjectReview"), V1.virtual_cluster("tokenreviews", "TokenReview")]
        .into_iter()
        .map(Row::build)
        .collect()
}

/// Builds the review endpoints.
pub(crate) fn endpoints(tokens: &Arc<TokenAuthenticators>, admission: &Arc<dyn Admission>) -> Endpoints {
    let mut endpoints = Endpoints::new();
    for row in resources() {
        let key = GroupResource::new(row.group.clone(), row.plural.clone());
        let admission = admission.clone();
        if row.plural == "tokenreviews" {
            let judge = TokenReview { tokens: tokens.clone() };
            endpoints.insert(key, Arc::new(Reviews { row, admission, judge }));
        } else {
            endpoints.insert(key, Arc::new(Reviews { row, admission, judge: SelfReview }));
        }
    }
    endpoints
}
