//! Ties a stream to its access: hands each permission that it needs to the chain's tracker, those to impersonate
//! included, and ends a watch some time after its credential has expired.

use std::{sync::Arc, time::Duration};

use apimachinery::request::Verb;
use async_trait::async_trait;
use auth::{Attributes, Authorizer, Decision, User, UserRules};
use hyper::upgrade::OnUpgrade;

use super::Pipeline;
use crate::{
    grants::{Grants, PermissionTracker, StreamGrants},
    request::Request,
};

/// Stands in for a `--min-request-timeout` of zero if a watch would otherwise end as it opens.
const FALLBACK_GRACE: Duration = Duration::from_mins(1);

/// Returns whether a request may last without end. An aggregated server can accept an upgrade on any path, and the
/// request's deadline does not apply to the upgraded connection.
pub(super) fn is_stream(request: &Request) -> bool {
    request.deadline.is_none() || request.extensions.get::<OnUpgrade>().is_some()
}

/// Returns how long a watch may last if its credential expires in `remaining` seconds, which may be negative.
///
/// The watch gets between one and two `min_timeout` more, as one without a timeout does, so that the watches of one
/// credential do not all end at once. The last tenth is left as a margin.
pub(super) fn watch_lifetime(remaining: i64, min_timeout: Duration) -> Duration {
    let remaining = Duration::from_secs(remaining.max(0).unsigned_abs());
    let grace = if remaining.is_zero() && min_timeout.is_zero() { FALLBACK_GRACE } else { min_timeout };
    remaining.saturating_add(grace.mul_f64(1.0 + 0.9 * rand::random::<f64>()))
}

/// The authorizer of one stream.
pub(super) struct TrackedAuthorizer {
    authorizer: Arc<dyn Authorizer>,
    tracker: Option<Arc<dyn PermissionTracker>>,
    grants: StreamGrants,
}

impl TrackedAuthorizer {
    /// Takes the grants of a stream's credential. Returns `None` for any other request.
    pub(super) fn of(pipeline: &Pipeline, request: &Request, credential: &Grants) -> Option<Arc<Self>> {
        is_stream(request).then(|| {
            Arc::new(TrackedAuthorizer {
                authorizer: pipeline.authorizer.clone(),
                tracker: pipeline.front.trackers.permissions.clone(),
                grants: StreamGrants(Arc::new(credential.clone().into())),
            })
        })
    }

    /// Gives the handler the stream's grants, and tracks its own checks, such as that for `create` on an exec session.
    pub(super) fn attach(self: &Arc<Self>, request: &mut Request, grants: &mut Grants) {
        self.grants.0.lock().upload.clone_from(&grants.upload);
        *grants = self.grants();
        request.extensions.insert(self.grants.clone());
        // A watch needs no further permission.
        if request.info.verb != Verb::Watch {
            request.authorizer = self.clone();
        }
    }

    pub(super) fn grants(&self) -> Grants {
        self.grants.0.lock().clone()
    }
}

#[async_trait]
impl Authorizer for TrackedAuthorizer {
    async fn authorize(&self, attributes: &Attributes<'_>) -> Decision {
        let Some(tracker) = &self.tracker else { return self.authorizer.authorize(attributes).await };
        let version = tracker.version();
        let decision = self.authorizer.authorize(attributes).await;
        if decision.is_allowed()
            && let Some(grant) = tracker.clone().track(attributes.user, attributes.info, version)
        {
            self.grants.0.lock().permissions.push(grant);
        }
        decision
    }

    async fn rules_of(&self, user: &User, namespace: &str) -> UserRules {
        self.authorizer.rules_of(user, namespace).await
    }
}
