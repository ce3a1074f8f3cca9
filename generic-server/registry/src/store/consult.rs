//! Validation that depends on other objects or on the user's permissions, which a kind's pure strategy cannot access.

use apimachinery::{Value, meta::field_error::FieldError, request::Verb};
use async_trait::async_trait;
use auth::User;

use super::{Registry, Write};

/// A write to be validated.
#[derive(Clone, Copy, Debug)]
pub struct ValidationRequest<'a> {
    /// What is done: [`Verb::Create`], [`Verb::Update`] or [`Verb::Patch`].
    pub verb: Verb,
    /// The namespace; empty for cluster-scoped resources.
    pub namespace: &'a str,
    /// The subresource; empty for the resource itself.
    pub subresource: &'a str,
    /// Who writes.
    pub user: &'a User,
}

/// Validation that needs more than the object itself.
#[async_trait]
pub trait Consult: Send + Sync {
    /// What is wrong. It is told before what the strategy finds. Objects are in the storage version, prepared.
    async fn findings(&self, write: ValidationRequest<'_>, new: &Value, old: Option<&Value>) -> Vec<FieldError>;
}

impl Registry {
    /// What the rules that look beyond the object find.
    pub(super) async fn consult(
        &self,
        write: &Write<'_>,
        verb: Verb,
        new: &Value,
        old: Option<&Value>,
    ) -> Vec<FieldError> {
        let Some(rules) = &self.consult else { return Vec::new() };
        let judged =
            ValidationRequest { verb, namespace: write.namespace, subresource: write.subresource, user: write.user };
        rules.findings(judged, new, old).await
    }
}
