//! The authorizers through which the log learns what a request needs besides its own verb.

use std::sync::Arc;

use apimachinery::request::{RequestInfo, Verb};
use auth::{Attributes, Authorizer, Decision, User, UserRules};
use generic_server::async_trait;

use crate::{grants::Need, implied::legacy_impersonation, log::ActivityLog, policy::Audience};

/// What a test's harness reads as an administrator, in part before the default roles exist.
const HARNESS_PATHS: [&str; 6] = ["/healthz", "/livez", "/readyz", "/version", "/debug/activity", "/debug/refusals"];

impl ActivityLog {
    /// Returns an authorizer that records what it allows, since a request may need more than its own verb.
    pub fn authorizer(self: &Arc<Self>, inner: Arc<dyn Authorizer>) -> Arc<dyn Authorizer> {
        Arc::new(Recording { log: self.clone(), inner })
    }

    fn record_allowed(&self, &Attributes { user, info }: &Attributes<'_>) {
        if is_finalizers_shortcut(info) || user.in_group(User::MASTERS) && !counts_for_admin(info) {
            return;
        }
        // These requests do not reach the server chain under this user's name, and may be all that it makes.
        let is_unseen = !info.is_resource || info.verb_name().starts_with("impersonate");
        if is_unseen && user.name != User::loopback().name && !self.has(user) {
            let held = self.held_by(user);
            if held.allows(Audience::Own, info) || !held.allows(Audience::Bootstrap, info) {
                self.register(user, held);
            }
        }
        self.need(user, info, Need::Allowed);
        if let Some(legacy) = legacy_impersonation(info) {
            self.need(user, &legacy, Need::IfHeld);
        }
    }
}

/// Returns whether this is the question that saves asking about each owner.
fn is_finalizers_shortcut(info: &RequestInfo) -> bool {
    info.resource == "*" && info.subresource == "finalizers" && info.name == "*"
}

/// Leaves out whether an administrator may do everything, and a request's own verb, which may be `run-as` at work.
fn counts_for_admin(info: &RequestInfo) -> bool {
    if !info.is_resource {
        return !HARNESS_PATHS.contains(&info.path.as_str());
    }
    // A question that no request asks has its verb as the method, and no path.
    let is_further = info.path.is_empty() && info.method == info.verb_name()
        || info.verb == Verb::Other
        || info.verb == Verb::Create && info.method != "post";
    is_further && info.resource != "*"
}

struct Recording {
    log: Arc<ActivityLog>,
    inner: Arc<dyn Authorizer>,
}

#[async_trait]
impl Authorizer for Recording {
    async fn authorize(&self, attributes: &Attributes<'_>) -> Decision {
        let decision = self.inner.authorize(attributes).await;
        if decision.is_allowed() {
            self.log.record_allowed(attributes);
        }
        decision
    }

    async fn reconsider(&self, attributes: &Attributes<'_>) -> Option<Decision> {
        self.inner.reconsider(attributes).await
    }

    async fn rules_of(&self, user: &User, namespace: &str) -> UserRules {
        self.inner.rules_of(user, namespace).await
    }
}

/// Records what OwnerReferencesPermissionEnforcement would ask. Its answers decide no request.
pub(crate) struct OwnerQuestions(pub(crate) Arc<ActivityLog>);

#[async_trait]
impl Authorizer for OwnerQuestions {
    async fn authorize(&self, attributes: &Attributes<'_>) -> Decision {
        if is_finalizers_shortcut(attributes.info) {
            return Decision::no_opinion("");
        }
        self.0.need(attributes.user, attributes.info, Need::Elsewhere);
        Decision::allow("")
    }
}
