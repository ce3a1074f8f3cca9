//! Notices an object that is stored in an old version after its migration has succeeded.
//!
//! A replica that has stalled, or a request that a webhook has held, can write in the old version at any later time. Only
//! a check in every write could prevent that, which Go servers would not make. So the migration begins again.

use std::{
    collections::HashMap,
    sync::{Arc, OnceLock},
    time::Duration,
};

use apiextensions::impact::decode_stored;
use apimachinery::{Str, Value, fields::items, json::scan, meta::kind_of};
use generic_server::offload;
use registry::Lister;
use storage::compressed::unpacked_size;
use tokio::task::JoinSet;

use crate::follow::Changes;

/// The pause after the store has failed, or the cache has stopped.
const RETRY: Duration = Duration::from_secs(1);

/// What is known of one CRD's late writes.
#[derive(Default)]
pub(super) struct LateWrites {
    watching: JoinSet<()>,
    /// The version of the first one.
    found: Arc<OnceLock<Str>>,
    /// Whether each version that the CRD has had ever needed a webhook.
    needs_webhook: HashMap<Str, bool>,
}

impl LateWrites {
    /// Follows a resource until an object is in another version than the storage version, and then calls `wake`.
    pub(super) fn watch(&mut self, lister: Arc<Lister>, wake: impl FnOnce() + Send + 'static) {
        let found = self.found.clone();
        self.watching.spawn(async move {
            match supervisor::catch(super::TASK, first_late_write(&lister)).await {
                Ok(Some(version)) => drop(found.set(version)),
                _ => tokio::time::sleep(RETRY).await,
            }
            wake();
        });
    }

    /// Ends the watch, and returns the version that it has found.
    pub(super) fn take(&mut self) -> Option<Str> {
        self.watching = JoinSet::new();
        std::mem::take(&mut self.found).get().cloned()
    }

    /// Notes a state of the CRD. Returns the versions, removed ones too, whose objects convert without a webhook.
    pub(super) fn versions_without_webhook(&mut self, definition: &Value) -> Vec<Str> {
        for name in items(definition, &["spec", "versions"]).iter().filter_map(|version| version.str_at(&["name"])) {
            self.needs_webhook.entry(name.into()).or_default();
        }
        if definition.str_at(&["spec", "conversion", "strategy"]) == Some("Webhook") {
            self.needs_webhook.values_mut().for_each(|needs| *needs = true);
        }
        self.needs_webhook.iter().filter(|(_, needs)| !**needs).map(|(name, _)| name.clone()).collect()
    }

    /// Returns whether the states noted so far have had more versions than this one, the last of them.
    pub(super) fn has_removed_version(&self, definition: &Value) -> bool {
        self.needs_webhook.len() > items(definition, &["spec", "versions"]).len()
    }
}

/// Returns `None` if the cache stops or the store fails.
async fn first_late_write(lister: &Lister) -> Option<Str> {
    let storage = lister.row.api_version();
    let mut changes = Changes::of(lister);
    while changes.wait().await {
        for (_, entry) in changes.take() {
            tokio::task::consume_budget().await;
            let Some(entry) = entry else { continue };
            let json = entry.object().map(|object| object.json()).unwrap_or_default();
            if scan::text(&json, &["apiVersion"]).as_deref() == Some(storage.as_str()) {
                continue;
            }
            // The cache may lag, or be unable to decode the object.
            let page = lister.stored_page(Some(entry.key().to_string()), 1).await.ok()?;
            let stored =
                page.items.first().and_then(|it| offload::once(unpacked_size(&it.value), || decode_stored(&it.value)));
            if let Some(version) = stored.map(|stored| kind_of(&stored).version)
                && version != lister.row.version
            {
                return Some(version);
            }
        }
    }
    None
}
