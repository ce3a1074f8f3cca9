//! NamespaceAutoProvision and NamespaceExists: handle writes to nonexistent namespaces.

use std::sync::Arc;

use apimachinery::{Value, meta::status::Status, object};
use async_trait::async_trait;
use registry::{
    Lister, Registry,
    admission::{Admission, Attributes, Operation, Steps, is_cleanup},
};

/// NamespaceAutoProvision: creates missing namespaces.
pub(super) struct AutoProvision(pub(super) Arc<Registry>);

/// NamespaceExists: rejects writes to missing namespaces. Differs: upstream also rejects those that remove an object.
pub(super) struct Exists(pub(super) Arc<Lister>);

/// Returns whether a write targets a namespaced object.
fn is_within(a: &Attributes<'_>) -> bool {
    !a.namespace.is_empty() && !a.is_of("", "namespaces")
}

#[async_trait]
impl Admission for AutoProvision {
    fn steps(&self) -> Steps {
        Steps::Mutate
    }

    async fn mutate(&self, a: &Attributes<'_>, object: &mut Value, _warnings: &mut Vec<String>) -> Result<(), Status> {
        if a.dry_run || a.operation != Operation::Create || !is_within(a) {
            return Ok(());
        }
        match self.0.get_value("", a.namespace).await {
            Ok(_) => return Ok(()),
            Err(status) if status.code == 404 => {}
            Err(status) => return Err(status),
        }
        let namespace = object! {
            "apiVersion" => "v1", "kind" => "Namespace", "metadata" => object! { "name" => a.namespace },
        };
        match self.0.create_as_server(namespace).await {
            Ok(_) => Ok(()),
            Err(status) if status.code == 409 => Ok(()), // concurrently created
            Err(status) => Err(a.forbidden(object, status.message)),
        }
    }
}

#[async_trait]
impl Admission for Exists {
    fn steps(&self) -> Steps {
        Steps::Validate
    }

    async fn validate(&self, a: &Attributes<'_>, object: &Value, _warnings: &mut Vec<String>) -> Result<(), Status> {
        if a.operation == Operation::Connect || !is_within(a) || is_cleanup(a, object) {
            return Ok(());
        }
        self.0.get_value("", a.namespace).await.map(|_| ())
    }
}
