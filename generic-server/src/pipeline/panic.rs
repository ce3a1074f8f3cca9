//! Panic recovery filter. A panic fails only its own request, with a 500.

use std::{future::Future, panic::AssertUnwindSafe};

use apimachinery::meta::status::Status;
use futures_util::FutureExt;

/// Runs the request, returning any panic message as an error.
pub(super) async fn catch<T>(run: impl Future<Output = T>) -> Result<T, String> {
    // All state shared between requests is immutable or behind non-poisoning locks.
    AssertUnwindSafe(run).catch_unwind().await.map_err(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref::<&str>().copied());
        let text = text.unwrap_or("of unknown kind");
        tracing::error!(panic = text, "request handler panicked; please report this bug");
        text.to_owned()
    })
}

/// Returns the Status sent to the client after a panic.
pub(super) fn status() -> Status {
    Status::unknown_error("This request caused apiserver to panic. Look in the logs for details.")
}
