//! Ensures that the system namespaces exist.

use std::sync::Arc;

use apimachinery::object;
use generic_server::tasks::Task;
use registry::Registry;

/// The namespaces that the server creates.
pub(crate) const SYSTEM: [&str; 4] = ["default", "kube-system", "kube-public", "kube-node-lease"];

/// Creates any missing system namespaces.
pub(crate) fn system_namespaces(registry: Arc<Registry>) -> Task {
    Task::new("start-system-namespaces-controller", move |cx| {
        let registry = registry.clone();
        async move {
            registry.cache().ready().await?;
            for name in SYSTEM {
                ensure(&registry, name).await?;
            }
            cx.ready();
            Ok(())
        }
    })
    .best_effort()
}

async fn ensure(registry: &Registry, name: &str) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    if registry.cache().synced()?.get(&registry.key("", name)).is_some() {
        return Ok(());
    }
    let namespace = object! {
        "kind" => "Namespace", "apiVersion" => "v1", "metadata" => object! { "name" => name },
    };
    match registry.create_as_server(namespace).await {
        Ok(_) => Ok(()),
        Err(status) if status.is_already_exists() => Ok(()), // another server won the race
        Err(status) => Err(status.into()),
    }
}
