//! Authentication and authorization errors that mean "not known yet": the objects that the answer depends on are not
//! loaded, are unreadable, or cannot be confirmed. They become a retryable 503, never a 401 or 403.
//!
//! The mark is a prefix, because other crates' authorizers and authenticators return [`message`] as a plain string. Only
//! [`status`] reads it. No other error may begin with a client's text.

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
