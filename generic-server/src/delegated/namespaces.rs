//! NamespaceLifecycle for a server whose namespaces are in its cluster.

use apimachinery::{
    Value,
    codec::scan,
    meta::{GroupResource, names, status::Status},
};
use async_trait::async_trait;
use outbound::ClusterClient;
use registry::admission::{Admission, Attributes, Operation, Steps};

use super::READ;

/// Rejects creates in missing or terminating namespaces. It asks the cluster each time, so it is never out of date.
pub(crate) struct NamespaceLifecycle(pub(crate) ClusterClient);

impl NamespaceLifecycle {
    pub(crate) const NAME: &str = "NamespaceLifecycle";
}

#[async_trait]
impl Admission for NamespaceLifecycle {
    fn steps(&self) -> Steps {
        Steps::Mutate
    }

    async fn mutate(&self, a: &Attributes<'_>, object: &mut Value, _warnings: &mut Vec<String>) -> Result<(), Status> {
        if a.namespace.is_empty() || a.operation != Operation::Create {
            return Ok(());
        }
        let missing = || Status::not_found(&GroupResource::new("", "namespaces"), a.namespace);
        // The name becomes part of a URL.
        if !names::dns1123_label(a.namespace).is_empty() {
            return Err(missing());
        }
        let found = self.0.get(&format!("/api/v1/namespaces/{}", a.namespace), READ).await.map_err(|error| {
            tracing::warn!(%error, "cannot read a namespace; check that this server's user may get namespaces");
            Status::service_unavailable(format!("cannot read the namespace {}", a.namespace)).with_retry_after(1)
        })?;
        match scan::text(&found.ok_or_else(missing)?, &["status", "phase"]).as_deref() {
            Some("Terminating") => Err(a.namespace_terminating(object)),
            _ => Ok(()),
        }
    }
}
