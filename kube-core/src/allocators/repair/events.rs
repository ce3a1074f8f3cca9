//! Events for services with inconsistent IP or port allocations.

use std::{collections::HashSet, sync::Arc};

use apimachinery::{
    Value,
    meta::{TimeForm, Timestamp},
    object,
};
use registry::Registry;

/// The maximum number of events tracked for deduplication.
const MAX_REMEMBERED: usize = 10_000;

/// An event recorder that tracks what it has already reported.
pub(super) struct RepairEvents {
    events: Arc<Registry>,
    reporter: &'static str,
    made: HashSet<(String, String)>,
}

impl RepairEvents {
    pub(super) fn new(events: Arc<Registry>, reporter: &'static str) -> Self {
        RepairEvents { events, reporter, made: HashSet::new() }
    }

    /// Emits and logs a warning event for the object, suppressing duplicates.
    pub(super) async fn make(&mut self, about: &Value, (reason, action): (&str, &str), note: String) {
        let text = |key| about.str_at(&["metadata", key]).unwrap_or_default();
        if !self.made.insert((text("uid").to_owned(), note.clone())) {
            return;
        }
        if self.made.len() > MAX_REMEMBERED {
            self.made.clear();
        }
        tracing::warn!(namespace = text("namespace"), name = text("name"), reason, "{note}");
        let namespace = if text("namespace").is_empty() { "default" } else { text("namespace") };
        let now = Timestamp::now();
        let id = format!("{:x}", rand::random::<u64>());
        let event = object! {
            "kind" => "Event", "apiVersion" => "v1",
            "metadata" => object! { "namespace" => namespace, "name" => format!("{}.{id}", text("name")) },
            "involvedObject" => object! {
                "kind" => about.str_at(&["kind"]).unwrap_or_default(),
                "apiVersion" => about.str_at(&["apiVersion"]).unwrap_or_default(),
                "namespace" => text("namespace"), "name" => text("name"), "uid" => text("uid"),
                "resourceVersion" => text("resourceVersion"),
            },
            "reason" => reason, "message" => note, "type" => "Warning", "action" => action,
            "eventTime" => now.text(TimeForm::Micros),
            "reportingComponent" => self.reporter, "reportingInstance" => self.reporter,
            "source" => object! {},
        };
        if let Err(status) = self.events.create_as_server(event).await {
            tracing::debug!(error = status.message, "failed to write an Event"); // already logged
        }
    }
}
