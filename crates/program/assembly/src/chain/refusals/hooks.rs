//! Wraps the authorizer and the check against privilege escalation, so that their refusals are recorded.

use std::sync::Arc;

use apimachinery::{
    Value,
    meta::{GvrRef, Status},
    request::{RequestInfo, resource_info},
};
use auth::{Attributes, Authorizer, Decision, User, UserRules};
use generic_server::async_trait;
use registry::admission::{self, Admission, Steps};

use super::{Refusal, RefusalLog};

/// Returns an authorizer that records its refusals, if there is a record. It is only for callers that end the request
/// when it refuses: reviews and admission policies merely ask.
pub(in crate::chain) fn authorizer(inner: Arc<dyn Authorizer>, log: Option<&Arc<RefusalLog>>) -> Arc<dyn Authorizer> {
    match log {
        Some(log) => Arc::new(Recording { inner, log: log.clone() }),
        None => inner,
    }
}

/// Returns RBAC's check against privilege escalation, which then records its refusals if there is a record.
pub(in crate::chain) fn escalation(inner: Arc<dyn Admission>, log: Option<&Arc<RefusalLog>>) -> Arc<dyn Admission> {
    match log {
        Some(log) => Arc::new(Recording { inner, log: log.clone() }),
        None => inner,
    }
}

struct Recording<T: ?Sized> {
    inner: Arc<T>,
    log: Arc<RefusalLog>,
}

#[async_trait]
impl Authorizer for Recording<dyn Authorizer> {
    async fn authorize(&self, attributes: &Attributes<'_>) -> Decision {
        let decision = self.inner.authorize(attributes).await;
        // An error ends in a 500 or a 503, and says nothing about the role.
        if !decision.is_allowed() && decision.error.is_none() && !is_probe(attributes.info) {
            self.log.add(Refusal::new(attributes.user, attributes.info, &decision.reason));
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

/// Returns whether a refusal is to be expected.
fn is_probe(info: &RequestInfo) -> bool {
    // Test frameworks poll these before the role that opens them to everyone exists.
    let is_health_check = ["/healthz", "/livez", "/readyz"].contains(&info.path.as_str());
    // After these two, the server asks for another permission that also suffices.
    let is_constrained = ["impersonate:", "impersonate-on:"].iter().any(|start| info.verb_name().starts_with(start));
    is_health_check || is_constrained || info.resource == "*"
}

#[async_trait]
impl Admission for Recording<dyn Admission> {
    fn steps(&self) -> Steps {
        self.inner.steps()
    }

    async fn mutate(
        &self,
        a: &admission::Attributes<'_>,
        object: &mut Value,
        warnings: &mut Vec<String>,
    ) -> Result<(), Status> {
        let outcome = self.inner.mutate(a, object, warnings).await;
        if let Err(Status { code: 403, message, .. }) = &outcome {
            let reason = message.split_once(" is forbidden: ").map_or(message.as_str(), |(_, reason)| reason);
            self.log.add(Refusal::new(a.user, &permission_to_grant(a, object), &reason.replace('\n', " ")));
        }
        outcome
    }

    async fn validate(
        &self,
        a: &admission::Attributes<'_>,
        object: &Value,
        warnings: &mut Vec<String>,
    ) -> Result<(), Status> {
        self.inner.validate(a, object, warnings).await
    }
}

/// Returns the permission that lets a user write this role or binding without holding its rules.
fn permission_to_grant(a: &admission::Attributes<'_>, object: &Value) -> RequestInfo {
    let of_role = |member| object.str_at(&["roleRef", member]);
    let (verb, resource, name) = match of_role("name") {
        Some(name) if of_role("kind") == Some("Role") => ("bind", "roles", name),
        Some(name) => ("bind", "clusterroles", name),
        None => ("escalate", a.row.plural.as_str(), a.name),
    };
    let info = resource_info(verb, GvrRef::new(&a.row.group, &a.row.version, resource));
    RequestInfo { namespace: a.namespace.into(), name: name.into(), ..info }
}
