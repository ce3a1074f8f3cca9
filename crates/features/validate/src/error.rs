//! The error that ends a run without a verdict.

/// A reason why the documents could not be judged.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct CheckError(pub(crate) String);

impl CheckError {
    /// Takes the message of any error.
    pub fn new(cause: impl std::fmt::Display) -> Self {
        CheckError(format!("{cause:#}"))
    }
}
