//! Hands the permissions that a watch needs, those to impersonate included, to the chain's tracker.

use std::sync::Arc;

use apimachinery::request::Verb;
use async_trait::async_trait;
use auth::{Attributes, Authorizer, Decision};
use parking_lot::Mutex;

use super::Pipeline;
use crate::{
    grants::{Grant, PermissionTracker},
    request::Request,
};

/// The authorizer of one watch.
pub(super) struct TrackedAuthorizer<'a> {
    authorizer: &'a dyn Authorizer,
    tracker: &'a Arc<dyn PermissionTracker>,
    grants: Mutex<Vec<Arc<Grant>>>,
}

impl<'a> TrackedAuthorizer<'a> {
    /// Returns `None` unless the request is a watch and the chain has a tracker.
    pub(super) fn of(pipeline: &'a Pipeline, request: &Request) -> Option<Self> {
        if request.info.verb != Verb::Watch {
            return None;
        }
        let tracker = pipeline.front.trackers.permissions.as_ref()?;
        Some(TrackedAuthorizer { authorizer: &*pipeline.authorizer, tracker, grants: Mutex::default() })
    }

    pub(super) fn into_grants(self) -> Vec<Arc<Grant>> {
        self.grants.into_inner()
    }
}

#[async_trait]
impl Authorizer for TrackedAuthorizer<'_> {
    async fn authorize(&self, attributes: &Attributes<'_>) -> Decision {
        let version = self.tracker.version();
        let decision = self.authorizer.authorize(attributes).await;
        if decision.is_allowed()
            && let Some(grant) = self.tracker.clone().track(attributes.user, attributes.info, version)
        {
            self.grants.lock().push(Arc::new(grant));
        }
        decision
    }
}
