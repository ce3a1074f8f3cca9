//! What is known of a webhook without calling it.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The length at which an error is cut, in bytes.
const MAX_ERROR: usize = 1024;
/// How long a successful call outweighs the state of the webhook's Service.
const RECENT: Duration = Duration::from_secs(60);

/// The state of a webhook, as this server has seen it since its configuration last changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WebhookHealth {
    /// It has not been called.
    NotCalled,
    /// Its last call succeeded.
    Working,
    /// Its last call failed.
    Failed {
        /// The time since the call.
        age: Duration,
        /// The call's error.
        error: String,
    },
    /// Its Service leads nowhere, for this reason.
    Unavailable(String),
}

/// When the last call ended, and its error.
#[derive(Default)]
pub(super) struct LastCall(Mutex<Option<(Instant, Option<String>)>>);

impl LastCall {
    pub(super) fn set(&self, error: Option<&str>) {
        let error = error.map(|error| error[..error.floor_char_boundary(MAX_ERROR)].to_owned());
        *self.0.lock() = Some((Instant::now(), error));
    }

    pub(super) fn health(&self, service_error: impl FnOnce() -> Option<String>) -> WebhookHealth {
        let last = self.0.lock().clone();
        match last {
            Some((ended, Some(error))) => service_error()
                .map_or(WebhookHealth::Failed { age: ended.elapsed(), error }, WebhookHealth::Unavailable),
            Some((ended, None)) if ended.elapsed() < RECENT => WebhookHealth::Working,
            Some(_) => service_error().map_or(WebhookHealth::Working, WebhookHealth::Unavailable),
            None => service_error().map_or(WebhookHealth::NotCalled, WebhookHealth::Unavailable),
        }
    }
}
