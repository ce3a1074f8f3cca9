//! Validation that depends on other objects or on the user's permissions, which a kind's pure strategy cannot access.

use apimachinery::{Value, meta::field_error::FieldError, request::Verb};
use async_trait::async_trait;
use auth::User;

use super::{Registry, Write};

/// A write to be validated.
#[derive(Clone, Copy, Debug)]
pub struct ValidationRequest<'a> {
    /// The verb: [`Verb::Create`], [`Verb::Update`] or [`Verb::Patch`].
    pub verb: Verb,
    /// The namespace; empty for cluster-scoped resources.
    pub namespace: &'a str,
    /// The subresource; empty for the resource itself.
    pub subresource: &'a str,
    /// The requesting user.
    pub user: &'a User,
}

/// Validation that needs more than the object itself.
#[async_trait]
pub trait Consult: Send + Sync {
    /// Returns validation errors, which are reported before the strategy's. Objects are prepared and in the storage
    /// version.
    async fn findings(&self, write: ValidationRequest<'_>, new: &Value, old: Option<&Value>) -> Vec<FieldError>;

    /// Returns whether [`findings`](Self::findings) is asked last instead, and only about an object without other errors.
    fn needs_valid_object(&self) -> bool {
        false
    }
}

/// When the validation that looks beyond the object runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Turn {
    BeforeStrategy,
    OnceValid,
}

impl Registry {
    /// Runs the validation that looks beyond the object.
    pub(super) async fn consult(
        &self,
        turn: Turn,
        write: &Write<'_>,
        verb: Verb,
        new: &Value,
        old: Option<&Value>,
    ) -> Vec<FieldError> {
        let Some(rules) = &self.consult else { return Vec::new() };
        if rules.needs_valid_object() != (turn == Turn::OnceValid) {
            return Vec::new();
        }
        let judged =
            ValidationRequest { verb, namespace: write.namespace, subresource: write.subresource, user: write.user };
        rules.findings(judged, new, old).await
    }
}
