//! Lists the admission webhooks in effect, with their health.

use std::sync::Arc;

use apimachinery::{Str, meta::status::Status};
use outbound::WebhookHealth;
use parking_lot::Mutex;

use super::source::{Hook, WebhookSource};

/// The webhooks of the enabled plugins. Clones share them.
#[derive(Clone, Default)]
pub struct WebhookInventory(Arc<Mutex<Vec<Arc<WebhookSource>>>>);

/// One admission webhook.
pub struct WebhookState {
    /// The kind of its configuration.
    pub kind: Str,
    /// The name of its configuration.
    pub configuration: Str,
    /// Its name.
    pub name: Str,
    /// Whether a failed call rejects the write.
    pub fails_closed: bool,
    /// What is known of it.
    pub health: WebhookHealth,
    /// Its recent calls.
    pub outcomes: histograms::recent::Outcomes,
    /// The same calls, of which the slow ones are the failures.
    pub latencies: histograms::recent::Outcomes,
    hook: Arc<Hook>,
}

impl WebhookState {
    /// Describes the writes that it keeps denying with a 5xx code, if there are any.
    pub fn crash(&self) -> Option<String> {
        self.hook.crashes.describe()
    }

    /// Returns the client that calls it.
    pub fn client(&self) -> &outbound::Webhook {
        &self.hook.client
    }
}

impl WebhookInventory {
    pub(super) fn add(&self, source: WebhookSource) -> Arc<WebhookSource> {
        let source = Arc::new(source);
        self.0.lock().push(source.clone());
        source
    }

    /// Lists the webhooks. It calls none of them, and does not read the store.
    ///
    /// # Errors
    /// A cache has not synced, or a configuration is unreadable.
    pub async fn list(&self) -> Result<Vec<WebhookState>, Status> {
        let sources = self.0.lock().clone();
        let mut states = Vec::new();
        for source in sources {
            let hooks = source.all().await?;
            states.extend(hooks.iter().map(|hook| WebhookState {
                kind: source.kind().clone(),
                configuration: hook.configuration.clone(),
                name: hook.name.clone(),
                fails_closed: hook.fail,
                health: hook.client.health(),
                outcomes: hook.client.outcomes.clone(),
                latencies: hook.latencies.clone(),
                hook: hook.clone(),
            }));
        }
        Ok(states)
    }
}
