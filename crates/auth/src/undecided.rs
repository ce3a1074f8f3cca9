//! Authentication and authorization errors that mean "not known yet": the objects that the answer depends on are not
//! loaded, are unreadable, or cannot be confirmed. They become a retryable 503, never a 401 or 403.

use std::fmt::Display;

use apimachinery::meta::status::Status;

const PREFIX: &str = "cannot decide yet: ";

/// Builds the error message.
pub fn message(why: impl Display) -> String {
    format!("{PREFIX}{why}")
}

/// Returns the response for an error that [`message`] built, and `None` for any other.
pub fn status(error: &str) -> Option<Status> {
    error.starts_with(PREFIX).then(|| Status::service_unavailable(error).with_retry_after(1))
}
