//! Records an APIService's problems as Warning events, which `kubectl describe` shows.

use std::{sync::Arc, time::Duration};

use apimachinery::{
    codec::scan,
    meta::{GvrRef, TimeForm, Timestamp, status::Status},
    object,
};
use arc_swap::ArcSwap;
use generic_server::table::ResourceTable;
use registry::Registry;
use storage::cache::ReadAt;
use tokio::time::{Instant, timeout};

/// The time after which a lasting problem is recorded again, so that its event does not expire.
const REPEAT: Duration = Duration::from_secs(10 * 60);
/// The longest that an event delays the next check.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The recorder of one APIService.
pub(crate) struct Events {
    services: Arc<Registry>,
    core: Arc<ArcSwap<ResourceTable>>,
    name: String,
    /// The message that was recorded last.
    last: Option<(String, Instant)>,
}

impl Events {
    pub(crate) fn new(services: Arc<Registry>, core: Arc<ArcSwap<ResourceTable>>, name: String) -> Self {
        Events { services, core, name, last: None }
    }

    /// Records a problem, unless that was done recently. After a failure, the next check tries again.
    pub(crate) async fn warn(&mut self, reason: &str, message: String) {
        if self.last.as_ref().is_some_and(|(last, at)| *last == message && at.elapsed() < REPEAT) {
            return;
        }
        if let Ok(Ok(())) = timeout(TIMEOUT, self.write(reason, &message)).await {
            self.last = Some((message, Instant::now()));
        }
    }

    /// Notes that the problem is over.
    pub(crate) fn clear(&mut self) {
        self.last = None;
    }

    async fn write(&self, reason: &str, message: &str) -> Result<(), Status> {
        let events = self.core.load().get(GvrRef::new("", "v1", "events")).and_then(|entry| entry.registry.clone());
        let Some(events) = events else { return Ok(()) };
        let service = self.services.get("", &self.name, ReadAt::Any).await?.json();
        let uid = scan::text(&service, &["metadata", "uid"]).unwrap_or_default();
        let (name, now) = (format!("{uid}.{}", reason.to_lowercase()), Timestamp::now().text(TimeForm::Seconds));
        let event = object! {
            "apiVersion" => "v1", "kind" => "Event", "metadata" => object! { "name" => name.as_str() },
            "involvedObject" => object! {
                "apiVersion" => "apiregistration.k8s.io/v1", "kind" => "APIService",
                "name" => self.name.as_str(), "uid" => &*uid,
            },
            "type" => "Warning", "reason" => reason, "message" => message,
            "source" => object! { "component" => "kube-aggregator" },
            "firstTimestamp" => now.as_str(), "lastTimestamp" => now.as_str(), "count" => 1,
        };
        events.apply_as("kube-apiserver", ("default", &name, ""), &event).await.map(drop)
    }
}
