//! The authorization.k8s.io group: permission reviews.

mod reviews;
mod rules_review;
mod selectors;
mod validation;

use std::sync::Arc;

use apimachinery::meta::GroupResource;
use auth::Authorizer;
use generic_server::table::Endpoints;
use registry::{admission::Admission, features::Features, resource::Resource};
use reviews::{AccessReview, ReviewSubject};
use rules_review::RulesReview;

use crate::{
    review::Reviews,
    row::{GroupVersion, Row, use_type_of_release},
};

const V1: GroupVersion = GroupVersion("authorization.k8s.io", "v1");

/// Returns the group's rows.
pub(crate) fn resources() -> Vec<Resource> {
    [
        V1.virtual_namespaced("localsubjectaccessreviews", "LocalSubjectAccessReview"),
        V1.virtual_cluster("selfsubjectaccessreviews", "SelfSubjectAccessReview"),
        V1.virtual_cluster("selfsubjectrulesreviews", "SelfSubjectRulesReview"),
        V1.virtual_cluster("subjectaccessreviews", "SubjectAccessReview"),
    ]
    .into_iter()
    .map(Row::build)
    .collect()
}

/// Builds the review endpoints.
pub(crate) fn endpoints(
    authorizer: &Arc<dyn Authorizer>,
    admission: &Arc<dyn Admission>,
    features: &Features,
) -> Endpoints {
    let subject = |plural: &str| match plural {
        "subjectaccessreviews" => Some(ReviewSubject::Anybody),
        "localsubjectaccessreviews" => Some(ReviewSubject::InNamespace),
        "selfsubjectaccessreviews" => Some(ReviewSubject::Oneself),
        _ => None,
    };
    let mut endpoints = Endpoints::new();
    for mut row in resources() {
        use_type_of_release(&mut row, features.release());
        let key = GroupResource::new(row.group.clone(), row.plural.clone());
        let (authorizer, admission) = (authorizer.clone(), admission.clone());
        if let Some(subject) = subject(&row.plural) {
            let judge = AccessReview { subject, authorizer, features: features.clone() };
            endpoints.insert(key, Arc::new(Reviews { row, admission, judge }));
        } else {
            endpoints.insert(key, Arc::new(Reviews { row, admission, judge: RulesReview { authorizer } }));
        }
    }
    endpoints
}
