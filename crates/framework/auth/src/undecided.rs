//! Authentication and authorization errors that mean "not known yet": the objects that the answer depends on are not
//! loaded, are unreadable, or cannot be confirmed. They become a retryable 503, never a 401 or 403.
//!
//! The public error types have only a string, so an [`AuthError`] is encoded into it. Text from another party must go
//! through [`AuthError::encode`], which keeps it from choosing the variant.

use std::fmt::Display;

use apimachinery::{go_text::quote, meta::status::Status};

const PREFIX: &str = "cannot decide yet: ";

/// Why an authenticator or an authorizer has no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthError<'a> {
    /// The answer is not known yet, and the client should try again.
    Undecided(&'a str),
    /// The evaluation failed.
    Failed(&'a str),
}

impl<'a> AuthError<'a> {
    /// Returns the string for [`Decision::error`](crate::Decision::error), or for an unavailable token.
    pub fn encode(self) -> String {
        match self {
            AuthError::Undecided(why) => message(why),
            AuthError::Failed(why) if why.starts_with(PREFIX) => quote(why),
            AuthError::Failed(why) => why.to_owned(),
        }
    }

    /// Returns the variant that [`encode`](Self::encode) was given.
    pub(crate) fn decode(error: &'a str) -> Self {
        error.strip_prefix(PREFIX).map_or(AuthError::Failed(error), AuthError::Undecided)
    }
}

/// Encodes [`AuthError::Undecided`].
pub fn message(why: impl Display) -> String {
    format!("{PREFIX}{why}")
}

/// Returns the response for an encoded [`AuthError::Undecided`], and `None` for any other error.
pub fn status(error: &str) -> Option<Status> {
    match AuthError::decode(error) {
        AuthError::Undecided(_) => Some(Status::service_unavailable(error).with_retry_after(1)),
        AuthError::Failed(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_never_selects_the_variant() {
        for text in ["", "no", PREFIX, &message("later"), &message(message("later"))] {
            assert_eq!(status(&AuthError::Failed(text).encode()), None, "{text}");
            assert_eq!(AuthError::decode(&AuthError::Undecided(text).encode()), AuthError::Undecided(text));
        }
    }
}
