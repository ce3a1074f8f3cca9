//! Leaves tombstones for CRDs that were deleted without one, by a Go server or by removing their finalizer.

use std::{sync::Arc, time::Duration};

use apimachinery::meta::status::Status;
use registry::Lister;
use storage::cache::{EventType, Everything, Followed, Object, Scope, WatchEvent};

const BACKOFF: Duration = Duration::from_secs(1);

/// Follows the CRDs until their cache stops.
pub(super) async fn run(definitions: &Lister) {
    let mut follower = definitions.cache().follow(Scope::All, Arc::new(Everything));
    while let Some(followed) = follower.next().await {
        let Followed::Event(WatchEvent::Object { kind: EventType::Deleted, object, .. }) = followed else { continue };
        while let Err(status) = record(definitions, &object).await {
            tracing::warn!(
                crd = object.name(),
                error = status.message,
                "garbage collector failed to record a deleted CRD, retrying"
            );
            tokio::time::sleep(BACKOFF).await;
        }
    }
}

async fn record(definitions: &Lister, definition: &Object) -> Result<(), Status> {
    definitions.record_deleted_kind(&definitions.decode(&definition.json())?).await
}
