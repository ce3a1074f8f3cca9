//! Records events that report problems with an object to users. A repeated event only increments the count.

use std::{collections::HashMap, hash::BuildHasher, sync::Arc};

use apimachinery::{
    Value,
    meta::{GvrRef, TimeForm, Timestamp},
    object,
};
use supervisor::TokenBucket;
use tokio::{sync::Mutex, time::Instant};

use crate::{client::Client, kinds::collection};

/// Maximum number of distinct events remembered.
const REMEMBERED: usize = 4096;
/// Maximum burst of events per object (same as client-go).
const BURST: u32 = 25;
/// Seconds until an object is allowed one more event.
const REFILL_SECONDS: u64 = 300;

/// The object an event refers to.
#[derive(Clone, Debug, Default)]
pub struct About<'a> {
    /// Its group and version.
    pub api_version: &'a str,
    /// Its kind.
    pub kind: &'a str,
    /// Its namespace, or empty.
    pub namespace: &'a str,
    /// Its name.
    pub name: &'a str,
    /// Its UID.
    pub uid: &'a str,
}

/// An event recorder.
#[derive(Clone)]
pub struct Events {
    client: Client,
    component: &'static str,
    seen: Arc<Mutex<Seen>>,
}

#[derive(Default)]
struct Seen {
    /// Each event's name and count, by a hash of its UID, reason and message. A message can quote a user's long text.
    made: HashMap<u64, (String, i64)>,
    /// Each object's remaining event allowance, by UID.
    left: HashMap<String, TokenBucket>,
}

impl Seen {
    /// Returns whether the rate limit allows another event for an object.
    fn allows(&mut self, uid: &str) -> bool {
        if self.left.len() >= REMEMBERED {
            self.left.clear();
        }
        let now = Instant::now().into_std();
        let full = TokenBucket::new(1.0 / REFILL_SECONDS as f64, BURST.into(), now);
        self.left.entry(uid.to_owned()).or_insert(full).take(now).is_ok()
    }
}

impl Events {
    /// Creates a recorder that names `component` as the source.
    pub fn new(client: Client, component: &'static str) -> Self {
        Events { client, component, seen: Arc::default() }
    }

    /// Records a Warning or Normal event.
    #[boxed::future]
    pub async fn make(&self, about: &About<'_>, kind: &str, reason: &str, message: &str) {
        let namespace = if about.namespace.is_empty() { "default" } else { about.namespace };
        let events = collection(GvrRef::new("", "v1", "events"), namespace);
        let now = Timestamp::now();
        let mut seen = self.seen.lock().await;
        let key = seen.made.hasher().hash_one((about.uid, reason, message));
        if !seen.allows(about.uid) {
            return;
        }
        if let Some((name, count)) = seen.made.get_mut(&key) {
            *count += 1;
            let patch = object! { "count" => *count, "lastTimestamp" => now.text(TimeForm::Seconds) };
            let path = format!("{events}/{name}");
            drop(seen);
            if self.client.merge(&path, &patch).await.is_ok() {
                return;
            }
        } else {
            drop(seen);
        }
        // The timestamp in the name distinguishes events for the same object.
        let nanos = i128::from(now.seconds()) * 1_000_000_000 + i128::from(now.nanos());
        let name = format!("{}.{nanos:x}", about.name);
        match self.client.create(&events, &self.event(about, (kind, reason, message), (namespace, &name), now)).await {
            Ok(_) => {
                let mut seen = self.seen.lock().await;
                if seen.made.len() >= REMEMBERED {
                    seen.made.clear();
                }
                seen.made.insert(key, (name, 1));
            }
            // A terminating namespace accepts no events.
            Err(status) => tracing::debug!(error = status.message, reason, message, "failed to write an Event"),
        }
    }

    fn event(
        &self,
        about: &About<'_>,
        (kind, reason, message): (&str, &str, &str),
        (namespace, name): (&str, &str),
        now: Timestamp,
    ) -> Value {
        let now = now.text(TimeForm::Seconds);
        object! {
            "kind" => "Event", "apiVersion" => "v1",
            "metadata" => object! { "namespace" => namespace, "name" => name },
            "involvedObject" => object! {
                "apiVersion" => about.api_version, "kind" => about.kind, "namespace" => about.namespace,
                "name" => about.name, "uid" => about.uid,
            },
            "type" => kind, "reason" => reason, "message" => message, "count" => 1,
            "firstTimestamp" => now.as_str(), "lastTimestamp" => now.as_str(),
            "source" => object! { "component" => self.component },
            "reportingComponent" => self.component, "reportingInstance" => "",
        }
    }
}
