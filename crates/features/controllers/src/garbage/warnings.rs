//! Emits warning events about objects that remain uncollected, once each, up to a limit.
//!
//! Upstream lacks most of these events. Their readers may not be allowed to read what the collector does, so they quote no
//! error, and name no dependent outside their namespace.

use std::{collections::HashSet, hash::BuildHasher as _};

use apimachinery::Str;
use parking_lot::Mutex;

use super::{facts::Reference, graph::Place, source::Source};
use crate::events::{About, Events};

/// Maximum number of warnings remembered. Beyond it, new ones are suppressed.
const REMEMBERED: usize = 1024;

/// Emits warning events.
pub(super) struct Warnings {
    events: Events,
    once: Mutex<HashSet<(Str, &'static str)>>,
    /// The hashes of the errors that have been logged. One error may block thousands of objects.
    logged: Mutex<HashSet<u64>>,
}

/// Formats an owner for event messages.
pub(super) fn shown(reference: &Reference, namespace: &str) -> String {
    let Reference { api_version, kind, name, uid, .. } = reference;
    format!("[{api_version}/{kind}, namespace: {namespace}, name: {name}, uid: {uid}]")
}

impl Warnings {
    pub(super) fn new(events: Events) -> Self {
        Warnings { events, once: Mutex::default(), logged: Mutex::default() }
    }

    /// Logs an error unless that is done, and returns an event's message that refers to the log in its place.
    pub(super) fn log_error(&self, place: &Place<Source>, summary: &str, error: &str) -> String {
        let (kind, namespace, name) = (place.kind.kind(), place.namespace.as_str(), place.name.as_str());
        let mut logged = self.logged.lock();
        if logged.len() >= REMEMBERED {
            logged.clear();
        }
        let key = logged.hasher().hash_one(error);
        if logged.insert(key) {
            tracing::warn!(%kind, namespace, name, summary, error, "garbage collection is blocked");
        }
        format!("{summary}: the server's log has the error")
    }

    /// Emits a warning for the object with this UID at `place`.
    pub(super) async fn about(&self, place: &Place<Source>, uid: &str, reason: &'static str, message: &str) {
        let about = About {
            api_version: &place.kind.api_version(),
            kind: place.kind.kind(),
            namespace: &place.namespace,
            name: &place.name,
            uid,
        };
        self.events.make(&about, "Warning", reason, message).await;
    }

    /// Emits a warning only once per object and reason.
    pub(super) async fn once(&self, place: &Place<Source>, uid: &str, reason: &'static str, message: &str) {
        let is_new = {
            let mut once = self.once.lock();
            once.len() < REMEMBERED && once.insert((uid.into(), reason))
        };
        if is_new {
            self.about(place, uid, reason, message).await;
        }
    }

    /// Forgets a deleted object, so that warnings are emitted again if it reappears.
    pub(super) fn forget(&self, uid: &str) {
        let mut once = self.once.lock();
        if !once.is_empty() {
            once.retain(|(known, _)| known != uid);
        }
    }
}
