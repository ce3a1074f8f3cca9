//! Authentication by TokenReview, and authorization by SubjectAccessReview.

use std::sync::Arc;

use async_trait::async_trait;
use auth::{Attributes, Authorizer, Decision, SystemMasters, Verdict};
use authn::{CacheMetrics, CachedTokens, TokenAuthenticator, webhook::WebhookTokens};
use authz::{AuthorizerMetrics, ReviewVersion, WebhookAuthorizer, WebhookSettings};
use outbound::ClusterClient;

use super::{DelegationError, READ};
use crate::options::{AuthenticationOptions, AuthorizationOptions};

/// Returns an authenticator that asks the cluster about bearer tokens.
pub(crate) fn token_reviews(
    cluster: &ClusterClient,
    options: &AuthenticationOptions,
    registry: &prometheus::Registry,
) -> Result<Arc<dyn TokenAuthenticator>, DelegationError> {
    let webhook = cluster.webhook("/apis/authentication.k8s.io/v1/tokenreviews")?;
    let reviews = WebhookTokens::new(webhook, "v1", Arc::new([])).expect("v1 is supported");
    let (ttl, metrics) = (options.token_cache_ttl, CacheMetrics::new(registry));
    Ok(Arc::new(CachedTokens::new(vec![Arc::new(reviews)], ttl, ttl, metrics)?))
}

/// Returns an authorizer that asks the cluster, except about system:masters and the paths that are always allowed.
pub(crate) fn access_reviews(
    cluster: &ClusterClient,
    options: &AuthorizationOptions,
    registry: &prometheus::Registry,
) -> Result<Arc<dyn Authorizer>, DelegationError> {
    let settings = WebhookSettings {
        name: "delegated".into(),
        authorized_ttl: options.authorized_ttl,
        unauthorized_ttl: options.unauthorized_ttl,
        timeout: READ.timeout,
        version: ReviewVersion::V1,
        on_failure: Verdict::NoOpinion,
        conditions: Default::default(),
    };
    let webhook = cluster.webhook("/apis/authorization.k8s.io/v1/subjectaccessreviews")?;
    let reviews = WebhookAuthorizer::new(settings, webhook, &AuthorizerMetrics::new(registry));
    Ok(Arc::new(SystemMasters(vec![Arc::new(AllowedPaths(options.always_allow_paths.clone())), Arc::new(reviews)])))
}

/// Allows everybody these non-resource paths. A trailing `*` matches any suffix.
struct AllowedPaths(Vec<String>);

#[async_trait]
impl Authorizer for AllowedPaths {
    async fn authorize(&self, Attributes { info, .. }: &Attributes<'_>) -> Decision {
        let path = info.path.trim_start_matches('/');
        let matches = |pattern: &String| match pattern.trim_start_matches('/') {
            pattern if let Some(prefix) = pattern.strip_suffix('*') => path.starts_with(prefix),
            pattern => path == pattern,
        };
        if !info.is_resource && self.0.iter().any(matches) { Decision::allow("") } else { Decision::no_opinion("") }
    }
}
