//! Access reviews, which return the authorizer's decision for a subject as an API object.

use std::sync::Arc;

use apimachinery::{
    Str, Value,
    compatibility::Change,
    fields::strings,
    meta::{GroupKind, GvrRef, status::Status},
    object,
    request::{RequestInfo, resource_info},
};
use async_trait::async_trait;
use auth::{Authorizer, Decision, User, Verdict};
use registry::features::FeatureGate;

use super::{
    selectors::{Ignored, Selectors},
    validation::validate,
};
use crate::{
    review::{Judge, Review, complete_status},
    validation::{Errors, declared::Declared},
};

/// The subject of an access review.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReviewSubject {
    /// Any user.
    Anybody,
    /// Any user, within the request's namespace.
    InNamespace,
    /// The requesting user.
    Oneself,
}

/// One kind of access review.
pub(crate) struct AccessReview {
    pub(crate) subject: ReviewSubject,
    pub(crate) authorizer: Arc<dyn Authorizer>,
    pub(crate) features: registry::features::Features,
}

#[async_trait]
impl Judge for AccessReview {
    fn complete(&self, review: &mut Value) {
        complete_status(review, "allowed", false);
    }

    async fn judge(&self, review: &mut Review<'_>) -> Result<(), Status> {
        if !self.features.enabled(FeatureGate::AuthorizeWithSelectors) {
            for member in ["fieldSelector", "labelSelector"] {
                review.object.remove_at(&["spec", "resourceAttributes", member]);
            }
        }
        // The gate ConditionalAuthorization, which keeps these options, cannot be enabled.
        review.object.remove_at(&["spec", "authorizationOptions"]);
        let is_versioned = self.features.enabled(Change::VersionedAccessReviews);
        if is_versioned {
            review.object.set(&["status"], object! { "allowed" => false });
        }

        let mut errors = Errors::with(&self.features);
        validate(&review.object, self.subject, review.namespace, &mut errors);
        if errors.len() > 0 {
            // The declared rules only reword what the hand-written ones find, so a valid review does not pay for them.
            if is_versioned {
                let definition = format!("authorization.v1.{}", review.row.kind);
                Declared::of(&definition, self.features.release()).check(&review.object, None, &mut errors);
            }
            return Err(Status::invalid(&GroupKind::new(review.row.group.clone(), ""), "", errors.into_vec()));
        }
        review.admit().await?;
        let user = match self.subject {
            ReviewSubject::Oneself => review.user.clone(),
            ReviewSubject::Anybody | ReviewSubject::InNamespace => user_of(&review.object),
        };
        let (info, ignored) = info_of(&review.object);
        // Differs: kubelets and aggregated servers verify certificates themselves, and know no revocations.
        let decision = if let Some(certificates) = &review.certificates
            && certificates.has_revoked_certificate(&user).await
        {
            Decision::deny(
                "the client certificate is revoked, or its user has a revocation and the API server does not know this \
                 certificate yet; a valid one becomes known with its first request to the API server",
            )
        } else {
            // Callers cache a refusal, so an undecided review has to fail.
            auth::decide(&*self.authorizer, &info, &user).await?
        };
        review.object.set(&["status"], status(decision, &ignored));
        Ok(())
    }
}

/// Returns the user under review.
fn user_of(review: &Value) -> User {
    let text = |key: &str| Str::from(review.str_at(&["spec", key]).unwrap_or(""));
    let extra = review.at(&["spec", "extra"]).and_then(Value::as_object).into_iter().flatten();
    User {
        name: text("user"),
        uid: text("uid"),
        groups: strings(review, &["spec", "groups"]),
        extra: extra.map(|(key, values)| (key.clone(), strings(values, &[]))).collect(),
    }
}

/// Builds a review's status.
fn status(decision: Decision, ignored: &[Ignored]) -> Value {
    let mut status = object! { "allowed" => decision.is_allowed() };
    if decision.verdict == Verdict::Deny {
        status.set(&["denied"], true);
    }
    if !decision.reason.is_empty() {
        status.set(&["reason"], decision.reason);
    }
    let mut errors: Vec<String> = decision.error.iter().map(ToString::to_string).collect();
    errors.extend(ignored.iter().map(ToString::to_string));
    if !errors.is_empty() {
        status.set(&["evaluationError"], errors.join("; "));
    }
    status
}

/// Returns the request attributes under review and any ignored selectors.
fn info_of(review: &Value) -> (RequestInfo, Vec<Ignored>) {
    if let Some(asked) = review.at(&["spec", "nonResourceAttributes"]) {
        let of = |key| Str::from(asked.str_at(&[key]).unwrap_or_default());
        let info = RequestInfo { path: of("path"), method: of("verb"), ..RequestInfo::default() };
        return (info, Vec::new());
    }
    let nothing = Value::object();
    let asked = review.at(&["spec", "resourceAttributes"]).unwrap_or(&nothing);
    let of = |key| asked.str_at(&[key]).unwrap_or_default();
    let selectors = Selectors::of(asked);
    let version = Some(of("version")).filter(|version| !version.is_empty()).unwrap_or("*");
    let info = RequestInfo {
        namespace: of("namespace").into(),
        name: of("name").into(),
        subresource: of("subresource").into(),
        field_selector: selectors.fields,
        label_selector: selectors.labels,
        ..resource_info(of("verb"), GvrRef::new(of("group"), version, of("resource")))
    };
    (info, selectors.errors)
}
